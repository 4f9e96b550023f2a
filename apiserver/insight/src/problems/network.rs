//! The addresses of pods. It also runs the checks of Services, Ingresses and NetworkPolicies, in their order.

use super::services::Templates;
use super::{Layer, Problem, Subject, Survey, decoder};
use crate::Result;
use keelson_kinds::stored::Object;
use keelson_machinery::tree::{items, text};
use std::net::IpAddr;

/// The number of pods whose addresses are looked at, unless one of them is outside the ranges.
const SAMPLED_PODS: usize = 2000;

impl Survey<'_> {
    /// Finds the pods that another CNI has given addresses which the Service proxy does not take for those of pods.
    async fn pod_addresses(&mut self) -> Result<()> {
        let ranges = self.view.unchecked().pod_ranges();
        if ranges.is_empty() {
            return Ok(());
        }
        let is_outside = |ip: &IpAddr| {
            let has_family = ranges.iter().any(|range| range.addr().is_ipv4() == ip.is_ipv4());
            has_family && !ranges.iter().any(|range| range.contains(ip))
        };
        // The ranges of Nodes show them too.
        let shown = if self.view.may_list("", "nodes", "").await {
            let texts: Vec<String> = ranges.iter().map(ToString::to_string).collect();
            format!(" ({})", texts.join(", "))
        } else {
            String::new()
        };
        let decode = decoder("pods", "spec(hostNetwork),status(podIPs)")?;
        let pods = self.pods.clone();
        let outside_address = |object: &Object| {
            let pod = decode(object);
            let listed = items(&pod["status"]["podIPs"]).iter();
            let outside = listed
                .filter_map(|entry| text(&entry["ip"]).parse().ok())
                .find(is_outside);
            outside.filter(|_| pod["spec"]["hostNetwork"] != true)
        };
        let running = || pods.iter().filter(|pod| pod.digest.phase() == "Running");
        let mut sample = running().step_by(pods.len() / SAMPLED_PODS + 1);
        if sample.all(|pod| outside_address(pod).is_none()) {
            return Ok(());
        }
        let mut problem = None;
        for object in running() {
            let Some(ip) = outside_address(object) else {
                continue;
            };
            let first = || {
                let example = Subject::new("Pod", &object.meta.namespace, &object.meta.name);
                let what = format!(
                    "has given pods addresses outside the cluster's pod ranges{shown}, such as {ip} to {example}. \
                     Their connections to Services may come from the node's address, which NetworkPolicies then see"
                );
                let next = "Set the CNI's address pool to the cluster's pod range, and then recreate these pods";
                Subject::new("PodNetwork", "", "cni").warning("PodAddressOutsideRanges", what, next)
            };
            problem
                .get_or_insert_with(first)
                .affects(&super::pods::workload(object), 1);
        }
        self.add_network(problem);
        Ok(())
    }

    pub(super) async fn network(&mut self) -> Result<()> {
        self.pod_addresses().await?;
        let mut templates = Templates::default();
        let (served, idle) = self.services(&mut templates).await?;
        self.ingresses(&idle).await?;
        for (service, effect) in std::mem::take(&mut self.called_services) {
            if let Some(cause) = self.explained.get(&service).cloned() {
                self.fold(&effect, &cause);
            }
        }
        self.policies(&served, &mut templates).await
    }

    pub(super) fn add_network(&mut self, problems: impl IntoIterator<Item = Problem>) {
        for problem in problems {
            self.add(problem.at(Layer::Network));
        }
    }
}
