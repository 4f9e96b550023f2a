//! The cluster's certificate authorities.

use super::Pair;
use jiff::Timestamp;
use keelson_pki::{Certificate, KeyPair, Name, PrivateKey, Template};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::Result;

/// Their files and common names. What the front proxy's signs may name any user, so it has one of its own.
pub const ALL: [(&str, &str); 3] = [
    ("ca", "kubernetes-ca"),
    ("etcd-ca", "etcd-ca"),
    ("front-proxy-ca", "front-proxy-ca"),
];

/// Every certificate is valid from 2020 on, so that a clock which is wrong, or was, does not matter.
pub const FIRST_DAY: Timestamp = Timestamp::constant(1_577_836_800, 0);
/// A hundred years later.
pub const LAST_DAY: Timestamp = Timestamp::constant(4_733_510_400, 0);

pub struct Authority {
    pub certificate: Certificate,
    /// Or why its key cannot be used. Some keep that off the machine.
    pub issuer: Result<KeyPair>,
}

impl Authority {
    pub fn load(files: &Pair) -> Result<Authority> {
        Ok(Authority {
            certificate: Certificate::read(&files.cert)?,
            issuer: files.read(),
        })
    }
}

/// Creates an authority, unless its certificate exists. A key that exists is used.
pub fn create(files: &Pair, common_name: &str) -> Result<()> {
    if files.cert.exists() {
        return Ok(());
    }
    if !files.key.exists() {
        write_private(&files.key, PrivateKey::generate_pkcs8()?.as_bytes())?;
    }
    let pair = Template::authority(Name::new(common_name), [FIRST_DAY, LAST_DAY])
        .self_signed(PrivateKey::read(&files.key)?)?;
    write_private(&files.cert, pair.certificate.to_pem().as_bytes())
}
