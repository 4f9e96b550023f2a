//! The certificate that the server makes for itself when it is given none, and renews while it runs
//! (upstream: apiserver/pkg/server/options, MaybeDefaultWithSelfSignedCerts).

use crate::fail::{Context, Result};
use crate::layout::write_private;
use ipnet::IpNet;
use keelson_apiserver::bootstrap::kubernetes_service_ip;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const NAMES: [&str; 4] = [
    "kubernetes.default.svc",
    "kubernetes.default",
    "kubernetes",
    "localhost",
];
/// Begins the common name of a certificate of ours; no other is ever written over.
const MARK: &str = "keelson-self-signed";
const DAY: Duration = Duration::from_secs(24 * 3600);
const VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);
/// It is renewed so long before its end, and looked at so often.
const RENEW_BEFORE: Duration = Duration::from_secs(30 * 24 * 3600);

pub struct SelfSigned {
    cert: PathBuf,
    key: PathBuf,
    names: Vec<String>,
}

impl SelfSigned {
    /// Takes what is in the folder, or makes it.
    pub fn open(folder: &Path, advertise: IpAddr, services: &IpNet) -> Result<Self> {
        let mut names = NAMES.map(str::to_owned).to_vec();
        let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let addresses = loopback.into_iter().chain([advertise, kubernetes_service_ip(services)]);
        names.extend(addresses.map(|a: IpAddr| a.to_string()));
        names.sort();
        names.dedup();
        SelfSigned::named(folder, "apiserver", names)
    }

    /// The same for any server: `<stem>.crt` and `<stem>.key`, valid for `names`.
    pub fn named(folder: &Path, stem: &str, names: Vec<String>) -> Result<Self> {
        let own = SelfSigned {
            cert: folder.join(format!("{stem}.crt")),
            key: folder.join(format!("{stem}.key")),
            names,
        };
        std::fs::create_dir_all(folder).context(|| format!("make {}", folder.display()))?;
        own.renew_if_due()?;
        Ok(own)
    }

    pub fn paths(&self) -> (PathBuf, PathBuf) {
        (self.cert.clone(), self.key.clone())
    }

    /// Looks after it for as long as the server runs; the server reads the new files by itself.
    pub async fn renew(self) {
        loop {
            tokio::time::sleep(DAY).await;
            if let Err(error) = self.renew_if_due() {
                tracing::warn!(%error, "renew the server's certificate");
            }
        }
    }

    fn renew_if_due(&self) -> Result<()> {
        if self.cert.exists() && self.key.exists() && !is_due(&self.cert)? {
            return Ok(());
        }
        let doing = || format!("make the certificate {}", self.cert.display());
        let mut p = CertificateParams::new(self.names.clone()).context(doing)?;
        let now = SystemTime::now();
        let since = now.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |t| t.as_secs());
        p.distinguished_name = rcgen::DistinguishedName::new();
        p.distinguished_name.push(DnType::CommonName, format!("{MARK}@{since}"));
        p.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        (p.not_before, p.not_after) = ((now - DAY).into(), (now + VALIDITY).into());
        let key = KeyPair::generate().context(doing)?;
        let made = p.self_signed(&key).context(doing)?;
        write_private(&self.key, key.serialize_pem().as_bytes())?;
        write_private(&self.cert, made.pem().as_bytes())?;
        tracing::info!(certificate = %self.cert.display(), "made a certificate of our own");
        Ok(())
    }
}

/// Whether the certificate is one of ours and near its end. Those of others are theirs to renew.
fn is_due(cert: &Path) -> Result<bool> {
    use rustls_pki_types::CertificateDer;
    use rustls_pki_types::pem::PemObject;
    use x509_parser::prelude::{FromDer, X509Certificate};
    let der = CertificateDer::from_pem_file(cert).context(|| format!("read {}", cert.display()))?;
    let (_, parsed) = X509Certificate::from_der(&der).context(|| format!("parse {}", cert.display()))?;
    let name = parsed.subject().iter_common_name().next().and_then(|n| n.as_str().ok());
    let left = parsed.validity().time_to_expiration();
    let near = left.is_none_or(|left| left.whole_seconds() < RENEW_BEFORE.as_secs() as i64);
    Ok(near && name.is_some_and(|n| n.starts_with(MARK)))
}
