//! A worker and its own Node.

use super::{Restriction, Write, addresses};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, same, text};
use keelson_machinery::well_known::SOURCE_ADDRESS;
use serde_json::Value;

/// Each address of a node is copied into load balancers and Ingresses, and from there into every node's rules.
const ADDRESSES_MAX: usize = 8;
/// Local volumes and many pods choose their node by this label.
const HOSTNAME: &str = "kubernetes.io/hostname";

impl Restriction {
    pub(super) async fn node(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let changes = |parent: &str, field: &str| !same(&w.new[parent][field], &w.old[parent][field]);
        let hostname = meta::label(w.new, HOSTNAME);
        if hostname != meta::label(w.old, HOSTNAME) && hostname.is_some_and(|name| name != w.node) {
            return w.refuse(format!("set the label {HOSTNAME} to anything but its name"));
        }
        if changes("spec", "podCIDR") || changes("spec", "podCIDRs") {
            return w.refuse("choose its pod range: the cluster assigns it");
        }
        if changes("metadata", "finalizers") {
            return w.refuse("modify finalizers");
        }
        if w.old["spec"]["unschedulable"] == true && w.new["spec"]["unschedulable"] != true {
            return w.refuse("uncordon itself");
        }
        match changes("status", "addresses") {
            true => self.node_addresses(w).await,
            false => Ok(()),
        }
    }

    async fn node_addresses(&self, w: &Write<'_>) -> Result<(), ApiError> {
        let [new, old] = [w.new, w.old].map(|node| items(&node["status"]["addresses"]));
        if new.len() > ADDRESSES_MAX.max(old.len()) {
            return w.refuse(format!("have more than {ADDRESSES_MAX} addresses"));
        }
        let mut claimed = Vec::new();
        let is_new = |entry: &&Value| !old.contains(entry) && entry["address"] != w.node;
        for address in new.iter().filter(is_new).map(|entry| &entry["address"]) {
            let Some(ip) = addresses::parse(address) else {
                return w.refuse(format!("have the address {:?}: it is not its name", text(address)));
            };
            let of_pods = self.is_of_pods(ip).then_some("it is in a range of pods");
            if let Some(why) = self.reserved(ip).or(of_pods) {
                return w.refuse(format!("have the address {ip}: {why}; pass another with --node-ip"));
            }
            claimed.push(ip);
        }
        // A machine that sends from an address has it, though a Node that has lost it may still list it.
        let source = w.request.user.extra.get(SOURCE_ADDRESS);
        claimed.retain(|ip| source.is_none_or(|source| !source.contains(&ip.to_string())));
        match self.nodes.of_another_node(&claimed, w.node).await? {
            Some((ip, other)) => w.refuse(format!(
                "have the address {ip} of node {other:?}: run `kubectl delete node {other}` if that machine is gone"
            )),
            None => Ok(()),
        }
    }
}
