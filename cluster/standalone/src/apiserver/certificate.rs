//! The certificate that the server makes for itself when it is given none, and renews while it runs
//! (upstream: apiserver/pkg/server/options, MaybeDefaultWithSelfSignedCerts).

use ipnet::IpNet;
use jiff::Timestamp;
use keelson_apiserver::bootstrap::kubernetes_service_ip;
use keelson_pki::{Certificate, Name, PrivateKey, Purpose, Template};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Result};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::{Path, PathBuf};
use std::time::Duration;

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
        // Servers that share the directory must not end up with one's key and another's certificate.
        let directory = self.cert.with_file_name(".");
        let lock = std::fs::File::open(&directory).and_then(|file| file.lock().map(|()| file));
        let _lock = lock.inspect_err(|error| tracing::debug!(%error, "lock the directory of certificates"));
        if self.cert.exists() && self.key.exists() && !is_due(&self.cert)? {
            return Ok(());
        }
        let (now, names) = (Timestamp::now(), self.names.iter().map(String::as_str));
        let template = Template::leaf(
            Name::new(&format!("{MARK}@{}", now.as_second())),
            names,
            [now - DAY, now + VALIDITY],
        );
        let pair = Template {
            purposes: vec![Purpose::SERVER],
            ..template
        }
        .self_signed(PrivateKey::generate()?)?;
        write_private(&self.key, pair.key.to_pem().as_bytes())?;
        write_private(&self.cert, pair.certificate.to_pem().as_bytes())?;
        tracing::info!(certificate = %self.cert.display(), "made a certificate of our own");
        Ok(())
    }
}

/// Whether the certificate is one of ours and near its end. Those of others are theirs to renew.
fn is_due(cert: &Path) -> Result<bool> {
    let certificate = Certificate::read(cert)?;
    Ok(certificate.not_after < Timestamp::now() + RENEW_BEFORE && certificate.subject.common_name().starts_with(MARK))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_that_start_together_get_one_pair() {
        let dir = tempfile::tempdir().unwrap();
        let start = || {
            let own = SelfSigned::named(dir.path(), "a", vec!["a".into()]).unwrap();
            keelson_pki::KeyPair::read(&own.cert, &own.key).unwrap().key.to_pem()
        };
        let keys = std::thread::scope(|threads| [(); 8].map(|()| threads.spawn(start)).map(|t| t.join().unwrap()));
        assert!(keys.iter().all(|key| *key == keys[0]));
    }
}
