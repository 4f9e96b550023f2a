//! Types of expressions, and how they are shown.
use crate::decl::Decl;
use std::fmt;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub enum Type {
    /// Anything; it is looked at when the expression runs.
    Dyn,
    /// Of an expression with an issue, which then causes no further ones.
    Error,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Duration,
    Timestamp,
    List(Arc<Type>),
    Map(Arc<(Type, Type)>),
    Optional(Arc<Type>),
    /// The type of a type; without a parameter the word `type` itself.
    Type(Option<Arc<Type>>),
    Object(Object),
    Native(Native),
    /// One that is still to be found; in signatures the parameters A, B and so on.
    Var(u32),
}

/// Types of Kubernetes' libraries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Native {
    Url,
    Quantity,
    Semver,
    Format,
    Ip,
    Cidr,
    Authorizer,
    PathCheck,
    GroupCheck,
    ResourceCheck,
    Decision,
}

/// An object with declared fields. Two are the same type if their names are.
#[derive(Clone, Debug)]
pub struct Object {
    pub name: Arc<str>,
    pub decl: Arc<Decl>,
}

impl Native {
    pub fn name(self) -> &'static str {
        match self {
            Native::Url => "kubernetes.URL",
            Native::Quantity => "kubernetes.Quantity",
            Native::Semver => "kubernetes.Semver",
            Native::Format => "kubernetes.NamedFormat",
            Native::Ip => "net.IP",
            Native::Cidr => "net.CIDR",
            Native::Authorizer => "kubernetes.authorization.Authorizer",
            Native::PathCheck => "kubernetes.authorization.PathCheck",
            Native::GroupCheck => "kubernetes.authorization.GroupCheck",
            Native::ResourceCheck => "kubernetes.authorization.ResourceCheck",
            Native::Decision => "kubernetes.authorization.Decision",
        }
    }
    /// Messages tell objects without fields from opaque values.
    pub fn is_object(self) -> bool {
        !matches!(self, Native::Ip | Native::Cidr)
    }
}

impl Type {
    pub fn list(of: Type) -> Type {
        Type::List(Arc::new(of))
    }
    pub fn map(key: Type, value: Type) -> Type {
        Type::Map(Arc::new((key, value)))
    }
    pub fn optional(of: Type) -> Type {
        Type::Optional(Arc::new(of))
    }

    pub fn is_dyn(&self) -> bool {
        matches!(self, Type::Dyn)
    }
    pub fn is_dyn_or_error(&self) -> bool {
        matches!(self, Type::Dyn | Type::Error)
    }
    /// The type within an optional, and whether it was one.
    pub fn unwrap_optional(&self) -> (&Type, bool) {
        match self {
            Type::Optional(inner) => (inner, true),
            other => (other, false),
        }
    }

    /// Whether both are written the same.
    pub fn is_exactly(&self, other: &Type) -> bool {
        match (self, other) {
            (Type::List(a), Type::List(b)) | (Type::Optional(a), Type::Optional(b)) => {
                Arc::ptr_eq(a, b) || a.is_exactly(b)
            }
            (Type::Map(a), Type::Map(b)) => Arc::ptr_eq(a, b) || (a.0.is_exactly(&b.0) && a.1.is_exactly(&b.1)),
            (Type::Type(a), Type::Type(b)) => match (a, b) {
                (Some(a), Some(b)) => a.is_exactly(b),
                (a, b) => a.is_none() && b.is_none(),
            },
            (Type::Object(a), Type::Object(b)) => a.name == b.name,
            (Type::Native(a), Type::Native(b)) => a == b,
            (Type::Var(a), Type::Var(b)) => a == b,
            (a, b) => std::mem::discriminant(a) == std::mem::discriminant(b) && a.is_plain(),
        }
    }
    fn is_plain(&self) -> bool {
        !matches!(
            self,
            Type::List(_)
                | Type::Map(_)
                | Type::Optional(_)
                | Type::Type(_)
                | Type::Object(_)
                | Type::Native(_)
                | Type::Var(_)
        )
    }

    /// How many types it is made of, counted up to `most`.
    pub fn size(&self, most: usize) -> usize {
        let below = match self {
            Type::List(inner) | Type::Optional(inner) | Type::Type(Some(inner)) => inner.size(most),
            Type::Map(inner) => {
                let key = inner.0.size(most);
                if key >= most {
                    key
                } else {
                    key + inner.1.size(most - key)
                }
            }
            _ => 0,
        };
        below + 1
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Dyn => f.write_str("dyn"),
            Type::Error => f.write_str("!error!"),
            Type::Null => f.write_str("null"),
            Type::Bool => f.write_str("bool"),
            Type::Int => f.write_str("int"),
            Type::Uint => f.write_str("uint"),
            Type::Double => f.write_str("double"),
            Type::String => f.write_str("string"),
            Type::Bytes => f.write_str("bytes"),
            Type::Duration => f.write_str("duration"),
            Type::Timestamp => f.write_str("timestamp"),
            Type::List(inner) => write!(f, "list({inner})"),
            Type::Map(inner) => write!(f, "map({}, {})", inner.0, inner.1),
            Type::Optional(inner) => write!(f, "optional_type({inner})"),
            Type::Type(None) => f.write_str("type"),
            Type::Type(Some(inner)) => write!(f, "type({inner})"),
            Type::Object(object) => f.write_str(&object.name),
            Type::Native(native) => f.write_str(native.name()),
            Type::Var(number) => write!(f, "_var{number}"),
        }
    }
}
