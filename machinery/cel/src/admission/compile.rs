//! Compiles expressions with the variables and the result type that their purpose prescribes.
use super::types;
use crate::decl::{Decl, Kind};
use crate::{Env, Expression, Native, Program, Type};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

static ANY: LazyLock<Arc<Decl>> = LazyLock::new(|| Arc::new(Decl::new(Kind::Any)));
static REQUEST: LazyLock<Arc<Decl>> = LazyLock::new(|| Arc::new(types::request()));
static NAMESPACE: LazyLock<Arc<Decl>> = LazyLock::new(|| Arc::new(types::namespace()));

/// What an expression is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    MatchCondition,
    /// A validation.
    Condition,
    Message,
    Annotation,
    Variable,
    ApplyConfiguration,
    JsonPatch,
}

impl Purpose {
    fn check(self, output: &Type) -> Result<(), String> {
        let found = output.to_string();
        let wanted = match self {
            Purpose::Variable => return Ok(()),
            Purpose::Annotation if matches!(output, Type::String | Type::Null) => return Ok(()),
            Purpose::Annotation => "one of [string null_type]",
            Purpose::MatchCondition | Purpose::Condition => "bool",
            Purpose::Message => "string",
            Purpose::ApplyConfiguration => "Object",
            Purpose::JsonPatch => "list(JSONPatch)",
        };
        match found == wanted {
            true => Ok(()),
            false => Err(format!("must evaluate to {wanted} but got {found}")),
        }
    }
}

/// An expression with its program. One that did not compile fails whenever it is evaluated.
#[derive(Debug)]
pub struct Compiled {
    pub source: String,
    pub program: Result<Program, String>,
}

/// A named expression that later ones read as `variables.NAME`.
#[derive(Debug)]
pub struct Variable {
    pub(super) name: Arc<str>,
    pub(super) program: Result<Program, String>,
}

/// Compiles the expressions of one policy or webhook.
pub struct Compiler {
    base: Env,
    types: BTreeMap<String, Arc<Decl>>,
    variables: Vec<Variable>,
}

impl Compiler {
    /// For evaluation, where `object` and `params` are `dyn`.
    pub fn new(has_params: bool) -> Self {
        Self::typed(&ANY, has_params.then_some(&*ANY))
    }

    /// For type checking against the schemas of `object` and `params`.
    pub fn typed(object: &Arc<Decl>, params: Option<&Arc<Decl>>) -> Self {
        // The order is that of `Inputs`. A variable without a name keeps the place of one that is hidden.
        let base = Env::new()
            .with("object", object)
            .with_root("oldObject", object, "object", false)
            .with("request", &REQUEST)
            .with("namespaceObject", &NAMESPACE)
            .with(params.map_or("", |_| "params"), params.unwrap_or(&ANY));
        Compiler {
            base,
            types: BTreeMap::new(),
            variables: Vec::new(),
        }
    }

    /// What an expression for `purpose` can see.
    pub fn env(&self, purpose: Purpose) -> Env {
        let mut env = self.base.clone();
        if purpose != Purpose::Message {
            env.variables.push(("authorizer", Type::Native(Native::Authorizer)));
        }
        if purpose == Purpose::MatchCondition {
            return env;
        }
        env.has_patch_types = matches!(purpose, Purpose::ApplyConfiguration | Purpose::JsonPatch);
        env.lazy = Some(self.variables.iter().map(|v| v.name.clone()).collect());
        let variables = Kind::Object {
            fields: self.types.clone(),
            name: Some("kubernetes.variables".into()),
        };
        env.with("variables", &Arc::new(Decl::new(variables)))
    }

    fn program(&self, source: &str, purpose: Purpose) -> Result<(Program, Type), String> {
        let expression =
            Expression::compile(&self.env(purpose), source).map_err(|e| format!("compilation failed: {e}"))?;
        purpose.check(expression.output())?;
        let program = expression
            .program()
            .map_err(|e| format!("program instantiation failed: {e}"))?;
        Ok((program, expression.output().clone()))
    }

    /// Compiles an expression, which sees the variables added so far.
    pub fn compile(&self, source: &str, purpose: Purpose) -> Compiled {
        Compiled {
            source: source.to_owned(),
            program: self.program(source, purpose).map(|(program, _)| program),
        }
    }

    /// Declares a variable, even if it does not compile; then it returns the error.
    pub fn add_variable(&mut self, name: &str, source: &str) -> Option<String> {
        let compiled = self.program(source, Purpose::Variable);
        let decl = types::declare(compiled.as_ref().map_or(&Type::Dyn, |(_, output)| output));
        let error = compiled.as_ref().err().cloned();
        self.types.insert(name.to_owned(), Arc::new(decl));
        self.variables.push(Variable {
            name: name.into(),
            program: compiled.map(|(program, _)| program),
        });
        error
    }

    /// The variables, for a [`Scope`](super::Scope).
    pub fn into_variables(self) -> Vec<Variable> {
        self.variables
    }
}
