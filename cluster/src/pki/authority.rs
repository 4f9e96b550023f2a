//! The cluster's certificate authorities.

use super::Pair;
use crate::fail::{Context, Result};
use crate::layout::write_private;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls_pki_types::CertificateDer;
use std::fs;
use std::path::Path;

/// Their files and common names. What the front proxy's signs may name any user, so it has one of its own.
pub const ALL: [(&str, &str); 3] = [
    ("ca", "kubernetes-ca"),
    ("etcd-ca", "etcd-ca"),
    ("front-proxy-ca", "front-proxy-ca"),
];

/// Every certificate is valid from this year on, so that a clock which is wrong, or was, does not matter.
pub const FIRST_YEAR: i32 = 2020;

pub struct Authority {
    pub certificate: CertificateDer<'static>,
    /// Or why its key cannot be used. Some keep that off the machine.
    pub issuer: Result<Issuer<'static, KeyPair>>,
}

fn read_key(path: &Path) -> Result<KeyPair> {
    let pem = fs::read_to_string(path).context(|| format!("read {}", path.display()))?;
    KeyPair::from_pem(&pem).context(|| format!("parse {}", path.display()))
}

impl Authority {
    pub fn load(files: &Pair) -> Result<Authority> {
        let certificate = super::certificate(&files.cert)?;
        let issuer = files.check().and_then(|()| read_key(&files.key)).and_then(|key| {
            Issuer::from_ca_cert_der(&certificate, key).context(|| format!("parse {}", files.cert.display()))
        });
        Ok(Authority { certificate, issuer })
    }
}

/// Creates an authority, unless its certificate exists. A key that exists is used.
pub fn create(files: &Pair, common_name: &str) -> Result<()> {
    if files.cert.exists() {
        return Ok(());
    }
    if !files.key.exists() {
        let key = KeyPair::generate().context(|| format!("make the key of {common_name}"))?;
        write_private(&files.key, key.serialize_pem().as_bytes())?;
    }
    let mut params = CertificateParams::default();
    params.distinguished_name = subject(common_name, None);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
        KeyUsagePurpose::DigitalSignature,
    ];
    params.not_before = rcgen::date_time_ymd(FIRST_YEAR, 1, 1);
    params.not_after = rcgen::date_time_ymd(FIRST_YEAR + 100, 1, 1);
    let signed = params.self_signed(&read_key(&files.key)?);
    write_private(
        &files.cert,
        signed.context(|| format!("sign {common_name}"))?.pem().as_bytes(),
    )
}

pub fn subject(common_name: &str, organization: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    if let Some(organization) = organization {
        name.push(DnType::OrganizationName, organization);
    }
    name.push(DnType::CommonName, common_name);
    name
}
