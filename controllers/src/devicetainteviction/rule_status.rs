//! Reports in a DeviceTaintRule how many pods it still has to evict, or would evict.

use super::{Evictor, RULES, allocated, eviction_by_rule, selects};
use crate::common::keyed::unless_gone;
use crate::common::untyped::field;
use crate::common::{Outcome, conditions};
use keelson_client::{DynamicObject, ObjectExt};
use keelson_machinery::tree::{items, text};
use keelson_pods::device_taints;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

/// The pause that lets one write of the status cover many evictions.
pub(super) const DELAY_AFTER_EVICTION: Duration = Duration::from_secs(1);
/// The pause between two counts while pods remain.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(10);

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

impl Evictor {
    pub(super) async fn write_rule_status(&self, name: &str) -> Outcome {
        let Some(rule) = self.rules.as_ref().and_then(|rules| rules.get(name)) else {
            self.evicted_by_rule.lock().remove(name);
            return Ok(None);
        };
        let affected = self.affected_pods(&rule);
        let namespaces: BTreeSet<&String> = affected.iter().map(|(namespace, _)| namespace).collect();
        let pods = format!(
            "{} in {}",
            counted(affected.len(), "pod"),
            counted(namespaces.len(), "namespace")
        );
        let evicted = self.evicted_by_rule.lock().get(name).copied().unwrap_or(0);
        let effect = text(&field(&rule, "spec")["taint"]["effect"]);
        let is_pending = effect == "NoExecute" && !affected.is_empty();
        let (reason, message) = match effect {
            _ if is_pending => ("PodsPendingEviction", format!("{pods} must still be evicted.")),
            "NoExecute" if evicted > 0 => (
                "Completed",
                format!("{} evicted since starting the controller.", counted(evicted, "pod")),
            ),
            "NoExecute" => ("NotStarted", String::new()),
            "None" => (
                "NoEffect",
                format!("{} NoExecute would evict {pods}.", self.describe_selection(&rule)),
            ),
            _ => ("OtherEffect", "Only the effect NoExecute evicts pods.".to_owned()),
        };
        let mut condition = conditions::new("EvictionInProgress", is_pending, reason, &message);
        condition["observedGeneration"] = json!(rule.metadata.generation);
        let mut status = field(&rule, "status").clone();
        conditions::set(&mut status, condition);
        if status != *field(&rule, "status") {
            unless_gone(RULES.replace_status(&self.context.client, &rule, status).await)?;
        }
        Ok(is_pending.then_some(RECOUNT_INTERVAL))
    }

    /// Returns the namespaces and names of the pods that the rule evicts with the effect `NoExecute`.
    fn affected_pods(&self, rule: &DynamicObject) -> BTreeSet<(String, String)> {
        let mut taint = field(rule, "spec")["taint"].clone();
        taint["effect"] = "NoExecute".into();
        let claims = self
            .claims
            .list()
            .into_iter()
            .filter(|claim| eviction_by_rule(rule, &taint, claim).is_some());
        let pods = claims.flat_map(|claim| self.pods_of(&claim));
        pods.map(|pod| (pod.namespace().into(), pod.name().into())).collect()
    }

    fn describe_selection(&self, rule: &DynamicObject) -> String {
        let mut published = 0;
        for slice in self.slices.list() {
            let spec = field(&slice, "spec");
            let names = items(&spec["devices"]).iter().map(|device| text(&device["name"]));
            let is_selected = |name: &&str| {
                device_taints::selects(
                    field(rule, "spec"),
                    text(&spec["driver"]),
                    text(&spec["pool"]["name"]),
                    name,
                )
            };
            published += names.filter(is_selected).count();
        }
        let claims = self.claims.list();
        let in_use = claims
            .iter()
            .flat_map(|claim| allocated(claim))
            .filter(|device| selects(rule, device));
        format!(
            "{} selected. {} selected.",
            counted(published, "published device"),
            counted(in_use.count(), "allocated device")
        )
    }
}
