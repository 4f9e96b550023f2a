//! Which objects a pod or a volume makes a kubelet read
//! (upstream: pkg/api/v1/pod/util.go and pkg/api/v1/persistentvolume/util.go).
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::collections::BTreeSet;

/// Kinds of objects in the pod's own namespace that a pod refers to by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    Secret,
    ConfigMap,
    PersistentVolumeClaim,
    ResourceClaim,
    ServiceAccount,
}

/// Volume sources with a secret at `secretRef`.
const WITH_SECRET_REF: [&str; 7] = ["cephfs", "cinder", "flexVolume", "rbd", "scaleIO", "iscsi", "storageos"];
/// Volume sources that need nothing of the API.
const WITHOUT_OBJECTS: [&str; 15] = [
    "awsElasticBlockStore",
    "azureDisk",
    "downwardAPI",
    "emptyDir",
    "fc",
    "flocker",
    "gcePersistentDisk",
    "gitRepo",
    "hostPath",
    "image",
    "nfs",
    "photonPersistentDisk",
    "portworxVolume",
    "quobyte",
    "vsphereVolume",
];

/// All that the graph and [`of_pod`] read of a pod, as a projection.
pub const POD_FIELDS: &str = "metadata(annotations),status(resourceClaimStatuses,extendedResourceClaimStatus),\
    spec(nodeName,serviceAccountName,imagePullSecrets,resourceClaims,\
    volumes(*,-downwardAPI,projected(sources(secret(name),configMap(name)))),containers(envFrom,env(valueFrom)),\
    initContainers(envFrom,env(valueFrom)),ephemeralContainers(envFrom,env(valueFrom)))";

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    ["initContainers", "containers", "ephemeralContainers"]
        .into_iter()
        .flat_map(|list| items(&pod["spec"][list]))
}

/// Everything that the pod refers to, each once. Names that are empty are left out.
pub fn of_pod(pod: &Value) -> BTreeSet<(Kind, String)> {
    let spec = &pod["spec"];
    let mut found = BTreeSet::new();
    let mut add = |kind: Kind, name: &Value| {
        if !text(name).is_empty() {
            found.insert((kind, text(name).to_owned()));
        }
    };
    add(Kind::ServiceAccount, &spec["serviceAccountName"]);
    for secret in items(&spec["imagePullSecrets"]) {
        add(Kind::Secret, &secret["name"]);
    }
    for c in containers(pod) {
        for from in items(&c["envFrom"]) {
            add(Kind::Secret, &from["secretRef"]["name"]);
            add(Kind::ConfigMap, &from["configMapRef"]["name"]);
        }
        for variable in items(&c["env"]) {
            add(Kind::Secret, &variable["valueFrom"]["secretKeyRef"]["name"]);
            add(Kind::ConfigMap, &variable["valueFrom"]["configMapKeyRef"]["name"]);
        }
    }
    for v in items(&spec["volumes"]) {
        add(Kind::Secret, &v["secret"]["secretName"]);
        add(Kind::Secret, &v["azureFile"]["secretName"]);
        add(Kind::Secret, &v["csi"]["nodePublishSecretRef"]["name"]);
        for source in WITH_SECRET_REF {
            add(Kind::Secret, &v[source]["secretRef"]["name"]);
        }
        add(Kind::ConfigMap, &v["configMap"]["name"]);
        for source in items(&v["projected"]["sources"]) {
            add(Kind::Secret, &source["secret"]["name"]);
            add(Kind::ConfigMap, &source["configMap"]["name"]);
        }
        add(Kind::PersistentVolumeClaim, &v["persistentVolumeClaim"]["claimName"]);
        if v["ephemeral"].is_object() {
            // The claim that the controller makes for the volume.
            let name = format!("{}-{}", text(&pod["metadata"]["name"]), text(&v["name"]));
            add(Kind::PersistentVolumeClaim, &name.into());
        }
    }
    for claim in items(&spec["resourceClaims"]) {
        add(Kind::ResourceClaim, &claim["resourceClaimName"]);
        if claim["resourceClaimTemplateName"].is_string() {
            // Made from a template: its name is told in the status.
            let made = items(&pod["status"]["resourceClaimStatuses"]).iter();
            for status in made.filter(|s| s["name"] == claim["name"]) {
                add(Kind::ResourceClaim, &status["resourceClaimName"]);
            }
        }
    }
    add(
        Kind::ResourceClaim,
        &pod["status"]["extendedResourceClaimStatus"]["resourceClaimName"],
    );
    found
}

/// What a pod refers to, in upstream's words, where it refers to anything of the API at all. A pod that a node itself
/// creates must not: it would give the node what it may not read (upstream: HasAPIObjectReference).
pub fn first_of_pod(pod: &Value) -> Option<&'static str> {
    let found = of_pod(pod);
    let has = |kind: Kind| found.iter().any(|(k, _)| *k == kind);
    for (kind, words) in [
        (Kind::ServiceAccount, "serviceaccounts"),
        (Kind::Secret, "secrets"),
        (Kind::ConfigMap, "configmaps"),
    ] {
        if has(kind) {
            return Some(words);
        }
    }
    if !items(&pod["spec"]["resourceClaims"]).is_empty() {
        return Some("resourceclaims");
    }
    items(&pod["spec"]["volumes"]).iter().find_map(of_volume)
}

fn of_volume(volume: &Value) -> Option<&'static str> {
    let sources = volume.as_object()?.iter().filter(|(k, v)| *k != "name" && !v.is_null());
    for (source, value) in sources {
        let words = match source.as_str() {
            s if WITHOUT_OBJECTS.contains(&s) || WITH_SECRET_REF.contains(&s) => continue,
            "configMap" => "configmaps (via configmap volumes)",
            "secret" => "secrets (via secret volumes)",
            "csi" => "csidrivers (via CSI volumes)",
            "glusterfs" => "endpoints (via glusterFS volumes)",
            "persistentVolumeClaim" => "persistentvolumeclaims",
            "ephemeral" => "persistentvolumeclaims (via ephemeral volumes)",
            "azureFile" => "secrets (via azureFile volumes)",
            "projected" => match items(&value["sources"]).iter().find_map(of_projection) {
                Some(words) => words,
                None => continue,
            },
            _ => "objects by a volume of an unknown kind",
        };
        return Some(words);
    }
    None
}

fn of_projection(source: &Value) -> Option<&'static str> {
    let (name, _) = source.as_object()?.iter().find(|(_, v)| !v.is_null())?;
    match name.as_str() {
        "downwardAPI" => None,
        "configMap" => Some("configmaps (via projected volumes)"),
        "secret" => Some("secrets (via projected volumes)"),
        "serviceAccountToken" => Some("serviceaccounts (via projected volumes)"),
        "clusterTrustBundle" => Some("clustertrustbundles"),
        "podCertificate" => Some("podcertificates"),
        _ => Some("objects by a projection of an unknown kind"),
    }
}

/// Namespace and name of the secrets that a kubelet needs to mount a PersistentVolume.
pub fn secrets_of_volume(volume: &Value) -> Vec<(String, String)> {
    let spec = &volume["spec"];
    let claim = text(&spec["claimRef"]["namespace"]);
    let mut found = Vec::new();
    let mut add = |namespace: &Value, name: &Value| {
        let namespace = match text(namespace) {
            "" => claim,
            given => given,
        };
        if !text(name).is_empty() {
            found.push((namespace.to_owned(), text(name).to_owned()));
        }
    };
    let azure = &spec["azureFile"];
    add(&azure["secretNamespace"], &azure["secretName"]);
    for source in WITH_SECRET_REF {
        let secret = &spec[source]["secretRef"];
        add(&secret["namespace"], &secret["name"]);
    }
    // Those for publishing and expanding by the controller are none of the kubelet's.
    for secret in ["nodePublishSecretRef", "nodeStageSecretRef", "nodeExpandSecretRef"] {
        let secret = &spec["csi"][secret];
        add(&secret["namespace"], &secret["name"]);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_way_to_name_an_object() {
        let pod = json!({"metadata": {"name": "p"}, "spec": {
            "serviceAccountName": "bot",
            "imagePullSecrets": [{"name": "pull"}],
            "initContainers": [{"envFrom": [{"secretRef": {"name": "s1"}}, {"configMapRef": {"name": "c1"}}]}],
            "containers": [{"env": [
                {"name": "A", "valueFrom": {"secretKeyRef": {"name": "s2", "key": "k"}}},
                {"name": "B", "valueFrom": {"configMapKeyRef": {"name": "c2", "key": "k"}}},
                {"name": "C", "value": "x"}]}],
            "ephemeralContainers": [{"envFrom": [{"secretRef": {"name": "s3"}}]}],
            "volumes": [
                {"name": "a", "secret": {"secretName": "s4"}},
                {"name": "b", "projected": {"sources": [{"secret": {"name": "s5"}}, {"configMap": {"name": "c3"}}]}},
                {"name": "c", "configMap": {"name": "c4"}},
                {"name": "d", "persistentVolumeClaim": {"claimName": "data"}},
                {"name": "e", "ephemeral": {"volumeClaimTemplate": {}}},
                {"name": "f", "csi": {"driver": "x", "nodePublishSecretRef": {"name": "s6"}}},
                {"name": "g", "rbd": {"secretRef": {"name": "s7"}}}],
            "resourceClaims": [
                {"name": "gpu", "resourceClaimTemplateName": "t"}, {"name": "nic", "resourceClaimName": "nic-1"}],
        }, "status": {"resourceClaimStatuses": [{"name": "gpu", "resourceClaimName": "p-gpu-x"}]}});
        let found = of_pod(&pod);
        let names = |kind: Kind| -> Vec<&str> {
            let of_kind = found.iter().filter(|(k, _)| *k == kind);
            of_kind.map(|(_, name)| name.as_str()).collect()
        };
        assert_eq!(names(Kind::Secret), ["pull", "s1", "s2", "s3", "s4", "s5", "s6", "s7"]);
        assert_eq!(names(Kind::ConfigMap), ["c1", "c2", "c3", "c4"]);
        assert_eq!(names(Kind::PersistentVolumeClaim), ["data", "p-e"]);
        assert_eq!(names(Kind::ResourceClaim), ["nic-1", "p-gpu-x"]);
        assert_eq!(names(Kind::ServiceAccount), ["bot"]);
    }

    #[test]
    fn a_static_pod_refers_to_nothing() {
        let with = |volume: Value| first_of_pod(&json!({"spec": {"containers": [{"name": "c"}], "volumes": [volume]}}));
        assert_eq!(with(json!({"name": "a", "hostPath": {"path": "/x"}})), None);
        assert_eq!(with(json!({"name": "a", "emptyDir": {}})), None);
        let downward = json!({"name": "a", "projected": {"sources": [{"downwardAPI": {}}]}});
        assert_eq!(with(downward), None);
        let token = json!({"name": "a", "projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}});
        assert_eq!(with(token), Some("serviceaccounts (via projected volumes)"));
        assert_eq!(
            with(json!({"name": "a", "secret": {"secretName": "s"}})),
            Some("secrets")
        );
        assert_eq!(
            with(json!({"name": "a", "persistentVolumeClaim": {"claimName": "s"}})),
            Some("persistentvolumeclaims")
        );
    }

    #[test]
    fn secrets_of_volumes_are_the_nodes_own() {
        let volume = json!({"spec": {"claimRef": {"namespace": "a", "name": "data"}, "csi": {
            "driver": "x",
            "controllerExpandSecretRef": {"namespace": "sys", "name": "no"},
            "nodeStageSecretRef": {"namespace": "sys", "name": "stage"}}}});
        assert_eq!(secrets_of_volume(&volume), [("sys".to_owned(), "stage".to_owned())]);
        let volume = json!({"spec": {"claimRef": {"namespace": "a"}, "cephfs": {"secretRef": {"name": "key"}}}});
        assert_eq!(secrets_of_volume(&volume), [("a".to_owned(), "key".to_owned())]);
    }

    #[test]
    fn the_projection_has_every_reference() {
        let (whole, projected) = keelson_testing::full_object("", "Pod", POD_FIELDS);
        assert!(of_pod(&whole).len() > 25);
        assert_eq!(of_pod(&projected), of_pod(&whole));
    }
}
