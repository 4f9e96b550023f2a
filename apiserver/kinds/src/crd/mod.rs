//! CustomResourceDefinitions as pure functions: what a definition serves, and what its status says.
//!
//! Definitions are JSON trees as the API server holds them. Whoever calls watches them, keeps the time, and writes.
mod columns;
mod conditions;
mod kind;
mod names;
mod scale;
pub(crate) mod validation;
mod versions;

pub use columns::Columns;
pub use conditions::{
    Condition, Deletion, approval, is_protected, is_true, non_structural, remove_condition, set_condition, terminating,
};
pub use kind::{CustomKind, VERBS};
pub use names::{establish, settle_names};
pub use scale::{Scale, UNSET};
pub use versions::{by_priority, remember_stored};

/// The finalizer that a definition gets when its deletion begins, and loses when its objects are gone.
pub const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";
