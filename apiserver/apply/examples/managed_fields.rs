//! What `managedFields` cost an update: `cargo run --release -p keelson-apply --example managed_fields`.
//!
//! For a typical Pod and Deployment it times what an update does in any case (read the stored object, copy and change
//! it, write it, answer in JSON), then the same with entries of three managers that are kept true.
#![allow(clippy::unwrap_used, clippy::print_stdout)]
use keelson_apply::managed::{self, Reset, Write};
use keelson_apply::schema_cursor::SchemaCursor;
use keelson_machinery::schema::TypeId;
use keelson_machinery::{codec, meta, resources};
use serde_json::{Value, json};
use std::hint::black_box;
use std::time::Duration;

const ROUNDS: u32 = 500;
const BATCHES: usize = 15;

struct Kind {
    id: TypeId,
    api_version: &'static str,
    kind: &'static str,
}

impl Kind {
    fn write<'a>(&self, manager: &'a str, subresource: &'a str, reset: Reset<'a>) -> Write<'a> {
        Write {
            node: SchemaCursor::of_type(self.id),
            api_version: self.api_version,
            kind: self.kind,
            versions: &(),
            subresource,
            manager,
            time: "2026-01-01T00:00:00Z",
            reset,
        }
    }

    fn read(&self, bytes: &[u8]) -> Value {
        let mut object = codec::proto_to_value(self.id, bytes).unwrap();
        object["apiVersion"] = self.api_version.into();
        object["kind"] = self.kind.into();
        object
    }

    fn bytes(&self, object: &Value) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(4096);
        codec::value_to_proto(self.id, object, &mut bytes).unwrap();
        bytes
    }

    /// An update from the stored bytes to the answer.
    fn update(&self, stored: &[u8], manage: bool, change: &dyn Fn(&mut Value)) -> Vec<u8> {
        let live = self.read(stored);
        let mut new = live.clone();
        change(&mut new);
        if manage {
            let reset = Reset::Fields(&[&["spec"]]);
            managed::update(&self.write("kubelet", "status", reset), Some(&live), &mut new);
            managed::keep_times(SchemaCursor::of_type(self.id), &live, &mut new);
        }
        let bytes = self.bytes(&new);
        let mut answer = Vec::with_capacity(8192);
        codec::proto_to_json(
            self.id,
            &bytes,
            Some((self.api_version, self.kind)),
            Some(7),
            &mut answer,
        )
        .unwrap();
        answer
    }
}

/// Time on a processor, which other work on the machine does not change.
fn processor_time() -> Duration {
    let text = std::fs::read_to_string("/proc/self/schedstat").unwrap();
    Duration::from_nanos(text.split(' ').next().unwrap().parse().unwrap())
}

/// The median of a few batches, for one round.
fn time(mut round: impl FnMut()) -> Duration {
    let mut batches: Vec<Duration> = (0..BATCHES)
        .map(|_| {
            let start = processor_time();
            (0..ROUNDS).for_each(|_| round());
            (processor_time() - start) / ROUNDS
        })
        .collect();
    batches.sort();
    batches[BATCHES / 2]
}

fn measure(kind: &Kind, object: &Value, status: &Value, change: &dyn Fn(&mut Value)) {
    let mut plain = object.clone();
    plain["status"] = status.clone();
    meta::set(&mut plain, "uid", "11111111-2222-3333-4444-555555555555");
    let without = kind.bytes(&plain);

    let mut managed = object.clone();
    managed::update(
        &kind.write("kube-controller-manager", "", Reset::Fields(&[&["status"]])),
        None,
        &mut managed,
    );
    meta::set(&mut managed, "uid", "11111111-2222-3333-4444-555555555555");
    let mut next = managed.clone();
    next["status"] = status.clone();
    managed::update(
        &kind.write("kubelet", "status", Reset::Fields(&[&["spec"]])),
        Some(&managed),
        &mut next,
    );
    let mut last = next.clone();
    last["metadata"]["annotations"]["team.example.com/owner"] = json!("web");
    managed::update(
        &kind.write("kubectl-annotate", "", Reset::Fields(&[&["status"]])),
        Some(&next),
        &mut last,
    );
    assert_eq!(last["metadata"]["managedFields"].as_array().unwrap().len(), 3);
    let with = kind.bytes(&last);

    let base = time(|| drop(black_box(kind.update(&without, false, change))));
    let all = time(|| drop(black_box(kind.update(&with, true, change))));
    let live = kind.read(&with);
    let only = time(|| {
        let mut new = live.clone();
        change(&mut new);
        managed::update(
            &kind.write("kubelet", "status", Reset::Fields(&[&["spec"]])),
            Some(&live),
            &mut new,
        );
        drop(black_box(new));
    });
    let copy = time(|| {
        let mut new = live.clone();
        change(&mut new);
        drop(black_box(new));
    });
    println!(
        "{}: {} and {} bytes; without entries {base:.1?}, with {all:.1?} ({:.2}x), of which ownership {:.1?}",
        kind.kind,
        without.len(),
        with.len(),
        all.as_secs_f64() / base.as_secs_f64(),
        only.saturating_sub(copy),
    );
}

fn main() {
    let template = json!({
        "metadata": {"labels": {"app": "web", "pod-template-hash": "6d4b75cb6d"}, "annotations": {"prometheus.io/scrape": "true"}},
        "spec": {
            "containers": [{
                "name": "web", "image": "registry.example.com/web:1.2.3", "imagePullPolicy": "IfNotPresent",
                "ports": [{"name": "http", "containerPort": 8080, "protocol": "TCP"}, {"name": "metrics", "containerPort": 9090, "protocol": "TCP"}],
                "env": [{"name": "MODE", "value": "production"}, {"name": "POD_IP", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "status.podIP"}}}],
                "resources": {"limits": {"cpu": "500m", "memory": "256Mi"}, "requests": {"cpu": "100m", "memory": "128Mi"}},
                "volumeMounts": [{"name": "config", "mountPath": "/etc/web"}, {"name": "kube-api-access-x7k2p", "readOnly": true, "mountPath": "/var/run/secrets/kubernetes.io/serviceaccount"}],
                "livenessProbe": {"httpGet": {"path": "/healthz", "port": 8080, "scheme": "HTTP"}, "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3},
                "readinessProbe": {"httpGet": {"path": "/ready", "port": 8080, "scheme": "HTTP"}, "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3},
                "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File"
            }],
            "volumes": [{"name": "config", "configMap": {"name": "web", "defaultMode": 420}},
                {"name": "kube-api-access-x7k2p", "projected": {"defaultMode": 420, "sources": [
                    {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
                    {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}}]}}],
            "restartPolicy": "Always", "terminationGracePeriodSeconds": 30, "dnsPolicy": "ClusterFirst",
            "serviceAccountName": "default", "serviceAccount": "default", "schedulerName": "default-scheduler", "securityContext": {},
            "tolerations": [{"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}]
        }
    });
    let condition = |kind: &str, status: &str| json!({"type": kind, "status": status, "lastTransitionTime": "2026-01-01T00:00:00Z"});
    let id = |group: &str, kind: &str| resources::type_of(group, "v1", kind).unwrap();

    let mut pod = template.clone();
    meta::set(&mut pod, "name", "web-6d4b75cb6d-x2x9z");
    meta::set(&mut pod, "namespace", "default");
    meta::set(
        &mut pod,
        "ownerReferences",
        json!([{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-6d4b75cb6d", "uid": "1", "controller": true, "blockOwnerDeletion": true}]),
    );
    pod["spec"]["nodeName"] = "node-1".into();
    let status = json!({
        "phase": "Running", "hostIP": "10.0.0.1", "podIP": "10.1.0.7", "podIPs": [{"ip": "10.1.0.7"}], "hostIPs": [{"ip": "10.0.0.1"}],
        "startTime": "2026-01-01T00:00:00Z", "qosClass": "Burstable",
        "conditions": [condition("PodReadyToStartContainers", "True"), condition("Initialized", "True"), condition("Ready", "True"),
            condition("ContainersReady", "True"), condition("PodScheduled", "True")],
        "containerStatuses": [{"name": "web", "image": "registry.example.com/web:1.2.3", "imageID": "sha256:1", "containerID": "containerd://1",
            "ready": true, "started": true, "restartCount": 0, "lastState": {}, "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}}}]
    });
    let kind = Kind {
        id: id("", "Pod"),
        api_version: "v1",
        kind: "Pod",
    };
    measure(&kind, &pod, &status, &|pod| {
        pod["status"]["conditions"][2]["status"] = "False".into();
        pod["status"]["containerStatuses"][0]["ready"] = false.into();
        pod["status"]["containerStatuses"][0]["restartCount"] = 1.into();
    });

    let deployment = json!({
        "metadata": {"name": "web", "namespace": "default", "labels": {"app": "web"}, "annotations": {"deployment.kubernetes.io/revision": "1"}},
        "spec": {"replicas": 3, "revisionHistoryLimit": 10, "progressDeadlineSeconds": 600, "selector": {"matchLabels": {"app": "web"}},
            "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}, "template": template}
    });
    let status = json!({"observedGeneration": 1, "replicas": 3, "updatedReplicas": 3, "readyReplicas": 3, "availableReplicas": 3,
        "conditions": [condition("Available", "True"), condition("Progressing", "True")]});
    let kind = Kind {
        id: id("apps", "Deployment"),
        api_version: "apps/v1",
        kind: "Deployment",
    };
    measure(&kind, &deployment, &status, &|deployment| {
        deployment["status"]["readyReplicas"] = 2.into();
        deployment["status"]["availableReplicas"] = 2.into();
    });
}
