//! Expressions of admission: match conditions of webhooks, and validating and mutating policies.
//!
//! A [`Compiler`] compiles the expressions of one policy. A [`Scope`] evaluates them for one request within a budget.
mod compile;
mod json;
mod scope;
mod type_names;
mod types;

pub use crate::library::authorizer::{Check, Decision};
pub use compile::{Compiled, Compiler, Purpose, Variable};
pub use json::to_json;
pub use scope::{Decisions, Inputs, OUT_OF_BUDGET, Scope};
pub use type_names::check_type_names;
