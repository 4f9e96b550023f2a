//! The CEL expressions of the authentication and authorization files. Each sees one variable.
use keelson_api_common::opaque::Opaque;
use keelson_cel::decl::{Decl, Kind, Order};
use keelson_cel::{Env, Error, Program, Type, Value, from_json};
use serde_json::Value as Json;
use std::sync::Arc;

/// Upstream's limit for one evaluation.
const COST_MAX: u64 = 1_000_000;

/// The variable of an expression.
#[derive(Clone, Copy)]
pub(super) enum Variable {
    Claims,
    User,
    /// The spec of a SubjectAccessReview.
    Request,
}

fn list(of: Decl) -> Decl {
    Decl::new(Kind::List {
        of: Arc::new(of),
        order: Order::Matters,
    })
}

fn map(of: Decl) -> Decl {
    Decl::new(Kind::Map(Arc::new(of)))
}

fn object(name: &str, strings: &[&'static str], others: Vec<(&'static str, Decl)>) -> Decl {
    let strings = strings.iter().map(|field| (*field, Decl::new(Kind::String)));
    Decl::object(&format!("kubernetes.{name}"), strings.chain(others))
}

impl Variable {
    fn env(self) -> Env {
        let strings = || list(Decl::new(Kind::String));
        let mut fields = vec![("groups", strings()), ("extra", map(strings()))];
        let (name, decl) = match self {
            Variable::Claims => ("claims", map(Decl::new(Kind::Any))),
            Variable::User => ("user", object("UserInfo", &["username", "uid"], fields)),
            Variable::Request => {
                let requirement = object("SelectorRequirement", &["key", "operator"], vec![("values", strings())]);
                let selector = object(
                    "SelectorAttributes",
                    &["rawSelector"],
                    vec![("requirements", list(requirement))],
                );
                let selectors = vec![("fieldSelector", selector.clone()), ("labelSelector", selector)];
                let names = [
                    "namespace",
                    "verb",
                    "group",
                    "version",
                    "resource",
                    "subresource",
                    "name",
                ];
                fields.push(("resourceAttributes", object("ResourceAttributes", &names, selectors)));
                fields.push((
                    "nonResourceAttributes",
                    object("NonResourceAttributes", &["path", "verb"], vec![]),
                ));
                ("request", object("SubjectAccessReviewSpec", &["user", "uid"], fields))
            }
        };
        Env::new().with(name, &Arc::new(decl))
    }
}

/// A compiled expression.
pub(super) struct Expression {
    pub source: String,
    program: Opaque<Program>,
    may_be_bool: bool,
}

impl Expression {
    /// An error begins with `field`.
    pub fn compile(field: &str, variable: Variable, source: &str) -> Result<Self, String> {
        let invalid = |why: String| format!("{field}: Invalid value: {source:?}: compilation failed: {why}");
        let checked = keelson_cel::Expression::compile(&variable.env(), source).map_err(|e| invalid(e.to_string()))?;
        Ok(Expression {
            source: source.to_owned(),
            program: Opaque::new(checked.program().map_err(|e| invalid(e.to_string()))?),
            may_be_bool: matches!(checked.output(), Type::Bool | Type::Dyn),
        })
    }

    /// Compiles an expression that has to be true or false.
    pub fn condition(field: &str, variable: Variable, source: &str) -> Result<Self, String> {
        let compiled = Some(Self::compile(field, variable, source)?).filter(|compiled| compiled.may_be_bool);
        compiled.ok_or_else(|| format!("{field}: Invalid value: {source:?}: must evaluate to bool"))
    }

    fn run<T>(&self, input: &Json, expected: &str, convert: fn(&Value<'_>) -> Option<T>) -> Result<T, String> {
        let failed = |e: Error| format!("expression '{}' resulted in error: {e}", self.source);
        let variables = [from_json(input, None).map_err(failed)?];
        let value = self.program.run(&variables, COST_MAX).value.map_err(failed)?;
        convert(&value).ok_or_else(|| format!("expression '{}' must return {expected}", self.source))
    }

    pub fn holds(&self, input: &Json) -> Result<bool, String> {
        self.run(input, "a boolean", |value| match value {
            Value::Bool(holds) => Some(*holds),
            _ => None,
        })
    }

    pub fn string(&self, input: &Json) -> Result<String, String> {
        self.run(input, "a string", string)
    }

    /// Null and empty strings stand for no value.
    pub fn strings(&self, input: &Json) -> Result<Vec<String>, String> {
        let mut all = self.run(input, "a string or a list of strings", |value| match value {
            Value::Null => Some(Vec::new()),
            Value::List(items) => items.iter().map(|item| string(&item.ok()?)).collect(),
            one => Some(vec![string(one)?]),
        })?;
        all.retain(|value| !value.is_empty());
        Ok(all)
    }
}

fn string(value: &Value<'_>) -> Option<String> {
    value.as_str().ok().map(str::to_owned)
}
