//! Calls that are written out before types are checked: `all`, `map`, `has` and their kin
//! (upstream: cel-go, parser/macro.go, ext/comprehensions.go, ext/lists.go, cel/library.go).
mod maker;

pub use maker::Maker;

use super::ast::{Expr, Kind, Literal, operators as op};

type Expand = fn(&mut Maker<'_, '_>, Option<Expr>, Vec<Expr>) -> Expr;

const SORTED: &str = "@__sortBy_input__";

pub fn find(name: &str, is_member: bool, args: usize) -> Option<Expand> {
    Some(match (name, is_member, args) {
        ("has", false, 1) => has,
        ("all", true, 2 | 3) => all,
        ("exists", true, 2 | 3) => exists,
        ("exists_one" | "existsOne", true, 2 | 3) => exists_one,
        ("map", true, 2 | 3) => map,
        ("filter", true, 2) => filter,
        ("transformList", true, 3 | 4) => transform_list,
        ("transformMap", true, 3 | 4) => transform_map,
        ("transformMapEntry", true, 3 | 4) => transform_map_entry,
        ("sortBy", true, 2) => sort_by,
        ("optMap", true, 2) => optional_map,
        ("optFlatMap", true, 2) => optional_flat_map,
        _ => return None,
    })
}

/// `cel.bind(name, value, output)`, which only some environments have.
pub fn find_bind(name: &str, target: &Expr, args: usize) -> Option<Expand> {
    ((name_of(target), name, args) == (Some("cel"), "bind", 3)).then_some(bind)
}

fn bind(m: &mut Maker, _: Option<Expr>, args: Vec<Expr>) -> Expr {
    let Ok([variable, value, output]) = <[Expr; 3]>::try_from(args) else {
        return m.literal(Literal::Null);
    };
    match name_of(&variable) {
        Some(name) => m.bind(name, value, output),
        None => m.refuse(variable.at, "cel.bind() variable names must be simple identifiers"),
    }
}

/// Variables of a loop: one, or index and value.
type Variables = (String, Option<String>);

fn name_of(e: &Expr) -> Option<&str> {
    match &e.kind {
        Kind::Ident(name) => Some(name),
        _ => None,
    }
}

/// The variables before the last `rest` arguments, and those arguments.
fn variables(m: &mut Maker, args: Vec<Expr>, rest: usize, why: &str) -> Result<(Variables, Vec<Expr>), Expr> {
    let mut args = args;
    let others = args.split_off(args.len() - rest);
    let names: Vec<Option<&str>> = args.iter().map(name_of).collect();
    match names.as_slice() {
        // The name of the collected value elsewhere.
        [Some("__result__"), ..] | [_, Some("__result__")] => {
            let which = usize::from(names[0] != Some("__result__"));
            Err(m.refuse(args[which].at, "iteration variable overwrites accumulator variable"))
        }
        [Some(one)] => Ok((((*one).into(), None), others)),
        [Some(one), Some(two)] if one == two => {
            let why = format!("duplicate variable name: {one}");
            Err(m.refuse(args[1].at, &why))
        }
        [Some(one), Some(two)] => Ok((((*one).into(), Some((*two).into())), others)),
        _ => {
            let wrong = names.iter().position(Option::is_none).unwrap_or_default();
            let why = if names.len() == 2 {
                "argument must be a simple name"
            } else {
                why
            };
            Err(m.refuse(args[wrong].at, why))
        }
    }
}

const SIMPLE: &str = "argument must be a simple name";
const IDENTIFIER: &str = "argument is not an identifier";

fn has(m: &mut Maker, _: Option<Expr>, args: Vec<Expr>) -> Expr {
    let at = args.first().map_or(m.at, |a| a.at);
    match args.into_iter().next().map(|a| a.kind) {
        Some(Kind::Select { operand, field, .. }) => m.node(Kind::Select {
            operand,
            field,
            test: true,
        }),
        _ => m.refuse(at, "invalid argument to has() macro"),
    }
}

/// Folds with one predicate; `rest` makes start, condition, step and output from it.
fn quantifier(
    m: &mut Maker,
    target: Option<Expr>,
    args: Vec<Expr>,
    rest: fn(&mut Maker, Expr) -> (Expr, [Expr; 3]),
) -> Expr {
    let (names, mut args) = match variables(m, args, 1, SIMPLE) {
        Ok(found) => found,
        Err(refused) => return refused,
    };
    let (Some(range), Some(predicate)) = (target, args.pop()) else {
        return m.literal(Literal::Null);
    };
    let (init, rest) = rest(m, predicate);
    m.fold(range, names, init, rest)
}

fn all(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    quantifier(m, target, args, |m, predicate| {
        let init = m.literal(Literal::Bool(true));
        let result = m.result();
        let condition = m.call(op::NOT_STRICTLY_FALSE, vec![result]);
        let result = m.result();
        let step = m.call(op::AND, vec![result, predicate]);
        (init, [condition, step, m.result()])
    })
}
fn exists(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    quantifier(m, target, args, |m, predicate| {
        let init = m.literal(Literal::Bool(false));
        let result = m.result();
        let not = m.call(op::NOT, vec![result]);
        let condition = m.call(op::NOT_STRICTLY_FALSE, vec![not]);
        let result = m.result();
        let step = m.call(op::OR, vec![result, predicate]);
        (init, [condition, step, m.result()])
    })
}
fn exists_one(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    quantifier(m, target, args, |m, predicate| {
        let (init, condition) = (m.literal(Literal::Int(0)), m.literal(Literal::Bool(true)));
        let (result, one) = (m.result(), m.literal(Literal::Int(1)));
        let more = m.call(op::ADD, vec![result, one]);
        let result = m.result();
        let step = m.call(op::CONDITIONAL, vec![predicate, more, result]);
        let (result, one) = (m.result(), m.literal(Literal::Int(1)));
        let output = m.call(op::EQUALS, vec![result, one]);
        (init, [condition, step, output])
    })
}

/// A fold that collects: `add` makes the longer result of the last argument; one before it chooses.
fn collect(
    m: &mut Maker,
    target: Option<Expr>,
    args: Vec<Expr>,
    names: usize,
    init: Expr,
    add: impl FnOnce(&mut Maker, Expr) -> Expr,
) -> Expr {
    let rest = args.len() - names;
    let (names, mut args) = match variables(m, args, rest, IDENTIFIER) {
        Ok(found) => found,
        Err(refused) => return refused,
    };
    let (Some(range), Some(value)) = (target, args.pop()) else {
        return m.literal(Literal::Null);
    };
    let condition = m.literal(Literal::Bool(true));
    let mut step = add(m, value);
    if let Some(chosen) = args.pop() {
        let result = m.result();
        step = m.call(op::CONDITIONAL, vec![chosen, step, result]);
    }
    let output = m.result();
    m.fold(range, names, init, [condition, step, output])
}
fn append(m: &mut Maker, value: Expr) -> Expr {
    let (result, one) = (m.result(), m.list(vec![value]));
    m.call(op::ADD, vec![result, one])
}

fn map(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    let init = m.list(Vec::new());
    collect(m, target, args, 1, init, append)
}
fn filter(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    let init = m.list(Vec::new());
    let mut args = args;
    // The kept value is the variable itself.
    if let Some(variable) = args.first() {
        args.push(variable.clone());
    }
    collect(m, target, args, 1, init, append)
}
fn transform_list(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    let init = m.list(Vec::new());
    collect(m, target, args, 2, init, append)
}
fn transform_map(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    let init = m.node(Kind::Map(Vec::new()));
    let key = args.first().cloned();
    collect(m, target, args, 2, init, |m, value| {
        let (result, key) = (m.result(), key.map(|k| m.copy(&k)));
        let args = [Some(result), key, Some(value)];
        m.call(op::MAP_INSERT, args.into_iter().flatten().collect())
    })
}
fn transform_map_entry(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    let init = m.node(Kind::Map(Vec::new()));
    collect(m, target, args, 2, init, |m, value| {
        let result = m.result();
        m.call(op::MAP_INSERT, vec![result, value])
    })
}

fn sort_by(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    let Some(target) = target else {
        return m.literal(Literal::Null);
    };
    if matches!(target.kind, Kind::Literal(_) | Kind::Map(_) | Kind::Object { .. }) {
        let why = "sortBy can only be applied to a list, identifier, comprehension, call or select expression";
        return m.refuse(target.at, why);
    }
    let input = m.node(Kind::Ident(SORTED.into()));
    let keys = map(m, Some(input), args);
    let input = m.node(Kind::Ident(SORTED.into()));
    let sorted = m.member(op::SORT_BY_KEYS, Some(input), vec![keys]);
    m.bind(SORTED, target, sorted)
}

fn optional_map(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    optional(m, target, args, "optMap", true)
}
fn optional_flat_map(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>) -> Expr {
    optional(m, target, args, "optFlatMap", false)
}
fn optional(m: &mut Maker, target: Option<Expr>, args: Vec<Expr>, name: &str, wrap: bool) -> Expr {
    let mut args = args;
    let (Some(target), Some(output), Some(variable)) = (target, args.pop(), args.pop()) else {
        return m.literal(Literal::Null);
    };
    let Some(variable_name) = name_of(&variable) else {
        let why = format!("{name}() variable name must be a simple identifier");
        return m.refuse(variable.at, &why);
    };
    let copy = m.copy(&target);
    let has_value = m.member("hasValue", Some(target), Vec::new());
    let value = m.member("value", Some(copy), Vec::new());
    let mut bound = m.bind(variable_name, value, output);
    if wrap {
        bound = m.call("optional.of", vec![bound]);
    }
    let none = m.call("optional.none", Vec::new());
    m.call(op::CONDITIONAL, vec![has_value, bound, none])
}
