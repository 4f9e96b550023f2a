//! The whole server over the embedded store, through the in-memory transport, through TLS, with the real
//! kubectl, and beside the real kube-apiserver.
#![allow(clippy::unwrap_used, clippy::print_stderr)]

mod admission;
mod admission_freshness;
mod admission_manifests;
mod aggregated;
mod alike;
mod allocation;
mod audit;
mod authentication;
mod authorization;
mod batch_shares;
mod batches;
mod beside_stock;
mod cel;
mod chosen;
mod compression;
mod connections;
mod constrained_impersonation;
mod costs;
mod custom;
mod definitions;
mod details;
mod dynamic_admission;
mod egress;
mod encryption;
mod events;
mod evictions;
mod extension;
mod external_signer;
mod fairness;
mod filters;
mod forms;
#[allow(dead_code, reason = "other test programs use the rest")]
#[path = "../../../kvstore/server/tests/common/free.rs"]
mod free;
mod generated;
mod harness;
mod https;
mod identity_mocks;
mod insight;
mod kms_plugin;
mod kubectl;
mod lagging_storage;
mod lifecycle;
mod lists;
mod long_lists;
mod masters;
mod metrics;
mod nodes;
mod optional_plugins;
mod owners;
mod peer;
mod pod_security;
mod pointer;
mod policies;
mod quiet_nodes;
mod quotas;
mod raw;
mod reconnecting_nodes;
mod resource_metrics;
mod rules;
mod scope;
mod scripts;
mod shortcuts;
mod sign_in;
mod signers;
mod steps;
mod storage;
mod storm;
mod tls;
mod unreadable;
mod versions;
mod webhook_server;
mod webhooks;
mod websocket;
mod workers;
mod writes;

use serde_json::{Value, json};

/// Returns whether the tests run as a part of `cluster/test.sh --all`, where they try more of their cases.
fn is_full_run() -> bool {
    std::env::var("KEELSON_TEST_ALL").is_ok_and(|value| value == "1")
}

/// `spec` of a small valid Pod.
fn pod(name: &str, labels: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "labels": labels},
        "spec": {"containers": [{"name": "c", "image": "busybox"}]},
    })
}

/// An object of the core group that has only a name.
fn named(kind: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}})
}

/// The definition of a kind of `example.com/v1`.
fn definition_of(kind: &str, scope: &str, schema: Value) -> Value {
    let plural = format!("{}s", kind.to_lowercase());
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.example.com")},
        "spec": {
            "group": "example.com", "scope": scope, "names": {"plural": plural, "kind": kind},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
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

const NAMESPACES: &str = "/api/v1/namespaces";
const ACCOUNTS: &str = "/api/v1/namespaces/default/serviceaccounts";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const PODS: &str = "/api/v1/namespaces/default/pods";
const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
