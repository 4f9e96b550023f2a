//! What an expression can see beside the functions: its variables.
use crate::decl::Decl;
use crate::types::Type;
use std::sync::Arc;

/// The variables of an expression. A program takes their values in this order.
#[derive(Clone, Debug, Default)]
pub struct Env {
    /// Whether the macro `cel.bind` exists.
    pub(crate) has_bind: bool,
    pub(crate) variables: Vec<(&'static str, Type)>,
    /// The fields of `variables`, which the host computes on first use.
    pub(crate) lazy: Option<Arc<[Arc<str>]>>,
    /// Whether `Object{…}` and `JSONPatch{…}` exist.
    pub(crate) has_patch_types: bool,
}

impl Env {
    pub fn new() -> Env {
        Env::default()
    }

    #[must_use]
    pub fn with(self, name: &'static str, decl: &Arc<Decl>) -> Env {
        self.with_root(name, decl, name, false)
    }

    /// Objects without a name of their own are named after `root`, so that two variables can be of one type. With
    /// `optional` the variable may be empty.
    #[must_use]
    pub fn with_root(mut self, name: &'static str, decl: &Arc<Decl>, root: &str, optional: bool) -> Env {
        let of = decl.type_of(root);
        let of = if optional { Type::optional(of) } else { of };
        self.variables.push((name, of));
        self
    }
}
