//! Builds the requests to a driver from the pod, the volume and the CSIDriver.
use super::staging_path;
use crate::objects::{self, Object, ObjectKey};
use crate::pod::PodExt;
use crate::volumes::external::api::strings;
use crate::volumes::external::plugin::{Job, Ownership};
use crate::volumes::external::record::Record;
use crate::volumes::external::source::Source;
use crate::volumes::fs_group;
use crate::{Error, Result};
use k8s_openapi::api::core::v1::ServiceAccountTokenProjection;
use keelson_machinery::tree::{items, text};
use keelson_proto_node::csi::{self as pb, Feature, Mode};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const PREFIX: &str = "csi.storage.k8s.io/";

/// A driver takes inline volumes only if its CSIDriver says so: their attributes come from any pod's author.
pub fn check_lifecycle(record: &Record, driver: &Value) -> Result<(), String> {
    let mode = if record.claim.is_some() {
        "Persistent"
    } else {
        "Ephemeral"
    };
    let modes: Vec<&str> = items(&driver["volumeLifecycleModes"]).iter().map(text).collect();
    if modes.contains(&mode) || (modes.is_empty() && record.claim.is_some()) {
        return Ok(());
    }
    let why = match driver {
        Value::Null => "no CSIDriver object".to_owned(),
        _ => format!("only supports {modes:?}"),
    };
    Err(format!(
        "volume mode {mode:?} not supported by driver {} ({why})",
        record.driver
    ))
}

/// Applies the driver's `fsGroupPolicy`.
pub fn ownership(source: &Source, features: &[Feature]) -> Ownership {
    let exclusive = source.volume.is_none() || source.has_mode("ReadWriteOnce") || source.has_mode("ReadWriteOncePod");
    match text(&source.driver["fsGroupPolicy"]) {
        _ if features.contains(&Feature::VolumeMountGroup) => Ownership::Unchanged,
        "None" => Ownership::Unchanged,
        "File" => Ownership::SetByKubelet,
        _ if exclusive && !text(&source.fields["fsType"]).is_empty() => Ownership::SetByKubelet,
        _ => Ownership::Unchanged,
    }
}

fn access_mode(mode: &str, features: &[Feature]) -> Mode {
    match (mode, features.contains(&Feature::SingleNodeMultiWriter)) {
        ("ReadOnlyMany", _) => Mode::MultiNodeReaderOnly,
        ("ReadWriteMany", _) => Mode::MultiNodeMultiWriter,
        ("ReadWriteOncePod", true) => Mode::SingleNodeSingleWriter,
        (_, true) => Mode::SingleNodeMultiWriter,
        (_, false) => Mode::SingleNodeWriter,
    }
}

fn capability(job: &Job<'_>, features: &[Feature]) -> pb::VolumeCapability {
    let group = fs_group(job.pod).filter(|_| features.contains(&Feature::VolumeMountGroup));
    let mode = access_mode(job.source.access_modes().first().map_or("", String::as_str), features);
    let context = job
        .record
        .selinux_label
        .iter()
        .map(|label| format!("context=\"{label}\""));
    pb::VolumeCapability {
        block: job.record.block.then_some(pb::Empty {}),
        mount: (!job.record.block).then(|| pb::MountVolume {
            fs_type: text(&job.source.fields["fsType"]).to_owned(),
            mount_flags: job.source.mount_options().into_iter().chain(context).collect(),
            volume_mount_group: group.map(|g| g.to_string()).unwrap_or_default(),
        }),
        access_mode: Some(pb::AccessMode { mode: mode.into() }),
    }
}

fn staged_at(job: &Job<'_>, features: &[Feature]) -> String {
    staging_path(job.root(), &job.record, features)
        .unwrap_or_default()
        .display()
        .to_string()
}

/// The data of the Secret that `field` names. That of an inline volume is in the pod's namespace.
async fn secrets(job: &Job<'_>, field: &str) -> Result<BTreeMap<String, String>> {
    let reference = &job.source.fields[field];
    let Some(name) = reference["name"].as_str() else {
        return Ok(BTreeMap::new());
    };
    let namespace = reference["namespace"].as_str().unwrap_or(job.pod.namespace());
    let key = ObjectKey::new(objects::Source::Secret, namespace, name);
    let Some(Object::Secret(secret)) = job.agent.objects.get(&key).await? else {
        return Err(Error::Config(format!(
            "failed to find the secret {name} in the namespace {namespace}"
        )));
    };
    let pairs = secret
        .data
        .iter()
        .flatten()
        .map(|(key, value)| match String::from_utf8(value.0.clone()) {
            Ok(value) => Ok((key.clone(), value)),
            Err(_) => Err(Error::Config(format!(
                "key {key:?} of the secret {namespace}/{name} is not UTF-8"
            ))),
        });
    pairs.collect()
}

/// The tokens that the CSIDriver asks for, as JSON by audience.
async fn tokens(job: &Job<'_>) -> Result<Option<String>> {
    let mut tokens = serde_json::Map::new();
    for request in items(&job.source.driver["tokenRequests"]) {
        let audience = text(&request["audience"]).to_owned();
        let projection = ServiceAccountTokenProjection {
            audience: Some(audience.clone()),
            expiration_seconds: request["expirationSeconds"].as_i64(),
            ..Default::default()
        };
        let token = job.agent.tokens.get(job.pod, &projection).await?;
        tokens.insert(
            audience,
            json!({"token": token.text, "expirationTimestamp": token.expires.to_string()}),
        );
    }
    Ok((!tokens.is_empty()).then(|| Value::Object(tokens).to_string()))
}

pub async fn stage(job: &Job<'_>, features: &[Feature]) -> Result<pb::StageRequest> {
    Ok(pb::StageRequest {
        volume_id: job.record.handle.clone(),
        publish_context: job.source.publish_context.clone(),
        staging_target_path: staged_at(job, features),
        volume_capability: Some(capability(job, features)),
        secrets: secrets(job, "nodeStageSecretRef").await?,
        volume_context: strings(&job.source.fields["volumeAttributes"]),
    })
}

pub async fn publish(job: &Job<'_>, features: &[Feature]) -> Result<pb::PublishRequest> {
    let (pod, driver) = (job.pod, &job.source.driver);
    let mut context = strings(&job.source.fields["volumeAttributes"]);
    let mut secrets = secrets(job, "nodePublishSecretRef").await?;
    if driver["podInfoOnMount"] == true {
        let info = [
            ("pod.name", pod.name()),
            ("pod.namespace", pod.namespace()),
            ("pod.uid", pod.uid()),
            (
                "serviceAccount.name",
                pod.spec().service_account_name.as_deref().unwrap_or_default(),
            ),
            ("ephemeral", if job.record.claim.is_none() { "true" } else { "false" }),
        ];
        context.extend(info.map(|(key, value)| (format!("{PREFIX}{key}"), value.to_owned())));
    }
    if let Some(tokens) = tokens(job).await? {
        let place = if driver["serviceAccountTokenInSecrets"] == true {
            &mut secrets
        } else {
            &mut context
        };
        place.insert(format!("{PREFIX}serviceAccount.tokens"), tokens);
    }
    Ok(pb::PublishRequest {
        volume_id: job.record.handle.clone(),
        publish_context: job.source.publish_context.clone(),
        staging_target_path: staged_at(job, features),
        target_path: job.target().display().to_string(),
        volume_capability: Some(capability(job, features)),
        readonly: job.record.read_only,
        secrets,
        volume_context: context,
    })
}

pub async fn expand(job: &Job<'_>, features: &[Feature], required_bytes: i64) -> Result<pb::ExpandRequest> {
    Ok(pb::ExpandRequest {
        volume_id: job.record.handle.clone(),
        volume_path: job.target().display().to_string(),
        capacity_range: Some(pb::CapacityRange { required_bytes }),
        staging_target_path: staged_at(job, features),
        volume_capability: Some(capability(job, features)),
        secrets: secrets(job, "nodeExpandSecretRef").await?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_decides_who_sets_the_group() {
        for (policy, mode, fs_type, by_kubelet) in [
            ("File", "ReadWriteMany", "", true),
            ("None", "ReadWriteOnce", "ext4", false),
            ("", "ReadWriteOnce", "ext4", true),
            ("", "ReadWriteOncePod", "ext4", true),
            ("ReadWriteOnceWithFSType", "ReadWriteOnce", "", false),
            ("ReadWriteOnceWithFSType", "ReadWriteMany", "ext4", false),
        ] {
            let source = Source {
                fields: json!({"fsType": fs_type}),
                volume: serde_json::from_value(json!({"spec": {"accessModes": [mode]}})).ok(),
                driver: json!({"fsGroupPolicy": policy}),
                ..Default::default()
            };
            assert_eq!(
                ownership(&source, &[]) == Ownership::SetByKubelet,
                by_kubelet,
                "{policy} {mode} {fs_type}"
            );
            assert_eq!(ownership(&source, &[Feature::VolumeMountGroup]), Ownership::Unchanged);
        }
    }

    #[test]
    fn newer_access_modes_go_only_to_drivers_that_know_them() {
        for (mode, old, new) in [
            ("ReadWriteOnce", 1, 7),
            ("ReadWriteOncePod", 1, 6),
            ("ReadOnlyMany", 3, 3),
            ("ReadWriteMany", 5, 5),
        ] {
            assert_eq!(access_mode(mode, &[]) as i32, old);
            assert_eq!(access_mode(mode, &[Feature::SingleNodeMultiWriter]) as i32, new);
        }
    }
}
