use super::{CLAIMS, IdentityChecker, NAME, PODS};
use crate::checker::golden::{Run, failed_with, passes};
use crate::checker::{Checker, Evidence, Verdict};
use serde_json::{Value, json};

/// `s-0` is replaced once while `s-1` runs.
const GOOD: &str = "claim s-0; create s-0; start s-0 a s-0 data-s-0; claim s-1; create s-1; start s-1 b s-1 data-s-1; \
                    stop s-0 a; remove s-0; create s-0; start s-0 c s-0 data-s-0; settle v2";

fn history(script: &str) -> Evidence {
    let mut run = Run::new();
    for line in script.split(';') {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["claim", pod] => _ = run.put(&format!("{CLAIMS}{pod}"), "claim"),
            ["unclaim", pod] => _ = run.delete(&format!("{CLAIMS}{pod}")),
            ["create", pod] => _ = run.put(&format!("{PODS}{pod}"), "pod"),
            ["remove", pod] => _ = run.delete(&format!("{PODS}{pod}")),
            ["settle", image] => {
                let state = json!({"wanted": {"s-0": "v2"}, "running": {"s-0": image}});
                run.ok(NAME, 1, "settle", None, Value::Null, state, None);
            }
            [f, pod, uid, ..] => {
                let value = json!({"pod": pod, "uid": uid, "hostname": words.get(3), "claim": words.get(4)});
                run.ok(NAME, 1, f, None, value, Value::Null, None);
            }
            _ => panic!("{line:?}"),
        }
    }
    run.spectators(2).evidence()
}

#[test]
fn a_good_run_passes() {
    passes(&IdentityChecker, &history(GOOD));
}

#[test]
fn each_anomaly_is_found() {
    for (good, bad, anomaly) in [
        ("stop s-0 a;", "", "duplicate-identity"),
        ("stop s-0 a", "stop s-0 other", "duplicate-identity"),
        ("c s-0 data-s-0", "c s-1 data-s-0", "wrong-identity"),
        ("c s-0 data-s-0", "c s-0 data-s-1", "wrong-identity"),
        ("claim s-1; create s-1", "create s-1; claim s-1", "missing-claim"),
        ("remove s-0", "remove s-0; unclaim s-0; claim s-0", "lost-claim"),
        ("settle v2", "settle v1", "not-converged"),
    ] {
        failed_with(&IdentityChecker, &history(&GOOD.replace(good, bad)), anomaly);
    }
}

#[test]
fn a_run_without_a_replacement_or_a_final_state_is_unknown() {
    for missing in ["; start s-0 c s-0 data-s-0", "; settle v2"] {
        let judgement = IdentityChecker.check(&history(&GOOD.replace(missing, "")));
        assert_eq!(judgement.verdict, Verdict::Unknown, "without {missing:?}");
    }
}
