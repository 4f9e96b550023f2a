//! The whole server over the embedded store, through the in-memory transport, through TLS, with the real
//! kubectl, and beside the real kube-apiserver.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod admission;
mod aggregated;
mod alike;
mod allocation;
mod audit;
mod authentication;
mod authorization;
mod beside_stock;
mod cel;
mod chosen;
mod connections;
mod costs;
mod custom;
mod definitions;
mod dynamic_admission;
mod encryption;
mod events;
mod evictions;
mod extension;
mod fairness;
mod filters;
mod forms;
mod generated;
mod harness;
mod identity_mocks;
mod kms_plugin;
mod kubectl;
mod lifecycle;
mod lists;
mod masters;
mod metrics;
mod nodes;
mod owners;
mod peer;
mod pod_security;
mod pointer;
mod policies;
mod quotas;
mod raw;
mod resource_metrics;
mod rules;
mod scope;
mod scripts;
mod steps;
mod storage;
mod storm;
mod tls;
mod unreadable;
mod webhook_server;
mod webhooks;
mod websocket;
mod workers;
mod writes;

use serde_json::{Value, json};

/// `spec` of a small valid Pod.
fn pod(name: &str, labels: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "labels": labels},
        "spec": {"containers": [{"name": "c", "image": "busybox"}]},
    })
}

fn config_map(name: &str, data: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data})
}

fn deployment(name: &str, replicas: i64) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "c", "image": "busybox"}]},
            },
        },
    })
}

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const PODS: &str = "/api/v1/namespaces/default/pods";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
