//! Evaluates the expressions of one policy for one request.
use super::{Check, Compiled, Decision, Variable};
use crate::program::Host;
use crate::value::Map;
use crate::{Error, Evaluated, Native, Program, Value, from_json};
use serde_json::Value as Json;
use std::cell::{Cell, RefCell};
use std::sync::{Arc, OnceLock};

/// The cost limit of one expression.
const CALL_COST_MAX: u64 = 1_000_000;
/// The error of every evaluation once the budget is spent.
pub const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// The values of the variables of admission.
pub struct Inputs<'a>([Value<'a>; 6]);

impl<'a> Inputs<'a> {
    /// `data` is `object`, `oldObject`, `request`, `namespaceObject` and `params`. `resource` is `authorizer.requestResource`.
    pub fn new(data: [&'a Json; 5], resource: &Arc<Check>) -> Self {
        // Without a declaration, all JSON is a value.
        let value = |index: usize| match data[index] {
            Json::Null => Value::Null,
            Json::Object(members) => Value::Map(Map::Json(members, None)),
            other => from_json(other, None).unwrap_or_default(),
        };
        let authorizer = Value::Check(Native::Authorizer, resource.clone());
        Inputs([value(0), value(1), value(2), value(3), value(4), authorizer])
    }
}

/// The authorizer's answers so far.
///
/// An authorizer may need the network, and an evaluation cannot wait. So it fails at the first check without an answer.
/// The caller takes that check, adds its answer, and evaluates again in a new [`Scope`].
#[derive(Default)]
pub struct Decisions {
    known: Vec<(Arc<Check>, Arc<Decision>)>,
    missing: OnceLock<Arc<Check>>,
}

impl Decisions {
    /// The check that stopped the last evaluation, whose result is then void.
    pub fn take_missing(&mut self) -> Option<Arc<Check>> {
        self.missing.take()
    }

    /// Records the answer to a check.
    pub fn add(&mut self, check: Arc<Check>, decision: Decision) {
        self.known.push((check, Arc::new(decision)));
    }
}

/// Evaluations that share a cost budget and the values of `variables`.
pub struct Scope<'a> {
    inputs: &'a Inputs<'a>,
    variables: &'a [Variable],
    decisions: &'a Decisions,
    values: RefCell<Vec<Option<Evaluated<'a>>>>,
    /// `None` once it is spent.
    budget: Cell<Option<u64>>,
}

impl<'a> Scope<'a> {
    /// `variables` must come from the compiler of the expressions that are evaluated.
    pub fn new(inputs: &'a Inputs<'a>, variables: &'a [Variable], decisions: &'a Decisions, budget: u64) -> Self {
        Scope {
            inputs,
            variables,
            decisions,
            values: RefCell::new(vec![None; variables.len()]),
            budget: Cell::new(Some(budget)),
        }
    }

    /// The value of an expression, or the message for the client.
    pub fn evaluate(&self, expression: &'a Compiled) -> Result<Value<'a>, String> {
        let program = expression
            .program
            .as_ref()
            .map_err(|e| format!("compilation error: {e}"))?;
        let value = self.run(program);
        if self.is_spent() {
            return Err(OUT_OF_BUDGET.into());
        }
        value.map_err(|e| format!("expression '{}' resulted in error: {e}", expression.source))
    }

    /// Whether the evaluations have exceeded the budget.
    pub fn is_spent(&self) -> bool {
        self.budget.get().is_none()
    }

    fn run(&self, program: &'a Program) -> Evaluated<'a> {
        if self.is_spent() || self.decisions.missing.get().is_some() {
            return Err(Error::Limit);
        }
        let outcome = program.run_in(self, &self.inputs.0, CALL_COST_MAX);
        self.budget
            .set(self.budget.get().and_then(|left| left.checked_sub(outcome.cost)));
        outcome.value
    }
}

impl<'a> Host<'a> for Scope<'a> {
    fn variable(&self, index: usize) -> Evaluated<'a> {
        if let Some(Some(value)) = self.values.borrow().get(index) {
            return value.clone();
        }
        let Variable { name, program } = self.variables.get(index).ok_or(Error::NO_OVERLOAD)?;
        let value = match program {
            Ok(program) => self.run(program).map_err(|e| format!("evaluate: {e}")),
            Err(e) => Err(format!("compile: {e}")),
        };
        let value = value.map_err(|e| Error::new(format!("composited variable {name:?} fails to {e}")));
        if let Some(slot) = self.values.borrow_mut().get_mut(index) {
            *slot = Some(value.clone());
        }
        value
    }

    fn authorize(&self, check: &Arc<Check>) -> Result<Arc<Decision>, Error> {
        if let Some((_, decision)) = self.decisions.known.iter().find(|(known, _)| known == check) {
            return Ok(decision.clone());
        }
        self.decisions.missing.get_or_init(|| check.clone());
        Err(Error::Limit)
    }
}
