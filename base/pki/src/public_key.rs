//! Public keys, and the verification of signatures.
//!
//! `ring` verifies what it can, because it is several times faster. The RustCrypto crates verify the rest.

use crate::der;
use p256::ecdsa::signature::hazmat::PrehashVerifier;
use ring::signature::{self as fast, VerificationAlgorithm};
use rsa::pkcs1::DecodeRsaPublicKey;
use rsa::traits::PublicKeyParts;
use sha2::{Sha256, Sha384, Sha512};
use x509_parser::prelude::{AlgorithmIdentifier, FromDer, SubjectPublicKeyInfo};
use x509_parser::signature_algorithm::RsaSsaPssParams;

const RSA: &str = "1.2.840.113549.1.1.1";
const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const EC: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
const CURVES: [(KeyType, &str); 3] = [
    (KeyType::P256, "1.2.840.10045.3.1.7"),
    (KeyType::P384, "1.3.132.0.34"),
    (KeyType::P521, "1.3.132.0.35"),
];
/// Go's bounds. The upper one limits what a stranger's key costs to verify.
const RSA_BITS: std::ops::RangeInclusive<usize> = 1024..=8192;

/// The types of keys that Go's TLS takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Rsa,
    P256,
    P384,
    P521,
    Ed25519,
}

impl KeyType {
    /// Bytes of a coordinate, and of each half of a signature. `None` unless the key is for ECDSA.
    pub fn curve_bytes(self) -> Option<usize> {
        match self {
            KeyType::P256 => Some(32),
            KeyType::P384 => Some(48),
            KeyType::P521 => Some(66),
            KeyType::Rsa | KeyType::Ed25519 => None,
        }
    }

    /// How such a key signs, unless a protocol demands otherwise.
    pub fn scheme(self) -> Scheme {
        match self {
            KeyType::Rsa => Scheme::RsaPkcs1(Hash::Sha256),
            KeyType::P256 => Scheme::Ecdsa(Hash::Sha256),
            KeyType::P384 => Scheme::Ecdsa(Hash::Sha384),
            KeyType::P521 => Scheme::Ecdsa(Hash::Sha512),
            KeyType::Ed25519 => Scheme::Ed25519,
        }
    }

    pub(crate) fn curve_oid(self) -> Option<&'static str> {
        CURVES.iter().find(|(curve, _)| *curve == self).map(|(_, oid)| *oid)
    }
}

/// The hash under a signature. SHA-1 counts only in certificate requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Sha1,
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    pub(crate) fn digest(self, message: &[u8]) -> ring::digest::Digest {
        let algorithm = match self {
            Hash::Sha1 => &ring::digest::SHA1_FOR_LEGACY_USE_ONLY,
            Hash::Sha256 => &ring::digest::SHA256,
            Hash::Sha384 => &ring::digest::SHA384,
            Hash::Sha512 => &ring::digest::SHA512,
        };
        ring::digest::digest(algorithm, message)
    }

    /// The paddings of RSA. That of PSS has a salt as long as the hash.
    pub(crate) fn paddings(self) -> Option<(rsa::Pkcs1v15Sign, rsa::Pss)> {
        match self {
            Hash::Sha1 => None,
            Hash::Sha256 => Some((rsa::Pkcs1v15Sign::new::<Sha256>(), rsa::Pss::new_blinded::<Sha256>())),
            Hash::Sha384 => Some((rsa::Pkcs1v15Sign::new::<Sha384>(), rsa::Pss::new_blinded::<Sha384>())),
            Hash::Sha512 => Some((rsa::Pkcs1v15Sign::new::<Sha512>(), rsa::Pss::new_blinded::<Sha512>())),
        }
    }
}

/// A way to sign. Signatures of ECDSA are in DER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    RsaPkcs1(Hash),
    RsaPss(Hash),
    Ecdsa(Hash),
    Ed25519,
}

const SCHEMES: [(Scheme, &str); 9] = [
    (Scheme::RsaPkcs1(Hash::Sha1), "1.2.840.113549.1.1.5"),
    (Scheme::RsaPkcs1(Hash::Sha256), "1.2.840.113549.1.1.11"),
    (Scheme::RsaPkcs1(Hash::Sha384), "1.2.840.113549.1.1.12"),
    (Scheme::RsaPkcs1(Hash::Sha512), "1.2.840.113549.1.1.13"),
    (Scheme::Ecdsa(Hash::Sha1), "1.2.840.10045.4.1"),
    (Scheme::Ecdsa(Hash::Sha256), "1.2.840.10045.4.3.2"),
    (Scheme::Ecdsa(Hash::Sha384), "1.2.840.10045.4.3.3"),
    (Scheme::Ecdsa(Hash::Sha512), "1.2.840.10045.4.3.4"),
    (Scheme::Ed25519, ED25519),
];

impl Scheme {
    pub(crate) fn from_identifier(identifier: &AlgorithmIdentifier<'_>) -> Option<Scheme> {
        let oid = identifier.algorithm.to_id_string();
        if oid != RSA_PSS {
            return SCHEMES
                .iter()
                .find(|(_, known)| *known == oid)
                .map(|(scheme, _)| *scheme);
        }
        let parameters = RsaSsaPssParams::try_from(identifier.parameters.as_ref()?).ok()?;
        match (
            &*parameters.hash_algorithm_oid().to_id_string(),
            parameters.salt_length(),
        ) {
            ("2.16.840.1.101.3.4.2.1", 32) => Some(Scheme::RsaPss(Hash::Sha256)),
            ("2.16.840.1.101.3.4.2.2", 48) => Some(Scheme::RsaPss(Hash::Sha384)),
            ("2.16.840.1.101.3.4.2.3", 64) => Some(Scheme::RsaPss(Hash::Sha512)),
            _ => None,
        }
    }

    /// The AlgorithmIdentifier of a scheme that [`KeyType::scheme`] returns.
    pub(crate) fn identifier(self) -> Vec<u8> {
        let mut parts = Vec::from_iter(
            SCHEMES
                .iter()
                .filter(|(known, _)| *known == self)
                .map(|(_, oid)| der::oid(oid)),
        );
        parts.extend(matches!(self, Scheme::RsaPkcs1(_)).then(der::null));
        der::sequence(&parts)
    }
}

/// A public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicKey {
    pub key_type: KeyType,
    /// PKCS #1 for RSA, an uncompressed point for ECDSA, 32 bytes for Ed25519.
    pub bytes: Vec<u8>,
}

impl PublicKey {
    /// Reads a SubjectPublicKeyInfo, or PKCS #1.
    pub fn from_der(der: &[u8]) -> Option<PublicKey> {
        let Ok((_, info)) = SubjectPublicKeyInfo::from_der(der) else {
            let key = PublicKey {
                key_type: KeyType::Rsa,
                bytes: der.to_vec(),
            };
            return key.rsa_components().is_some().then_some(key);
        };
        let key_type = match &*info.algorithm.algorithm.to_id_string() {
            RSA => KeyType::Rsa,
            ED25519 => KeyType::Ed25519,
            EC => {
                let curve = info.algorithm.parameters.as_ref()?.as_oid().ok()?.to_id_string();
                CURVES.iter().find(|(_, oid)| *oid == curve)?.0
            }
            _ => return None,
        };
        let bytes = info.subject_public_key.data.to_vec();
        let is_uncompressed = |length| bytes.len() == 1 + 2 * length && bytes.starts_with(&[4]);
        key_type
            .curve_bytes()
            .is_none_or(is_uncompressed)
            .then_some(PublicKey { key_type, bytes })
    }

    /// From the modulus and the exponent, both big-endian.
    pub fn from_rsa_components(modulus: &[u8], exponent: &[u8]) -> PublicKey {
        let bytes = der::sequence(&[der::integer(modulus), der::integer(exponent)]);
        PublicKey {
            key_type: KeyType::Rsa,
            bytes,
        }
    }

    /// The modulus and the exponent of an RSA key.
    pub fn rsa_components(&self) -> Option<[&[u8]; 2]> {
        let key = rsa::pkcs1::RsaPublicKey::try_from(&self.bytes[..]).ok()?;
        Some([key.modulus.as_bytes(), key.public_exponent.as_bytes()])
    }

    /// The SubjectPublicKeyInfo.
    pub fn to_der(&self) -> Vec<u8> {
        let algorithm = match (self.key_type.curve_oid(), self.key_type) {
            (Some(curve), _) => vec![der::oid(EC), der::oid(curve)],
            (None, KeyType::Rsa) => vec![der::oid(RSA), der::null()],
            (None, _) => vec![der::oid(ED25519)],
        };
        der::sequence(&[der::sequence(&algorithm), der::bits(&self.bytes, self.bytes.len() * 8)])
    }

    /// Whether `signature` is this key's, of `message`.
    pub fn verifies(&self, scheme: Scheme, message: &[u8], signature: &[u8]) -> bool {
        match self.fast_algorithm(scheme) {
            Some(algorithm) => fast::UnparsedPublicKey::new(algorithm, &self.bytes)
                .verify(message, signature)
                .is_ok(),
            None => self.verify_slowly(scheme, message, signature).is_some(),
        }
    }

    fn fast_algorithm(&self, scheme: Scheme) -> Option<&'static dyn VerificationAlgorithm> {
        use {Hash::*, KeyType::*};
        let is_short = || self.rsa_components().is_none_or(|[modulus, _]| modulus.len() < 256);
        Some(match (self.key_type, scheme) {
            (P256, Scheme::Ecdsa(Sha256)) => &fast::ECDSA_P256_SHA256_ASN1,
            (P256, Scheme::Ecdsa(Sha384)) => &fast::ECDSA_P256_SHA384_ASN1,
            (P384, Scheme::Ecdsa(Sha256)) => &fast::ECDSA_P384_SHA256_ASN1,
            (P384, Scheme::Ecdsa(Sha384)) => &fast::ECDSA_P384_SHA384_ASN1,
            (Ed25519, Scheme::Ed25519) => &fast::ED25519,
            (Rsa, Scheme::RsaPkcs1(Sha1)) => &fast::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
            (Rsa, _) if is_short() => return None,
            (Rsa, Scheme::RsaPkcs1(Sha256)) => &fast::RSA_PKCS1_2048_8192_SHA256,
            (Rsa, Scheme::RsaPkcs1(Sha384)) => &fast::RSA_PKCS1_2048_8192_SHA384,
            (Rsa, Scheme::RsaPkcs1(Sha512)) => &fast::RSA_PKCS1_2048_8192_SHA512,
            (Rsa, Scheme::RsaPss(Sha256)) => &fast::RSA_PSS_2048_8192_SHA256,
            (Rsa, Scheme::RsaPss(Sha384)) => &fast::RSA_PSS_2048_8192_SHA384,
            (Rsa, Scheme::RsaPss(Sha512)) => &fast::RSA_PSS_2048_8192_SHA512,
            _ => return None,
        })
    }

    fn verify_slowly(&self, scheme: Scheme, message: &[u8], signature: &[u8]) -> Option<()> {
        macro_rules! ecdsa {
            ($curve:ident, $hash:ident) => {{
                // The library refuses a hash that is much shorter than the curve. Leading zeros keep its value.
                let digest = $hash.digest(message);
                let zeros = self.key_type.curve_bytes()?.saturating_sub(digest.as_ref().len());
                let key = $curve::ecdsa::VerifyingKey::from_sec1_bytes(&self.bytes).ok()?;
                let signature = $curve::ecdsa::Signature::from_der(signature).ok()?;
                key.verify_prehash(&[&vec![0; zeros][..], digest.as_ref()].concat(), &signature)
                    .ok()
            }};
        }
        match (self.key_type, scheme) {
            (KeyType::P256, Scheme::Ecdsa(hash)) => ecdsa!(p256, hash),
            (KeyType::P384, Scheme::Ecdsa(hash)) => ecdsa!(p384, hash),
            (KeyType::P521, Scheme::Ecdsa(hash)) => ecdsa!(p521, hash),
            (KeyType::Rsa, Scheme::RsaPkcs1(hash) | Scheme::RsaPss(hash)) => {
                let key = rsa::RsaPublicKey::from_pkcs1_der(&self.bytes)
                    .ok()
                    .filter(is_rsa_size_allowed)?;
                let ((pkcs1, pss), digest) = (hash.paddings()?, hash.digest(message));
                match scheme {
                    Scheme::RsaPss(_) => key.verify(pss, digest.as_ref(), signature).ok(),
                    _ => key.verify(pkcs1, digest.as_ref(), signature).ok(),
                }
            }
            _ => None,
        }
    }
}

pub(crate) fn is_rsa_size_allowed(key: &impl PublicKeyParts) -> bool {
    RSA_BITS.contains(&key.n().bits())
}
