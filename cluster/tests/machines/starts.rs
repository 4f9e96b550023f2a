//! A machine that has run starts whatever it can and keeps trying, and `keelson status` says what it cannot.

use crate::database::{DATA, Database, NO_WARNING, STOP_PROCESS};
use crate::harness::{Case, IMAGE, Lab, Machine, alone};
use serde_json::json;

pub fn cases() -> Vec<Case> {
    vec![
        alone("starts: a full store makes room, and takes deletions", quota),
        alone(
            "starts: a dead webhook, a bad kubeconfig and an interruption stop nothing",
            obstacles,
        ),
        alone("starts: little disk and a wrong clock stop nothing", disk_and_clock),
        alone("starts: containerd is repaired or replaced alone", containerd),
        alone("starts: a damaged table is named at once", damaged_table),
        alone("starts: a cut log is named, and its loss can be accepted", cut_log),
    ]
}

fn started() -> (Lab, Machine, Database) {
    let lab = Lab::new();
    let master = lab.add("master");
    master.sh("keelson up");
    let database = Database::start(&master, &master);
    (lab, master, database)
}

fn quota() {
    const LARGE: &str = "head -c 700000 /dev/urandom | base64 -w 0 >/run/large; kubectl create configmap";
    let lab = Lab::new();
    let master = lab.add("master");
    master.refuses("keelson up --quota-backend-bytes 1Mi", "at least 16Mi");
    master.refuses(
        "KEELSON_DATASTORE_THREADS=many keelson up",
        "keelson: KEELSON_DATASTORE_THREADS=many: give a number",
    );
    master.sh("keelson up --quota-backend-bytes 33Mi; kubectl create namespace full");
    master.sh_eventually(&format!("kubectl -n full run pod --image {IMAGE}"));
    master.sh_eventually("kubectl -n full wait --for=condition=Ready pod/pod");
    // One object whose history is larger than the quota.
    master.sh(&format!("{LARGE} one --from-file /run/large"));
    for round in 0..40 {
        master.sh_eventually(&format!("kubectl label --overwrite configmap one round={round}"));
    }
    master.sh_eventually(&format!(
        "{LARGE} -n full c$$ --from-file /run/large 2>&1 | grep 'database space exceeded' && sleep 2 && \
        kubectl -n full create configmap d$$ --from-file /run/large 2>&1 | grep 'database space exceeded'"
    ));
    master.sh_eventually("kubectl -n full create configmap e$$ --from-literal a=$(head -c 99000 /run/large) || true; keelson status 2>&1 | grep 'store: full'");
    master.refuses("keelson status", "--quota-backend-bytes");
    // With the same quota, the compaction after the start could bring it just below the limit.
    // The new one leaves two large objects of its reserve, so the alarm is not raised yet.
    master.sh("kubectl get --raw /readyz; keelson up --quota-backend-bytes 32Mi");
    master.sh_eventually("kubectl get componentstatus etcd-0 | grep Unhealthy");
    master.sh("kubectl delete namespace full");
    master.sh_eventually("keelson status; kubectl create configmap small");

    // A client of the datastore itself gets past the reserve, and raises the alarm.
    let etcdctl = format!(
        "cd {DATA}/pki; {} --endpoints https://127.0.0.1:2379 --cacert etcd-ca.crt --cert etcd-client.crt --key etcd-client.key",
        crate::commands::tool("ETCDCTL", "etcdctl").display()
    );
    master.sh_eventually(&format!(
        "{etcdctl} put raw/$$ </run/large || true; {etcdctl} alarm list | grep NOSPACE"
    ));
    master.sh(&format!("{etcdctl} del --prefix raw/"));
    master.sh_eventually(&format!(
        "keelson status; [ -z \"$({etcdctl} alarm list)\" ]; kubectl create configmap later"
    ));
}

fn obstacles() {
    let (_lab, master, database) = started();
    let current = || master.sh("kubectl config current-context");
    master.sh("kubectl config set-context other --cluster keelson --user keelson; kubectl config use-context other");
    master.sh(&format!(
        "{STOP_PROCESS}; keelson up --foreground >/dev/null 2>&1 &
         until keelson status >/dev/null 2>&1; do sleep 0.1; done; kill $!; wait"
    ));
    assert_eq!(current(), "other\n", "a service chooses no context");
    for line in ["starting the datastore", "registered the node"] {
        master.sh(&format!(
            "keelson up --foreground >/run/log 2>&1 &
             until grep -q '{line}' /run/log; do sleep 0.01; done; kill $!; wait"
        ));
        database.assert_untouched();
    }
    master.sh("cp ~/.kube/config /run/config; echo 'foo: [' >>~/.kube/config");
    // With the PATH that `su` leaves.
    let said = master.sh("PATH=/usr/bin:/bin $(command -v keelson) up");
    assert!(said.contains("warning: parse") && !said.contains("-data:"), "{said}");
    master.sh("cp /run/config ~/.kube/config");
    master.sh("kill -STOP $(cat /run/keelson/keelson/up.lock)");
    master.refuses("keelson status", "`keelson restart`");
    master.sh("keelson restart");
    database.assert_untouched();

    let spared = json!({"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["kube-system", "kube-node-lease"]});
    let hook = json!({
        "name": "all.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "failurePolicy": "Fail",
        "clientConfig": {"service": {"namespace": "default", "name": "nobody"}}, "namespaceSelector": {"matchExpressions": [spared]},
        "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"], "operations": ["CREATE", "UPDATE"]}],
    });
    master.apply(json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "all"}, "webhooks": [hook],
    }));
    master.sh_eventually("! kubectl create configmap c$$");
    master.power_off();
    master.boot();
    master.sh("keelson up");
    Database::adopt(&master);
    master.sh_eventually("kubectl exec db-master-0 -- nc kubernetes.default.svc.cluster.local 443 -w 5 -e true");
    master.sh("keelson status; keelson restart; keelson upgrade");
}

fn disk_and_clock() {
    let lab = Lab::new();
    let master = lab.add("master");
    // containerd cannot keep its layers in memory, so they stay on the machine's disk.
    master.sh(&format!(
        "mkdir -p {DATA} /var/lib/layers; mount -t tmpfs -o size=1200m small {DATA}
         mkdir {DATA}/containerd; mount --bind /var/lib/layers {DATA}/containerd; keelson up"
    ));
    let database = Database::start(&master, &master);
    master.sh(&format!(
        "fallocate -l 300M {DATA}/filler; {STOP_PROCESS}; keelson up; keelson upgrade; keelson status"
    ));
    master.refuses("keelson status --strict", "free some space");
    assert_eq!(
        master.sh("keelson status -o json | jq .store.quotaBytes"),
        format!("{}\n", 600 << 20)
    );

    let certificates = || master.sh(&format!("cat {DATA}/pki/*.crt"));
    let before = certificates();
    let with_clock = "LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME_TIMESTAMP_FILE=/run/clock \
                      FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1 NO_FAKE_STAT=1";
    for offset in ["+2d", "-400d", "+400d"] {
        master.sh(&format!(
            "{STOP_PROCESS}; echo {offset} >/run/clock; {with_clock} keelson up; echo +0 >/run/clock"
        ));
        master.sh("kubectl get configmap kept; keelson status");
        assert_eq!(certificates() == before, offset != "+400d", "{offset}");
    }
    master.sh(&format!(
        "{STOP_PROCESS}; keelson up; echo garbage >{DATA}/pki/etcd-client.crt"
    ));
    master.refuses("keelson status", "etcd-client.crt");
    master.sh_eventually("keelson status");
    database.assert_untouched();
}

fn containerd() {
    const PID: &str = "cat /run/keelson/keelson/containerd.pid";
    let lab = Lab::new();
    let master = lab.add("master");
    master.sh("mkdir /var/lib/bin; cp $(command -v containerd) /var/lib/bin; PATH=/var/lib/bin:$PATH keelson up");
    let database = Database::start(&master, &master);
    let replaced_by = |change: &str| {
        let before = master.sh(PID);
        master.sh(change);
        master.sh_eventually(&format!("[ $({PID}) != {before} ]; kubectl exec db-master-0 -- true"));
        database.assert_untouched();
    };
    replaced_by(&format!("kill -9 $({PID})"));
    assert_eq!(
        master.sh("keelson logs --containerd | grep -c 'starting containerd'"),
        "2\n"
    );
    replaced_by("cd /var/lib/bin; cp containerd new; mv new containerd");
    replaced_by("NO_PROXY=example.com keelson restart");
    master.sh(&format!("yes | head -c 11000000 >>{DATA}/log/containerd.log"));
    master.sh_eventually(&format!(
        "cd {DATA}/log; [ $(stat -c %s containerd.log) -lt 1000000 ]; ls containerd.log.1"
    ));

    let runs = |name: &str| {
        master.sh(&format!("kubectl run {name} --image {IMAGE}"));
        master.sh_eventually(&format!("kubectl exec {name} -- true"));
    };
    master.sh(&format!(
        "{STOP_PROCESS}; kill -9 $({PID}); yes | head -c 99999 >{DATA}/containerd/io.containerd.metadata.v1.bolt/meta.db"
    ));
    master.refuses("keelson up", "meta.db is damaged");
    // The command reports the damage at once, which may be before the API server listens.
    master.sh_eventually("kubectl get configmap kept");
    master.refuses("keelson status", "`keelson down` and `keelson up`");
    database.assert_untouched();
    master.sh("keelson down; keelson up");
    assert!(database.log().starts_with("start term clean"), "{}", database.log());
    master.refuses("keelson status --strict", "import your images again");
    runs("after-database");

    // What a power cut leaves of files that were not synced.
    master.power_off();
    master.boot();
    master.sh(&format!(
        "cd {DATA}/containerd; find io.containerd.content.v1.content *overlayfs/snapshots -type f -exec truncate -s 0 {{}} +
         find *.cri ../kubelet ../pod-logs /var/lib/cni -type f -exec truncate -s 0 {{}} +; keelson up"
    ));
    runs("after-power-cut");
    master.sh_eventually("kubectl exec db-master-0 -- true");
    master.sh("kubectl delete pod after-database db-master-0 --timeout 60s");
    master.sh("keelson images remove localhost/keelson/pause:1");
    runs("after-removal");
}

fn damaged_table() {
    let (_lab, master, database) = started();
    master.sh(&format!(
        "touch {DATA}/snapshots; keelson up --snapshot-interval 1s; keelson status"
    ));
    master.refuses("keelson status --strict", "the last snapshot has failed");
    let problem = "kubectl get problems -A -o json | grep DatastoreSnapshotFailed";
    master.sh_eventually(problem);
    master.sh_eventually(&format!("rm {DATA}/snapshots || true; {NO_WARNING}"));
    master.sh_eventually(&format!("! {problem}"));
    master.sh(&format!(
        "until ls {DATA}/snapshots/*.db; do sleep 0.2; done; keelson up --snapshot-interval 0
         echo garbage >{DATA}/snapshots/scheduled-99991231T000000Z.db; kubectl create configmap later"
    ));
    let damage = format!(
        "{STOP_PROCESS}; table=$(ls -S {DATA}/store/state*/*.sst | head -n 1)
         yes | head -c 64 | dd of=$table bs=1 seek=9000 conv=notrunc"
    );
    master.sh(&format!("{damage}; keelson up"));
    master.sh_eventually(&format!(
        "keelson status | grep state.damaged-1; kubectl get problems -A -o json | grep DatastoreRepaired
         kubectl get configmap later; rm -r {DATA}/store/state.damaged-1"
    ));

    // Without the list, no snapshot is known to be of this datastore. The log of a young one has every write.
    master.sh(&format!("{damage}; rm {DATA}/store/snapshots.json; keelson up"));
    master.sh_eventually("keelson status | grep state.damaged-1; kubectl get configmap later");

    // After a restore, the log begins later, and only another restore helps.
    master.sh(&format!(
        "{STOP_PROCESS}; keelson up --restore $(ls {DATA}/snapshots/*.db | head -n 1); {damage}"
    ));
    let refusal = master.try_sh("keelson up && keelson status").err;
    assert!(refusal.contains("Corruption") && refusal.contains(".sst"), "{refusal}");
    master.refuses("keelson status", "Corruption");
    master.sh("keelson status 2>&1 | grep 'store .*damaged ('");
    master.sh(refusal
        .split('`')
        .find(|part| part.starts_with("keelson up --restore"))
        .unwrap());
    master.sh("kubectl get configmap kept; keelson status");
    database.assert_untouched();
}

fn cut_log() {
    let (_lab, master, database) = started();
    master.refuses("keelson up --accept-log-loss", "the cluster is up");
    let revision_of_new = |name: &str| -> u64 {
        let command = format!("kubectl create configmap {name} -o jsonpath={{.metadata.resourceVersion}}");
        master.sh(&command).trim().parse().unwrap()
    };
    let lost_revision = revision_of_new("cut-here");
    master.sh(&format!(
        "lock=/run/keelson/keelson/up.lock; rm ${{lock%/*}}/watchdog.pid; kill -9 $(cat $lock); flock $lock true; segment=$(ls {DATA}/store/log/*.wal)
         truncate -s $(grep -abo cut-here $segment | sed -n '1s/:.*//p') $segment"
    ));
    master.refuses("keelson up", "`keelson up --accept-log-loss`");
    master.sh("keelson up --accept-log-loss; kubectl get configmap kept; keelson status");
    assert!(revision_of_new("cut-here") > lost_revision + 1_000_000);
    database.assert_untouched();
}
