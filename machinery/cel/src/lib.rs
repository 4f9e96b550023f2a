//! The Common Expression Language as Kubernetes 1.35 speaks it: parser, type checker, cost estimate and a metered
//! evaluation, with Kubernetes' libraries of functions.
//!
//! What it is not: it does no I/O, knows no clock, and holds no object. It decides nothing about requests: whoever asks
//! gives the variables ([`Env`]), the values and a budget.
//!
//! An [`Expression`] is compiled once, where it is written down, and refused there with upstream's messages. Its
//! [`Program`] runs for each object, over the JSON that is there. No run can get away: each step has a price, and the run
//! ends at its limit. Prices, estimates and messages are upstream's, since stored definitions depend on them.
//!
//! Invariants: every walk over a tree is as deep as the expression at most, which the parser limits; no input panics.
pub mod admission;
pub mod decl;
pub mod devices;
pub mod rules;

mod check;
mod cost;
mod env;
mod issue;
mod library;
mod program;
mod stack;
mod syntax;
mod types;
mod value;
mod work;

pub use env::Env;
pub use issue::{Issue, Issues};
pub use program::{Expression, Outcome, Program};
pub use types::{Native, Object, Type};
pub use value::{Error, Evaluated, List, Map, Text, Time, Value, from_json, show};
