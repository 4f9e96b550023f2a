//! Access to variables, and to what is in them (upstream: cel-go, interpreter/attributes.go).
use super::Node;
use super::eval::Machine;
use crate::cost::ACCESS;
use crate::library::authorizer::REQUEST_RESOURCE;
use crate::types::Native;
use crate::value::{Error, Evaluated, Text, Value, show};
use keelson_stdx::Interner;
use parking_lot::Mutex;
use std::sync::{Arc, LazyLock};

#[derive(Debug)]
pub(super) struct Attribute {
    pub base: Base,
    pub steps: Vec<Step>,
}

#[derive(Debug)]
pub(super) enum Base {
    Variable(usize),
    /// Of a loop.
    Local(usize),
    Computed(Box<Node>),
    /// `a ? b : c`; what follows applies to both.
    Choice(Box<(Node, Attribute, Attribute)>),
}

/// `.name`, `[key]`, `.?name` or `[?key]`.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub key: Key,
    pub optional: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Key {
    Name(Arc<String>),
    /// An attribute as a key is not paid for itself, only what is reached in it.
    Attribute(Arc<Attribute>),
    Computed(Arc<Node>),
}

impl Key {
    /// All programs share their names. Each runs once for a request, so what it has to itself comes from main memory.
    pub fn name(name: &str) -> Key {
        static RECENT: LazyLock<Mutex<Interner<String>>> = LazyLock::new(Mutex::default);
        Key::Name(RECENT.lock().intern(name.to_owned()))
    }
}

impl Attribute {
    pub fn push(&mut self, step: Step) {
        if let Base::Choice(choice) = &mut self.base {
            choice.1.push(step.clone());
            choice.2.push(step);
        } else {
            self.steps.push(step);
        }
    }
}

/// One step into a value; `None` where there is nothing.
fn get<'a>(value: &Value<'a>, key: &Value<'a>) -> Result<Option<Value<'a>>, Error> {
    match value {
        Value::Map(map) => map.get(key),
        Value::List(list) => {
            let index = match key {
                Value::Int(i) => Some(*i),
                Value::Uint(u) => i64::try_from(*u).ok(),
                Value::Double(f) if f.fract() == 0.0 && f.abs() < 9e15 => Some(*f as i64),
                Value::Double(_) => return Err(Error::new(format!("unsupported index value {} in list", show(key)))),
                other => {
                    let name = other.type_name();
                    return Err(Error::new(format!("unsupported index type '{name}' in list")));
                }
            };
            index
                .and_then(|i| usize::try_from(i).ok())
                .and_then(|i| list.get(i))
                .transpose()
        }
        Value::Check(Native::Authorizer, request) if key.as_str() == Ok(REQUEST_RESOURCE) => {
            Ok(Some(Value::Check(Native::ResourceCheck, request.clone())))
        }
        _ => Ok(None),
    }
}

fn missing(value: &Value, key: &Value) -> Error {
    match value {
        Value::List(_) => Error::new(format!("index out of bounds: {}", show(key))),
        _ => Error::no_key(key),
    }
}

impl<'a> Machine<'a, '_> {
    /// The value of an attribute. The variable itself is paid for by the caller, where upstream does.
    pub fn resolve(&mut self, attribute: &'a Attribute) -> Evaluated<'a> {
        let value = match &attribute.base {
            Base::Variable(index) => self.variable(*index)?,
            Base::Local(slot) => self.local(*slot)?,
            Base::Computed(node) => self.eval(node)?,
            Base::Choice(choice) => {
                return match self.eval(&choice.0)? {
                    Value::Bool(true) => self.resolve(&choice.1),
                    Value::Bool(false) => self.resolve(&choice.2),
                    _ => Err(Error::NO_OVERLOAD),
                };
            }
        };
        if attribute.steps.is_empty() {
            return Ok(value);
        }
        self.walk(value, &attribute.steps)
    }

    fn walk(&mut self, value: Value<'a>, steps: &'a [Step]) -> Evaluated<'a> {
        let (mut value, mut is_optional) = match value {
            Value::Optional(None) => return Ok(Value::NONE),
            Value::Optional(Some(inner)) => ((*inner).clone(), true),
            value => (value, false),
        };
        for step in steps {
            is_optional |= step.optional;
            let key = self.key(&step.key)?;
            match get(&value, &key)? {
                Some(found) => {
                    self.charge(ACCESS)?;
                    value = found;
                }
                None if is_optional => return Ok(Value::NONE),
                None => {
                    self.charge(ACCESS)?;
                    return Err(missing(&value, &key));
                }
            }
        }
        Ok(if is_optional { Value::some(value) } else { value })
    }

    /// Whether the last step leads to something; all before it must.
    pub fn has(&mut self, attribute: &'a Attribute) -> Evaluated<'a> {
        if let Base::Choice(choice) = &attribute.base {
            return match self.eval(&choice.0)? {
                Value::Bool(true) => self.has(&choice.1),
                Value::Bool(false) => self.has(&choice.2),
                _ => Err(Error::NO_OVERLOAD),
            };
        }
        let Some((last, steps)) = attribute.steps.split_last() else {
            return Err(Error::NO_OVERLOAD);
        };
        let base = match &attribute.base {
            Base::Variable(index) => self.variable(*index)?,
            Base::Local(slot) => self.local(*slot)?,
            Base::Computed(node) => self.eval(node)?,
            Base::Choice(_) => return Err(Error::NO_OVERLOAD),
        };
        let value = match self.walk(base, steps)? {
            Value::Optional(None) => return Ok(Value::Bool(false)),
            Value::Optional(Some(inner)) => (*inner).clone(),
            value => value,
        };
        let key = self.key(&last.key)?;
        self.charge(ACCESS)?;
        Ok(Value::Bool(get(&value, &key)?.is_some()))
    }

    fn key(&mut self, key: &'a Key) -> Evaluated<'a> {
        match key {
            // Borrowed, so that no count of users is written to by all threads.
            Key::Name(text) => Ok(Value::String(Text::Borrowed(text))),
            Key::Attribute(attribute) => self.resolve(attribute),
            Key::Computed(node) => self.eval(node),
        }
    }
}
