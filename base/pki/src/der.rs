//! The few forms of DER that certificates are made of.

use yasna::models::ObjectIdentifier;
use yasna::{Tag, construct_der};

pub fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    construct_der(|w| w.write_sequence(|w| parts.iter().for_each(|part| w.next().write_der(part))))
}

pub fn set(parts: &[Vec<u8>]) -> Vec<u8> {
    construct_der(|w| w.write_set_of(|w| parts.iter().for_each(|part| w.next().write_der(part))))
}

/// From the dotted form.
pub fn oid(text: &str) -> Vec<u8> {
    let arcs = text.split('.').filter_map(|arc| arc.parse().ok());
    construct_der(|w| w.write_oid(&ObjectIdentifier::new(arcs.collect())))
}

/// An unsigned number from its big-endian bytes.
pub fn integer(bytes: &[u8]) -> Vec<u8> {
    construct_der(|w| w.write_bigint_bytes(bytes, true))
}

pub fn bits(bytes: &[u8], count: usize) -> Vec<u8> {
    construct_der(|w| w.write_bitvec_bytes(bytes, count))
}

pub fn octets(bytes: &[u8]) -> Vec<u8> {
    construct_der(|w| w.write_bytes(bytes))
}

pub fn null() -> Vec<u8> {
    construct_der(|w| w.write_null())
}

pub fn yes() -> Vec<u8> {
    construct_der(|w| w.write_bool(true))
}

/// A primitive value under another tag.
pub fn implicit(tag: Tag, bytes: &[u8]) -> Vec<u8> {
    construct_der(|w| w.write_tagged_implicit(tag, |w| w.write_bytes(bytes)))
}

/// A value wrapped in `[number]`.
pub fn explicit(number: u64, value: &[u8]) -> Vec<u8> {
    construct_der(|w| w.write_tagged(Tag::context(number), |w| w.write_der(value)))
}
