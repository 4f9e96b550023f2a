//! The objects that the load is about, as the programs send them that have them in a real cluster.

use crate::client::{Client, Method, Request};
use serde_json::{Value, json};
use std::io;

/// Where the pods are that lists show.
pub const FILLED: &str = "filled";
/// Where pods are created, changed and read.
pub const WORK: &str = "work";
pub const LEASES: &str = "kube-node-lease";
/// An annotation or a time that each write changes, by digits of a fixed number.
pub const TURN: &[u8] = b"\"turn\":\"";
pub const RENEWAL: &[u8] = b"\"renewTime\":\"2026-01-02T03:04:05.";

/// A pod of a Deployment, as its ReplicaSet's controller creates it.
pub fn pod(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": name, "namespace": namespace,
            "labels": {"app": "web", "pod-template-hash": "6d8f4d9c7b", "tier": "front"},
            "annotations": {"turn": "00000000", "prometheus.io/scrape": "true"},
            "ownerReferences": [{
                "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web-6d8f4d9c7b",
                "uid": "9b1f4f0e-52b3-4a52-9a7c-0f4d8f2f6f11", "controller": true, "blockOwnerDeletion": true,
            }],
        },
        "spec": {
            "containers": [{
                "name": "web", "image": "registry.example.com/team/web:1.4.2", "imagePullPolicy": "IfNotPresent",
                "args": ["--listen=:8080", "--log-level=info"],
                "ports": [{"name": "http", "containerPort": 8080, "protocol": "TCP"}],
                "env": [
                    {"name": "POD_NAME", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.name"}}},
                    {"name": "DATABASE_URL", "value": "postgres://database.example.com:5432/web"},
                    {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "web", "key": "token"}}},
                ],
                "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
                "readinessProbe": {
                    "httpGet": {"path": "/healthz", "port": "http", "scheme": "HTTP"},
                    "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3,
                },
                "volumeMounts": [{"name": "config", "mountPath": "/etc/web"}],
                "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File",
            }],
            "volumes": [{"name": "config", "configMap": {"name": "web", "defaultMode": 420}}],
            "restartPolicy": "Always", "terminationGracePeriodSeconds": 30, "dnsPolicy": "ClusterFirst",
            "securityContext": {}, "schedulerName": "default-scheduler",
        },
    })
}

/// A node's Lease, as its kubelet renews it.
pub fn lease(name: &str) -> Value {
    json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {
            "name": name, "namespace": LEASES,
            "ownerReferences": [{
                "apiVersion": "v1", "kind": "Node", "name": name, "uid": "4c7d3c1e-9f53-4d6c-8a55-60d0f9b2f1aa",
            }],
        },
        "spec": {
            "holderIdentity": name, "leaseDurationSeconds": 40, "renewTime": "2026-01-02T03:04:05.000000Z",
        },
    })
}

/// Counts the digits behind a mark up by one.
pub fn advance(object: &mut [u8], mark: &[u8]) {
    let found = object.windows(mark.len()).position(|w| w == mark);
    let digits = found
        .and_then(|at| object.get_mut(at + mark.len()..))
        .unwrap_or_default();
    let end = digits.iter().position(|b| !b.is_ascii_digit()).unwrap_or(0);
    for digit in digits.get_mut(..end).unwrap_or_default().iter_mut().rev() {
        if *digit < b'9' {
            *digit += 1;
            return;
        }
        *digit = b'0';
    }
}

pub fn post(path: &str, object: &Value) -> Request {
    Request::new(Method::Post, path).with(object)
}

pub fn pods(namespace: &str) -> String {
    format!("/api/v1/namespaces/{namespace}/pods")
}

pub fn leases() -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/{LEASES}/leases")
}

/// Creates an object unless it is there.
pub fn ensure(client: &mut Client, path: &str, object: &Value) -> io::Result<()> {
    match client.call(&post(path, object)) {
        Err(e) if !e.to_string().contains("AlreadyExists") => Err(e),
        _ => Ok(()),
    }
}

/// What a cluster's controllers would have made, and a ServiceAccount that may do everything; its token.
pub fn prepare(client: &mut Client) -> io::Result<String> {
    for namespace in [FILLED, WORK, LEASES] {
        let object = json!({"metadata": {"name": namespace}});
        ensure(client, "/api/v1/namespaces", &object)?;
        let accounts = format!("/api/v1/namespaces/{namespace}/serviceaccounts");
        ensure(client, &accounts, &json!({"metadata": {"name": "default"}}))?;
    }
    let accounts = format!("/api/v1/namespaces/{WORK}/serviceaccounts");
    ensure(client, &accounts, &json!({"metadata": {"name": "bench"}}))?;
    let binding = json!({
        "metadata": {"name": "bench"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "namespace": WORK, "name": "bench"}],
    });
    ensure(
        client,
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
        &binding,
    )?;
    let wanted =
        json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"expirationSeconds": 86400}});
    let answer = client.call(&post(&format!("{accounts}/bench/token"), &wanted))?;
    let answer: Value = serde_json::from_slice(&answer)?;
    let token = answer["status"]["token"].as_str();
    token
        .map(str::to_owned)
        .ok_or_else(|| io::Error::other("the server gave no token"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_change_the_object() {
        let mut text = br#"{"turn":"00000099","x":"1"}"#.to_vec();
        advance(&mut text, TURN);
        assert_eq!(text, br#"{"turn":"00000100","x":"1"}"#);
        let mut lease = lease("a").to_string().into_bytes();
        advance(&mut lease, RENEWAL);
        assert!(String::from_utf8_lossy(&lease).contains("03:04:05.000001Z"));
    }
}
