//! Deletes pods from nodes whose NoExecute taints they do not tolerate, or no longer.
use crate::common::keyed::{Reconcile, serve};
use crate::common::pod_control::evict_pod;
use crate::common::pods::node_name;
use crate::common::taints::{taints, tolerates};
use crate::common::{Context, Outcome, key};
use crate::nodelifecycle::{index_pods_by_node, pods_on};
use k8s_openapi::api::core::v1::{Node, Taint, Toleration};
use keelson_client::{Event, ObjectExt, Store, WorkQueue};
use keelson_pods::slim::SlimPod;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A longer toleration, of about 292 years, never ends. Manifests write the largest integer for that.
const TOLERATION_SECONDS_MAX: i64 = i64::MAX / 1_000_000_000;

struct Controller {
    ctx: Context,
    nodes: Store<Node>,
    pods: Store<SlimPod>,
    queue: WorkQueue<String>,
    /// By the key of the pod.
    running: Mutex<HashMap<String, Countdown>>,
}

/// The time that a pod has left on its node. Once it runs, other tolerations neither shorten nor extend it.
struct Countdown {
    uid: String,
    end: Instant,
}

pub async fn run(ctx: Context) {
    let nodes = ctx.factory.informer::<Node>();
    let pods = ctx.factory.informer::<SlimPod>();
    index_pods_by_node(&pods.store());
    let c = Arc::new(Controller {
        nodes: nodes.store(),
        pods: pods.store(),
        queue: WorkQueue::new("noexec_taint_pod"),
        running: Mutex::default(),
        ctx: ctx.clone(),
    });
    let h = c.clone();
    nodes.on_event(move |e| h.on_node(e));
    let h = c.clone();
    pods.on_event(move |e| h.on_pod(e));
    nodes.wait_synced().await;
    pods.wait_synced().await;
    serve(&ctx, &c.queue, c.clone()).await;
}

fn no_execute(n: &Node) -> Vec<Taint> {
    taints(n).iter().filter(|t| t.effect == "NoExecute").cloned().collect()
}

/// What becomes of a pod on a node with these taints.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    Stays,
    Goes,
    GoesAfter(Duration),
}

/// For each taint the first toleration that matches counts, and of those the shortest decides.
fn fate(taints: &[Taint], tolerations: &[Toleration]) -> Fate {
    let first = |taint| tolerations.iter().find(|toleration| tolerates(toleration, taint));
    let Some(used) = taints.iter().map(first).collect::<Option<Vec<_>>>() else {
        return Fate::Goes;
    };
    match used.iter().filter_map(|toleration| toleration.toleration_seconds).min() {
        Some(seconds @ ..=TOLERATION_SECONDS_MAX) => {
            Fate::GoesAfter(Duration::from_secs(seconds.max(0).unsigned_abs()))
        }
        _ => Fate::Stays,
    }
}

impl Controller {
    fn on_node(&self, event: &Event<Node>) {
        let node = event.object();
        let changed = match event {
            Event::Added(n) => !no_execute(n).is_empty(),
            Event::Updated(old, new) => no_execute(old) != no_execute(new),
            Event::Deleted(_) => true,
        };
        if changed {
            for p in pods_on(&self.pods, node.name()) {
                self.queue.add(key(&p.metadata));
            }
        }
    }

    fn on_pod(&self, event: &Event<SlimPod>) {
        let pod = event.object();
        let k = key(&pod.metadata);
        if let Event::Deleted(_) = event {
            self.running.lock().remove(&k);
            self.queue.end_delay(k);
            return;
        }
        let tainted = self
            .nodes
            .get(node_name(pod))
            .is_some_and(|n| !no_execute(&n).is_empty());
        if let Event::Updated(old, new) = event {
            let of = |p: &SlimPod| p.spec.as_ref().and_then(|s| s.tolerations.clone());
            if node_name(old) == node_name(new) && of(old) == of(new) {
                return;
            }
        }
        if tainted {
            self.queue.add(k);
        }
    }

    async fn evict(&self, k: &str, pod: &SlimPod) -> Outcome {
        let message = format!("Marking for deletion Pod {k}");
        self.ctx.event(pod, "Normal", "TaintManagerEviction", message);
        let api = self.ctx.api_beside::<SlimPod>(pod);
        let why = "Taint manager: deleting due to NoExecute taint";
        evict_pod(&api, pod, "DeletionByTaintManager", why).await?;
        self.running.lock().remove(k);
        Ok(None)
    }
}

impl Reconcile for Controller {
    async fn reconcile(&self, k: &str) -> Outcome {
        let Some(pod) = self.pods.get(k).filter(|p| !p.is_deleting()) else {
            self.running.lock().remove(k);
            return Ok(None);
        };
        let taints = self
            .nodes
            .get(node_name(&pod))
            .map(|n| no_execute(&n))
            .unwrap_or_default();
        let tolerations = pod
            .spec
            .as_ref()
            .and_then(|s| s.tolerations.clone())
            .unwrap_or_default();
        match fate(&taints, &tolerations) {
            Fate::Stays => {
                if self.running.lock().remove(k).is_some() {
                    let message = format!("Cancelling deletion of Pod {k}");
                    self.ctx.event(&*pod, "Normal", "TaintManagerEviction", message);
                }
                Ok(None)
            }
            Fate::GoesAfter(after) => {
                let now = Instant::now();
                let new = Countdown {
                    uid: pod.uid().to_owned(),
                    end: now + after,
                };
                let end = match self.running.lock().entry(k.to_owned()) {
                    Entry::Occupied(known) if known.get().uid == new.uid => known.get().end,
                    other => other.insert_entry(new).get().end,
                };
                let left = end.saturating_duration_since(now);
                if left.is_zero() {
                    self.evict(k, &pod).await
                } else {
                    Ok(Some(left))
                }
            }
            Fate::Goes => self.evict(k, &pod).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::rig::Rig;
    use serde_json::{Value, json};

    #[test]
    fn the_shortest_of_the_first_matching_tolerations_decides() {
        let taints: Vec<Taint> = serde_json::from_value(json!([
            {"key": "a", "effect": "NoExecute"}, {"key": "b", "effect": "NoExecute"}]))
        .unwrap();
        let f = |t: Value| fate(&taints, &serde_json::from_value::<Vec<Toleration>>(t).unwrap());
        assert_eq!(f(json!([{"operator": "Exists"}])), Fate::Stays);
        assert_eq!(f(json!([{"key": "a", "operator": "Exists"}])), Fate::Goes);
        let both = json!([{"key": "a", "operator": "Exists", "tolerationSeconds": 300},
                          {"key": "b", "operator": "Exists", "tolerationSeconds": 30}]);
        assert_eq!(f(both), Fate::GoesAfter(Duration::from_secs(30)));
        assert_eq!(
            f(json!([{"operator": "Exists", "tolerationSeconds": -1}])),
            Fate::GoesAfter(Duration::ZERO)
        );
        let all = |seconds: Option<i64>| json!({"operator": "Exists", "tolerationSeconds": seconds});
        assert_eq!(f(json!([all(None), all(Some(5))])), Fate::Stays);
        assert_eq!(
            f(json!([all(Some(60)), all(Some(5))])),
            Fate::GoesAfter(Duration::from_secs(60))
        );
        assert_eq!(
            f(json!([all(Some(5)), all(None)])),
            Fate::GoesAfter(Duration::from_secs(5))
        );
        assert_eq!(f(json!([all(Some(i64::MAX))])), Fate::Stays);
        assert_eq!(fate(&[], &[]), Fate::Stays);
    }

    fn pod(name: &str, tolerated: i64) -> Value {
        json!({"metadata": {"name": name, "namespace": "d", "uid": name, "generation": 4},
            "spec": {"nodeName": "n", "tolerations": [{"operator": "Exists", "tolerationSeconds": tolerated}]}})
    }

    #[tokio::test]
    async fn a_countdown_keeps_its_first_length() {
        let rig = Rig::new(Default::default());
        let spec = json!({"taints": [{"key": "k", "effect": "NoExecute"}]});
        rig.put("nodes", json!({"metadata": {"name": "n"}, "spec": spec}));
        tokio::spawn(run(rig.ctx.clone()));
        // Pods are reconciled in the order of their events, so the end of this one shows that the others were seen.
        rig.put("pods", pod("started", 0));
        let marked = rig.written("PATCH", "/started/status").await;
        assert_eq!(marked["status"]["conditions"][0]["observedGeneration"], 4);
        for (name, seconds) in [("extended", 1), ("shortened", 3600), ("marker", 0)] {
            rig.put("pods", pod(name, seconds));
        }
        rig.written("DELETE", "/marker").await;
        rig.put("pods", pod("shortened", 0));
        rig.put("pods", pod("extended", 3600));
        rig.written("DELETE", "/extended").await;
        assert!(!rig.other_writes().iter().any(|line| line.contains("shortened")));
    }
}
