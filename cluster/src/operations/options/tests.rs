//! Tests the check that precedes a restart.

use super::check_restart;
use crate::operations::backup::input_file;
use crate::state::layout::Layout;
use crate::state::{State, pki};
use clap::Args;
use keelson_standalone::apiserver::ApiserverArgs;
use std::fs;
use std::path::Path;

fn control_plane_node(directory: &Path) -> (Layout, State) {
    let layout = Layout::at(directory);
    let state = br#"{"apiPort": 1, "etcdPort": 2, "kubeletPort": 3, "podCidr": "10.244.0.0/16",
        "serviceCidr": "10.96.0.0/16", "nodeName": "n", "nodeIp": "192.0.2.1", "kubeconfig": "/k"}"#;
    let mut state = State::parse(state).unwrap();
    state.node_cidrs = state.cluster.first_node_cidrs();
    state.console = true;
    fs::create_dir_all(layout.pki()).unwrap();
    pki::prepare(&layout, &state).unwrap();
    (layout, state)
}

#[test]
fn an_invalid_file_of_any_api_server_flag_prevents_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (layout, mut state) = control_plane_node(directory.path());
    let path = |name: &str| directory.path().join(name).display().to_string();
    fs::write(path("invalid"), "{\"").unwrap();
    fs::write(
        path("policy"),
        "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}",
    )
    .unwrap();
    let audit_policy = format!("audit-policy-file={}", path("policy"));

    let mut refusals = 0;
    let command = ApiserverArgs::augment_args(clap::Command::new("kube-apiserver"));
    let supported = command.get_arguments().filter(|argument| !argument.is_hide_set());
    for flag in supported.filter_map(clap::Arg::get_long) {
        let companions: &[&str] = match flag {
            // Its value is no file, in spite of its name.
            "runtime-config" => continue,
            "audit-webhook-config-file" => &[&audit_policy],
            "authorization-webhook-config-file" => &["authorization-mode=Node,RBAC,Webhook"],
            _ if flag.contains("oidc") => &["oidc-issuer-url=https://127.0.0.1:9", "oidc-client-id=client"],
            _ => &[],
        };
        let files: &[&str] = match flag {
            // Any text is a secret, and text between keys is ignored.
            "console-oidc-client-secret-file" | "service-account-key-file" => &["missing"],
            _ => &["missing", "invalid"],
        };
        for file in files.iter().copied().map(path) {
            let argument = format!("{flag}={file}");
            if input_file(&argument).is_none() {
                continue;
            }
            state.apiserver_args = companions.iter().map(ToString::to_string).chain([argument]).collect();
            let message = check_restart(&layout, &state).expect_err(flag).to_string();
            let reason = message.split("(flags of the API server").next().unwrap();
            if !reason.contains("`keelson up` owns") {
                assert!(reason.contains(&file), "{flag}: {reason}");
                refusals += 1;
            }
        }
    }
    assert!(refusals >= 26, "{refusals}");

    state.apiserver_args = vec![audit_policy, format!("audit-log-path={}", path("audit.log"))];
    check_restart(&layout, &state).unwrap();
    assert!(!fs::exists(path("audit.log")).unwrap());
    fs::create_dir(path("audit.log")).unwrap();
    let message = check_restart(&layout, &state).unwrap_err().to_string();
    assert!(message.contains("open the audit log"), "{message}");
}

#[test]
fn a_value_that_prevents_a_restart_names_its_file() {
    let directory = tempfile::tempdir().unwrap();
    let (layout, mut state) = control_plane_node(directory.path());
    state.apiserver_args = vec!["max-requests-inflight=many".to_owned()];
    let origin = crate::state::config::Origin {
        source: "/etc/keelson/config.yaml".to_owned(),
        ..Default::default()
    };
    state.origins.insert("kube-apiserver-arg".to_owned(), origin);
    let message = check_restart(&layout, &state).unwrap_err().to_string();
    assert!(message.contains("is set in /etc/keelson/config.yaml"), "{message}");
}

#[test]
fn an_authorization_configuration_without_node_or_rbac_gets_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let (layout, mut state) = control_plane_node(directory.path());
    let path = directory.path().join("authorization.yaml");
    state.apiserver_args = vec![format!("authorization-config={}", path.display())];
    for (authorizers, expected_warnings) in [
        ("{type: Node}, {type: RBAC}", 0),
        ("{type: AlwaysAllow}", 0),
        ("{type: Node}", 1),
        ("{type: RBAC}", 1),
    ] {
        fs::write(&path, format!("authorizers: [{authorizers}]")).unwrap();
        let (_, warnings) = super::apiserver::options(&layout, &state).unwrap();
        assert_eq!(warnings.len(), expected_warnings, "{authorizers}: {warnings:?}");
    }
}

#[test]
fn a_file_that_a_start_creates_does_not_prevent_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (layout, mut state) = control_plane_node(directory.path());
    state.cluster.options.secrets_encryption = true;
    for entry in fs::read_dir(layout.pki()).unwrap().map(Result::unwrap) {
        if !pki::SHARED_FILES.iter().any(|name| entry.file_name() == *name) {
            fs::write(entry.path(), "").unwrap();
        }
    }
    check_restart(&layout, &state).unwrap();
}

#[test]
fn the_value_cache_is_small_unless_an_etcd_arg_sizes_it() {
    let directory = tempfile::tempdir().unwrap();
    let (_, mut state) = control_plane_node(directory.path());
    let cache_bytes = |state: &_| super::datastore::tuning(state).unwrap().value_cache_bytes;
    assert_eq!(cache_bytes(&state), Some(1 << 20));
    for bytes in [0, 64 << 20] {
        state.master.etcd_arg = vec![format!("value-cache-bytes={bytes}")];
        assert_eq!(cache_bytes(&state), Some(bytes));
    }
    state.master.etcd_arg = vec!["value-cache-bytes=-1".into()];
    assert_eq!(cache_bytes(&state), keelson_kvstore_cli::value_cache_limit_bytes(-1));
    for wrong in ["-2", "64Mi", ""] {
        state.master.etcd_arg = vec![format!("value-cache-bytes={wrong}")];
        let error = super::datastore::tuning(&state).map(drop).unwrap_err().to_string();
        assert!(error.contains("without a unit"), "{error}");
    }
}

#[test]
fn an_etcd_arg_sets_the_serving_threads() {
    let directory = tempfile::tempdir().unwrap();
    let (_, mut state) = control_plane_node(directory.path());
    assert_eq!(super::datastore::tuning(&state).unwrap().serving_threads, 0);
    state.master.etcd_arg = vec!["serving-threads=3".into()];
    assert_eq!(super::datastore::tuning(&state).unwrap().serving_threads, 3);
    for wrong in ["auto", "257"] {
        state.master.etcd_arg = vec![format!("serving-threads={wrong}")];
        let error = super::datastore::tuning(&state).map(drop).unwrap_err().to_string();
        assert!(error.contains("give a number up to 256"), "{error}");
    }
}
