//! A StatefulSet whose containers append heartbeats to one file, which all machines share. The file shows what ran at
//! the same time, whatever the API says and even on a machine that is cut off.

use super::lab::Lab;
use super::{MASTERS, NAME};
use crate::history::{Folder, Kind, Record, Recorder};
use crate::runner::RunError;
use serde_json::json;
use std::collections::HashMap;

pub const REPLICAS: u32 = 4;
const FILE: &str = "heartbeats";
const SCRIPT: &str = "trap exit TERM; read id </proc/sys/kernel/random/uuid; \
                      while :; do echo $HOSTNAME $id >>/heartbeats; sleep 0.2; done";

pub fn create(lab: &Lab, folder: &Folder) -> Result<(), RunError> {
    let pod = json!({
        "tolerations": [
            {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 1},
        ],
        // Shorter than any fault: the end of the grace period must not free the name.
        "terminationGracePeriodSeconds": 1,
        "containers": [{
            "name": "c", "image": "localhost/keelson/demo:1.0", "command": ["sh", "-c", SCRIPT],
            "volumeMounts": [{"name": FILE, "mountPath": "/heartbeats"}],
        }],
        "volumes": [{"name": FILE, "hostPath": {"path": folder.file(FILE).to_string_lossy(), "type": "FileOrCreate"}}],
    });
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "s", "namespace": NAME},
        "spec": {
            "replicas": REPLICAS, "podManagementPolicy": "Parallel", "selector": {"matchLabels": {"app": "s"}},
            "template": {"metadata": {"labels": {"app": "s"}}, "spec": pod},
        },
    });
    lab.sh(MASTERS[0], &format!("kubectl create -f - <<'END'\n{set}\nEND"))
        .map(drop)
}

/// Adds the containers' starts and stops to the history.
pub fn record(folder: &Folder, recorder: &Recorder) -> Result<(), RunError> {
    let heartbeats = std::fs::read_to_string(folder.file(FILE)).map_err(RunError::io("read the heartbeats"))?;
    for (f, line) in events(&heartbeats) {
        let (pod, uid) = line
            .split_once(' ')
            .ok_or_else(|| RunError::Setup(format!("{line:?} is no heartbeat")))?;
        recorder.op(Record {
            value: json!({"pod": pod, "uid": uid}),
            ..Record::new(NAME, 0, 0, Kind::Invoke, f)
        });
        recorder.op(Record::new(NAME, 0, 0, Kind::Ok, f));
    }
    Ok(())
}

/// The first and the last occurrence of each line, in order.
fn events(heartbeats: &str) -> Vec<(&'static str, &str)> {
    let mut spans = HashMap::new();
    for (at, line) in heartbeats.lines().enumerate() {
        spans.entry(line).or_insert((at, at)).1 = at;
    }
    let ends = |(line, (first, last))| [(first, "start", line), (last, "stop", line)];
    let mut events: Vec<_> = spans.into_iter().flat_map(ends).collect();
    events.sort_unstable();
    events.into_iter().map(|(_, f, line)| (f, line)).collect()
}

#[cfg(test)]
mod tests {
    use super::events;

    #[test]
    fn interleaved_heartbeats_overlap() {
        assert_eq!(
            events("a\na\nb\n"),
            [("start", "a"), ("stop", "a"), ("start", "b"), ("stop", "b")]
        );
        assert_eq!(
            events("a\nb\na\n"),
            [("start", "a"), ("start", "b"), ("stop", "b"), ("stop", "a")]
        );
    }
}
