//! The functions that expressions may call, as Kubernetes 1.35 has them, each with its signatures.
//!
//! Their names and signatures are part of the API: definitions that use them are stored.
mod addresses;
mod arithmetic;
pub mod authorizer;
mod conversions;
mod formats;
mod json_patch;
mod lists;
mod netip;
mod operators;
mod printf;
mod quantities;
mod sets;
mod signature;
mod strings;
mod times;
mod urls;
mod versions;

pub use conversions::is_conversion;
pub use formats::Format;
pub use printf::{Place, check_format};
pub use strings::{all_found, found};
pub use urls::Url;
pub use versions::Version;

use crate::types::Type;
use crate::value::{Evaluated, Value};
use std::collections::HashMap;
use std::sync::LazyLock;

/// Computes a call. It may take the arguments away; of the wrong types, they are an error.
pub type Call = for<'a> fn(&mut [Value<'a>]) -> Evaluated<'a>;

/// A function, the id of a signature, the signature, and what computes it. Ids decide what a call costs.
type Row = (&'static str, &'static str, &'static str, Call);

#[derive(Debug)]
pub struct Overload {
    pub id: &'static str,
    /// Whether it is called on its first argument: `a.f(b)`.
    pub is_member: bool,
    pub args: Vec<Type>,
    pub result: Type,
    /// How many type parameters the signature has.
    pub parameters: u32,
    pub call: Call,
}

#[derive(Debug)]
pub struct Function {
    pub name: &'static str,
    pub overloads: Vec<Overload>,
}

static FUNCTIONS: LazyLock<HashMap<&'static str, Function>> = LazyLock::new(|| {
    let tables: [&[Row]; 15] = [
        operators::ROWS,
        arithmetic::ROWS,
        conversions::ROWS,
        strings::ROWS,
        times::ROWS,
        lists::ROWS,
        sets::ROWS,
        urls::ROWS,
        quantities::ROWS,
        addresses::ROWS,
        formats::ROWS,
        versions::ROWS,
        lists::TYPED,
        authorizer::ROWS,
        json_patch::ROWS,
    ];
    let mut all: HashMap<&'static str, Function> = HashMap::new();
    for (name, id, signature, call) in tables.into_iter().flatten() {
        let function = all.entry(name).or_insert_with(|| Function {
            name,
            overloads: Vec::new(),
        });
        function.overloads.extend(signature::parse(id, signature, *call));
    }
    all
});

/// A function by its name, a qualified one as a whole: `sets.contains`.
pub fn find(name: &str) -> Option<&'static Function> {
    FUNCTIONS.get(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each row is read, so that none is lost to a slip in its signature.
    #[test]
    fn every_signature_is_read() {
        for function in FUNCTIONS.values() {
            assert!(!function.overloads.is_empty(), "{}", function.name);
            for overload in &function.overloads {
                assert!(
                    !matches!(overload.result, Type::Error),
                    "{} {}",
                    function.name,
                    overload.id
                );
                assert!(
                    !overload.args.iter().any(|t| matches!(t, Type::Error)),
                    "{}",
                    overload.id
                );
            }
        }
        assert!(FUNCTIONS.len() > 100);
    }
}
