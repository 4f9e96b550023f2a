//! Rules in CEL of a definition: their texts, their types and what they may cost
//! (upstream: apiextensions-apiserver, pkg/apis/apiextensions/validation).
use super::go_format;
use super::schema::RULES;
use crate::field::{Errors, Field};
use keelson_cel::rules::{Site, Subject, TotalCost};
use keelson_machinery::status::FieldError;
use keelson_machinery::structural::{Schema, field_path};
use std::fmt::Display;

/// What the rules of one schema come to. Upstream tells it after everything else about the schema.
pub struct Rules {
    /// The schema did not change, so that a rule may stay as dear as it was.
    is_old: bool,
    total: TotalCost,
    errors: Errors,
}

impl Rules {
    pub fn new(is_old: bool) -> Self {
        Rules {
            is_old,
            total: TotalCost::default(),
            errors: Errors::new(),
        }
    }

    /// Reads the rules of one part of the schema. `uncorrelated` is the list above whose items have no old value.
    pub fn check(&mut self, schema: &Field, site: Site, uncorrelated: Option<&dyn Display>) {
        if site.schema.rules.is_empty() {
            return;
        }
        let rules = schema.at(RULES);
        let path = |i: usize, subject| rules.index(i).at(name(subject)).to_string();
        let uncorrelated = uncorrelated.map(|path| path.to_string());
        let findings = match site.check(self.is_old, uncorrelated.as_deref(), path, &mut self.total) {
            Ok(findings) => findings,
            Err(why) => {
                let error = FieldError::new(rules.to_string(), "InternalError", format!("Internal error: {why}"));
                return self.errors.push(error);
            }
        };
        for (i, finding) in findings {
            let rule = rules.index(i);
            let field = rule.at(name(finding.subject));
            if finding.is_forbidden {
                field.forbidden(&finding.message, &mut self.errors);
            } else if finding.shows_text || finding.subject == Subject::OptionalOldSelf {
                field.invalid(&finding.message, &mut self.errors);
            } else {
                field.invalid_shown(&go_format::rule(rule.value), &finding.message, &mut self.errors);
            }
        }
    }

    pub fn finish(mut self, schema: &Field, errors: &mut Errors) {
        for (path, why) in self.total.excess() {
            let path = path.map_or_else(|| schema.to_string(), str::to_owned);
            self.errors.push(FieldError::forbidden(path, &why));
        }
        errors.extend(self.errors);
    }
}

fn name(subject: Subject) -> &'static str {
    match subject {
        Subject::Rule => "rule",
        Subject::MessageExpression => "messageExpression",
        Subject::OptionalOldSelf => "optionalOldSelf",
    }
}

/// What can be said of rules without reading their expressions.
pub fn texts(schema: &Field, errors: &mut Errors) {
    schema.at(RULES).items().for_each(|rule| text(schema, &rule, errors));
}

fn text(schema: &Field, rule: &Field, errors: &mut Errors) {
    const REASONS: [&str; 4] = [
        "FieldValueDuplicate",
        "FieldValueForbidden",
        "FieldValueInvalid",
        "FieldValueRequired",
    ];
    let has_lines = |field: &Field| field.text().trim().contains(['\n', '\r']);
    let is_blank = |field: &Field| !field.text().is_empty() && field.text().trim().is_empty();
    let (expression, message) = (rule.at("rule"), rule.at("message"));
    if expression.text().trim().is_empty() {
        expression.required("rule is not specified", errors);
    } else if is_blank(&message) {
        message.invalid("must be non-empty if specified", errors);
    } else if has_lines(&message) {
        message.invalid("must not contain line breaks", errors);
    } else if has_lines(&expression) && message.text().is_empty() {
        message.required("message must be specified if rule contains line breaks", errors);
    }
    if is_blank(&rule.at("messageExpression")) {
        let why = "messageExpression must be non-empty if specified";
        rule.at("messageExpression").required(why, errors);
    }
    rule.at("reason").one_of_if_set(&REASONS, errors);
    let path = rule.at("fieldPath");
    if is_blank(&path) {
        path.invalid("must be non-empty if specified", errors);
    }
    if path.text().contains(['\n', '\r']) {
        path.invalid("must not contain line breaks", errors);
    }
    let leads_nowhere = |schema| field_path(path.text(), &schema, true).is_err();
    if !path.text().is_empty() && Schema::from_json(schema.value).is_ok_and(leads_nowhere) {
        path.invalid("must be a valid path", errors);
    }
}
