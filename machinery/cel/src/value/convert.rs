//! Conversions between types: `int(x)` and its like.
use super::{Error, Evaluated, Text, Time, Value, duration_text, show};
use keelson_stdx::duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Bool,
    Bytes,
    Double,
    Duration,
    Int,
    String,
    Timestamp,
    Uint,
}

impl Target {
    fn name(self) -> &'static str {
        match self {
            Target::Bool => "bool",
            Target::Bytes => "bytes",
            Target::Double => "double",
            Target::Duration => "google.protobuf.Duration",
            Target::Int => "int",
            Target::String => "string",
            Target::Timestamp => "google.protobuf.Timestamp",
            Target::Uint => "uint",
        }
    }
}

const INT_OVERFLOW: Error = Error::Failed(std::borrow::Cow::Borrowed("integer overflow"));
const UINT_OVERFLOW: Error = Error::Failed(std::borrow::Cow::Borrowed("unsigned integer overflow"));
const TIME_OVERFLOW: Error = Error::Failed(std::borrow::Cow::Borrowed("timestamp overflow"));
const TWO_TO_63: f64 = 9_223_372_036_854_775_808.0;

pub fn convert<'a>(value: &Value<'a>, to: Target) -> Evaluated<'a> {
    let value = match (value, to) {
        (Value::Bool(_), Target::Bool)
        | (Value::Bytes(_), Target::Bytes)
        | (Value::Double(_), Target::Double)
        | (Value::Duration(_), Target::Duration)
        | (Value::Int(_), Target::Int)
        | (Value::String(_), Target::String)
        | (Value::Timestamp(_), Target::Timestamp)
        | (Value::Uint(_), Target::Uint) => value.clone(),
        (Value::String(text), to) => return from_text(text, to),
        (Value::Int(i), Target::Uint) => Value::Uint(u64::try_from(*i).map_err(|_| UINT_OVERFLOW)?),
        (Value::Int(i), Target::Double) => Value::Double(*i as f64),
        (Value::Int(i), Target::Timestamp) => Value::Timestamp(Time::from_seconds(*i).ok_or(TIME_OVERFLOW)?),
        (Value::Int(i), Target::Duration) => Value::Duration(*i),
        (Value::Uint(u), Target::Int) => Value::Int(i64::try_from(*u).map_err(|_| INT_OVERFLOW)?),
        (Value::Uint(u), Target::Double) => Value::Double(*u as f64),
        (Value::Double(f), Target::Int) if *f > -TWO_TO_63 && *f < TWO_TO_63 => Value::Int(*f as i64),
        (Value::Double(_), Target::Int) => return Err(INT_OVERFLOW),
        (Value::Double(f), Target::Uint) if *f >= 0.0 && *f < 2.0 * TWO_TO_63 => Value::Uint(*f as u64),
        (Value::Double(_), Target::Uint) => return Err(UINT_OVERFLOW),
        (Value::Duration(nanos), Target::Int) => Value::Int(*nanos),
        (Value::Duration(nanos), Target::String) => Value::text(duration_text(*nanos)),
        (Value::Timestamp(time), Target::Int) => Value::Int(time.seconds()),
        (Value::Bytes(bytes), Target::String) => match std::str::from_utf8(bytes) {
            Ok(text) => Value::text(text),
            Err(_) => return Err(Error::new("invalid UTF-8 in bytes, cannot convert to string")),
        },
        (
            Value::Bool(_)
            | Value::Int(_)
            | Value::Uint(_)
            | Value::Double(_)
            | Value::Timestamp(_)
            | Value::Type(_)
            | Value::Ip(_)
            | Value::Cidr(..),
            Target::String,
        ) => Value::text(show(value)),
        _ => return Err(Error::NO_OVERLOAD),
    };
    Ok(value)
}

fn from_text<'a>(text: &Text<'a>, to: Target) -> Evaluated<'a> {
    let found = match to {
        Target::Int => text.parse().ok().map(Value::Int),
        Target::Uint => text.parse().ok().map(Value::Uint),
        Target::Double => {
            let is_named = text.chars().any(|c| matches!(c, 'n' | 'N'));
            let value = text.parse().ok().filter(|f: &f64| f.is_finite() || is_named);
            value.map(Value::Double)
        }
        Target::Bool => match &**text {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(Value::Bool(true)),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(Value::Bool(false)),
            _ => None,
        },
        Target::Bytes => Some(Value::Bytes(text.as_bytes().into())),
        Target::Duration => duration::parse_nanos(text).ok().map(Value::Duration),
        Target::Timestamp => Time::parse(text).map(Value::Timestamp),
        Target::String => Some(Value::String(text.clone())),
    };
    found.ok_or_else(|| Error::new(format!("type conversion error from 'string' to '{}'", to.name())))
}
