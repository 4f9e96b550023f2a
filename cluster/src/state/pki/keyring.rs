//! The keys that change while a cluster runs: those of Secrets, and the CA during a rotation.
//!
//! A command publishes each new generation in a ConfigMap, sealed by a key that follows from the ServiceAccount key, and
//! orders one machine after the other to take it. A master keeps its generation in one file, from which a start writes
//! the others, so a crash leaves no mixture.

use super::{Pki, authority, sealed};
use crate::state::State;
use crate::state::layout::Layout;
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, untyped};
use keelson_pki::{Certificate, Name, PrivateKey, Template};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The ConfigMap in `kube-system`.
pub const NAME: &str = "keelson-keys";
const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Keyring {
    pub generation: u64,
    /// In base64, the oldest first. None is ever dropped: older snapshots need them.
    pub secret_keys: Vec<String>,
    /// The index of the one that writes.
    pub active: usize,
    /// Providers of an imported cluster's EncryptionConfiguration. They only read.
    pub imported: Vec<Value>,
    /// The latest rotation of the CA.
    pub rotation: Option<Rotation>,
    /// Each new CA, signed by the one before. API servers send them along, for pods that have read the CA only once.
    pub bridges: String,
    /// The nodes that the rotation in progress leaves out. They may not request certificates until it has ended.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub skipped_nodes: BTreeSet<String>,
}

/// How far a rotation is. All texts are PEM.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Rotation {
    /// The new CA is trusted too.
    Trusted {
        old: String,
        new: String,
        key: String,
        bridge: String,
    },
    /// It signs, and the old one is still trusted.
    Signing {
        old: String,
        new: String,
        key: String,
    },
    Done {
        new: String,
    },
}

impl Rotation {
    /// The content of `ca.crt`. The first certificate signs.
    pub fn bundle(&self) -> String {
        match self {
            Rotation::Trusted { old, new, .. } => format!("{old}{new}"),
            Rotation::Signing { old, new, .. } => format!("{new}{old}"),
            Rotation::Done { new } => new.clone(),
        }
    }
}

fn file(layout: &Layout) -> PathBuf {
    layout.pki().join("keyring.json")
}

/// The EncryptionConfiguration that is written from the keyring.
pub fn encryption_file(layout: &Layout) -> PathBuf {
    layout.pki().join("keyring-providers.json")
}

/// A key that all masters have without an exchange.
pub fn derive(keys: &Pki, purpose: &str) -> Result<hmac::Tag> {
    let path = keys.service_account_key();
    let blocks = keelson_pki::pem::blocks(&std::fs::read(&path).context(|| format!("read {}", path.display()))?);
    let key = blocks
        .iter()
        .find(|block| block.label.ends_with("PRIVATE KEY"))
        .ok_or("it has no key")
        .context(|| path.display().to_string())?;
    Ok(hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, &key.der),
        purpose.as_bytes(),
    ))
}

/// The ConfigMap, or `null`. Its key `ca.crt` is for workers.
pub async fn published(client: &Client) -> Result<Value> {
    untyped::get(client, &format!("{CONFIG_MAPS}/{NAME}")).await
}

impl Keyring {
    /// That of this machine. Most have an empty one.
    pub fn load(layout: &Layout) -> Result<Keyring> {
        let path = file(layout);
        let read = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !encryption_file(layout).exists() => {
                return Ok(Keyring::default());
            }
            read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
        };
        read.map_err(|error| super::lost(layout, format!("read {}: {error}", path.display())))
    }

    /// An empty one leaves no file.
    pub fn save(&self, layout: &Layout) -> Result<()> {
        if *self == Keyring::default() {
            Ok(())
        } else {
            write_private(&file(layout), json!(self).to_string().as_bytes())
        }
    }

    /// This master's, or the one in the ConfigMap if that is later. A restored snapshot may have an earlier one.
    pub fn latest(layout: &Layout, map: &Value) -> Result<Keyring> {
        let own = Keyring::load(layout)?;
        let Some(text) = map["data"]["sealed"].as_str() else {
            return Ok(own);
        };
        match sealed::open::<Keyring>(text, &hex::encode(derive(&Pki::of(layout), "keyring")?)) {
            Some(mut theirs) if theirs.generation > own.generation => {
                theirs
                    .secret_keys
                    .extend(own.secret_keys.into_iter().skip(theirs.secret_keys.len()));
                Ok(theirs)
            }
            Some(_) => Ok(own),
            None => Err(Failure::new(format!(
                "ConfigMap kube-system/{NAME} was not sealed by a master of this cluster: delete it"
            ))),
        }
    }

    /// Writes it as the next generation, unless somebody has changed the ConfigMap since it was `map`.
    pub async fn publish(&mut self, admin: &Client, layout: &Layout, map: &mut Value) -> Result<()> {
        self.generation += 1;
        let mut data = json!({"sealed": sealed::seal(self, &hex::encode(derive(&Pki::of(layout), "keyring")?))?});
        self.rotation
            .iter()
            .for_each(|rotation| data["ca.crt"] = rotation.bundle().into());
        let new =
            json!({"metadata": {"name": NAME, "resourceVersion": map["metadata"]["resourceVersion"]}, "data": data});
        let (method, path) = if map.is_null() {
            (http::Method::POST, CONFIG_MAPS.into())
        } else {
            (http::Method::PUT, format!("{CONFIG_MAPS}/{NAME}"))
        };
        *map = untyped::send(admin, method, &path, Some(&new))
            .await
            .context(|| "publish the keys")?;
        Ok(())
    }

    /// Moves the rotation of the CA one step on, or begins one.
    pub fn rotate_ca(&mut self, layout: &Layout) -> Result<()> {
        self.rotation = Some(match self.rotation.take() {
            Some(Rotation::Trusted { old, new, key, bridge }) => {
                self.bridges.insert_str(0, &bridge);
                Rotation::Signing { old, new, key }
            }
            Some(Rotation::Signing { new, .. }) => Rotation::Done { new },
            None | Some(Rotation::Done { .. }) => {
                self.skipped_nodes.clear();
                let (files, key) = (Pki::of(layout).pair("ca"), PrivateKey::generate_pkcs8()?);
                let name = Name::new(&format!("kubernetes-ca@{}", jiff::Timestamp::now().as_second()));
                let template = Template::authority(name, [authority::FIRST_DAY, authority::LAST_DAY]);
                let new = template.self_signed(PrivateKey::from_pem(key.as_bytes())?)?;
                Rotation::Trusted {
                    old: keelson_pki::Roots::read(&files.cert)?
                        .certificates()
                        .iter()
                        .map(Certificate::to_pem)
                        .collect(),
                    bridge: template.sign(new.key.public(), &files.read()?)?.to_pem(),
                    new: new.certificate.to_pem(),
                    key,
                }
            }
        });
        Ok(())
    }

    /// Returns the nodes that may not request a certificate, because the old CA is still trusted and the new one may sign.
    pub fn nodes_without_renewal(&self) -> BTreeSet<String> {
        match self.rotation {
            Some(Rotation::Trusted { .. } | Rotation::Signing { .. }) => self.skipped_nodes.clone(),
            None | Some(Rotation::Done { .. }) => BTreeSet::new(),
        }
    }

    /// Writes the CA's files as the rotation has them.
    pub(super) fn write_ca(&self, pki: &Pki) -> Result<()> {
        let (files, Some(rotation)) = (pki.pair("ca"), &self.rotation) else {
            return Ok(());
        };
        match rotation {
            Rotation::Signing { key, .. } => write_private(&files.key, key.as_bytes())?,
            // The administrator has replaced it since.
            Rotation::Done { new } if std::fs::read_to_string(&files.cert).is_ok_and(|now| !now.starts_with(new)) => {
                return Ok(());
            }
            _ => {}
        }
        write_private(&files.cert, rotation.bundle().as_bytes())
    }

    /// The name of the key that writes Secrets, or `identity`. `None` if they were never encrypted.
    pub fn writer(&self, state: &State) -> Option<String> {
        let name = if state.cluster.options.secrets_encryption {
            key_name(self.active)
        } else {
            "identity".into()
        };
        (!self.secret_keys.is_empty()).then_some(name)
    }

    /// Writes the [`encryption_file`], if Secrets are or were encrypted.
    pub(super) fn write_encryption(mut self, layout: &Layout, state: &State) -> Result<()> {
        let is_on = state.cluster.options.secrets_encryption;
        if self.secret_keys.is_empty() {
            if !is_on && self.imported.is_empty() {
                return Ok(());
            }
            // All masters turn it on at once.
            self.secret_keys
                .push(BASE64_STANDARD.encode(derive(&Pki::of(layout), "secrets")?));
            self.save(layout)?;
        }
        let mut keys = Vec::from_iter(self.secret_keys.iter().enumerate());
        keys.sort_by_key(|(index, _)| *index != self.active);
        let keys = Value::from_iter(
            keys.iter()
                .map(|(index, secret)| json!({"name": key_name(*index), "secret": secret})),
        );
        let mut providers = [vec![json!({"secretbox": {"keys": keys}})], self.imported].concat();
        providers.insert(if is_on { providers.len() } else { 0 }, json!({"identity": {}}));
        let config = json!({
            "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
            "resources": [{"resources": ["secrets"], "providers": providers}],
        });
        write_private(&encryption_file(layout), format!("{config:#}\n").as_bytes())
    }
}

fn key_name(index: usize) -> String {
    format!("keelson-{}", index + 1)
}

/// Returns the path of the file that names the key with which this node last rewrote all Secrets.
pub fn rewritten_marker(layout: &Layout) -> PathBuf {
    layout.pki().join("secrets-rewritten")
}
