//! The ConfigMap through which all machines share the [`ClusterSettings`]. A control-plane node signs its content.

use crate::operations::objects;
use crate::state::ClusterSettings;
use crate::state::pki::Pki;
use crate::state::pki::signature::{self, Statement};
use keelson_client::{Client, untyped};
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Context as _, Failure, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The name of the ConfigMap in `kube-system`.
pub const NAME: &str = "keelson-cluster";

const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";

/// What the key `signature` states about the other keys, which earlier releases read without it.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SettingsStatement {
    facts_sha256: String,
    version: String,
}

impl Statement for SettingsStatement {
    const PURPOSE: &'static str = "settings";
}

impl SettingsStatement {
    fn about(data: &Value) -> SettingsStatement {
        SettingsStatement {
            facts_sha256: signature::digest(text(&data["facts"])),
            version: text(&data["version"]).into(),
        }
    }
}

/// Returns the ConfigMap's path in the API.
pub fn path() -> String {
    format!("{CONFIG_MAPS}/{NAME}")
}

fn signed_data(keys: &Pki, settings: &ClusterSettings) -> Result<Value> {
    let facts = serde_json::to_string(settings).context(|| "encode the cluster's settings")?;
    let mut data = json!({"facts": facts, "version": env!("CARGO_PKG_VERSION")});
    data["signature"] = signature::sign(keys, &SettingsStatement::about(&data))?.into();
    Ok(data)
}

/// Signs the settings and writes the ConfigMap, unless it has them already.
pub async fn publish(admin: &Client, keys: &Pki, settings: &ClusterSettings) -> Result<()> {
    let old = untyped::get(admin, &path()).await?;
    let is_current = old["data"]["version"] == env!("CARGO_PKG_VERSION")
        && verify(&keys.read_ca()?, &old["data"]).is_ok_and(|published| published == *settings);
    if is_current {
        return Ok(());
    }
    let data = signed_data(keys, settings)?;
    if old["immutable"] == true {
        untyped::delete(admin, &path()).await?;
    }
    let config_map = json!({"metadata": {"name": NAME}, "data": data, "binaryData": null});
    objects::set(admin, CONFIG_MAPS, config_map).await
}

/// Returns the settings in the `data` of the ConfigMap, if a CA in `ca_pem` has signed them.
pub fn verify(ca_pem: &[u8], data: &Value) -> Result<ClusterSettings> {
    if signature::verify(ca_pem, text(&data["signature"])) != Some(SettingsStatement::about(data)) {
        return Err(Failure::new(format!(
            "ConfigMap kube-system/{NAME} is missing, or is not signed by a control-plane node of this cluster"
        )));
    }
    let settings: ClusterSettings =
        serde_json::from_str(text(&data["facts"])).context(|| format!("parse ConfigMap kube-system/{NAME}"))?;
    settings.validate().map(|()| settings)
}

/// Returns whether a machine that has the settings `own` may take `published`.
///
/// Anybody can publish an earlier signed version again, so versions have one order. Two control-plane nodes may have
/// signed the same generation. Of these the longer wins, because a machine of an earlier release drops unknown fields.
pub fn may_replace(published: &ClusterSettings, own: &ClusterSettings) -> bool {
    let rank = |settings: &ClusterSettings| {
        let text = json!(settings).to_string();
        (settings.generation, text.len(), text)
    };
    rank(published) >= rank(own) && published.keeps_ranges_of(own)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::State;

    #[test]
    fn each_key_is_covered_by_the_signature() {
        let (_directory, layout) = crate::state::pki::tests::master();
        let keys = Pki::of(&layout);
        let ca = keys.read_ca().unwrap();
        let settings = State::example().cluster;
        let data = signed_data(&keys, &settings).unwrap();
        assert_eq!(verify(&ca, &data).unwrap(), settings);
        for key in data.as_object().unwrap().keys() {
            for forged in [Value::Null, format!("{} ", text(&data[key])).into()] {
                let mut data = data.clone();
                data[key] = forged;
                assert!(verify(&ca, &data).is_err(), "{key}");
            }
        }
    }

    #[test]
    fn no_two_versions_replace_each_other() {
        let first = State::example().cluster;
        let next = |generation, name: &str| ClusterSettings {
            generation,
            tls_sans: vec![name.into()],
            ..first.clone()
        };
        let ordered = [first.clone(), next(1, "a"), next(1, "b"), next(1, "aa"), next(2, "a")];
        for (published_index, published) in ordered.iter().enumerate() {
            for (own_index, own) in ordered.iter().enumerate() {
                assert_eq!(may_replace(published, own), published_index >= own_index);
            }
        }
    }
}
