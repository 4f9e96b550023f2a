//! Certificate and key in one file, behind the link `kubelet-<role>-current.pem`, where upstream's kubelet has them.

use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Result};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A certificate with its key.
pub struct Pair {
    pub pem: Vec<u8>,
    /// Host names and addresses.
    pub names: BTreeSet<String>,
    /// Unix time at which a new one is requested.
    pub renew_at: i64,
    not_after: i64,
}

impl Pair {
    /// Fails unless `pem` holds a certificate and the key that belongs to it.
    pub fn parse(pem: Vec<u8>) -> Result<Pair> {
        let certificate = keelson_pki::KeyPair::from_pem(&pem, &pem)?.certificate;
        let (names, not_after) = (certificate.hosts(), certificate.not_after.as_second());
        // The hash spreads nodes that joined together, and gives the same moment after a restart.
        let renew_at = renew_at(
            certificate.not_before.as_second(),
            not_after,
            Sha256::digest(&certificate.der)[0],
        );
        Ok(Pair {
            pem,
            names,
            renew_at,
            not_after,
        })
    }

    pub fn is_unexpired(&self) -> bool {
        super::now() < self.not_after
    }
}

/// 70 to 90% into the lifetime.
fn renew_at(not_before: i64, not_after: i64, jitter: u8) -> i64 {
    let per_mille = 700 + i64::from(jitter) * 200 / 255;
    not_before + (not_after - not_before) * per_mille / 1000
}

/// The files of one role, `client` or `server`.
pub struct Store {
    dir: PathBuf,
    role: &'static str,
}

impl Store {
    pub fn new(dir: &Path, role: &'static str) -> Store {
        Store {
            dir: dir.to_owned(),
            role,
        }
    }

    fn file(&self, version: &str) -> PathBuf {
        self.dir.join(format!("kubelet-{}-{version}.pem", self.role))
    }

    /// The link to the newest pair.
    pub fn current(&self) -> PathBuf {
        self.file("current")
    }

    /// The stored pair, unless it is missing, damaged or expired.
    pub fn load(&self) -> Option<Pair> {
        let path = Some(self.current()).filter(|path| path.exists())?;
        let pair = std::fs::read(&path).context(|| "read it").and_then(Pair::parse);
        pair.inspect_err(|error| tracing::warn!(file = %path.display(), %error, "ignoring a damaged certificate"))
            .ok()
            .filter(Pair::is_unexpired)
    }

    /// Writes the pair, then switches the link atomically.
    pub fn save(&self, pair: &Pair) -> Result<()> {
        std::fs::create_dir_all(&self.dir).context(|| format!("make {}", self.dir.display()))?;
        let file = self.file(&jiff::Timestamp::now().strftime("%Y-%m-%d-%H-%M-%S").to_string());
        write_private(&file, &pair.pem)?;
        let link = self.file("updated");
        // A crash may have left one.
        let _ = std::fs::remove_file(&link);
        let switch = || {
            std::os::unix::fs::symlink(&file, &link)?;
            std::fs::rename(&link, self.current())?;
            std::fs::File::open(&self.dir)?.sync_all()
        };
        switch().context(|| format!("link {}", self.current().display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair};

    #[test]
    fn renewal_is_between_70_and_90_percent() {
        assert_eq!([0, 255].map(|jitter| renew_at(1000, 2000, jitter)), [1700, 1900]);
    }

    #[test]
    fn only_an_unexpired_certificate_with_its_key_is_loaded() {
        let names = ["10.0.0.1", "fd00::1", "n1"].map(String::from);
        let key = KeyPair::generate().unwrap();
        let pair = |year, with: &KeyPair| {
            let mut params = CertificateParams::new(names.clone()).unwrap();
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            Pair::parse((params.self_signed(&key).unwrap().pem() + &with.serialize_pem()).into())
        };
        assert!(pair(3000, &KeyPair::generate().unwrap()).is_err());
        let dir = tempfile::tempdir().unwrap();
        let store = Store::new(dir.path(), "server");
        store.save(&pair(2001, &key).unwrap()).unwrap();
        assert!(store.load().is_none());
        std::os::unix::fs::symlink("left by a crash", store.file("updated")).unwrap();
        store.save(&pair(3000, &key).unwrap()).unwrap();
        assert_eq!(store.load().unwrap().names, names.clone().into());
        std::fs::write(store.current(), "damaged").unwrap();
        assert!(store.load().is_none());
    }
}
