//! What the cases on a machine's life protect: a pod that needs time to end, its volume, and an object in the store.

use crate::harness::{IMAGE, Machine};
use serde_json::json;

pub const DATA: &str = "/var/lib/keelson/keelson";
/// Fails if `keelson status` warns of anything but free space, which the lab's machines have from their host.
pub const NO_WARNING: &str = r#"keelson status --strict || { keelson status &&
    keelson status -o json | jq -e '[.checks[] | select(.level != "ok") | [.name, .level]] == [["disk", "warning"]]'; }"#;
/// Ends the cluster's process in good order, and leaves the containers.
pub const STOP_PROCESS: &str = "lock=/run/keelson/keelson/up.lock
    if [ -e $lock ] && ! flock -n $lock true; then kill $(cat $lock); flock $lock true; fi";

/// It logs each step of its life to its volume. After SIGTERM it needs more than the 2 s that every container gets.
const SCRIPT: &str = "echo start >>/data/log; trap 'echo term >>/data/log; sleep 3; echo clean >>/data/log; exit' TERM; \
                      sleep 99999 & wait # the-database";

/// The pod `db-NODE` with a volume on that node.
pub struct Database {
    node: Machine,
    process: String,
}

impl Database {
    /// Also creates the ConfigMap `kept`.
    pub fn start(master: &Machine, node: &Machine) -> Database {
        let name = format!("db-{}", node.name);
        master.sh_eventually("kubectl get serviceaccount/default storageclass/standard");
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}},
        });
        // It needs the cluster's DNS and Services while it ends.
        let hook = "nc kubernetes.default.svc.cluster.local 443 -w 5 -e true && echo prestop >>/data/log";
        let pod = json!({
            "nodeSelector": {"kubernetes.io/hostname": node.name}, "automountServiceAccountToken": false,
            "containers": [{
                "name": "db", "image": IMAGE, "command": ["sh", "-c", SCRIPT],
                "volumeMounts": [{"name": "data", "mountPath": "/data"}],
                "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", hook]}}},
            }],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        });
        let set = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": {
            "selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
        }});
        let kept = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kept"}});
        master.apply(format!("{claim}\n{set}\n{kept}"));
        master.sh_eventually(&format!("kubectl wait --for=condition=Ready pod/{name}-0"));
        Database::adopt(node)
    }

    /// The one that runs on `node`, or is about to.
    pub fn adopt(node: &Machine) -> Database {
        let mut database = Database {
            node: node.clone(),
            process: String::new(),
        };
        node.sh_eventually(&format!(
            "[ $({PROCESSES} | wc -l) = 1 ]; tail -n 1 {DATA}/volumes/pvc-*/log | grep start"
        ));
        database.process = database.look();
        database
    }

    fn look(&self) -> String {
        self.node.sh(&format!("{PROCESSES}; cat {DATA}/volumes/pvc-*/log"))
    }

    /// Its steps so far.
    pub fn log(&self) -> String {
        let log = self.node.sh(&format!("cat {DATA}/volumes/pvc-*/log"));
        log.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Whether the same process runs, alone, and has got no signal.
    pub fn is_untouched(&self) -> bool {
        self.look() == self.process
    }

    #[track_caller]
    pub fn assert_untouched(&self) {
        assert_eq!(self.look(), self.process);
    }
}

/// Lists the first process of each such container.
const PROCESSES: &str = "for found in $(grep -ls 'the-databas[e]' /proc/[0-9]*/cmdline); do \
                         grep -Hs '^NSpid:.*\\s1$' ${found%/*}/status || true; done";
