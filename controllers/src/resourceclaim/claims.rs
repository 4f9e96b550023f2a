//! Frees the claims of pods that are done.
use super::{CLAIMS, consumers, is_allocated, is_done};
use crate::common::Outcome;
use crate::common::keyed::{Reconcile, done};
use crate::common::owner::owner_key;
use crate::common::untyped::field;
use keelson_client::{Api, Client, DynamicObject, ObjectExt, Result, Store};
use keelson_machinery::tree::text;
use keelson_pods::slim::SlimPod;
use serde_json::Value;

/// The scheduler adds it when it allocates. An allocation without it is somebody else's to undo.
const FINALIZER: &str = "resource.kubernetes.io/delete-protection";

/// The writes that are due, in this order.
#[derive(Debug, PartialEq)]
struct Plan {
    status: Option<Value>,
    remove_finalizer: bool,
    delete: bool,
}

/// `remaining` are the consumers that still need the claim.
fn plan(claim: &DynamicObject, remaining: Vec<Value>, owner_is_done: bool) -> Plan {
    let (unused, shrunk) = (remaining.is_empty(), remaining.len() < consumers(claim).len());
    // An unused claim that never had a consumer may be in the middle of its allocation.
    let release = unused && claim.has_finalizer(FINALIZER) && (shrunk || claim.is_deleting());
    let mut status = field(claim, "status").as_object().cloned().unwrap_or_default();
    status.insert("reservedFor".into(), remaining.into());
    if release {
        status.remove("allocation");
        status.remove("devices");
    }
    Plan {
        status: (shrunk || (release && is_allocated(claim))).then(|| status.into()),
        remove_finalizer: release,
        delete: unused && owner_is_done && !claim.is_deleting(),
    }
}

/// The half of the controller that reconciles claims.
pub struct Claims {
    pub client: Client,
    pub pods: Store<SlimPod>,
    pub claims: Store<DynamicObject>,
}

impl Reconcile for Claims {
    async fn reconcile(&self, key: &str) -> Outcome {
        match self.claims.get(key) {
            Some(claim) => done(self.free((*claim).clone()).await),
            None => Ok(None),
        }
    }
}

impl Claims {
    async fn free(&self, mut claim: DynamicObject) -> Result<()> {
        let mut remaining = Vec::new();
        for consumer in consumers(&claim) {
            if self.still_needs(&claim, consumer).await? {
                remaining.push(consumer.clone());
            }
        }
        // The claim of an owner that is gone is the garbage collector's.
        let owner = owner_key::<SlimPod>(&claim.metadata).and_then(|key| self.pods.get(&key));
        let owner_is_done = owner.is_some_and(|pod| claim.is_controlled_by(&pod.metadata) && is_done(&pod));
        let plan = plan(&claim, remaining, owner_is_done);
        if let Some(status) = plan.status {
            claim = CLAIMS.replace_status(&self.client, &claim, status).await?;
        }
        if plan.remove_finalizer {
            claim = CLAIMS
                .replace(&self.client, &claim.with_finalizer(FINALIZER, false))
                .await?;
        }
        if plan.delete {
            CLAIMS
                .api(&self.client, claim.namespace())
                .delete(claim.name(), &claim.if_unchanged())
                .await?;
        }
        Ok(())
    }

    /// Only the server can say that a pod is gone. Consumers other than pods are left alone.
    async fn still_needs(&self, claim: &DynamicObject, consumer: &Value) -> Result<bool> {
        if consumer["resource"] != "pods" || !text(&consumer["apiGroup"]).is_empty() {
            return Ok(true);
        }
        let (name, uid) = (text(&consumer["name"]), text(&consumer["uid"]));
        if let Some(pod) = self.pods.get(&claim.sibling(name)).filter(|pod| pod.uid() == uid) {
            return Ok(!is_done(&pod));
        }
        let live = Api::<SlimPod>::namespaced(self.client.clone(), claim.namespace())
            .get_opt(name)
            .await?;
        Ok(live.is_some_and(|pod| pod.uid() == uid && !is_done(&pod)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;
    use serde_json::json;

    #[test]
    fn the_last_consumer_takes_the_allocation_with_it() {
        // Consumers before and after, circumstances; whether a new status keeps the allocation, and the other writes.
        for (before, after, flags, expected) in [
            (1, 1, "deleted done", (None, false, false)),
            (2, 1, "", (Some(true), false, false)),
            (1, 0, "", (Some(false), true, false)),
            (1, 0, "done", (Some(false), true, true)),
            (1, 0, "foreign", (Some(true), false, false)),
            (0, 0, "", (None, false, false)),
            (0, 0, "deleted done", (Some(false), true, false)),
        ] {
            let metadata = json!({"finalizers": (!flags.contains("foreign")).then_some([FINALIZER]),
                "deletionTimestamp": flags.contains("deleted").then_some("2026-01-01T00:00:00Z")});
            let status = json!({"status": {"allocation": {}, "reservedFor": vec![json!({}); before]}});
            let claim = patched(status, &json!({"metadata": metadata}));
            let plan = plan(&claim, vec![json!({}); after], flags.contains("done"));
            let allocated = plan.status.map(|status| status["allocation"].is_object());
            assert_eq!(
                (allocated, plan.remove_finalizer, plan.delete),
                expected,
                "{before} {after} {flags}"
            );
        }
    }
}
