//! Turns the text of a manifest into a static pod.
use crate::pod::{CONFIG_HASH, CONFIG_MIRROR, CONFIG_SEEN, CONFIG_SOURCE, PodExt};
use k8s_openapi::api::core::v1::{Pod, Toleration};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use keelson_machinery::{defaults, names, resources, strict};
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::Value;
use sha2::{Digest, Sha256};
use std::collections::HashSet;

/// Fields of a pod's spec that name API objects, and the resources that they name.
const REFERENCES: [(&str, &str); 16] = [
    ("serviceAccountName", "serviceaccounts"),
    ("serviceAccountToken", "serviceaccounts"),
    ("imagePullSecrets", "secrets"),
    ("secret", "secrets"),
    ("secretRef", "secrets"),
    ("secretKeyRef", "secrets"),
    ("configMap", "configmaps"),
    ("configMapRef", "configmaps"),
    ("configMapKeyRef", "configmaps"),
    ("persistentVolumeClaim", "persistentvolumeclaims"),
    ("ephemeral", "persistentvolumeclaims"),
    ("resourceClaims", "resourceclaims"),
    ("csi", "csidrivers"),
    ("clusterTrustBundle", "clustertrustbundles"),
    ("podCertificate", "podcertificates"),
    ("glusterfs", "endpoints"),
];

/// Reads YAML or JSON. The uid is a hash of the content, so an edit makes another pod; comments and layout do not.
pub fn parse(text: &str, node_name: &str) -> Result<Pod, String> {
    let mut tree = keelson_yaml::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    let resource =
        resources::by_resource("", "v1", "pods").filter(|_| tree["apiVersion"] == "v1" && tree["kind"] == "Pod");
    let resource = resource.ok_or("the file is not a Pod of apiVersion v1")?;
    // Hashed before defaulting, so that a new version of the kubelet does not restart the pod.
    let hash = Sha256::new()
        .chain_update(tree.to_string())
        .chain_update(node_name)
        .finalize();
    let uid = hex::encode(&hash[..16]);
    for field in strict::prune_unknown(resource.type_id, &mut tree)? {
        tracing::warn!(field, "a static pod has a field that is ignored");
    }
    defaults::apply(resource, &mut tree);
    // The class of a pod that runs must not change with the version, so these are the defaults of the oldest.
    defaults::apply_pod_resources(&mut tree, &Features::new(KubernetesVersion::OLDEST));
    if let Some(what) = reference(&tree["spec"]) {
        return Err(format!("static pods may not reference {what}"));
    }
    let Pod { metadata, spec, .. } = keelson_client::json::from_value(tree).map_err(|error| error.to_string())?;

    let mut annotations = metadata.annotations.unwrap_or_default();
    annotations.remove(CONFIG_MIRROR);
    annotations.insert(CONFIG_SOURCE.into(), "file".into());
    annotations.insert(CONFIG_HASH.into(), uid.clone());
    annotations.insert(CONFIG_SEEN.into(), jiff::Timestamp::now().to_string());
    let metadata = ObjectMeta {
        name: Some(format!(
            "{}-{}",
            metadata.name.ok_or("metadata.name: Required value")?,
            node_name.to_lowercase()
        )),
        namespace: metadata.namespace.or_else(|| Some("default".into())),
        uid: Some(uid),
        labels: metadata.labels,
        annotations: Some(annotations),
        ..ObjectMeta::default()
    };
    let mut spec = spec.unwrap_or_default();
    spec.node_name = Some(node_name.to_owned());
    let stay = Toleration {
        operator: Some("Exists".into()),
        effect: Some("NoExecute".into()),
        ..Toleration::default()
    };
    let tolerations = spec.tolerations.get_or_insert_default();
    tolerations.retain(|toleration| *toleration != stay);
    tolerations.push(stay);
    let pod = Pod {
        metadata,
        spec: Some(spec),
        status: None,
    };
    validate(&pod)?;
    Ok(pod)
}

fn reference(value: &Value) -> Option<&'static str> {
    match value {
        Value::Array(items) => items.iter().find_map(reference),
        // The keys of these maps are the user's.
        Value::Object(fields) => fields
            .iter()
            .filter(|(key, _)| !matches!(key.as_str(), "nodeSelector" | "matchLabels"))
            .find_map(|(key, value)| {
                let named = REFERENCES
                    .iter()
                    .find(|(field, _)| field == key && !value.as_array().is_some_and(Vec::is_empty));
                named.map(|(_, what)| *what).or_else(|| reference(value))
            }),
        _ => None,
    }
}

/// Checks what the kubelet relies on: names become paths. The API server validates the rest on the mirror pod.
fn validate(pod: &Pod) -> Result<(), String> {
    let spec = pod.spec();
    if !names::dns_subdomain(pod.name()).is_empty() {
        return Err(format!(
            "metadata.name: {:?} is not a lowercase RFC 1123 subdomain",
            pod.name()
        ));
    }
    if spec.containers.is_empty() {
        return Err("spec.containers: Required value".into());
    }
    if spec.ephemeral_containers.iter().flatten().next().is_some() {
        return Err("spec.ephemeralContainers: Forbidden: cannot be set on create".into());
    }
    let containers = || pod.containers();
    unique_labels("metadata.namespace", [pod.namespace()].into_iter())?;
    unique_labels("spec.containers", containers().map(|c| c.name.as_str()))?;
    let volumes = unique_labels("spec.volumes", spec.volumes.iter().flatten().map(|v| v.name.as_str()))?;
    for container in containers() {
        if container.image.is_none() {
            return Err(format!("container {:?} has no image", container.name));
        }
        if let Some(mount) = container
            .volume_mounts
            .iter()
            .flatten()
            .find(|m| !volumes.contains(m.name.as_str()))
        {
            return Err(format!(
                "container {:?} mounts the unknown volume {:?}",
                container.name, mount.name
            ));
        }
    }
    Ok(())
}

fn unique_labels<'a>(field: &str, names: impl Iterator<Item = &'a str>) -> Result<HashSet<&'a str>, String> {
    let mut seen = HashSet::new();
    for name in names {
        if !names::dns_label(name).is_empty() {
            return Err(format!("{field}: {name:?} is not a lowercase RFC 1123 label"));
        }
        if !seen.insert(name) {
            return Err(format!("{field}: Duplicate value: {name:?}"));
        }
    }
    Ok(seen)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web, creationTimestamp: null}\nspec:\n  \
        containers: [{name: c, image: app, resources: {limits: {cpu: 1}}}]\n";

    #[test]
    fn the_uid_follows_the_content() {
        let pod = parse(TEXT, "n1").unwrap();
        assert_eq!((pod.namespace(), pod.name()), ("default", "web-n1"));
        assert_eq!(crate::pod::resources::pod_amounts(&pod).cpu_request_milli, 1000);
        let same = |text: &str, node| parse(text, node).unwrap().uid() == pod.uid();
        assert!(same(&format!("\u{feff}# comment\n{TEXT}").replace('\n', "\r\n"), "n1"));
        assert!(!same(TEXT, "n2") && !same(&TEXT.replace("app", "other"), "n1"));
    }

    #[test]
    fn invalid_manifests() {
        for (from, to, error) in [
            ("Pod", "Job", "not a Pod"),
            ("web", "../web", "subdomain"),
            ("name: c", "name: a/b", "label"),
            ("image: app", "image: [1]", "cannot unmarshal"),
            ("image: app", "tty: true", "no image"),
            ("app", "app, volumeMounts: [{name: v, mountPath: /v}]", "unknown volume"),
            (
                "app",
                "app, envFrom: [{secretRef: {name: s}}]",
                "may not reference secrets",
            ),
            (
                "spec:",
                "spec:\n  serviceAccountName: a",
                "may not reference serviceaccounts",
            ),
        ] {
            let found = parse(&TEXT.replace(from, to), "n1").unwrap_err();
            assert!(found.contains(error), "{to}: {found}");
        }
        assert!(parse(&format!("{}x", "- ".repeat(10_000)), "n1").is_err());
        assert!(parse(&format!("{}1{}", "{a: ".repeat(200), "}".repeat(200)), "n1").is_err());
    }
}
