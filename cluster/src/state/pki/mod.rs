//! The cluster's keys: one CA for the API, one for the datastore, one for who may speak for users, and the certificates
//! under them. Keys are 0600 in a folder of 0700.
//!
//! The [`authority`] files and the ServiceAccount key are made at the first start. Only the [`keyring`] replaces a CA.
//! The [`leaves`] are made
//! again whenever they are damaged, lack a name or an extension, or have less than half of their time left.

mod authority;
pub mod keyring;
mod leaves;
pub mod passphrase;
pub mod sealed;
pub mod signature;
pub mod worker;

use super::layout::Layout;
use super::{Role, State};
use authority::Authority;
use keelson_pki::{Certificate, KeyPair, PrivateKey};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Failure, Result};
use std::fs;
use std::path::PathBuf;

/// File and common name of the API server's certificate toward other API servers.
pub const FRONT_PROXY_CLIENT: &str = "front-proxy-client";

/// The group of the administrator's kubeconfig. It has its rights by a binding, so they can be withdrawn.
pub const ADMINISTRATORS: &str = "keelson:cluster-admins";
/// The file of a certificate in `system:masters`. Keelson's own commands use it, and it never leaves the master.
pub const SUPER_ADMIN: &str = "super-admin";

/// The files that all masters share, and that nothing can make again.
pub const SHARED_FILES: [&str; 7] = [
    "ca.crt",
    "ca.key",
    "etcd-ca.crt",
    "etcd-ca.key",
    "front-proxy-ca.crt",
    "front-proxy-ca.key",
    "service-account.key",
];

/// Paths of everything that components are handed.
#[derive(Clone, Debug)]
pub struct Pki {
    dir: PathBuf,
}

/// A certificate and its key, as file paths.
#[derive(Clone, Debug)]
pub struct Pair {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Pair {
    /// Fails unless the key belongs to the certificate.
    pub fn read(&self) -> Result<KeyPair> {
        Ok(KeyPair::read(&self.cert, &self.key)?)
    }
}

impl Pki {
    /// Names the files of a cluster, which [`prepare`] writes.
    pub fn of(layout: &Layout) -> Pki {
        Pki { dir: layout.pki() }
    }
    pub fn ca(&self) -> PathBuf {
        self.dir.join("ca.crt")
    }
    /// Returns the content of [`Pki::ca`].
    pub fn read_ca(&self) -> Result<Vec<u8>> {
        fs::read(self.ca()).map_err(|error| Failure::new(format!("read the cluster's CA: {error}")))
    }
    pub fn etcd_ca(&self) -> PathBuf {
        self.dir.join("etcd-ca.crt")
    }
    /// Signs the certificate by which other API servers take this one's word for who is asking.
    pub fn front_proxy_ca(&self) -> PathBuf {
        self.dir.join("front-proxy-ca.crt")
    }
    pub fn pair(&self, name: &str) -> Pair {
        Pair {
            cert: self.dir.join(format!("{name}.crt")),
            key: self.dir.join(format!("{name}.key")),
        }
    }
    /// The certificates that a machine of this role uses.
    pub fn in_use(&self, role: Role) -> Vec<PathBuf> {
        let names: Vec<String> = match role {
            Role::Master => (authority::ALL.iter().map(|(file, _)| file).chain(&leaves::FILES))
                .map(|name| format!("{name}.crt"))
                .collect(),
            Role::Worker => ["ca.crt", "kubelet-client-current.pem", "kubelet-server-current.pem"]
                .map(String::from)
                .into(),
        };
        names.iter().map(|name| self.dir.join(name)).collect()
    }
    /// When the first of the certificates in use expires.
    pub fn earliest_expiry(&self, role: Role) -> Option<jiff::Timestamp> {
        let ends = self
            .in_use(role)
            .into_iter()
            .filter_map(|path| Some(Certificate::read(&path).ok()?.not_after));
        ends.min()
    }
    pub fn service_account_key(&self) -> PathBuf {
        self.dir.join("service-account.key")
    }
    /// Whether one of the [`SHARED_FILES`] holds a certificate or a key, as its name says.
    pub fn check_shared(&self, name: &str) -> Result<()> {
        let path = self.dir.join(name);
        Ok(if name.ends_with(".crt") {
            Certificate::read(&path).map(drop)
        } else {
            PrivateKey::read(&path).map(drop)
        }?)
    }
}

/// Adds the remedy to what is wrong with one of the [`SHARED_FILES`].
fn lost(layout: &Layout, error: impl std::fmt::Display) -> Failure {
    let remedy = if crate::state::control_plane::has_record_of_others(layout) {
        "the line of another master's `keelson token create --master`"
    } else {
        "`keelson up --restore BACKUP`"
    };
    Failure::new(format!(
        "{error}: put the file back, or run {remedy}, which replaces only what is damaged"
    ))
}

/// The first release had no front proxy.
fn is_new_to(pki: &Pki, authority: &str) -> bool {
    let Pair { cert, key } = pki.pair(authority);
    authority == "front-proxy-ca"
        && ![cert, key, pki.pair(FRONT_PROXY_CLIENT).cert]
            .iter()
            .any(|path| path.exists())
}

/// Fails if a master that has run lacks a file that it cannot run without. The keys of the CAs are not among them.
pub fn check(layout: &Layout) -> Result<()> {
    keyring::Keyring::load(layout)?;
    let pki = Pki::of(layout);
    let certificates = authority::ALL.iter().filter(|(name, _)| !is_new_to(&pki, name));
    let mut needed = certificates
        .map(|(name, _)| format!("{name}.crt"))
        .chain(["service-account.key".into()]);
    needed.try_for_each(|name| pki.check_shared(&name).map_err(|error| lost(layout, error)))
}

/// Fails if one of these [`SHARED_FILES`] is not fit to be passed on.
pub fn check_to_share<'a>(layout: &Layout, mut names: impl Iterator<Item = &'a str>) -> Result<()> {
    names.try_for_each(|name| Pki::of(layout).check_shared(name).map_err(|error| lost(layout, error)))
}

/// What [`prepare`] has done.
#[derive(Default)]
pub struct Prepared {
    /// Whether a certificate is new.
    pub renewed: bool,
    pub warnings: Vec<String>,
}

/// Creates a new master's keys, and renews the certificates that need it.
pub fn prepare(layout: &Layout, state: &State) -> Result<Prepared> {
    let (pki, mut prepared) = (Pki::of(layout), Prepared::default());
    let is_new =
        !crate::state::data::survey::has_run(layout) && crate::state::data::entries(&layout.store()).is_empty();
    let keyring = keyring::Keyring::load(layout)?;
    keyring.write_ca(&pki)?;
    for (name, common_name) in authority::ALL {
        if is_new || is_new_to(&pki, name) {
            authority::create(&pki.pair(name), common_name)?;
        }
        let authority = Authority::load(&pki.pair(name)).map_err(|error| lost(layout, error))?;
        if let Err(error) = &authority.issuer {
            let error = format!("{error}, so this master signs and renews no certificate of that CA");
            prepared.warnings.push(lost(layout, error).to_string());
        }
        for leaf in leaves::under(name, state, &keyring.bridges) {
            match leaf.renew(&pki, &authority) {
                Ok(renewed) => prepared.renewed |= renewed,
                Err(error) if authority.issuer.is_err() => return Err(lost(layout, error)),
                Err(error) => return Err(error),
            }
        }
    }
    let accounts = pki.service_account_key();
    if is_new && fs::symlink_metadata(&accounts).is_err() {
        write_private(&accounts, PrivateKey::generate_pkcs8()?.as_bytes())?;
    }
    keyring.write_encryption(layout, state).map(|()| prepared)
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A master that has run.
    pub fn master() -> (tempfile::TempDir, Layout) {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::at(dir.path());
        fs::create_dir_all(layout.pki()).unwrap();
        assert!(prepare(&layout, &State::example()).unwrap().renewed);
        fs::write(layout.admin_kubeconfig(), "").unwrap();
        (dir, layout)
    }

    fn contents(layout: &Layout) -> Vec<Vec<u8>> {
        let files = crate::state::data::entries(&layout.pki());
        files.iter().map(|file| fs::read(file).unwrap()).collect()
    }

    #[test]
    fn a_folder_of_an_earlier_release_gets_what_is_missing() {
        let (_dir, layout) = master();
        let (pki, ca) = (Pki::of(&layout), fs::read(Pki::of(&layout).ca()).unwrap());
        for Pair { cert, key } in ["front-proxy-ca", FRONT_PROXY_CLIENT].map(|name| pki.pair(name)) {
            fs::remove_file(cert).and(fs::remove_file(key)).unwrap();
        }
        check(&layout).and(prepare(&layout, &State::example())).unwrap();
        assert_eq!(fs::read(pki.ca()).unwrap(), ca);
        assert!(pki.front_proxy_ca().exists() && pki.pair(FRONT_PROXY_CLIENT).key.exists());
    }

    #[test]
    fn valid_certificates_are_kept_until_a_name_changes() {
        let (_dir, layout) = master();
        let (before, mut state) = (contents(&layout), State::example());
        assert!(!prepare(&layout, &state).unwrap().renewed);
        assert_eq!(contents(&layout), before);
        state.cluster.tls_sans = vec!["api.example".into(), "2001:db8::1".into()];
        assert!(prepare(&layout, &state).unwrap().renewed);
        assert_eq!(
            contents(&layout).iter().filter(|file| !before.contains(file)).count(),
            2
        );
        assert!(!prepare(&layout, &state).unwrap().renewed);
    }

    #[test]
    fn no_shared_file_is_ever_replaced() {
        for name in SHARED_FILES {
            let (_dir, layout) = master();
            fs::remove_file(layout.pki().join(name)).unwrap();
            let before = contents(&layout);
            let said = match check(&layout).and_then(|()| prepare(&layout, &State::example())) {
                Ok(prepared) => prepared.warnings.concat(),
                Err(error) => error.to_string(),
            };
            assert!(said.contains(name) && said.contains("--restore"), "{name}: {said}");
            assert_eq!(contents(&layout), before, "{name}");
        }
    }
}
