//! What StatefulSets promise, for the workload `kube-identity`. [`crate::workload::kube::identity`] tells what it
//! records.
//!
//! At most one Pod runs under a name (`duplicate-identity`). It has the host name and the claim of that name
//! (`wrong-identity`). The claim is in the store before the Pod is (`missing-claim`) and stays there (`lost-claim`).
//! After healing, just the Pods run that the sets ask for (`not-converged`).

#[cfg(test)]
mod tests;

use super::replay::Replay;
use super::{Checker, Evidence, Judgement};
use crate::history::Op;
use crate::workload::kube::identity::NAME;
use serde_json::json;
use std::collections::BTreeMap;

const PODS: &str = "/registry/pods/kube-identity/";
/// The key of a claim is this and the name of its Pod.
const CLAIMS: &str = "/registry/persistentvolumeclaims/kube-identity/data-";

/// The checker `identity`.
pub struct IdentityChecker;

impl Checker for IdentityChecker {
    fn name(&self) -> &'static str {
        "identity"
    }

    fn check(&self, evidence: &Evidence) -> Judgement {
        let mut judgement = Judgement::new(self.name());
        let ops: Vec<&Op> = evidence.history.ops.iter().filter(|op| op.workload == NAME).collect();
        if !ops.is_empty() {
            one_pod_per_name(&ops, &mut judgement);
            identities(&ops, &mut judgement);
            claims(&Replay::build(evidence), &mut judgement);
            converged(&ops, &mut judgement);
        }
        judgement
    }
}

pub(super) fn one_pod_per_name(ops: &[&Op], judgement: &mut Judgement) {
    // For each name that was ever started, the starts of the Pods that run.
    let mut names: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    let mut replaced = 0;
    for op in ops.iter().filter(|op| op.f == "start" || op.f == "stop") {
        let (pod, uid) = (op.value["pod"].as_str().unwrap_or_default(), &op.value["uid"]);
        let known = names.contains_key(pod);
        let running = names.entry(pod).or_default();
        if op.f == "stop" {
            running.retain(|start| start.value["uid"] != *uid);
            continue;
        }
        replaced += u64::from(known);
        if let Some(other) = running.last() {
            let message = format!(
                "pod {pod} started as {uid} while it still ran as {}",
                other.value["uid"]
            );
            judgement.fail(
                "duplicate-identity",
                message,
                vec![other.index, op.index],
                json!({"pod": pod}),
            );
        }
        running.push(op);
    }
    judgement.count("replaced", replaced);
    if replaced == 0 {
        judgement.unknown("no pod was replaced".to_owned());
    }
}

fn identities(ops: &[&Op], judgement: &mut Judgement) {
    for op in ops.iter().filter(|op| op.f == "start") {
        let pod = op.value["pod"].as_str().unwrap_or_default();
        let (hostname, claim) = (&op.value["hostname"], &op.value["claim"]);
        if hostname != pod || *claim != format!("data-{pod}") {
            let message = format!("pod {pod} started with the host name {hostname} and the claim {claim}");
            judgement.fail("wrong-identity", message, vec![op.index], json!({"pod": pod}));
        }
    }
}

fn claims(replay: &Replay<'_>, judgement: &mut Judgement) {
    for key in replay.keys() {
        let Some(pod) = key.strip_prefix(PODS) else { continue };
        let claim = format!("{CLAIMS}{pod}");
        judgement.count("claims", 1);
        if let Some(created) = replay.versions(key).first().map(|v| v.mod_revision)
            && matches!(replay.at(&claim, created).known(), Some(None))
        {
            let message = format!("pod {pod} existed at {created} without its claim");
            judgement.fail("missing-claim", message, Vec::new(), json!({"pod": pod}));
        }
        if let Some(deleted) = replay.versions(&claim).iter().find(|v| v.is_deleted()) {
            let message = format!("the claim of pod {pod} was deleted at {}", deleted.mod_revision);
            judgement.fail("lost-claim", message, Vec::new(), json!({"pod": pod}));
        }
    }
}

fn converged(ops: &[&Op], judgement: &mut Judgement) {
    let settled = ops.iter().rfind(|op| op.f == "settle");
    let Some((index, state)) = settled.and_then(|op| Some((op.index, op.answer()?))) else {
        return judgement.unknown("the sets were not read after healing".to_owned());
    };
    let (wanted, running) = (&state["wanted"], &state["running"]);
    if wanted != running {
        let message = format!("after healing the sets ask for {wanted}, but {running} run");
        judgement.fail("not-converged", message, vec![index], json!({}));
    }
}
