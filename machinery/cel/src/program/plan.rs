//! From a checked tree to steps (upstream: cel-go, interpreter/planner.go and decorators.go).
use super::attribute::{Attribute, Base, Key, Step};
use super::{Call, Loop, Node, Program};
use crate::check::{Checked, named_type};
use crate::cost::price;
use crate::library::{self, is_conversion};
use crate::stack::level;
use crate::syntax::ast::{Expr, Fold, Kind, Literal, RESULT, operators as op};
use crate::value::{Error, Text, Value};
use keelson_machinery::regexp;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn plan(checked: &Checked, variables: &[&'static str], lazy: Option<&[Arc<str>]>) -> Result<Program, Error> {
    let mut planner = Planner {
        checked,
        variables,
        lazy,
        scope: Vec::new(),
        locals: 0,
    };
    let root = planner.node(&checked.expr)?;
    Ok(Program {
        root,
        locals: planner.locals,
    })
}

struct Planner<'a> {
    checked: &'a Checked,
    variables: &'a [&'static str],
    lazy: Option<&'a [Arc<str>]>,
    /// Variables of the loops around, each at its place.
    scope: Vec<&'a str>,
    locals: usize,
}

fn constant(literal: &Literal) -> Value<'static> {
    match literal {
        Literal::Null => Value::Null,
        Literal::Bool(b) => Value::Bool(*b),
        Literal::Int(i) => Value::Int(*i),
        Literal::Uint(u) => Value::Uint(*u),
        Literal::Double(f) => Value::Double(*f),
        Literal::String(text) => Value::String(Text::Shared(text.clone())),
        Literal::Bytes(bytes) => Value::Bytes(bytes.clone()),
    }
}

fn is_constant(node: &Node) -> bool {
    matches!(node, Node::Constant(_))
}

impl<'a> Planner<'a> {
    fn node(&mut self, e: &'a Expr) -> Result<Node, Error> {
        level(|| self.node_of_one(e))
    }

    fn node_of_one(&mut self, e: &'a Expr) -> Result<Node, Error> {
        Ok(match &e.kind {
            Kind::Literal(literal) => Node::Constant(constant(literal)),
            Kind::Ident(name) => self.ident(name)?,
            Kind::Select { operand, field, test } => {
                if let Some(index) = self.lazy_field(operand, field).filter(|_| !test) {
                    let base = Base::Computed(Box::new(Node::Lazy(index)));
                    return Ok(Node::Attribute(Attribute {
                        base,
                        steps: Vec::new(),
                    }));
                }
                let mut attribute = self.attribute(operand)?;
                let key = Key::name(field);
                attribute.push(Step { key, optional: false });
                if *test {
                    Node::Has(attribute)
                } else {
                    Node::Attribute(attribute)
                }
            }
            Kind::Call { function, target, args } => self.call(e, function, target.as_deref(), args)?,
            Kind::List(items) => {
                let items = items.iter().map(|i| Ok((self.node(&i.value)?, i.optional)));
                let items = items.collect::<Result<Vec<_>, Error>>()?;
                if items.iter().all(|(item, optional)| is_constant(item) && !optional) {
                    let values = items.into_iter().filter_map(|(item, _)| value(item));
                    return Ok(Node::Constant(Value::list(values.collect())));
                }
                Node::List(items)
            }
            Kind::Map(entries) => {
                let entries = entries
                    .iter()
                    .map(|e| Ok((self.node(&e.key)?, self.node(&e.value)?, e.optional)));
                let entries = entries.collect::<Result<Vec<_>, Error>>()?;
                if entries
                    .iter()
                    .all(|(k, v, optional)| is_constant(k) && is_constant(v) && !optional)
                {
                    let values = entries.into_iter().filter_map(|(k, v, _)| value(k).zip(value(v)));
                    return Ok(Node::Constant(Value::Map(crate::value::Map::from_entries(values)?)));
                }
                Node::Map(entries)
            }
            Kind::Object {
                name: type_name,
                fields,
            } => {
                let mut entries = Vec::with_capacity(fields.len());
                for field in fields {
                    let name = crate::decl::unescape(&field.name).unwrap_or(field.name.as_str().into());
                    entries.push((
                        Node::Constant(Value::text(&*name)),
                        self.node(&field.value)?,
                        field.optional,
                    ));
                }
                Node::Object(type_name.as_str().into(), entries)
            }
            Kind::Fold(fold) => self.fold(fold)?,
        })
    }

    /// The fields of `variables`, if `name` means that variable here.
    fn lazy(&self, name: &str) -> Option<&'a [Arc<str>]> {
        self.lazy.filter(|_| name == "variables" && !self.scope.contains(&name))
    }

    fn lazy_field(&self, operand: &Expr, field: &str) -> Option<usize> {
        let Kind::Ident(name) = &operand.kind else { return None };
        self.lazy(name)?.iter().rposition(|name| **name == *field)
    }

    fn ident(&mut self, name: &str) -> Result<Node, Error> {
        if let Some(fields) = self.lazy(name) {
            // Used as a whole, `variables` computes all of its fields.
            let entry =
                |(i, field): (usize, &Arc<str>)| (Node::Constant(Value::text(field.clone())), Node::Lazy(i), false);
            return Ok(Node::Map(fields.iter().enumerate().map(entry).collect()));
        }
        let base = if let Some(place) = self.scope.iter().rposition(|n| *n == name) {
            Base::Local(place)
        } else if let Some(index) = self.variables.iter().position(|v| *v == name) {
            Base::Variable(index)
        } else {
            let named = named_type(name).map(|_| Value::text(name));
            let Some(Value::String(name)) = named else {
                return Err(Error::new(format!("no such attribute(s): {name}")));
            };
            return Ok(Node::Constant(Value::Type(name)));
        };
        let steps = Vec::new();
        Ok(Node::Attribute(Attribute { base, steps }))
    }

    /// What fields and items can be read of. A call is one with a price of its own.
    fn attribute(&mut self, e: &'a Expr) -> Result<Attribute, Error> {
        Ok(match self.node(e)? {
            Node::Attribute(attribute) => attribute,
            other => Attribute {
                base: Base::Computed(Box::new(other)),
                steps: Vec::new(),
            },
        })
    }

    fn call(&mut self, e: &'a Expr, name: &str, target: Option<&'a Expr>, args: &'a [Expr]) -> Result<Node, Error> {
        match (name, args) {
            (op::AND, [a, b]) => return Ok(Node::And(Box::new([self.node(a)?, self.node(b)?]))),
            (op::OR, [a, b]) => return Ok(Node::Or(Box::new([self.node(a)?, self.node(b)?]))),
            (op::NOT_STRICTLY_FALSE, [a]) => return Ok(Node::NotFalse(Box::new(self.node(a)?))),
            (op::CONDITIONAL, [condition, yes, no]) => {
                let choice = (self.node(condition)?, self.attribute(yes)?, self.attribute(no)?);
                let base = Base::Choice(Box::new(choice));
                return Ok(Node::Attribute(Attribute {
                    base,
                    steps: Vec::new(),
                }));
            }
            (op::INDEX | op::OPTIONAL_INDEX | op::OPTIONAL_SELECT, [of, key]) => {
                let mut attribute = self.attribute(of)?;
                let key = match self.node(key)? {
                    Node::Constant(Value::String(name)) => Key::name(&name),
                    Node::Attribute(attribute) => Key::Attribute(Arc::new(attribute)),
                    other => Key::Computed(Arc::new(other)),
                };
                let optional = name != op::INDEX;
                attribute.push(Step { key, optional });
                return Ok(Node::Attribute(attribute));
            }
            _ => {}
        }
        if let (Some(target), [other], "or" | "orValue") = (target, args, name) {
            let both = Box::new([self.node(target)?, self.node(other)?]);
            return Ok(Node::Else(both, name == "or"));
        }
        let function = library::find(name).ok_or(Error::NO_OVERLOAD)?;
        let overloads = self.checked.overloads(e).to_vec();
        let id = match overloads.as_slice() {
            [one] => one.id,
            _ if matches!(name, op::EQUALS | op::NOT_EQUALS) => function.overloads.first().map_or("", |o| o.id),
            _ => "",
        };
        let mut nodes = Vec::with_capacity(args.len() + 1);
        for arg in target.into_iter().chain(args) {
            let is_result = nodes.is_empty() && matches!(&arg.kind, Kind::Ident(n) if n == RESULT);
            let place = self.scope.iter().rposition(|n| *n == RESULT);
            nodes.push(
                match place.filter(|_| is_result && matches!(name, op::ADD | op::MAP_INSERT)) {
                    Some(place) => Node::Taken(place),
                    None => self.node(arg)?,
                },
            );
        }
        if is_conversion(name) && nodes.iter().all(is_constant) {
            let mut values: Vec<Value<'static>> = nodes.into_iter().filter_map(value).collect();
            let call = overloads.first().ok_or(Error::NO_OVERLOAD)?.call;
            return call(&mut values).map(Node::Constant);
        }
        if id == "in_list"
            && let [_, Node::Constant(Value::List(list))] = nodes.as_slice()
            && let Some(set) = set(list)
        {
            let wanted = nodes.swap_remove(0);
            return Ok(match set.is_empty() {
                true => Node::Constant(Value::Bool(false)),
                false => Node::Within(Box::new(wanted), set),
            });
        }
        let regex = match (name, nodes.get(1)) {
            ("matches" | "find" | "findAll", Some(Node::Constant(Value::String(pattern)))) => {
                Some(regexp::compile(pattern).map_err(Error::new)?)
            }
            _ => None,
        };
        Ok(Node::Call(Box::new(Call {
            function: function.name,
            price: price(function.name, id),
            overloads: SmallVec::from_slice(&overloads),
            args: nodes.into_iter().collect(),
            regex: regex.map(Box::new),
        })))
    }

    fn fold(&mut self, fold: &'a Fold) -> Result<Node, Error> {
        let (range, init) = (self.node(&fold.range)?, self.node(&fold.init)?);
        let result = self.scope.len();
        self.scope.push(&fold.result);
        self.scope.push(&fold.variable);
        self.scope.extend(fold.second.as_deref());
        self.locals = self.locals.max(self.scope.len());
        let (condition, step) = (self.node(&fold.condition)?, self.node(&fold.step)?);
        self.scope.truncate(result + 1);
        let output = self.node(&fold.output)?;
        self.scope.truncate(result);
        Ok(Node::Loop(Box::new(Loop {
            range,
            init,
            condition,
            step,
            output,
            result,
            has_two: fold.second.is_some(),
        })))
    }
}

fn value(node: Node) -> Option<Value<'static>> {
    match node {
        Node::Constant(value) => Some(value),
        _ => None,
    }
}

/// The items of a constant list, where all of them are of simple types.
fn set(list: &crate::value::List<'static>) -> Option<BTreeSet<crate::value::Key<'static>>> {
    list.iter().map(|item| crate::value::Key::new(&item.ok()?)).collect()
}
