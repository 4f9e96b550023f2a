//! Encodes an end-entity certificate (RFC 5280). `rcgen` cannot: its subjects hold one organization, and a user's
//! groups are several.
use super::authority::Authority;
use super::request::{Attribute, Request};
use crate::common::private_key::Algorithm;
use k8s_openapi::jiff::{Timestamp, tz::Offset};
use yasna::models::ObjectIdentifier;
use yasna::tags::{TAG_GENERALIZEDTIME, TAG_UTCTIME};
use yasna::{DERWriter, Tag, construct_der};

/// The last arcs of extensions under 2.5.29.
const KEY_USAGE: u64 = 15;
const SUBJECT_ALT_NAME: u64 = 17;
const BASIC_CONSTRAINTS: u64 = 19;
const AUTHORITY_KEY_ID: u64 = 35;
const EXTENDED_KEY_USAGE: u64 = 37;
const VERSION_3: u8 = 2;

/// The API's names for the bits of the key usage.
const KEY_USAGES: [(&str, u8); 10] = [
    ("signing", 0),
    ("digital signature", 0),
    ("content commitment", 1),
    ("key encipherment", 2),
    ("data encipherment", 3),
    ("key agreement", 4),
    ("cert sign", 5),
    ("crl sign", 6),
    ("encipher only", 7),
    ("decipher only", 8),
];

/// The API's names for extended key usages.
const PURPOSES: [(&str, &[u64]); 13] = [
    ("any", &[2, 5, 29, 37, 0]),
    ("server auth", &[1, 3, 6, 1, 5, 5, 7, 3, 1]),
    ("client auth", &[1, 3, 6, 1, 5, 5, 7, 3, 2]),
    ("code signing", &[1, 3, 6, 1, 5, 5, 7, 3, 3]),
    ("email protection", &[1, 3, 6, 1, 5, 5, 7, 3, 4]),
    ("s/mime", &[1, 3, 6, 1, 5, 5, 7, 3, 4]),
    ("ipsec end system", &[1, 3, 6, 1, 5, 5, 7, 3, 5]),
    ("ipsec tunnel", &[1, 3, 6, 1, 5, 5, 7, 3, 6]),
    ("ipsec user", &[1, 3, 6, 1, 5, 5, 7, 3, 7]),
    ("timestamping", &[1, 3, 6, 1, 5, 5, 7, 3, 8]),
    ("ocsp signing", &[1, 3, 6, 1, 5, 5, 7, 3, 9]),
    ("microsoft sgc", &[1, 3, 6, 1, 4, 1, 311, 10, 3, 3]),
    ("netscape sgc", &[2, 16, 840, 1, 113_730, 4, 1]),
];

/// The signed certificate for `request`.
pub fn certificate(
    authority: &Authority,
    request: &Request,
    serial: u128,
    validity: [Timestamp; 2],
) -> Result<Vec<u8>, String> {
    let algorithm = algorithm(authority.key.algorithm);
    let extensions = extensions(authority, request);
    let body = sequence(&[
        construct_der(|w| w.write_tagged(Tag::context(0), |w| w.write_u8(VERSION_3))),
        construct_der(|w| w.write_bigint_bytes(&serial.to_be_bytes(), true)),
        algorithm.clone(),
        authority.subject.clone(),
        sequence(&validity.map(time)),
        sequence(&Vec::from_iter(
            request.subject.iter().map(|(a, values)| name_part(*a, values)),
        )),
        request.public_key.clone(),
        construct_der(|w| w.write_tagged(Tag::context(3), |w| w.write_der(&extensions))),
    ]);
    let signature = authority.key.sign(&body)?;
    let signature = construct_der(|w| w.write_bitvec_bytes(&signature, signature.len() * 8));
    Ok(sequence(&[body, algorithm, signature]))
}

fn extensions(authority: &Authority, request: &Request) -> Vec<u8> {
    let mut all = Vec::new();
    let usages = KEY_USAGES.iter().filter(|(name, _)| request.usages.contains(*name));
    let bits = usages.fold(0u16, |bits, (_, bit)| bits | (0x8000 >> bit));
    if bits != 0 {
        // DER leaves out trailing zeros.
        let len = (u16::BITS - bits.trailing_zeros()) as usize;
        let value = construct_der(|w| w.write_bitvec_bytes(&bits.to_be_bytes()[..len.div_ceil(8)], len));
        all.push(extension(KEY_USAGE, true, &value));
    }
    let purposes = PURPOSES.iter().filter(|(name, _)| request.usages.contains(*name));
    let mut purposes: Vec<_> = purposes.map(|(_, arcs)| oid(arcs)).collect();
    purposes.dedup();
    if !purposes.is_empty() {
        all.push(extension(EXTENDED_KEY_USAGE, false, &sequence(&purposes)));
    }
    // Empty constraints mean that the subject is not a CA.
    all.push(extension(BASIC_CONSTRAINTS, true, &sequence(&[])));
    if let Some(id) = &authority.key_id {
        all.push(extension(
            AUTHORITY_KEY_ID,
            false,
            &sequence(&[tagged(Tag::context(0), id)]),
        ));
    }
    let names = request
        .alt_names
        .iter()
        .map(|(kind, name)| tagged(Tag::context(*kind as u64), name));
    let names: Vec<_> = names.collect();
    if !names.is_empty() {
        all.push(extension(
            SUBJECT_ALT_NAME,
            request.subject.is_empty(),
            &sequence(&names),
        ));
    }
    sequence(&all)
}

fn extension(arc: u64, critical: bool, value: &[u8]) -> Vec<u8> {
    let mut parts = vec![oid(&[2, 5, 29, arc])];
    parts.extend(critical.then(|| construct_der(|w| w.write_bool(true))));
    parts.push(construct_der(|w| w.write_bytes(value)));
    sequence(&parts)
}

/// One relative distinguished name, with all values of an attribute.
fn name_part(attribute: Attribute, values: &[String]) -> Vec<u8> {
    let pair = |value: &str| {
        let printable = value
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b" '()+,-./:=?".contains(&b));
        let tag = if printable {
            yasna::tags::TAG_PRINTABLESTRING
        } else {
            yasna::tags::TAG_UTF8STRING
        };
        sequence(&[oid(&[2, 5, 4, attribute as u64]), tagged(tag, value.as_bytes())])
    };
    construct_der(|w| w.write_set_of(|set| values.iter().for_each(|v| set.next().write_der(&pair(v)))))
}

fn algorithm(algorithm: Algorithm) -> Vec<u8> {
    match algorithm {
        Algorithm::Rsa => sequence(&[
            oid(&[1, 2, 840, 113_549, 1, 1, 11]),
            construct_der(|w: DERWriter| w.write_null()),
        ]),
        Algorithm::P256 => sequence(&[oid(&[1, 2, 840, 10045, 4, 3, 2])]),
        Algorithm::P384 => sequence(&[oid(&[1, 2, 840, 10045, 4, 3, 3])]),
    }
}

fn time(at: Timestamp) -> Vec<u8> {
    let (tag, format) = match Offset::UTC.to_datetime(at).year() {
        1969..2050 => (TAG_UTCTIME, "%y%m%d%H%M%SZ"),
        _ => (TAG_GENERALIZEDTIME, "%Y%m%d%H%M%SZ"),
    };
    tagged(tag, at.strftime(format).to_string().as_bytes())
}

fn sequence(parts: &[Vec<u8>]) -> Vec<u8> {
    construct_der(|w| w.write_sequence(|w| parts.iter().for_each(|part| w.next().write_der(part))))
}

fn oid(arcs: &[u64]) -> Vec<u8> {
    construct_der(|w| w.write_oid(&ObjectIdentifier::from_slice(arcs)))
}

fn tagged(tag: Tag, bytes: &[u8]) -> Vec<u8> {
    construct_der(|w| w.write_tagged_implicit(tag, |w| w.write_bytes(bytes)))
}
