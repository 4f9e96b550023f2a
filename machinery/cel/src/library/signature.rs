//! Signatures as text: `(list(A), int) -> A`; a dot before them makes a member function.
//!
//! `(int) | (uint) -> bool` are two of one result. In a signature with `each`, `T` stands for one type after the other:
//! `each int string: .(list(T)) -> T`.
use super::{Call, Overload};
use crate::types::{Native, Type};

pub fn parse(id: &'static str, text: &str, call: Call) -> Vec<Overload> {
    if let Some((types, signature)) = text.strip_prefix("each ").and_then(|t| t.split_once(": ")) {
        let one = |name: &str| overload(id, &signature.replace('T', name), call);
        return types.split(' ').map(one).collect();
    }
    let (args, result) = text.split_once(" -> ").unwrap_or((text, ""));
    let one = |args| overload(id, &format!("{args} -> {result}"), call);
    args.split(" | ").map(one).collect()
}

fn overload(id: &'static str, text: &str, call: Call) -> Overload {
    let (args, result) = text.split_once(" -> ").unwrap_or((text, ""));
    let is_member = args.starts_with('.');
    let args = args.trim_start_matches('.');
    let args = args.strip_prefix('(').and_then(|a| a.strip_suffix(')')).unwrap_or("?");
    let mut names = Vec::new();
    let args = split(args).into_iter().map(|a| read(a, &mut names)).collect();
    let result = read(result, &mut names);
    Overload {
        id,
        is_member,
        args,
        result,
        parameters: names.len() as u32,
        call,
    }
}

/// Parts between the commas that are in no brackets.
fn split(text: &str) -> Vec<&str> {
    let (mut parts, mut depth, mut start) = (Vec::new(), 0, 0);
    for (at, c) in text.char_indices() {
        match c {
            '(' => depth += 1,
            ')' => depth -= 1,
            ',' if depth == 0 => {
                parts.extend(text.get(start..at));
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.extend(text.get(start..));
    parts.into_iter().map(str::trim).filter(|p| !p.is_empty()).collect()
}

/// `names` are the type parameters so far. What is not understood is [`Type::Error`], which a test looks for.
fn read(text: &str, names: &mut Vec<char>) -> Type {
    if let Some((outer, inner)) = text.strip_suffix(')').and_then(|t| t.split_once('(')) {
        let parts: Vec<Type> = split(inner).into_iter().map(|p| read(p, names)).collect();
        return match (outer, parts.as_slice()) {
            ("list", [of]) => Type::list(of.clone()),
            ("optional", [of]) => Type::optional(of.clone()),
            ("type", [of]) => Type::Type(Some(of.clone().into())),
            ("map", [key, value]) => Type::map(key.clone(), value.clone()),
            _ => Type::Error,
        };
    }
    match text {
        "dyn" => Type::Dyn,
        "bool" => Type::Bool,
        "int" => Type::Int,
        "uint" => Type::Uint,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "duration" => Type::Duration,
        "timestamp" => Type::Timestamp,
        "URL" => Type::Native(Native::Url),
        "Quantity" => Type::Native(Native::Quantity),
        "Semver" => Type::Native(Native::Semver),
        "Format" => Type::Native(Native::Format),
        "Authorizer" => Type::Native(Native::Authorizer),
        "PathCheck" => Type::Native(Native::PathCheck),
        "GroupCheck" => Type::Native(Native::GroupCheck),
        "ResourceCheck" => Type::Native(Native::ResourceCheck),
        "Decision" => Type::Native(Native::Decision),
        "IP" => Type::Native(Native::Ip),
        "CIDR" => Type::Native(Native::Cidr),
        _ => match text
            .chars()
            .next()
            .filter(|c| text.len() == 1 && c.is_ascii_uppercase())
        {
            Some(name) => {
                let known = names.iter().position(|n| *n == name);
                let number = known.unwrap_or_else(|| {
                    names.push(name);
                    names.len() - 1
                });
                Type::Var(number as u32)
            }
            None => Type::Error,
        },
    }
}
