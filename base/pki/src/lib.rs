//! Keys and X.509 certificates: reads, verifies and issues them as Go's `crypto/x509` does.
//!
//! It opens no socket. `keelson-net` builds TLS on it, and `keelson-jwt` signs tokens with its keys.
//!
//! Invariants: no other crate parses a certificate or a key. A chain that Go refuses is refused here. Errors have Go's
//! wording, and never quote a key.
//!
//! Entry points: [`Roots::verify`], [`Certificate`], [`KeyPair`], [`PrivateKey`], [`Request`], [`Template`].

mod certificate;
mod constraints;
mod der;
mod generate;
mod issue;
mod names;
pub mod pem;
mod private_key;
mod public_key;
mod request;
mod verify;

pub use certificate::Certificate;
pub use generate::KeyAlgorithm;
pub use issue::{KeyUsage, Purpose, Template};
pub use names::{AltName, Attribute, Name};
pub use private_key::{KeyPair, PrivateKey};
pub use public_key::{Hash, KeyType, PublicKey, Scheme};
pub use request::Request;
pub use verify::{Roots, VerifyError};

#[cfg(test)]
mod tests;
