//! Rules against an object, and against what it was before.
use super::compile::Compiled;
use super::validator::{Outcome, Validator};
use super::{CALL_COST_MAX, MESSAGE_BYTES_MAX};
use crate::program::Program;
use crate::value::{Error, Value, from_json};
use keelson_machinery::go_text::{quote, shown};
use keelson_machinery::limits::CAUSES_MAX;
use keelson_machinery::status::FieldError;
use keelson_machinery::structural::{Old, Path, Rule};
use serde_json::Value as Json;
use std::cell::OnceCell;

/// A value beside what it was, and whether both are the same, which is found out once.
pub(super) struct Link<'a> {
    old: Old<'a>,
    new: &'a Json,
    is_same: OnceCell<bool>,
}

impl<'a> Link<'a> {
    pub fn new(old: Old<'a>, new: &'a Json) -> Self {
        Link {
            old,
            new,
            is_same: OnceCell::new(),
        }
    }
    fn is_same(&self) -> bool {
        *self.is_same.get_or_init(|| self.old.is_unchanged(self.new))
    }
}

/// The budget ran out, and no further rule runs.
pub(super) struct Exhausted;

pub(super) struct Run {
    pub outcome: Outcome,
    pub budget: u64,
}

const NO_BUDGET: &str = "validation failed due to running out of cost budget, no further validation rules will be run";

impl Run {
    /// `old` is what the value was, where that can be found; `above` the nearest value above of which it can.
    pub fn node<'a>(
        &mut self,
        validator: &'a Validator,
        value: &'a Json,
        path: &Path,
        old: Option<&Link<'a>>,
        above: Option<&Link<'a>>,
    ) -> Result<(), Exhausted> {
        if value.is_null() {
            return Ok(());
        }
        keelson_machinery::work::step(1 + validator.rules.len());
        // A rule that costs nothing can fail for each item of a long list.
        if self.outcome.errors.len() > CAUSES_MAX {
            return Err(Exhausted);
        }
        if !validator.rules.is_empty() {
            self.rules(validator, value, path, old, old.or(above))?;
        }
        let nearest = old.or(above);
        match value {
            Json::Object(map) => {
                for (name, value) in map {
                    let (below, path) = match (validator.properties.get(name), &validator.entries) {
                        (Some(below), _) => (below, Path::Key(path, name)),
                        (None, Some(below)) => (&**below, Path::InMap(path, name)),
                        _ => continue,
                    };
                    let link = old.and_then(|o| o.old.member(name)).map(|old| Link::new(old, value));
                    self.node(below, value, &path, link.as_ref(), nearest)?;
                }
            }
            Json::Array(items) => {
                let Some(below) = validator.items.as_deref() else {
                    return Ok(());
                };
                for (i, item) in items.iter().enumerate() {
                    let link = old.and_then(|o| o.old.item(item)).map(|old| Link::new(old, item));
                    self.node(below, item, &Path::Index(path, i), link.as_ref(), nearest)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn error(&mut self, path: &Path, value: &str, why: &str) {
        self.outcome.errors.push(FieldError {
            field: path.field(),
            reason: "FieldValueInvalid",
            message: format!("Invalid value: {value}: {why}"),
        });
    }

    fn rules<'a>(
        &mut self,
        validator: &'a Validator,
        value: &'a Json,
        path: &Path,
        old: Option<&Link<'a>>,
        nearest: Option<&Link<'a>>,
    ) -> Result<(), Exhausted> {
        let kind = quote(validator.type_name);
        let read = |json: &'a Json| from_json(json, Some(&validator.decl));
        let before = old.map(|o| o.old.value()).filter(|v| !v.is_null());
        let own = match read(value) {
            Ok(own) => own,
            Err(why) => {
                self.error(path, &kind, &why.to_string());
                return Ok(());
            }
        };
        let before = before.and_then(|v| read(v).ok());
        let plain = [own.clone(), before.clone().unwrap_or_default()];
        let optional = [own, before.clone().map_or(Value::NONE, Value::some)];
        for (rule, compiled) in &validator.rules {
            let compiled = match compiled {
                Ok(compiled) => compiled,
                Err(why) => {
                    self.error(path, &kind, &format!("rule compile error: {why}"));
                    continue;
                }
            };
            let is_optional = rule.optional_old_self == Some(true);
            if compiled.uses_old && before.is_none() && !is_optional {
                continue;
            }
            if self.budget == 0 {
                self.error(path, &kind, NO_BUDGET);
                return Err(Exhausted);
            }
            let variables = if is_optional { &optional } else { &plain };
            let run = compiled.program.run(variables, CALL_COST_MAX);
            let Some(rest) = self.budget.checked_sub(run.cost) else {
                self.error(path, &kind, NO_BUDGET);
                return Err(Exhausted);
            };
            self.budget = rest;
            match run.value {
                Ok(Value::Bool(true)) => continue,
                Ok(_) => {}
                Err(why) => {
                    let text = told(rule);
                    match &why {
                        Error::Limit => {
                            let why = format!(
                                "'{why}': no further validation rules will be run due to call cost exceeds limit for rule: {text}"
                            );
                            self.error(path, &kind, &why);
                            return Err(Exhausted);
                        }
                        why if why.to_string().starts_with("no such overload") => {
                            let why = format!(
                                "'{why}': call arguments did not match a supported operator, function or macro signature for rule: {text}"
                            );
                            self.error(path, &kind, &why);
                        }
                        why => self.error(path, &kind, &format!("{why} evaluating rule: {text}")),
                    }
                    continue;
                }
            }
            let message = match &compiled.message {
                // Also where the rule has an optional, upstream gives the old value as it is.
                Some(Ok((program, _))) => self.message(program, rule, &plain),
                _ => Ok(None),
            };
            let (message, is_over) = match message {
                Ok(message) => (message, false),
                Err(why) => (Some(why), true),
            };
            let message = message.unwrap_or_else(|| match rule.message.as_str() {
                "" => format!("failed rule: {}", told(rule)),
                message => message.trim().to_owned(),
            });
            let error = if is_over {
                let message = format!("Invalid value: {kind}: {message}");
                FieldError::new(place(path, compiled), "FieldValueInvalid", message)
            } else {
                failed(place(path, compiled), value, &message, rule)
            };
            // An error that was there before does not stand in the way of other changes.
            if !compiled.uses_old && nearest.is_some_and(Link::is_same) {
                self.outcome
                    .warnings
                    .push(format!("{}: {}", error.field, error.message));
            } else {
                self.outcome.errors.push(error);
            }
            if is_over {
                return Err(Exhausted);
            }
        }
        Ok(())
    }

    /// The message that an expression makes; `None` where it makes none that can be shown. An error ends the run.
    fn message<'a>(
        &mut self,
        program: &'a Program,
        rule: &Rule,
        variables: &'a [Value<'a>],
    ) -> Result<Option<String>, String> {
        let run = program.run(variables, CALL_COST_MAX);
        let Some(rest) = self.budget.checked_sub(run.cost) else {
            return Err("messageExpression evaluation failed due to running out of cost budget, no further validation rules will be run".into());
        };
        if matches!(run.value, Err(Error::Limit)) {
            let text = quote(&rule.message_expression);
            return Err(format!(
                "no further validation rules will be run due to call cost exceeds limit for messageExpression: {text}"
            ));
        }
        self.budget = rest;
        let Ok(Value::String(text)) = run.value else {
            return Ok(None);
        };
        let text = text.trim();
        let is_fine = !text.is_empty() && text.len() <= MESSAGE_BYTES_MAX && !text.contains('\n');
        Ok(is_fine.then(|| text.to_owned()))
    }
}

fn told(rule: &Rule) -> &str {
    match rule.message.as_str() {
        "" => rule.rule.trim(),
        message => message.trim(),
    }
}

fn place(path: &Path, compiled: &Compiled) -> String {
    match (path, compiled.field_path.as_str()) {
        (path, "") => path.field(),
        (Path::Root, below) => below.to_owned(),
        (path, below) => format!("{path}.{below}"),
    }
}

/// Objects and lists are not shown.
fn failed(field: String, value: &Json, message: &str, rule: &Rule) -> FieldError {
    let value = match value {
        Json::Object(_) | Json::Array(_) => String::new(),
        value => format!(": {}", shown(value)),
    };
    match rule.reason.as_str() {
        "FieldValueForbidden" => FieldError::forbidden(field, message),
        "FieldValueRequired" => FieldError::required(field, message),
        "FieldValueDuplicate" => FieldError::new(field, "FieldValueDuplicate", format!("Duplicate value{value}")),
        _ => FieldError::new(field, "FieldValueInvalid", format!("Invalid value{value}: {message}")),
    }
}
