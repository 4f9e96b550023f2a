//! Finds the type of every part of an expression, and which functions it calls (upstream: cel-go, checker).
mod calls;
mod literals;
mod objects;
mod unify;

use crate::env::Env;
use crate::issue::{Issue, Issues};
use crate::library::Overload;
use crate::library::authorizer::REQUEST_RESOURCE;
use crate::stack::level;
use crate::syntax::ast::{Expr, Fold, Kind, Literal};
use crate::types::{Native, Type};
use unify::{Bindings, most_general};

/// Parts that one type may be made of. Loops can double a type each time.
const TYPE_SIZE_MAX: usize = 4096;

/// An expression without issues.
#[derive(Debug)]
pub struct Checked {
    pub expr: Expr,
    /// By the ids of expressions.
    pub types: Vec<Type>,
    /// The signatures that fit a call, by its id; several where types are only known later.
    pub overloads: Vec<Vec<&'static Overload>>,
}

impl Checked {
    pub fn type_of(&self, e: &Expr) -> &Type {
        self.types.get(e.id).unwrap_or(&Type::Dyn)
    }
    pub fn overloads(&self, e: &Expr) -> &[&'static Overload] {
        self.overloads.get(e.id).map_or(&[], Vec::as_slice)
    }
}

/// `nodes` is larger than every id in the expression.
pub fn check(env: &Env, text: &str, mut expr: Expr, nodes: usize) -> Result<Checked, Issues> {
    let mut checker = Checker {
        env,
        scopes: Vec::new(),
        types: vec![Type::Error; nodes],
        overloads: vec![Vec::new(); nodes],
        bindings: Bindings::default(),
        issues: Vec::new(),
    };
    checker.check(&mut expr);
    let Checker {
        types,
        overloads,
        bindings,
        issues,
        ..
    } = checker;
    if !issues.is_empty() {
        return Err(Issues::new(text, issues));
    }
    let types = types.iter().map(|t| bindings.resolve(t, true)).collect();
    let checked = Checked { expr, types, overloads };
    let issues = literals::issues(&checked);
    match issues.is_empty() {
        true => Ok(checked),
        false => Err(Issues::new(text, issues)),
    }
}

struct Checker<'a> {
    env: &'a Env,
    /// Variables of loops, the innermost last.
    scopes: Vec<(String, Type)>,
    types: Vec<Type>,
    overloads: Vec<Vec<&'static Overload>>,
    bindings: Bindings,
    issues: Vec<Issue>,
}

impl Checker<'_> {
    fn issue(&mut self, at: usize, message: String) {
        self.issues.push(Issue { at: Some(at), message });
    }
    fn mismatch(&mut self, at: usize, wanted: &Type, found: &Type) {
        self.issue(at, format!("expected type '{wanted}' but found '{found}'"));
    }
    fn undeclared(&mut self, at: usize, name: &str) {
        self.issue(at, format!("undeclared reference to '{name}' (in container '')"));
    }

    fn of(&self, e: &Expr) -> Type {
        self.types.get(e.id).cloned().unwrap_or(Type::Error)
    }
    fn set(&mut self, e: &Expr, found: Type) {
        let found = if found.size(TYPE_SIZE_MAX) >= TYPE_SIZE_MAX {
            self.issue(e.at, format!("type has more than {TYPE_SIZE_MAX} parts"));
            Type::Error
        } else {
            found
        };
        if let Some(place) = self.types.get_mut(e.id) {
            *place = found;
        }
    }

    fn check(&mut self, e: &mut Expr) {
        level(|| self.check_one(e));
    }

    fn check_one(&mut self, e: &mut Expr) {
        match &mut e.kind {
            Kind::Literal(literal) => {
                let found = match literal {
                    Literal::Null => Type::Null,
                    Literal::Bool(_) => Type::Bool,
                    Literal::Int(_) => Type::Int,
                    Literal::Uint(_) => Type::Uint,
                    Literal::Double(_) => Type::Double,
                    Literal::String(_) => Type::String,
                    Literal::Bytes(_) => Type::Bytes,
                };
                self.set(e, found);
            }
            Kind::Ident(name) => {
                let absolute = name.strip_prefix('.');
                match self.variable(absolute.unwrap_or(name)) {
                    Some(found) => {
                        if let Some(plain) = absolute {
                            *name = plain.to_owned();
                        }
                        self.set(e, found);
                    }
                    None => {
                        let name = name.clone();
                        self.undeclared(e.at, &name);
                    }
                }
            }
            Kind::Select { .. } => self.select(e),
            Kind::Call { .. } => self.call(e),
            Kind::List(_) => self.list(e),
            Kind::Map(_) => self.map(e),
            Kind::Object { .. } => self.object(e),
            Kind::Fold(_) => self.fold(e),
        }
    }

    /// The type of a variable, or of the name of a type.
    fn variable(&self, name: &str) -> Option<Type> {
        if let Some((_, found)) = self.scopes.iter().rev().find(|(n, _)| n == name) {
            return Some(found.clone());
        }
        if let Some((_, found)) = self.env.variables.iter().find(|(n, _)| *n == name) {
            return Some(found.clone());
        }
        let named = named_type(name)?;
        Some(Type::Type(Some(named.into())))
    }

    fn select(&mut self, e: &mut Expr) {
        if let Some(found) = e.qualified_name().and_then(|name| named_type(&name).map(|t| (name, t))) {
            // The name of a type, like `net.IP`.
            e.kind = Kind::Ident(found.0);
            self.set(e, Type::Type(Some(found.1.into())));
            return;
        }
        let Kind::Select { operand, field, test } = &mut e.kind else {
            return;
        };
        let (field, test) = (field.clone(), *test);
        self.check(operand);
        let operand = self.of(operand);
        let found = self.field(e.at, &operand, &field, false);
        self.set(e, if test { Type::Bool } else { found });
    }

    /// The type of a field of a value of type `operand`.
    fn field(&mut self, at: usize, operand: &Type, field: &str, optional: bool) -> Type {
        let operand = self.bindings.resolve(operand, false);
        let (target, is_optional) = operand.unwrap_optional();
        let found = match target {
            Type::Map(of) => of.1.clone(),
            Type::Object(object) if object.decl.kind == crate::decl::Kind::Any => Type::Dyn,
            Type::Native(Native::Authorizer) if field == REQUEST_RESOURCE => Type::Native(Native::ResourceCheck),
            Type::Object(object) => match object.decl.field(field) {
                Some(decl) => decl.type_of(&format!("{}.{field}", object.name)),
                None => {
                    self.issue(at, format!("undefined field '{field}'"));
                    Type::Error
                }
            },
            Type::Native(native) if native.is_object() => {
                self.issue(at, format!("unexpected failed resolution of '{}'", native.name()));
                Type::Error
            }
            Type::Var(_) => {
                self.bindings.assign(&Type::Dyn, target);
                Type::Dyn
            }
            Type::Dyn | Type::Error => Type::Dyn,
            other => {
                self.issue(at, format!("type '{other}' does not support field selection"));
                Type::Dyn
            }
        };
        if is_optional || optional {
            Type::optional(found)
        } else {
            found
        }
    }

    /// The common type of the items so far and of one more. [`literals`] decides whether they may differ.
    fn join(&mut self, before: Option<Type>, next: Type) -> Type {
        match before {
            None => next,
            Some(before) if self.bindings.assign(&before, &next) => most_general(&before, &next).clone(),
            Some(_) => Type::Dyn,
        }
    }
    /// The type of an item that is left out where it is empty.
    fn within_optional(&mut self, e: &Expr, is_optional: bool) -> Type {
        let found = self.of(e);
        if !is_optional {
            return found;
        }
        let (inner, was_optional) = found.unwrap_optional();
        if !was_optional && !inner.is_dyn() {
            self.mismatch(e.at, &Type::optional(inner.clone()), inner);
        }
        inner.clone()
    }

    fn list(&mut self, e: &mut Expr) {
        let Kind::List(items) = &mut e.kind else { return };
        let mut joined = None;
        for item in items {
            self.check(&mut item.value);
            let found = self.within_optional(&item.value, item.optional);
            joined = Some(self.join(joined, found));
        }
        let of = joined.unwrap_or_else(|| Type::Var(self.bindings.fresh(1)));
        self.set(e, Type::list(of));
    }

    fn map(&mut self, e: &mut Expr) {
        let Kind::Map(entries) = &mut e.kind else { return };
        let (mut keys, mut values) = (None, None);
        for entry in entries {
            self.check(&mut entry.key);
            let key = self.of(&entry.key);
            keys = Some(self.join(keys, key));
            self.check(&mut entry.value);
            let value = self.within_optional(&entry.value, entry.optional);
            values = Some(self.join(values, value));
        }
        let found = match keys.zip(values) {
            Some((key, value)) => Type::map(key, value),
            None => {
                let first = self.bindings.fresh(2);
                Type::map(Type::Var(first), Type::Var(first + 1))
            }
        };
        self.set(e, found);
    }

    fn fold(&mut self, e: &mut Expr) {
        let Kind::Fold(fold) = &mut e.kind else { return };
        let Fold {
            range,
            variable,
            second,
            result,
            init,
            condition,
            step,
            output,
        } = &mut **fold;
        self.check(range);
        self.check(init);
        let (over, collected) = (self.bindings.resolve(&self.of(range), false), self.of(init));
        let outer = self.scopes.len();
        self.scopes.push((result.clone(), collected.clone()));
        let (one, two) = match &over {
            Type::List(of) if second.is_some() => (Type::Int, (**of).clone()),
            Type::List(of) => ((**of).clone(), Type::Error),
            Type::Map(of) => (of.0.clone(), of.1.clone()),
            Type::Dyn | Type::Error | Type::Var(_) => {
                self.bindings.assign(&Type::Dyn, &over);
                (Type::Dyn, Type::Dyn)
            }
            other => {
                let message = format!(
                    "expression of type '{other}' cannot be range of a comprehension (must be list, map, or dynamic)"
                );
                self.issue(range.at, message);
                (Type::Error, Type::Error)
            }
        };
        self.scopes.push((variable.clone(), one));
        self.scopes.extend(second.clone().map(|name| (name, two)));
        self.check(condition);
        self.must_be(condition, &Type::Bool);
        self.check(step);
        self.must_be(step, &collected);
        self.scopes.truncate(outer + 1);
        self.check(output);
        self.scopes.truncate(outer);
        let found = self.bindings.resolve(&self.of(output), false);
        self.set(e, found);
    }

    fn must_be(&mut self, e: &Expr, wanted: &Type) {
        let found = self.of(e);
        if !self.bindings.assign(wanted, &found) {
            self.mismatch(e.at, wanted, &found);
        }
    }
}

/// Names of types are values: `type(x) == int`.
pub fn named_type(name: &str) -> Option<Type> {
    Some(match name {
        "bool" => Type::Bool,
        "bytes" => Type::Bytes,
        "double" => Type::Double,
        "int" => Type::Int,
        "list" => Type::list(Type::Dyn),
        "map" => Type::map(Type::Dyn, Type::Dyn),
        "null_type" => Type::Null,
        "optional_type" => Type::optional(Type::Dyn),
        "string" => Type::String,
        "type" => Type::Type(None),
        "uint" => Type::Uint,
        "google.protobuf.Duration" => Type::Duration,
        "google.protobuf.Timestamp" => Type::Timestamp,
        "net.IP" => Type::Native(Native::Ip),
        "net.CIDR" => Type::Native(Native::Cidr),
        _ => return None,
    })
}
