//! Private keys, in every encoding that Go reads: PKCS #8, PKCS #1 and SEC 1.

use crate::public_key::is_rsa_size_allowed;
use crate::{Certificate, Hash, KeyType, Name, PublicKey, Scheme, Template, der, pem};
use p256::elliptic_curve::sec1::ToEncodedPoint;
use p521::ecdsa::signature::Signer as _;
use ring::rand::SystemRandom;
use ring::signature::{self as fast, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair};
use rsa::pkcs1::{DecodeRsaPrivateKey, EncodeRsaPrivateKey};
use rsa::pkcs8::DecodePrivateKey;
use rsa::rand_core::OsRng;
use rsa::traits::PublicKeyParts;
use std::path::Path;

/// The largest file of certificates or keys.
pub(crate) const FILE_BYTES_MAX: u64 = 16 << 20;

enum Signer {
    Ecdsa(EcdsaKeyPair),
    P521(p521::ecdsa::SigningKey),
    Ed25519(Ed25519KeyPair),
    Rsa(RsaKeyPair),
    /// A size or exponent that `ring` does not sign with.
    UnusualRsa(rsa::RsaPrivateKey),
}

/// A key that signs.
pub struct PrivateKey {
    signer: Box<Signer>,
    public: PublicKey,
    /// The label of its PEM block, and its DER.
    encoded: (&'static str, Vec<u8>),
}

impl std::fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PrivateKey({:?})", self.public.key_type)
    }
}

impl PrivateKey {
    /// A new key on P-256.
    pub fn generate() -> Result<PrivateKey, String> {
        let key = p256::SecretKey::random(&mut OsRng);
        let point = key.public_key().to_encoded_point(false);
        PrivateKey::ecdsa(KeyType::P256, &key.to_bytes(), point.as_bytes()).ok_or_else(|| "generate a key".into())
    }

    /// A new key on P-256 as PEM text in PKCS #8: the form in which a cluster's folder has the keys that only sign.
    pub fn generate_pkcs8() -> Result<String, String> {
        crate::KeyAlgorithm::P256.generate()
    }

    /// Reads the first private key of a file. An error names the file.
    pub fn read(path: &Path) -> Result<PrivateKey, String> {
        let file = keelson_stdx::read_limited(path, FILE_BYTES_MAX)?;
        PrivateKey::from_pem(&file).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Reads the first private key of PEM text.
    pub fn from_pem(file: &[u8]) -> Result<PrivateKey, String> {
        let blocks = pem::blocks(file);
        match blocks.iter().find(|block| block.label.ends_with("PRIVATE KEY")) {
            None if blocks.is_empty() => Err("failed to find any PEM data in key input".into()),
            None => Err("found a certificate rather than a key in the PEM for the private key".into()),
            Some(block) if block.has_headers || block.label.starts_with("ENCRYPTED") => Err(
                "failed to parse private key: it is encrypted; `openssl pkey` writes it without a passphrase".into(),
            ),
            Some(block) => PrivateKey::from_der(&block.der).ok_or_else(|| "failed to parse private key".into()),
        }
    }

    /// Reads any of the three encodings.
    pub fn from_der(der: &[u8]) -> Option<PrivateKey> {
        // Without its public half, a key in SEC 1 parses as one of any larger curve too.
        let names_curve = |key_type: KeyType| {
            let oid = key_type.curve_oid().map(der::oid).unwrap_or_default();
            der.windows(oid.len()).any(|window| window == oid)
        };
        macro_rules! ecdsa {
            ($curve:ident, $key_type:expr) => {
                if names_curve($key_type)
                    && let Ok(key) =
                        $curve::SecretKey::from_pkcs8_der(der).or_else(|_| $curve::SecretKey::from_sec1_der(der))
                {
                    return PrivateKey::ecdsa(
                        $key_type,
                        &key.to_bytes(),
                        key.public_key().to_encoded_point(false).as_bytes(),
                    );
                }
            };
        }
        ecdsa!(p256, KeyType::P256);
        ecdsa!(p384, KeyType::P384);
        ecdsa!(p521, KeyType::P521);
        if let Ok(key) = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der) {
            let public = PublicKey {
                key_type: KeyType::Ed25519,
                bytes: key.public_key().as_ref().to_vec(),
            };
            return Some(PrivateKey {
                signer: Signer::Ed25519(key).into(),
                public,
                encoded: ("PRIVATE KEY", der.to_vec()),
            });
        }
        let key = rsa::RsaPrivateKey::from_pkcs8_der(der).or_else(|_| rsa::RsaPrivateKey::from_pkcs1_der(der));
        let key = key.ok().filter(is_rsa_size_allowed)?;
        let pkcs1 = key.to_pkcs1_der().ok()?.as_bytes().to_vec();
        Some(PrivateKey {
            public: PublicKey::from_rsa_components(&key.n().to_bytes_be(), &key.e().to_bytes_be()),
            signer: RsaKeyPair::from_der(&pkcs1)
                .map_or(Signer::UnusualRsa(key), Signer::Rsa)
                .into(),
            encoded: ("RSA PRIVATE KEY", pkcs1),
        })
    }

    fn ecdsa(key_type: KeyType, scalar: &[u8], point: &[u8]) -> Option<PrivateKey> {
        let fast =
            |algorithm| EcdsaKeyPair::from_private_key_and_public_key(algorithm, scalar, point, &SystemRandom::new());
        let signer = match key_type {
            KeyType::P256 => Signer::Ecdsa(fast(&fast::ECDSA_P256_SHA256_ASN1_SIGNING).ok()?),
            KeyType::P384 => Signer::Ecdsa(fast(&fast::ECDSA_P384_SHA384_ASN1_SIGNING).ok()?),
            _ => Signer::P521(p521::ecdsa::SigningKey::from_slice(scalar).ok()?),
        };
        let sec1 = der::sequence(&[
            der::integer(&[1]),
            der::octets(scalar),
            der::explicit(0, &der::oid(key_type.curve_oid()?)),
            der::explicit(1, &der::bits(point, point.len() * 8)),
        ]);
        let public = PublicKey {
            key_type,
            bytes: point.to_vec(),
        };
        Some(PrivateKey {
            signer: signer.into(),
            public,
            encoded: ("EC PRIVATE KEY", sec1),
        })
    }

    /// Its public half.
    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    /// The key in the form that every client reads. Some take any key in PKCS #8 for RSA, so ECDSA is in SEC 1.
    pub fn to_pem(&self) -> String {
        pem::encode(self.encoded.0, &self.encoded.1)
    }

    /// Whether [`PrivateKey::sign`] takes this scheme.
    pub fn signs_by(&self, scheme: Scheme) -> bool {
        let modulus_bytes = || self.public.rsa_components().map_or(0, |[modulus, _]| modulus.len());
        match (self.public.key_type, scheme) {
            (_, Scheme::RsaPkcs1(Hash::Sha1) | Scheme::RsaPss(Hash::Sha1)) => false,
            (KeyType::Rsa, Scheme::RsaPkcs1(_)) => true,
            // The hash, a salt of its length and two bytes must fit.
            (KeyType::Rsa, Scheme::RsaPss(hash)) => modulus_bytes() >= 2 * hash.digest(b"").as_ref().len() + 2,
            (key_type, _) => key_type.scheme() == scheme,
        }
    }

    /// Signs `message`.
    pub fn sign(&self, scheme: Scheme, message: &[u8]) -> Result<Vec<u8>, String> {
        let signature = self.signs_by(scheme).then(|| self.try_sign(scheme, message)).flatten();
        signature.ok_or_else(|| format!("a key of type {:?} cannot sign by {scheme:?}", self.public.key_type))
    }

    fn try_sign(&self, scheme: Scheme, message: &[u8]) -> Option<Vec<u8>> {
        match (&*self.signer, scheme) {
            (Signer::Ecdsa(key), _) => Some(key.sign(&SystemRandom::new(), message).ok()?.as_ref().to_vec()),
            (Signer::P521(key), _) => Some(key.try_sign(message).ok()?.to_der().as_bytes().to_vec()),
            (Signer::Ed25519(key), _) => Some(key.sign(message).as_ref().to_vec()),
            (Signer::Rsa(key), _) => {
                let padding: &dyn fast::RsaEncoding = match scheme {
                    Scheme::RsaPss(Hash::Sha256) => &fast::RSA_PSS_SHA256,
                    Scheme::RsaPss(Hash::Sha384) => &fast::RSA_PSS_SHA384,
                    Scheme::RsaPss(_) => &fast::RSA_PSS_SHA512,
                    Scheme::RsaPkcs1(Hash::Sha256) => &fast::RSA_PKCS1_SHA256,
                    Scheme::RsaPkcs1(Hash::Sha384) => &fast::RSA_PKCS1_SHA384,
                    _ => &fast::RSA_PKCS1_SHA512,
                };
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(padding, &SystemRandom::new(), message, &mut signature)
                    .ok()
                    .map(|()| signature)
            }
            (Signer::UnusualRsa(key), Scheme::RsaPss(hash)) => key
                .sign_with_rng(&mut OsRng, hash.paddings()?.1, hash.digest(message).as_ref())
                .ok(),
            (Signer::UnusualRsa(key), Scheme::RsaPkcs1(hash)) => key
                .sign_with_rng(&mut OsRng, hash.paddings()?.0, hash.digest(message).as_ref())
                .ok(),
            (Signer::UnusualRsa(_), _) => None,
        }
    }
}

/// A certificate and the key that belongs to it.
#[derive(Debug)]
pub struct KeyPair {
    pub certificate: Certificate,
    /// The further certificates of its file, in DER.
    pub intermediates: Vec<Vec<u8>>,
    pub key: PrivateKey,
}

impl KeyPair {
    /// A new key with a certificate for `hosts` that it has signed itself, and that never expires.
    pub fn self_signed(hosts: &[&str]) -> Result<KeyPair, String> {
        let (subject, always) = (
            Name::new(hosts.first().unwrap_or(&"")),
            [jiff::Timestamp::UNIX_EPOCH, jiff::Timestamp::MAX],
        );
        Template::leaf(subject, hosts.iter().copied(), always).self_signed(PrivateKey::generate()?)
    }

    /// Reads two files, which may be the same. An error names them.
    pub fn read(certificate: &Path, key: &Path) -> Result<KeyPair, String> {
        let read = |path| keelson_stdx::read_limited(path, FILE_BYTES_MAX);
        KeyPair::from_pem(&read(certificate)?, &read(key)?)
            .map_err(|error| format!("{error} (cert: {}, key: {})", certificate.display(), key.display()))
    }

    /// As Go's `tls.X509KeyPair`.
    pub fn from_pem(certificate: &[u8], key: &[u8]) -> Result<KeyPair, String> {
        let blocks = pem::blocks(certificate).into_iter();
        let mut chain = blocks
            .filter(|block| block.label == "CERTIFICATE")
            .map(|block| block.der);
        let leaf = chain
            .next()
            .ok_or("tls: failed to find any PEM data in certificate input")?;
        let key = PrivateKey::from_pem(key).map_err(|error| format!("tls: {error}"))?;
        let certificate = Certificate::from_der(&leaf)?;
        if certificate.public_key.as_ref() != Some(key.public()) {
            return Err("tls: private key does not match public key".into());
        }
        Ok(KeyPair {
            certificate,
            intermediates: chain.collect(),
            key,
        })
    }
}
