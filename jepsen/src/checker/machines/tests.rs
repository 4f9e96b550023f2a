use super::*;
use crate::checker::Verdict;
use crate::checker::golden::Run;

const GOOD: &str = "allocate a .1; allocate b .2; release a; allocate c .1; \
                    start s-0 x; stop s-0 x; start s-0 y; settle; read-final";

/// An operation takes 1 ms, and one begins every 10 ms. The last word may say how it ends.
fn judge(script: &str) -> Judgement {
    let op = |(index, line): (u64, &str)| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let outcome = match words[words.len() - 1] {
            "fails" => Outcome::Fail { error: String::new() },
            "hangs" => Outcome::Info { error: String::new() },
            answer => Outcome::Ok {
                value: answer.into(),
                revision: None,
            },
        };
        Op {
            index,
            process: index,
            node: 1,
            workload: NAME.to_owned(),
            f: words[0].to_owned(),
            key: Some(OUTSIDE.to_owned()),
            value: match words[..] {
                ["start" | "stop", pod, uid] => json!({"pod": pod, "uid": uid}),
                _ => json!(words.get(1)),
            },
            call_ns: index * 10_000_000,
            return_ns: (!line.ends_with("hangs")).then_some(index * 10_000_000 + 1_000_000),
            outcome,
        }
    };
    let mut evidence = Run::new().evidence();
    evidence.history.ops = (0..).zip(script.split(';')).map(op).collect();
    MachinesChecker.check(&evidence)
}

#[test]
fn each_anomaly_is_found() {
    for (good, bad, anomaly) in [
        ("allocate c .1", "allocate c .2", "duplicate-address"),
        ("release a", "release a fails", "duplicate-address"),
        (
            "release a; allocate c .1",
            "allocate c .1; release a",
            "duplicate-address",
        ),
        ("stop s-0 x;", "", "duplicate-identity"),
        ("settle", "settle fails", "not-converged"),
        ("read-final", "read-final hangs", "not-converged"),
    ] {
        let found: Vec<_> = judge(&GOOD.replace(good, bad))
            .findings
            .into_iter()
            .map(|f| f.anomaly)
            .collect();
        assert_eq!(found, [anomaly], "{bad}");
    }
}

#[test]
fn a_run_passes_only_if_enough_happened() {
    assert_eq!(judge(GOOD).verdict, Verdict::Pass);
    for missing in ["allocate c .1;", "start s-0 y;", "settle;", "; read-final"] {
        assert_eq!(judge(&GOOD.replace(missing, "")).verdict, Verdict::Unknown, "{missing}");
    }
}

#[test]
fn a_release_without_an_answer_may_free_the_address_and_is_a_pause() {
    let judgement = judge(&GOOD.replace("release a", "release a hangs; release a fails"));
    assert_eq!(
        (judgement.verdict, judgement.stats["longest pause, ms"]),
        (Verdict::Pass, 21)
    );
}
