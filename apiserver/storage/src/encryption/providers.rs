//! Which providers serve a storage key, and which of them reads a value.
use super::PREFIX;
use super::cipher::Cipher;
use super::kms::Kms;
use bytes::Bytes;
use keelson_api_common::keys::ROOT;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// One key, with the prefix of the values that it writes.
pub(super) enum Provider {
    Identity,
    Local(String, Box<dyn Cipher>),
    Kms(String, Arc<Kms>),
}

/// What one configuration file says.
#[derive(Default)]
pub(super) struct Providers {
    /// By group, then by plural; either may be `*`.
    pub by_resource: HashMap<String, HashMap<String, Vec<Arc<Provider>>>>,
    pub plugins: Vec<Arc<Kms>>,
}

/// Group and plural of built-in kinds by their storage prefix, which is not always their name.
static BUILT_IN: LazyLock<HashMap<&str, (&str, &str)>> = LazyLock::new(|| {
    let stored = keelson_machinery::resources::all()
        .iter()
        .filter(|kind| !kind.storage_prefix.is_empty());
    stored
        .map(|kind| (kind.storage_prefix, (kind.storage_version.0, kind.plural)))
        .collect()
});

/// Group and plural of the objects at or below `key`.
fn resource_of(key: &[u8]) -> Option<(&str, &str)> {
    let path = std::str::from_utf8(key).ok()?.strip_prefix(ROOT)?;
    let mut prefixes = path.match_indices('/').take(2).map(|(end, _)| &path[..end]);
    let built_in = prefixes.clone().find_map(|prefix| BUILT_IN.get(prefix).copied());
    // Custom resources stand below their group, which has a dot.
    built_in.or_else(|| {
        prefixes
            .nth(1)?
            .split_once('/')
            .filter(|(group, _)| group.contains('.'))
    })
}

impl Providers {
    /// The providers of exactly this entry of the file.
    pub fn listed(&self, group: &str, plural: &str) -> Option<&[Arc<Provider>]> {
        self.by_resource.get(group)?.get(plural).map(Vec::as_slice)
    }

    /// Empty if the file does not cover the key.
    pub fn of(&self, key: &[u8]) -> &[Arc<Provider>] {
        let found = resource_of(key).and_then(|(group, plural)| {
            [(group, plural), (group, "*"), ("*", "*")]
                .into_iter()
                .find_map(|(group, plural)| self.listed(group, plural))
        });
        found.unwrap_or_default()
    }

    /// Fails if any KMS plugin is unhealthy.
    pub async fn check(&self) -> Result<(), String> {
        for plugin in &self.plugins {
            plugin.check().await?;
        }
        Ok(())
    }
}

impl Provider {
    pub async fn seal(&self, plain: Bytes, context: &[u8]) -> Result<Bytes, String> {
        let (prefix, sealed) = match self {
            Provider::Identity => return Ok(plain),
            Provider::Local(prefix, cipher) => (prefix, cipher.seal(&plain, context).ok_or("the value is too long")?),
            Provider::Kms(prefix, kms) => (prefix, kms.seal(&plain, context).await?),
        };
        Ok([prefix.as_bytes(), &sealed].concat().into())
    }

    /// The plaintext and whether it is stale; `None` if the value has another prefix.
    pub async fn open(&self, stored: &Bytes, context: &[u8]) -> Option<Result<(Bytes, bool), String>> {
        match self {
            Provider::Identity => (!stored.starts_with(PREFIX.as_bytes())).then(|| Ok((stored.clone(), false))),
            Provider::Local(prefix, cipher) => {
                Some(match cipher.open(stored.strip_prefix(prefix.as_bytes())?, context) {
                    Some(plain) => Ok((plain.into(), false)),
                    None => Err(format!("the key of {prefix:?} is wrong, or the value is damaged")),
                })
            }
            Provider::Kms(prefix, kms) => {
                let opened = kms.open(stored.strip_prefix(prefix.as_bytes())?, context).await;
                Some(opened.map(|(plain, is_stale)| (plain.into(), is_stale)))
            }
        }
    }
}
