//! Collects what another cluster's datastore holds, and what of it needs manual work.

use crate::operations::helm;
use ipnet::IpNet;
use keelson_kinds::{Kind, stored};
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, items, strings, text};
use keelson_proto::mvccpb::KeyValue;
use keelson_stdx::failure::{Context, Result};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const LOCAL_DATA: &str =
    "the data of these volumes is not copied: keep it at its path, which the uninstaller of k3s may delete";
const HELM_NEEDED: &str =
    "these releases stay as they are; to change or delete them, install `helm` on the control-plane nodes";
const OTHER_CNI: &str =
    "a CNI: to keep it, import with `--pod-network none --disable-network-policy`; otherwise delete it at once";
/// The advice for workloads that duplicate a built-in part, by the start of their names.
const ADD_ONS: [(&str, &str); 10] = [
    (
        "kube-proxy",
        "Services are built in: delete it, or import with `--disable-kube-proxy`",
    ),
    (
        "coredns",
        "DNS is built in, and reads the same ConfigMaps: delete it, or import with `--disable coredns`",
    ),
    (
        "traefik",
        "it needs the ports of the built-in ingress: import with `--disable ingress`, or delete it with its Service and IngressClass",
    ),
    ("svclb-", "the load balancer is built in: delete it"),
    (
        "metrics-server",
        "`kubectl top` is built in: keep it, or delete it with its APIService",
    ),
    ("kube-flannel", OTHER_CNI),
    ("calico-node", OTHER_CNI),
    ("cilium", OTHER_CNI),
    ("canal", OTHER_CNI),
    ("weave-net", OTHER_CNI),
];
/// The prefixes of the internal keys of k3s, kine and the compactor.
const OF_KINE: [&str; 4] = ["gap-", "/bootstrap/", "compact_rev_key", "k3s/"];
/// The keys in which the old control plane described itself, also if it was Keelson's. They are not imported.
const LEFT_OUT: [&str; 7] = [
    "masterleases",
    "peerserverleases",
    "health",
    "keelson-journal",
    "configmaps/kube-system/keelson-cluster",
    "configmaps/kube-system/keelson-keys",
    "configmaps/kube-system/keelson-masters",
];

/// What was found in the datastore.
#[derive(Default)]
pub struct ImportReport {
    /// How many objects each resource has.
    pub counts: BTreeMap<String, usize>,
    /// The objects that each piece of advice is for.
    pub advice: BTreeMap<&'static str, BTreeSet<String>>,
    /// The pod ranges of each Node.
    pub nodes: BTreeMap<String, Vec<IpNet>>,
    /// The newest minor version of Kubernetes that a Node reports or a default role shows.
    pub kubernetes_minor: Option<u8>,
    pub node_addresses: BTreeSet<String>,
    pub role_label_value: Option<String>,
    pub service_cidrs: Vec<IpNet>,
    /// The addresses of the Services `kubernetes` and `kube-dns`.
    pub api_ips: Vec<String>,
    pub dns_ips: Vec<String>,
    /// The field `networking` of kubeadm's ClusterConfiguration.
    pub kubeadm: Value,
    /// The components' flags in that configuration, each after the setting that passes it.
    pub kubeadm_flags: Vec<(&'static str, String)>,
    /// The CA bundle that pods trust.
    pub root_ca: Option<String>,
    /// The `PROVIDER:VERSION:KEY` of encrypted values.
    pub encryption: BTreeSet<String>,
    /// The names that k3s has served its API under.
    pub names: Vec<String>,
    definitions: BTreeSet<String>,
    others: BTreeMap<String, usize>,
}

fn ranges(list: &Value) -> Vec<IpNet> {
    strings(list).iter().flat_map(|range| range.parse()).collect()
}

/// Removes the finalizers whose controllers are part of k3s.
fn remove_finalizers_of_k3s(object: &mut Value) {
    if let Some(finalizers) = object.pointer_mut("/metadata/finalizers").and_then(Value::as_array_mut) {
        finalizers.retain(|name| !text(name).starts_with("wrangler.cattle.io/"));
    }
}

fn kind_of(key: &str) -> Option<&'static Kind> {
    let is_stored_here = |kind: &&std::sync::Arc<Kind>| {
        key.strip_prefix(kind.storage_prefix.trim_matches('/'))
            .is_some_and(|rest| rest.starts_with('/'))
    };
    keelson_kinds::built_in()
        .iter()
        .find(is_stored_here)
        .map(|kind| &**kind)
}

impl ImportReport {
    /// Adds a record to the report. Returns it as it is to be stored, or `None` if it is left out.
    pub fn take(&mut self, mut record: KeyValue) -> Result<Option<KeyValue>> {
        let whole = String::from_utf8_lossy(&record.key).into_owned();
        let Some(key) = whole.strip_prefix("/registry/") else {
            if !whole.is_empty() && !OF_KINE.iter().any(|start| whole.starts_with(start)) {
                self.advise("these keys are no objects of Kubernetes, and are left out", whole);
            }
            return Ok(None);
        };
        if LEFT_OUT
            .iter()
            .any(|start| std::path::Path::new(key).starts_with(start))
        {
            return Ok(None);
        }
        let is_encrypted = record.value.starts_with(b"k8s:enc:");
        if is_encrypted {
            let parts = record.value.splitn(6, |byte| *byte == b':').skip(2).take(3);
            self.encryption
                .insert(parts.map(String::from_utf8_lossy).collect::<Vec<_>>().join(":"));
        }
        let Some(kind) = kind_of(key) else {
            self.other(key, &record.value);
            if let Some(value) = self.without_k3s_controllers(key, &record.value) {
                record.value = value.into();
            }
            return Ok(Some(record));
        };
        *self.counts.entry(kind.plural.to_string()).or_default() += 1;
        match stored::decode(kind, &record.value, record.mod_revision.unsigned_abs()) {
            _ if is_encrypted => {}
            Ok(mut node) if kind.plural == "nodes" && node["metadata"].is_object() => {
                self.node(&mut node);
                record.value = stored::to_bytes(kind, node)
                    .context(|| format!("encode {whole}"))?
                    .into();
            }
            Ok(object) => self.inspect(&kind.plural, &object),
            Err(_) => self.advise(
                "these objects cannot be read; they are kept, and `keelson status` will list them",
                whole,
            ),
        }
        Ok(Some(record))
    }

    /// Completes the report. Call it after the last record.
    pub fn finish(&mut self) {
        for (resource, count) in std::mem::take(&mut self.others) {
            if !self.definitions.contains(&resource) {
                self.advise(
                    "these resources are not served; their objects are kept in the datastore",
                    resource.clone(),
                );
            }
            self.counts.insert(resource, count);
        }
    }

    pub fn advise(&mut self, advice: &'static str, subject: String) {
        self.advice.entry(advice).or_default().insert(subject);
    }

    fn other(&mut self, key: &str, value: &[u8]) {
        match key.split('/').collect::<Vec<_>>()[..] {
            // Before 1.33 only this record has the range of Services.
            ["ranges", "serviceips"] if self.service_cidrs.is_empty() => {
                let text = String::from_utf8_lossy(value);
                self.service_cidrs.extend(
                    text.split(|c: char| !c.is_ascii_graphic() || c == '"')
                        .find_map(|word| word.parse::<IpNet>().ok()),
                );
            }
            ["ranges", ..] | [] => {}
            [group, plural, ..] if group.contains('.') => {
                *self.others.entry(format!("{plural}.{group}")).or_default() += 1
            }
            [plural, ..] => *self.others.entry(plural.into()).or_default() += 1,
        }
    }

    /// Returns the new value of an object of k3s' own kinds, if it has to change.
    fn without_k3s_controllers(&mut self, key: &str, value: &[u8]) -> Option<Vec<u8>> {
        let (group, subject) = key.split_once('/')?;
        if ![helm::GROUP, "k3s.cattle.io"].contains(&group) {
            return None;
        }
        let old: Value = serde_json::from_slice(value).ok()?;
        // A controller of the user's own is still there to remove its finalizer.
        if helm::is_claimed(&old) {
            return None;
        }
        let mut new = old.clone();
        remove_finalizers_of_k3s(&mut new);
        if helm::is_traefik_of_k3s(text(&old["spec"]["chart"])) {
            meta::set_annotation(&mut new, helm::UNMANAGED, "true");
            self.advise(
                "these charts of k3s itself are neither upgraded nor installed again",
                subject.into(),
            );
        } else if old["kind"] == "HelmChart" && meta::annotation(&old, helm::UNMANAGED).is_none() {
            self.advise(HELM_NEEDED, subject.into());
        }
        (new != old).then(|| new.to_string().into_bytes())
    }

    /// Reads kubeadm's ClusterConfiguration.
    fn kubeadm_configuration(&mut self, configuration: &Value) {
        self.kubeadm = configuration["networking"].clone();
        for (section, setting) in [
            ("/apiServer", "kube-apiserver-arg"),
            ("/controllerManager", "kube-controller-manager-arg"),
            ("/scheduler", "kube-scheduler-arg"),
            ("/etcd/local", "etcd-arg"),
        ] {
            let flags = configuration
                .pointer(&format!("{section}/extraArgs"))
                .unwrap_or(&Value::Null);
            // Up to v1beta3 they are a map, and then a list.
            let of_map = entries(flags).map(|(name, value)| (name.as_str(), value));
            let of_list = items(flags).iter().map(|flag| (text(&flag["name"]), &flag["value"]));
            for (name, value) in of_map.chain(of_list) {
                let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                self.kubeadm_flags.push((setting, format!("{name}={value}")));
            }
        }
    }

    fn node(&mut self, node: &mut Value) {
        let minor = text(&node["status"]["nodeInfo"]["kubeletVersion"]).split('.').nth(1);
        self.kubernetes_minor = self.kubernetes_minor.max(minor.and_then(|minor| minor.parse().ok()));
        self.nodes
            .insert(meta::name(node).into(), ranges(&node["spec"]["podCIDRs"]));
        self.node_addresses.extend(
            items(&node["status"]["addresses"])
                .iter()
                .map(|entry| text(&entry["address"]).to_owned()),
        );
        if let Some(value) = meta::label(node, crate::operations::membership::LABEL).filter(|value| !value.is_empty()) {
            self.role_label_value = Some(value.into());
        }
        remove_finalizers_of_k3s(node);
        keelson_machinery::patch::merge_patch(
            node,
            &serde_json::json!({"metadata": {"resourceVersion": null, "annotations": {(super::IMPORTED): ""}}}),
        );
    }

    fn inspect(&mut self, plural: &str, object: &Value) {
        let namespace = meta::namespace(object);
        let name = meta::name(object);
        let spec = &object["spec"];
        let subject = [plural, namespace, name]
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join("/");
        match (plural, namespace, name) {
            // Nodes may be older than the control plane.
            ("clusterroles", ..) if name.starts_with("system:") => {
                let version = keelson_auth::default_policy::first_version_with_cluster_role(name);
                self.kubernetes_minor = self.kubernetes_minor.max(version.map(|version| version.minor()));
            }
            ("servicecidrs", _, "kubernetes") => self.service_cidrs = ranges(&spec["cidrs"]),
            ("services", "default", "kubernetes") => self.api_ips = strings(&spec["clusterIPs"]),
            ("services", "kube-system", "kube-dns") => self.dns_ips = strings(&spec["clusterIPs"]),
            ("configmaps", "kube-system", "kube-root-ca.crt") => {
                self.root_ca = Some(text(&object["data"]["ca.crt"]).into())
            }
            ("configmaps", "kube-system", "kubeadm-config") => {
                let configuration = keelson_yaml::parse(text(&object["data"]["ClusterConfiguration"]).as_bytes());
                self.kubeadm_configuration(&configuration.unwrap_or_default());
            }
            ("secrets", "kube-system", "k3s-serving") => {
                let all = entries(&object["metadata"]["annotations"]);
                self.names = all
                    .filter(|(key, _)| key.starts_with("listener.cattle.io/cn-"))
                    .map(|(_, name)| text(name).into())
                    .collect();
            }
            ("customresourcedefinitions", ..) => drop(self.definitions.insert(name.into())),
            ("deployments" | "daemonsets", ..) => {
                if let Some((_, advice)) = ADD_ONS.iter().find(|(start, _)| name.starts_with(start)) {
                    self.advise(advice, subject);
                }
            }
            ("persistentvolumes", ..) => {
                if let Some(path) = spec["hostPath"]["path"].as_str().or(spec["local"]["path"].as_str()) {
                    self.advise(LOCAL_DATA, format!("{subject} ({path})"));
                }
            }
            ("validatingwebhookconfigurations" | "mutatingwebhookconfigurations", ..)
                if items(&object["webhooks"])
                    .iter()
                    .any(|hook| hook["failurePolicy"] != "Ignore") =>
            {
                self.advise(
                    "these webhooks refuse what they match until their pods run again",
                    subject,
                );
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn imported(key: &str, object: &Value) -> Value {
        let record = KeyValue {
            key: format!("/registry/{key}").into_bytes().into(),
            value: object.to_string().into_bytes().into(),
            ..KeyValue::default()
        };
        serde_json::from_slice(&ImportReport::default().take(record).unwrap().unwrap().value).unwrap()
    }

    #[test]
    fn only_the_kinds_of_k3s_lose_its_finalizers() {
        let object = json!({"metadata": {"finalizers": ["wrangler.cattle.io/a", "example.com/b"]}});
        for (key, count) in [
            ("helm.cattle.io/helmcharts/a/b", 1),
            ("k3s.cattle.io/etcdsnapshotfiles/a", 1),
            ("fleet.cattle.io/bundles/a/b", 2),
        ] {
            assert_eq!(meta::finalizers(&imported(key, &object)).len(), count, "{key}");
        }
    }

    #[test]
    fn the_flags_of_kubeadm_are_read_in_both_forms() {
        let mut report = ImportReport::default();
        report.kubeadm_configuration(&json!({
            "apiServer": {"extraArgs": [{"name": "oidc-issuer-url", "value": "https://a.example"}]},
            "etcd": {"local": {"extraArgs": {"election-timeout": 5000}}},
        }));
        let expected = [
            ("kube-apiserver-arg", "oidc-issuer-url=https://a.example".into()),
            ("etcd-arg", "election-timeout=5000".into()),
        ];
        assert_eq!(report.kubeadm_flags, expected);
    }
}
