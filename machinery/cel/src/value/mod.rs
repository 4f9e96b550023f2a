//! What expressions compute with. Data stays the JSON that it is, and is read where an expression reaches it.
mod compare;
mod convert;
mod json;
mod list;
mod map;
mod show;
mod text;
mod time;

pub use compare::{compare, equal};
pub use convert::{Target, convert};
pub use json::from_json;
pub use list::List;
pub use map::{Key, Map, ObjectLiteral};
pub use show::show;
pub use text::Text;
pub use time::{Time, duration_text};

use crate::library::authorizer::{Check, Decision};
use crate::library::{Format, Url, Version};
use crate::types::Native;
use keelson_machinery::quantity::Quantity;
use std::borrow::Cow;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub enum Value<'a> {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Text<'a>),
    Bytes(Arc<[u8]>),
    /// In nanoseconds.
    Duration(i64),
    Timestamp(Time),
    List(List<'a>),
    Map(Map<'a>),
    Optional(Option<Arc<Value<'a>>>),
    /// The name of a type.
    Type(Text<'a>),
    Quantity(Quantity),
    Ip(IpAddr),
    /// An address and the length of its prefix.
    Cidr(IpAddr, u8),
    Url(Arc<Url>),
    Semver(Arc<Version>),
    Format(&'static Format),
    /// An access check under construction, and the type that it has so far.
    Check(Native, Arc<Check>),
    Decision(Arc<Decision>),
}

/// Why an expression has no value.
#[derive(Clone, Debug, PartialEq)]
pub enum Error {
    /// It cost more than it may. Nothing absorbs this, not even `||`.
    Limit,
    Failed(Cow<'static, str>),
}

pub type Evaluated<'a> = Result<Value<'a>, Error>;

impl Error {
    pub const NO_OVERLOAD: Error = Error::Failed(Cow::Borrowed("no such overload"));

    pub fn new(message: impl Into<Cow<'static, str>>) -> Error {
        Error::Failed(message.into())
    }
    pub fn no_key(key: &Value) -> Error {
        Error::new(format!("no such key: {}", show(key)))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Limit => f.write_str("operation cancelled: actual cost limit exceeded"),
            Error::Failed(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for Error {}

impl<'a> Value<'a> {
    pub fn text(text: impl Into<Arc<str>>) -> Self {
        Value::String(Text::Shared(text.into()))
    }
    pub fn list(items: Vec<Value<'a>>) -> Self {
        Value::List(List::new(items))
    }
    pub fn some(value: Value<'a>) -> Self {
        Value::Optional(Some(Arc::new(value)))
    }
    pub const NONE: Value<'static> = Value::Optional(None);

    pub fn as_str(&self) -> Result<&str, Error> {
        match self {
            Value::String(text) => Ok(text),
            _ => Err(Error::NO_OVERLOAD),
        }
    }
    pub fn as_int(&self) -> Result<i64, Error> {
        match self {
            Value::Int(i) => Ok(*i),
            _ => Err(Error::NO_OVERLOAD),
        }
    }
    pub fn as_list(&self) -> Result<&List<'a>, Error> {
        match self {
            Value::List(list) => Ok(list),
            _ => Err(Error::NO_OVERLOAD),
        }
    }

    /// Of texts and bytes, their length.
    pub fn text_bytes(&self) -> usize {
        match self {
            Value::String(text) | Value::Type(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// Characters, bytes, items or entries; `None` for what has no size.
    pub fn size(&self) -> Option<u64> {
        Some(match self {
            Value::String(text) => text.count(),
            Value::Bytes(bytes) => bytes.len() as u64,
            Value::List(list) => list.len() as u64,
            Value::Map(map) => map.len() as u64,
            // Of the address in bytes.
            Value::Ip(ip) | Value::Cidr(ip, _) => {
                if ip.is_ipv4() {
                    4
                } else {
                    16
                }
            }
            _ => return None,
        })
    }

    pub fn type_name(&self) -> &'static str {
        match self {
            Value::Null => "null_type",
            Value::Bool(_) => "bool",
            Value::Int(_) => "int",
            Value::Uint(_) => "uint",
            Value::Double(_) => "double",
            Value::String(_) => "string",
            Value::Bytes(_) => "bytes",
            Value::Duration(_) => "google.protobuf.Duration",
            Value::Timestamp(_) => "google.protobuf.Timestamp",
            Value::List(_) => "list",
            Value::Map(_) => "map",
            Value::Optional(_) => "optional_type",
            Value::Type(_) => "type",
            Value::Quantity(_) => Native::Quantity.name(),
            Value::Ip(_) => Native::Ip.name(),
            Value::Cidr(..) => Native::Cidr.name(),
            Value::Url(_) => Native::Url.name(),
            Value::Semver(_) => Native::Semver.name(),
            Value::Format(_) => Native::Format.name(),
            Value::Check(stage, _) => stage.name(),
            Value::Decision(_) => Native::Decision.name(),
        }
    }

    /// Empty, zero or false.
    pub fn is_zero(&self) -> bool {
        match self {
            Value::Null | Value::Bool(false) | Value::Int(0) | Value::Uint(0) | Value::Duration(0) => true,
            Value::Double(f) => *f == 0.0,
            Value::Timestamp(time) => time.is_zero(),
            Value::String(_) | Value::Bytes(_) | Value::List(_) | Value::Map(_) => self.size() == Some(0),
            Value::Optional(inner) => inner.as_ref().is_none_or(|v| v.is_zero()),
            _ => false,
        }
    }
}
