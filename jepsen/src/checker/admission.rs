//! Checks that an API server admits a pod by every change that it has acknowledged before.
//!
//! [`crate::workload::kube::admission`] describes the operations. One client changes each subject and submits its pods,
//! so those operations never overlap, except for a change whose outcome is unknown.

use super::{Checker, Evidence, Judgement};
use crate::history::{Meta, Op};
use crate::workload::kube::admission::NAME;
use serde_json::Value;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;

/// The checker `admission`.
pub struct AdmissionChecker;

/// The changes of one subject so far.
#[derive(Default)]
struct Changes<'a> {
    by_version: HashMap<u64, &'a Op>,
    /// The last change that each API server has acknowledged.
    last_by_server: HashMap<usize, &'a Op>,
}

impl Checker for AdmissionChecker {
    fn name(&self) -> &'static str {
        "admission"
    }

    fn check(&self, evidence: &Evidence) -> Judgement {
        let mut judgement = Judgement::new(self.name());
        let mut subjects: BTreeMap<&str, Changes<'_>> = BTreeMap::new();
        let must_be_fresh = promises_freshness(&evidence.meta);
        for operation in evidence.history.of(NAME) {
            let subject = operation.value["subject"].as_str().unwrap_or_default();
            let changes = subjects.entry(subject).or_default();
            if let Some(version) = operation.value["version"].as_u64() {
                changes.by_version.insert(version, operation);
                if operation.is_ok() {
                    changes.last_by_server.insert(operation.node, operation);
                }
            } else if let Some(version) = operation.answer().and_then(Value::as_u64) {
                check_pod(operation, version, changes, must_be_fresh, &mut judgement);
            }
        }
        let has_run = evidence.meta.workloads.iter().any(|name| name == NAME);
        if has_run && !judgement.stats.contains_key("pods after a change") {
            judgement.unknown("no pod was admitted after a change".to_owned());
        }
        judgement
    }
}

/// Returns whether the API server is Keelson's. Upstream's admits by its informers, however late they are.
fn promises_freshness(meta: &Meta) -> bool {
    let program = meta.options.get("kube-apiserver").and_then(Value::as_str);
    program.is_none_or(|program| Path::new(program).ends_with("keelson"))
}

fn check_pod(pod: &Op, version: u64, changes: &Changes<'_>, must_be_fresh: bool, judgement: &mut Judgement) {
    let subject = &pod.value["subject"];
    let source = changes.by_version.get(&version);
    if version != 0 && source.is_none_or(|change| change.is_fail()) {
        let message = format!("a pod was admitted by version {version} of {subject}, which was never written");
        return judgement.fail("unwritten-setting", message, vec![pod.index], Value::Null);
    }
    let Some(acknowledged) = changes.last_by_server.get(&pod.node) else {
        return;
    };
    judgement.count("pods after a change", 1);
    // A change whose outcome is unknown may have been written after later ones.
    let is_replaced = source.is_none_or(|change| change.is_ok() && change.index < acknowledged.index);
    if must_be_fresh && is_replaced {
        let message = format!(
            "API server {} admitted a pod by version {version} of {subject}, after it had acknowledged version {}",
            pod.node, acknowledged.value["version"]
        );
        let operations = vec![acknowledged.index, pod.index];
        judgement.fail("stale-admission", message, operations, Value::Null);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::Verdict;
    use crate::checker::golden::{Run, failed_with, passes};
    use serde_json::json;

    /// Returns a history in which server 1 acknowledges the versions 1 and 4, refuses 2, and leaves 3 open. Then a server
    /// admits a pod by `version`.
    fn history(server: usize, version: u64) -> Evidence {
        let mut run = Run::new();
        let change = |version: u64| json!({"subject": "account", "version": version});
        run.ok(NAME, 1, "configure", None, change(1), Value::Null, None).node = 1;
        run.fail(NAME, 1, "configure", None, change(2)).node = 1;
        run.info(NAME, 1, "configure", None, change(3)).node = 1;
        run.ok(NAME, 2, "configure", None, change(4), Value::Null, None).node = 1;
        let arguments = json!({"subject": "account"});
        run.ok(NAME, 2, "admit", None, arguments, version.into(), None).node = server;
        run.evidence()
    }

    #[test]
    fn a_server_admits_by_its_last_change_or_by_one_that_may_have_come_later() {
        for version in [3, 4] {
            passes(&AdmissionChecker, &history(1, version));
        }
        for version in [0, 1] {
            failed_with(&AdmissionChecker, &history(1, version), "stale-admission");
        }
    }

    #[test]
    fn a_refused_or_invented_version_fails_at_any_server() {
        for version in [2, 5] {
            failed_with(&AdmissionChecker, &history(2, version), "unwritten-setting");
        }
    }

    #[test]
    fn another_server_and_upstreams_may_lag() {
        passes(&AdmissionChecker, &history(2, 1));
        let mut evidence = history(1, 1);
        let options = &mut evidence.meta.options;
        options.insert("kube-apiserver".to_owned(), json!("peers/kube-apiserver"));
        passes(&AdmissionChecker, &evidence);
    }

    #[test]
    fn a_run_without_a_pod_after_a_change_is_unknown() {
        let mut evidence = history(2, 4);
        evidence.meta.workloads.push(NAME.to_owned());
        assert_eq!(AdmissionChecker.check(&evidence).verdict, Verdict::Unknown);
    }
}
