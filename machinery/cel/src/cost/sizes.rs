//! How large the values of an expression can be, as far as its text and the declarations tell.
use super::Range;
use super::estimate::Estimator;
use crate::decl::{Decl, Kind as Declared};
use crate::syntax::ast::{Expr, Kind, Literal};
use crate::types::Type;
use std::sync::Arc;

/// The way to a value: a variable, then fields, `@items`, `@keys`, `@values` or `@indices`. Empty where there is none.
pub type Path = Vec<Arc<str>>;

/// Sizes of what is in a list or a map.
#[derive(Clone, Copy, Debug)]
pub struct Contents {
    pub is_list: bool,
    /// Of keys; of a list's indexes.
    pub key: Range,
    pub value: Range,
}

impl Contents {
    pub fn union(a: Option<Contents>, b: Option<Contents>) -> Option<Contents> {
        let (a, b) = (a?, b?);
        Some(Contents {
            is_list: a.is_list,
            key: a.key.union(b.key),
            value: a.value.union(b.value),
        })
    }
}

/// An argument of a call, or the target.
pub struct Node<'a> {
    pub expr: &'a Expr,
    pub of: &'a Type,
    pub path: Path,
    pub size: Option<Range>,
}

/// The size that the declarations give to a value. The first step of the way, the variable, is taken to be the root: so
/// upstream has it, even for items of a list that the expression itself holds.
pub fn declared(root: Option<&Decl>, path: &[Arc<str>]) -> Option<Range> {
    let (_, rest) = path.split_first()?;
    let mut at = root?;
    for step in rest {
        at = match (&**step, &at.kind) {
            ("@items" | "@values", Declared::List { of, .. } | Declared::Map(of)) => of,
            // Any text may be a key.
            ("@keys", Declared::Map(_)) => return Some(Range::ZERO),
            (field, Declared::Object { .. }) => at.field(field)?,
            // An attribute of a device.
            (_, Declared::Map(of)) if of.kind == Declared::Any && of.elements_max > 0 => of,
            _ => return None,
        };
    }
    Some(Range {
        min: 0,
        max: at.elements_max,
    })
}

/// Of values that are all of one size.
fn of_type(of: &Type) -> Option<Range> {
    match of {
        Type::Bool | Type::Double | Type::Duration | Type::Int | Type::Timestamp | Type::Uint => Some(Range::ONE),
        Type::Optional(inner) => of_type(inner),
        _ => None,
    }
}

fn written(e: &Expr) -> Option<Range> {
    let count = match &e.kind {
        Kind::Literal(Literal::String(text)) => text.chars().count(),
        Kind::Literal(Literal::Bytes(bytes)) => bytes.len(),
        Kind::Literal(_) => 1,
        Kind::List(items) => items.len(),
        Kind::Map(entries) => entries.len(),
        _ => return None,
    };
    Some(Range::exactly(count as u64))
}

impl<'a> Estimator<'a> {
    pub fn node(&mut self, e: &'a Expr) -> Node<'a> {
        let path = self.path(e);
        // What a loop collects in is at no place of the data.
        let is_result = path.first().is_some_and(|p| &**p == crate::syntax::ast::RESULT);
        Node {
            expr: e,
            of: self.checked.type_of(e),
            path: if is_result { Path::new() } else { path },
            size: self.size(e),
        }
    }

    pub fn path(&self, e: &Expr) -> Path {
        if let Kind::Ident(name) = &e.kind
            && let Some(local) = self.local(name)
        {
            return local.path.clone();
        }
        self.paths.get(e.id).cloned().unwrap_or_default()
    }

    pub fn size(&mut self, e: &Expr) -> Option<Range> {
        if let Some(known) = self.sizes.get(e.id).copied().flatten() {
            return Some(known);
        }
        if let Some(size) = written(e) {
            return Some(size);
        }
        if let Some(size) = declared(self.root, &self.path(e)) {
            self.set_size(e, Some(size));
            return Some(size);
        }
        if let Some(size) = of_type(self.checked.type_of(e)) {
            return Some(size);
        }
        match &e.kind {
            Kind::Ident(name) => self.local(name)?.size,
            _ => None,
        }
    }
    pub fn size_or_unknown(&mut self, e: &Expr) -> Range {
        self.size(e).unwrap_or(Range::UNKNOWN)
    }
    pub fn set_size(&mut self, e: &Expr, size: Option<Range>) {
        if let (Some(place), Some(size)) = (self.sizes.get_mut(e.id), size) {
            *place = Some(size);
        }
    }

    pub fn contents(&self, e: &Expr) -> Option<Contents> {
        if let Some(known) = self.contents.get(e.id).copied().flatten() {
            return Some(known);
        }
        match &e.kind {
            Kind::Ident(name) => self.local(name)?.contents,
            _ => None,
        }
    }
    pub fn set_contents(&mut self, e: &Expr, contents: Option<Contents>) {
        if let (Some(place), Some(contents)) = (self.contents.get_mut(e.id), contents) {
            *place = Some(contents);
        }
    }

    /// Of an argument, also by its place in the data.
    pub fn size_of(&self, node: &Node) -> Range {
        let declared = || declared(self.root, &node.path);
        node.size.or_else(declared).unwrap_or(Range::UNKNOWN)
    }
}
