//! What data an expression may reach, and how large it can be (upstream: apiserver, pkg/cel/types.go).
//!
//! A [`Decl`] describes JSON. Types are checked against it, costs are estimated from its sizes, and values are read by it.
mod names;
mod schema;

pub use names::{escape, unescape};
pub use schema::MAX_REQUEST_BYTES;

use crate::types::{Object, Type};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq)]
pub struct Decl {
    pub kind: Kind,
    /// Characters, items or entries, at most.
    pub elements_max: u64,
    /// Bytes that the smallest value takes as JSON.
    pub bytes_min: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    /// JSON of which nothing is known.
    Any,
    Bool,
    Int,
    Double,
    String,
    /// Text in base64.
    Bytes,
    Duration,
    Date,
    DateTime,
    IntOrString,
    /// Only of computed values: no schema has it.
    Quantity,
    List {
        of: Arc<Decl>,
        order: Order,
    },
    /// A map with names of any kind.
    Map(Arc<Decl>),
    Object {
        /// By their names in JSON. What is not here cannot be reached, and only counts when objects are compared.
        fields: BTreeMap<String, Arc<Decl>>,
        /// As type names show it; without one it is that of the place where the object stands.
        name: Option<Arc<str>>,
    },
}

/// What makes two lists equal, and how one is added to another.
#[derive(Clone, Debug, PartialEq)]
pub enum Order {
    Matters,
    /// `x-kubernetes-list-type: set`
    Set,
    /// `x-kubernetes-list-type: map`, with its keys.
    Keyed(Vec<String>),
}

impl Decl {
    /// One without limits of its own.
    pub fn new(kind: Kind) -> Decl {
        let bytes_min = match kind {
            Kind::Any | Kind::Int | Kind::Double | Kind::IntOrString => 1,
            Kind::Bool => 4,
            Kind::Duration => 3,
            Kind::Date => 12,
            Kind::DateTime => 21,
            _ => 2,
        };
        Decl {
            kind,
            elements_max: 0,
            bytes_min,
        }
    }

    /// A named object, for variables that no schema describes: `request` and its like.
    pub fn object(name: &str, fields: impl IntoIterator<Item = (&'static str, Decl)>) -> Decl {
        let fields = fields.into_iter().map(|(name, decl)| (name.to_owned(), Arc::new(decl)));
        Decl::new(Kind::Object {
            fields: fields.collect(),
            name: Some(name.into()),
        })
    }

    /// The type in expressions. `place` names objects that have no name of their own.
    pub fn type_of(self: &Arc<Self>, place: &str) -> Type {
        match &self.kind {
            Kind::Any | Kind::IntOrString => Type::Dyn,
            Kind::Bool => Type::Bool,
            Kind::Quantity => Type::Native(crate::Native::Quantity),
            Kind::Int => Type::Int,
            Kind::Double => Type::Double,
            Kind::String => Type::String,
            Kind::Bytes => Type::Bytes,
            Kind::Duration => Type::Duration,
            Kind::Date | Kind::DateTime => Type::Timestamp,
            Kind::List { of, .. } => Type::list(of.type_of(&format!("{place}.@idx"))),
            Kind::Map(of) => Type::map(Type::String, of.type_of(&format!("{place}.@elem"))),
            Kind::Object { name, .. } => Type::Object(Object {
                name: name.clone().unwrap_or_else(|| place.into()),
                decl: self.clone(),
            }),
        }
    }

    /// A field as an expression writes it.
    pub fn field(&self, written: &str) -> Option<&Arc<Decl>> {
        let Kind::Object { fields, .. } = &self.kind else {
            return None;
        };
        let name = unescape(written)?;
        let field = fields.get(&*name)?;
        // Where a dot is before it, a reserved word is a name like others.
        (name == written || escape(&name)? == written).then_some(field)
    }

    /// Of a list or a map.
    pub fn element(&self) -> Option<&Arc<Decl>> {
        match &self.kind {
            Kind::List { of, .. } | Kind::Map(of) => Some(of),
            _ => None,
        }
    }
}
