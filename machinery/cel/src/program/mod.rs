//! Expressions that are ready to run.
mod attribute;
mod eval;
mod plan;

pub use eval::Outcome;

use crate::check::{Checked, check};
use crate::cost;
use crate::decl::Decl;
use crate::env::Env;
use crate::issue::Issues;
use crate::library::authorizer::{Check, Decision};
use crate::syntax::ast::Kind;
use crate::syntax::parse;
use crate::types::Type;
use crate::value::{Error, Evaluated, Value};
use attribute::Attribute;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An expression without issues, of which all types are known.
#[derive(Debug)]
pub struct Expression {
    checked: Checked,
    variables: Vec<&'static str>,
    lazy: Option<Arc<[Arc<str>]>>,
}

impl Expression {
    /// Reads and checks a text.
    pub fn compile(env: &Env, text: &str) -> Result<Expression, Issues> {
        let (expr, nodes) = parse(text, env.has_bind)?;
        let checked = check(env, text, expr, nodes)?;
        let variables = env.variables.iter().map(|(name, _)| *name).collect();
        Ok(Expression {
            checked,
            variables,
            lazy: env.lazy.clone(),
        })
    }

    /// The type of the result.
    pub fn output(&self) -> &Type {
        self.checked.type_of(&self.checked.expr)
    }

    /// Whether a variable of the environment is named anywhere.
    pub fn uses(&self, variable: &str) -> bool {
        let mut found = false;
        self.checked.expr.walk(&mut |e| {
            found |= matches!(&e.kind, Kind::Ident(name) if name == variable);
        });
        found
    }

    /// What it costs at most where the variables are values of `root`.
    pub fn cost_max(&self, root: Option<&Decl>) -> u64 {
        cost::estimate(&self.checked, root).max
    }

    /// Fails where a constant part of it does.
    pub fn program(&self) -> Result<Program, Error> {
        plan::plan(&self.checked, &self.variables, self.lazy.as_deref())
    }
}

/// A compiled expression. It is made once and runs for each object.
#[derive(Debug)]
pub struct Program {
    root: Node,
    /// Variables of loops that exist at one time.
    locals: usize,
}

impl Program {
    /// Runs with values for the variables of the environment, in its order. It ends when it cost more than `cost_max`.
    pub fn run<'a>(&'a self, variables: &'a [Value<'a>], cost_max: u64) -> Outcome<'a> {
        eval::run(self, variables, cost_max, None)
    }

    pub(crate) fn run_in<'a>(&'a self, host: &dyn Host<'a>, variables: &'a [Value<'a>], cost_max: u64) -> Outcome<'a> {
        eval::run(self, variables, cost_max, Some(host))
    }
}

/// Supplies what a run cannot compute by itself.
pub(crate) trait Host<'a> {
    /// The value of a field of `variables`, by its position.
    fn variable(&self, index: usize) -> Evaluated<'a>;
    fn authorize(&self, check: &Arc<Check>) -> Result<Arc<Decision>, Error>;
}

/// A step of the plan. What each one costs follows cel-go's own plan, which counts some parts not at all.
#[derive(Debug)]
enum Node {
    Constant(Value<'static>),
    /// A variable with fields and items of it.
    Attribute(Attribute),
    /// Whether the last field is there.
    Has(Attribute),
    And(Box<[Node; 2]>),
    Or(Box<[Node; 2]>),
    /// True for everything but false.
    NotFalse(Box<Node>),
    Call(Box<Call>),
    /// Whether a constant list holds a value; it costs nothing more.
    Within(Box<Node>, BTreeSet<crate::value::Key<'static>>),
    /// The value of an optional, or else another one; with `true` that is an optional too.
    Else(Box<[Node; 2]>, bool),
    List(Vec<(Node, bool)>),
    Map(Vec<(Node, Node, bool)>),
    /// An object literal: the name of its type, and its fields.
    Object(Box<str>, Vec<(Node, Node, bool)>),
    Loop(Box<Loop>),
    /// What a loop collected so far, taken out of it: it grows without a copy.
    Taken(usize),
    /// A field of `variables`.
    Lazy(usize),
}

#[derive(Debug)]
struct Call {
    function: &'static str,
    price: cost::Price,
    overloads: SmallVec<[&'static crate::library::Overload; 1]>,
    args: SmallVec<[Node; 2]>,
    /// Of a constant expression.
    regex: Option<Box<regex::Regex>>,
}

#[derive(Debug)]
struct Loop {
    range: Node,
    init: Node,
    condition: Node,
    step: Node,
    output: Node,
    /// The place of the result among the variables of loops; those of the loop follow.
    result: usize,
    has_two: bool,
}
