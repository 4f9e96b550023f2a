//! Runs a program, and counts what it costs (upstream: cel-go, interpreter/interpretable.go).
use super::{Call, Host, Loop, Node, Program};
use crate::cost::{ACCESS, NEW_LIST, NEW_MAP, result_cost};
use crate::library::{all_found, found};
use crate::stack::level;
use crate::types::{Native, Type};
use crate::value::{Error, Evaluated, Key, Map, ObjectLiteral, Text, Value, show};
use crate::work;
use std::sync::Arc;

/// Arguments that a function can have, with its receiver.
const ARGS_MAX: usize = 4;

#[derive(Debug)]
pub struct Outcome<'a> {
    pub value: Evaluated<'a>,
    pub cost: u64,
}

/// The state of one run.
pub(super) struct Machine<'a, 'h> {
    host: Option<&'h dyn Host<'a>>,
    variables: &'a [Value<'a>],
    locals: Vec<Local<'a>>,
    cost: u64,
    cost_max: u64,
}

/// A variable of a loop.
enum Local<'a> {
    Unset,
    /// Is evaluated when it is first needed.
    Later(&'a Node),
    Set(Evaluated<'a>),
}

pub(super) fn run<'a>(
    program: &'a Program,
    variables: &'a [Value<'a>],
    cost_max: u64,
    host: Option<&dyn Host<'a>>,
) -> Outcome<'a> {
    let mut machine = Machine {
        host,
        variables,
        locals: Vec::new(),
        cost: 0,
        cost_max,
    };
    machine.locals.resize_with(program.locals, || Local::Unset);
    work::begin();
    let value = machine.eval(&program.root);
    // Whoever writes the outcome down has a limit of its own.
    work::begin();
    Outcome {
        value,
        cost: machine.cost,
    }
}

impl<'a> Machine<'a, '_> {
    pub fn charge(&mut self, cost: u64) -> Result<(), Error> {
        keelson_machinery::work::step(usize::try_from(cost.min(self.cost_max)).unwrap_or(usize::MAX));
        self.cost = self.cost.saturating_add(cost);
        if self.cost > self.cost_max {
            Err(Error::Limit)
        } else {
            Ok(())
        }
    }

    pub fn variable(&self, index: usize) -> Evaluated<'a> {
        self.variables
            .get(index)
            .cloned()
            .ok_or_else(|| Error::new("no such attribute(s)"))
    }
    pub fn local(&mut self, place: usize) -> Evaluated<'a> {
        if let Some(Local::Later(node)) = self.locals.get(place) {
            let value = self.eval(node);
            self.set(place, value);
        }
        match self.locals.get(place) {
            Some(Local::Set(value)) => value.clone(),
            _ => Err(Error::new("no such attribute(s)")),
        }
    }
    fn set(&mut self, place: usize, value: Evaluated<'a>) {
        if let Some(local) = self.locals.get_mut(place) {
            *local = Local::Set(value);
        }
    }
    fn take(&mut self, place: usize) -> Evaluated<'a> {
        if let Some(Local::Later(_)) = self.locals.get(place) {
            return self.local(place);
        }
        match self.locals.get_mut(place).map(|l| std::mem::replace(l, Local::Unset)) {
            Some(Local::Set(value)) => value,
            _ => Err(Error::new("no such attribute(s)")),
        }
    }

    pub fn eval(&mut self, node: &'a Node) -> Evaluated<'a> {
        match node {
            // Borrowed, so that no count of users is written to by all threads.
            Node::Constant(Value::String(text)) => Ok(Value::String(Text::Borrowed(text))),
            Node::Constant(value) => Ok(value.clone()),
            node => level(|| self.eval_one(node)),
        }
    }

    fn eval_one(&mut self, node: &'a Node) -> Evaluated<'a> {
        match node {
            Node::Constant(value) => Ok(value.clone()),
            Node::Attribute(attribute) => {
                let value = self.resolve(attribute);
                if !matches!(attribute.base, super::attribute::Base::Choice(_)) {
                    self.charge(ACCESS)?;
                }
                value
            }
            Node::Has(attribute) => self.has(attribute),
            Node::And(terms) => self.logic(terms, false),
            Node::Or(terms) => self.logic(terms, true),
            Node::NotFalse(inner) => {
                let value = self.eval(inner);
                self.charge(1)?;
                match value {
                    Err(Error::Limit) => Err(Error::Limit),
                    Ok(Value::Bool(false)) => Ok(Value::Bool(false)),
                    _ => Ok(Value::Bool(true)),
                }
            }
            Node::Call(call) => self.call(call),
            Node::Within(wanted, set) => {
                let wanted = self.eval(wanted)?;
                Ok(Value::Bool(Key::new(&wanted).is_some_and(|key| set.contains(&key))))
            }
            Node::Else(both, is_optional) => match self.eval(&both[0])? {
                Value::Optional(None) => self.eval(&both[1]),
                value @ Value::Optional(Some(_)) if *is_optional => Ok(value),
                Value::Optional(Some(inner)) => Ok((*inner).clone()),
                value => Ok(value),
            },
            Node::List(items) => self.list(items),
            Node::Map(entries) => self.map(entries).map(Value::Map),
            Node::Object(type_name, fields) => {
                let fields = self.map(fields)?;
                Ok(Value::Map(Map::Object(Arc::new(ObjectLiteral { type_name, fields }))))
            }
            Node::Loop(inner) => self.fold(inner),
            Node::Lazy(index) => {
                self.charge(ACCESS)?;
                self.host.ok_or(Error::NO_OVERLOAD)?.variable(*index)
            }
            Node::Taken(place) => {
                let value = self.take(*place);
                self.charge(ACCESS)?;
                value
            }
        }
    }

    /// `decisive` ends it, whatever the other term is, even an error.
    fn logic(&mut self, terms: &'a [Node; 2], decisive: bool) -> Evaluated<'a> {
        let mut error = None;
        for term in terms {
            match self.eval(term) {
                Ok(Value::Bool(b)) if b == decisive => return Ok(Value::Bool(decisive)),
                Ok(Value::Bool(_)) => {}
                Ok(_) => error = error.or(Some(Error::NO_OVERLOAD)),
                Err(Error::Limit) => return Err(Error::Limit),
                Err(e) => error = error.or(Some(e)),
            }
        }
        error.map_or(Ok(Value::Bool(!decisive)), Err)
    }

    fn call(&mut self, call: &'a Call) -> Evaluated<'a> {
        let mut values: [Value<'a>; ARGS_MAX] = Default::default();
        let args = values.get_mut(..call.args.len()).ok_or(Error::NO_OVERLOAD)?;
        let mut failed = None;
        for (place, arg) in args.iter_mut().zip(&call.args) {
            match self.eval(arg) {
                Ok(value) => *place = value,
                Err(Error::Limit) => return Err(Error::Limit),
                // Of two arguments both are looked at.
                Err(e) if call.args.len() <= 2 => failed = failed.or(Some(e)),
                Err(e) => return Err(e),
            }
        }
        if let Some(error) = failed {
            self.charge(1)?;
            return Err(error);
        }
        let known = call.price.map(|price| price(args));
        // Before the work is done, so that the limit holds for it too.
        self.charge(known.unwrap_or(0))?;
        let result = match (&call.regex, &*args) {
            (Some(regex), [text, rest @ ..]) => {
                let text = text.as_str()?;
                match (call.function, rest) {
                    ("matches", _) => Ok(Value::Bool(regex.is_match(text))),
                    ("find", _) => Ok(found(text, regex)),
                    (_, [_, most]) => Ok(all_found(text, regex, most.as_int()?)),
                    _ => Ok(all_found(text, regex, -1)),
                }
            }
            _ if !is_operand(call.function, args) => Err(Error::new(format!("no such overload: {}", call.function))),
            _ => match call.overloads.as_slice() {
                [one] => (one.call)(args),
                several => {
                    let fitting = several
                        .iter()
                        .find(|o| o.args.iter().zip(&*args).all(|(t, v)| fits(t, v)));
                    fitting.map_or(Err(Error::NO_OVERLOAD), |o| (o.call)(args))
                }
            },
        };
        if work::is_used_up() {
            return Err(Error::Limit);
        }
        if let Ok(Value::Check(Native::Decision, check)) = &result {
            return self
                .host
                .ok_or(Error::NO_OVERLOAD)?
                .authorize(check)
                .map(Value::Decision);
        }
        if known.is_none() {
            self.charge(result_cost(call.function, result.as_ref()))?;
        }
        result
    }

    fn list(&mut self, items: &'a [(Node, bool)]) -> Evaluated<'a> {
        let mut values = Vec::with_capacity(items.len());
        for (item, is_optional) in items {
            match self.eval(item)? {
                Value::Optional(value) if *is_optional => values.extend(value.map(|v| (*v).clone())),
                value if *is_optional => {
                    let shown = show(&value);
                    let why = format!("cannot initialize optional list element from non-optional value {shown}");
                    return Err(Error::new(why));
                }
                value => values.push(value),
            }
        }
        self.charge(NEW_LIST)?;
        Ok(Value::list(values))
    }

    fn map(&mut self, entries: &'a [(Node, Node, bool)]) -> Result<Map<'a>, Error> {
        let mut values = Vec::with_capacity(entries.len());
        for (key, value, is_optional) in entries {
            let key = self.eval(key)?;
            match self.eval(value)? {
                Value::Optional(value) if *is_optional => values.extend(value.map(|v| (key, (*v).clone()))),
                value if *is_optional => {
                    return Err(Error::new(format!(
                        "cannot initialize optional entry '{}' from non-optional value {}",
                        show(&key),
                        show(&value)
                    )));
                }
                value => values.push((key, value)),
            }
        }
        self.charge(NEW_MAP)?;
        Map::from_entries(values)
    }

    fn fold(&mut self, inner: &'a Loop) -> Evaluated<'a> {
        let range = self.eval(&inner.range)?;
        if let Some(local) = self.locals.get_mut(inner.result) {
            *local = Local::Later(&inner.init);
        }
        match &range {
            Value::List(list) => {
                for i in 0..list.len() {
                    let item = list.get(i).unwrap_or(Err(Error::NO_OVERLOAD));
                    let (one, two) = match inner.has_two {
                        true => (Ok(Value::Int(i as i64)), Some(item)),
                        false => (item, None),
                    };
                    if !self.round(inner, one, two)? {
                        break;
                    }
                }
            }
            Value::Map(map) => {
                for key in map.keys() {
                    let value = match inner.has_two {
                        true => Some(map.get(&key).and_then(|v| v.ok_or_else(|| Error::no_key(&key)))),
                        false => None,
                    };
                    if !self.round(inner, Ok(key), value)? {
                        break;
                    }
                }
            }
            other => {
                let name = other.type_name();
                return Err(Error::new(format!("got '{name}', expected iterable type")));
            }
        }
        self.eval(&inner.output)
    }

    /// Whether the loop goes on.
    fn round(&mut self, inner: &'a Loop, one: Evaluated<'a>, two: Option<Evaluated<'a>>) -> Result<bool, Error> {
        self.set(inner.result + 1, one);
        if let Some(two) = two {
            self.set(inner.result + 2, two);
        }
        match self.eval(&inner.condition) {
            Ok(Value::Bool(false)) => return Ok(false),
            Err(Error::Limit) => return Err(Error::Limit),
            _ => {}
        }
        let value = self.eval(&inner.step);
        if let Err(Error::Limit) = value {
            return Err(Error::Limit);
        }
        self.set(inner.result, value);
        Ok(true)
    }
}

/// Whether a value is of a type, as far as that can be seen without looking into it.
fn fits(of: &Type, value: &Value) -> bool {
    match (of, value) {
        (Type::Dyn | Type::Var(_), _)
        | (Type::Null, Value::Null)
        | (Type::Bool, Value::Bool(_))
        | (Type::Int, Value::Int(_))
        | (Type::Uint, Value::Uint(_))
        | (Type::Double, Value::Double(_))
        | (Type::String, Value::String(_))
        | (Type::Bytes, Value::Bytes(_))
        | (Type::Duration, Value::Duration(_))
        | (Type::Timestamp, Value::Timestamp(_))
        | (Type::List(_), Value::List(_))
        | (Type::Map(_), Value::Map(_))
        | (Type::Optional(_), Value::Optional(_))
        | (Type::Type(_), Value::Type(_)) => true,
        (Type::Native(native), value) => native.name() == value.type_name(),
        _ => false,
    }
}

/// Whether the first operand is of a type that has the operator at all: upstream names the operator where it has not, but
/// for types that have methods.
fn is_operand(function: &str, args: &[Value]) -> bool {
    let Some(first) = args.first() else { return true };
    if matches!(first, Value::String(_) | Value::Duration(_) | Value::Timestamp(_)) {
        return true;
    }
    let is_number = matches!(first, Value::Int(_) | Value::Uint(_) | Value::Double(_));
    match function {
        "_+_" => is_number || matches!(first, Value::Bytes(_) | Value::List(_)),
        "_-_" | "_*_" | "_/_" | "-_" => is_number,
        "_%_" => matches!(first, Value::Int(_) | Value::Uint(_)),
        "_<_" | "_<=_" | "_>_" | "_>=_" => is_number || matches!(first, Value::Bytes(_) | Value::Bool(_)),
        "size" => first.size().is_some(),
        _ => true,
    }
}
