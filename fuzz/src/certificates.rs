//! The verification of certificate chains.
//!
//! A mutation breaks a signature, and verification would end there. So the target signs the mutated certificates again.

use crate::seeds::Target;
use jiff::Timestamp;
use keelson_pki::{Certificate, Purpose, Roots, pem};
use ring::signature::{Ed25519KeyPair, KeyPair};
use std::sync::LazyLock;

/// Bits of an input's first byte.
const KEEPS_SIGNATURES: u8 = 1;
const FORGES_LEAF: u8 = 2;
const USES_CONSTRAINED_ROOT: u8 = 4;
const IS_CLIENT: u8 = 8;

/// With more intermediates, their order may decide whether the search gives up.
const CERTIFICATES_MAX: usize = 4;
const SIGNATURE_BYTES: usize = 64;
/// The first of January 2030.
const NOW: Timestamp = Timestamp::constant(1_893_456_000, 0);
/// Hosts for which [`constrained_root`] may not sign.
const FORBIDDEN_HOSTS: [&str; 7] = [
    "example.org",
    "a.example.org",
    "badexample.com",
    "secret.example.com",
    "SECRET.example.com.",
    "a.secret.example.com",
    "11.0.0.1",
];

/// The key of each position in a chain, that of the constrained root, and a stranger's.
static KEYS: LazyLock<[Ed25519KeyPair; CERTIFICATES_MAX + 2]> =
    LazyLock::new(|| std::array::from_fn(|index| Ed25519KeyPair::from_seed_unchecked(&[index as u8; 32]).unwrap()));
const CONSTRAINED_ROOT_KEY: usize = CERTIFICATES_MAX;
const STRANGERS_KEY: usize = CERTIFICATES_MAX + 1;

/// A byte of flags, and certificates from the leaf to the root.
///
/// The order of the intermediates does not change the result. A leaf that is accepted is valid now, was not signed by a
/// stranger, and is for no host that the root's name constraints forbid.
pub fn certificate_chain(input: &[u8]) {
    verify(input);
}

/// Checks the properties, and returns the leaf if it is accepted.
fn verify(input: &[u8]) -> Option<Certificate> {
    let (flags, mut rest) = input.split_first()?;
    let has = |flag: u8| flags & flag != 0;
    let mut chain = Vec::new();
    while chain.len() < CERTIFICATES_MAX
        && let Some((_, length)) = element_bounds(rest)
    {
        chain.push(rest[..length].to_vec());
        rest = &rest[length..];
    }
    let count = chain.len();
    if !has(KEEPS_SIGNATURES) {
        for (position, certificate) in chain.iter_mut().enumerate() {
            let signer = match position + 1 {
                1 if has(FORGES_LEAF) => STRANGERS_KEY,
                next if next < count => next,
                _ if has(USES_CONSTRAINED_ROOT) => CONSTRAINED_ROOT_KEY,
                _ => position,
            };
            sign_again(certificate, signer);
        }
    }
    static CONSTRAINED_ROOT: LazyLock<Vec<u8>> = LazyLock::new(constrained_root);
    let root = match chain.last() {
        Some(last) if !has(USES_CONSTRAINED_ROOT) => last.clone(),
        _ => CONSTRAINED_ROOT.clone(),
    };
    let roots = Roots::from_pem(pem::encode("CERTIFICATE", &root).as_bytes()).ok()?;
    let purpose = if has(IS_CLIENT) {
        Purpose::CLIENT
    } else {
        Purpose::SERVER
    };
    let mut presented: Vec<&[u8]> = chain.iter().map(Vec::as_slice).collect();
    let result = roots.verify(&presented, purpose, NOW);
    if count > 2 {
        presented[1..].reverse();
        assert_eq!(roots.verify(&presented, purpose, NOW).is_ok(), result.is_ok());
    }
    let leaf = result.ok()?;
    assert_eq!(leaf.der, chain[0]);
    assert!(leaf.not_before <= NOW && NOW <= leaf.not_after);
    if leaf.der != root && has(FORGES_LEAF) && !has(KEEPS_SIGNATURES) {
        let strangers = Certificate::from_der(&certificate("a", "a", STRANGERS_KEY, &[])).unwrap();
        let mut issuers = chain.iter().flat_map(|der| Certificate::from_der(der));
        assert!(issuers.any(|issuer| issuer.public_key == strangers.public_key));
    }
    for host in FORBIDDEN_HOSTS {
        let is_for_host = leaf.verify_host(host).is_ok();
        assert!(!(is_for_host && has(USES_CONSTRAINED_ROOT)), "{host}");
    }
    Some(leaf)
}

/// Returns where the content of the first DER element begins, and where it ends.
fn element_bounds(bytes: &[u8]) -> Option<(usize, usize)> {
    let (start, length) = match *bytes {
        [_, length @ ..=0x7f, ..] => (2, usize::from(length)),
        [_, 0x81, length, ..] => (3, usize::from(length)),
        [_, 0x82, high, low, ..] => (4, usize::from(u16::from_be_bytes([high, low]))),
        _ => return None,
    };
    Some((start, start + length)).filter(|(_, end)| *end <= bytes.len())
}

/// Overwrites the end of a certificate with the signature of its first element.
fn sign_again(certificate: &mut [u8], signer: usize) -> Option<()> {
    let (start, _) = element_bounds(certificate)?;
    let (_, length) = element_bounds(&certificate[start..])?;
    let signature = KEYS[signer].sign(&certificate[start..start + length]);
    certificate
        .last_chunk_mut::<SIGNATURE_BYTES>()?
        .copy_from_slice(signature.as_ref());
    Some(())
}

fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, length @ ..=0x7f] => vec![tag, length],
        [0, length] => vec![tag, 0x81, length],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [header, content].concat()
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    element(0x30, parts)
}

/// Returns the critical extension 2.5.29.`arc`.
fn extension(arc: u8, value: &[u8]) -> Vec<u8> {
    sequence(&[&[6, 3, 0x55, 0x1d, arc], &[1, 1, 0xff], &element(4, &[value])])
}

/// Returns a certificate for one of [`KEYS`], with zeros as its signature.
fn certificate(subject: &str, issuer: &str, key: usize, extensions: &[&[u8]]) -> Vec<u8> {
    let ed25519 = sequence(&[&[6, 3, 0x2b, 0x65, 0x70]]);
    let name = |text: &str| {
        let common_name = sequence(&[&[6, 3, 0x55, 4, 3], &element(0x0c, &[text.as_bytes()])]);
        sequence(&[&element(0x31, &[&common_name])])
    };
    let body = sequence(&[
        &[0xa0, 3, 2, 1, 2],
        &[2, 1, 1],
        &ed25519,
        &name(issuer),
        &sequence(&[b"\x17\x0d200101000000Z", b"\x18\x0f20600101000000Z"]),
        &name(subject),
        &sequence(&[&ed25519, &element(3, &[&[0], KEYS[key].public_key().as_ref()])]),
        &element(0xa3, &[&sequence(extensions)]),
    ]);
    sequence(&[&body, &ed25519, &element(3, &[&[0; 1 + SIGNATURE_BYTES]])])
}

/// Returns the basic constraints of a CA.
fn is_ca(intermediates_max: u8) -> Vec<u8> {
    extension(19, &sequence(&[&[1, 1, 0xff], &[2, 1, intermediates_max]]))
}

/// Returns name constraints that permit `example.com` without `secret.example.com`, and 10.0.0.0/8.
fn name_constraints() -> Vec<u8> {
    let subtree = |tag, name: &[u8]| sequence(&[&element(tag, &[name])]);
    let permitted = [
        subtree(0x81, b"example.com"),
        subtree(0x82, b"example.com"),
        subtree(0x86, b".example.com"),
        subtree(0x87, &[10, 0, 0, 0, 255, 0, 0, 0]),
    ];
    let excluded = subtree(0x82, b"secret.example.com");
    let both = [element(0xa0, &[&permitted.concat()]), element(0xa1, &[&excluded])];
    extension(30, &sequence(&[&both.concat()]))
}

fn constrained_root() -> Vec<u8> {
    certificate("root", "root", CONSTRAINED_ROOT_KEY, &[&is_ca(2), &name_constraints()])
}

pub(crate) fn target() -> Target {
    let policy = extension(32, &sequence(&[&sequence(&[&[6, 2, 0x2a, 3]])]));
    let requires_policy = extension(36, &sequence(&[&[0x80, 1, 0]]));
    let signs_certificates = extension(15, &[3, 2, 1, 6]);
    let serves = extension(37, &sequence(&[&[6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 1]]));
    let leaf = |host: &str, issuer: &str| {
        let names = sequence(&[
            &element(0x82, &[host.as_bytes()]),
            &element(0x81, &[b"a@example.com"]),
            &element(0x86, &[b"spiffe://a.example.com/b"]),
            &element(0x87, &[&[10, 0, 0, 1]]),
        ]);
        certificate("leaf", issuer, 0, &[&extension(17, &names), &serves, &policy])
    };
    let lower = certificate("lower", "upper", 1, &[&is_ca(0), &policy, &requires_policy, &serves]);
    let upper = certificate("upper", "root", 2, &[&is_ca(1), &policy, &name_constraints()]);
    let root = certificate("root", "root", 3, &[&is_ca(2), &signs_certificates]);
    let below_root = [leaf("*.a.example.com", "lower"), lower, upper].concat();
    let mut seeds = vec![
        [&[0], &below_root[..], &root].concat(),
        [&[FORGES_LEAF], &below_root[..], &root].concat(),
        [&[USES_CONSTRAINED_ROOT], &below_root[..]].concat(),
    ];
    for host in [
        "public.example.com",
        "secret.example.com.",
        "*.example.com",
        "example.org",
    ] {
        seeds.push([vec![USES_CONSTRAINED_ROOT], leaf(host, "root")].concat());
    }
    // Each pair is a leaf and its root, for the other types of keys and signatures.
    for pair in pem::blocks(include_bytes!("../seeds/certificates.pem")).chunks(2) {
        seeds.push([&[KEEPS_SIGNATURES], &pair[0].der[..], &pair[1].der].concat());
    }
    // Without chains that are accepted, the properties would never be checked.
    let accepted: Vec<usize> = (0..seeds.len())
        .filter(|seed| verify(&seeds[*seed]).is_some())
        .collect();
    assert_eq!(accepted, [0, 2, 3, 7, 8, 9]);
    ("certificate_chain", certificate_chain, seeds)
}
