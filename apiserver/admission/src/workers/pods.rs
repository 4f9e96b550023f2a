//! A worker and pods. Services and NetworkPolicies believe the labels and the addresses of a pod.

use super::{Restriction, Write, addresses};
use crate::core_object;
use ipnet::IpNet;
use keelson_kinds::require;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, items, text};
use serde_json::Value;
use std::net::IpAddr;

/// A Namespace with this label set to `true` takes any mirror pod of any worker.
const OPEN_LABEL: &str = "keelson.io/mirror-pods";
/// These take mirror pods without that label, unless a Service would select them.
const USUAL_NAMESPACES: [&str; 2] = ["default", "kube-system"];

fn pod_ips(pod: &Value) -> Vec<IpAddr> {
    let listed = items(&pod["status"]["podIPs"]).iter().map(|entry| &entry["ip"]);
    listed
        .chain([&pod["status"]["podIP"]])
        .filter_map(addresses::parse)
        .collect()
}

fn selects(service: &Value, pod: &Value) -> bool {
    let mut selector = entries(&service["spec"]["selector"]).peekable();
    selector.peek().is_some() && selector.all(|(key, value)| meta::label(pod, key) == value.as_str())
}

impl Restriction {
    pub(super) async fn mirror_pod(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let name = w.request.namespace;
        let namespace = core_object(&self.objects, "namespaces", "", name).await?;
        if namespace.is_some_and(|namespace| meta::label(&namespace, OPEN_LABEL) == Some("true")) {
            return Ok(());
        }
        let remedy = format!("`kubectl label namespace {name} {OPEN_LABEL}=true` allows it");
        if !USUAL_NAMESPACES.contains(&name) {
            return w.refuse(format!("create mirror pods in this namespace: {remedy}"));
        }
        for service in self.objects.list_lazily(require("", "v1", "services")?, name).await? {
            let service = service?;
            if selects(&service, w.new) {
                let service = meta::name(&service);
                return w.refuse(format!(
                    "create a mirror pod that Service {service:?} selects: {remedy}"
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn pod_addresses(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let (mut claimed, old) = (pod_ips(w.new), pod_ips(w.old));
        claimed.retain(|ip| !old.contains(ip) && !self.nodes.is_in_range(*ip, w.node));
        if claimed.is_empty() {
            return Ok(());
        }
        let node = core_object(&self.objects, "nodes", "", w.node)
            .await?
            .unwrap_or_default();
        let ranges = items(&node["spec"]["podCIDRs"]).iter();
        let ranges: Vec<IpNet> = ranges.filter_map(|range| text(range).parse().ok()).collect();
        claimed.retain(|ip| !ranges.iter().any(|range| range.contains(ip)) && !addresses::is_of_node(*ip, &node));
        for ip in &claimed {
            let of_others =
                (self.is_of_pods(*ip) && !self.cluster.has_foreign_cni).then_some("it is outside the node's pod range");
            if let Some(why) = self.reserved(*ip).or(of_others) {
                return w.refuse(format!("give a pod the address {ip}: {why}"));
            }
        }
        // What is left may be from another CNI plugin, or be the node's new address.
        match self.nodes.of_another_node(&claimed, w.node).await? {
            Some((ip, other)) => w.refuse(format!("give a pod the address {ip} of node {other:?}")),
            None => Ok(()),
        }
    }
}
