//! Prints what an import would do, and refuses one that would lose something.

use super::keys::ImportedKeys;
use super::report::ImportReport;
use crate::host::standard_node::directories::kubelet_directory_obstacle;
use crate::state::comma_separated;
use crate::state::config::arguments::{name_of, shown};
use crate::state::config::{Config, Settings};
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::{Failure, Result};

const EXAMPLES_MAX: usize = 20;

/// Prints what carries over and what needs manual work. `node` is this machine's name.
pub fn print(layout: &Layout, report: &mut ImportReport, keys: &ImportedKeys, settings: &Settings, node: &str) {
    println!("These objects carry over, with their uids:");
    report
        .counts
        .iter()
        .for_each(|(resource, count)| println!("  {count:>7}  {resource}"));
    println!(
        "\nSo do kubeconfigs and ServiceAccount tokens, by the keys in {}, and these settings:",
        keys.dir.display()
    );
    for (key, value) in [
        ("kubernetes", settings.kubernetes.map(String::from).unwrap_or_default()),
        (
            "cluster-cidr",
            comma_separated(settings.cluster_cidr.as_deref().unwrap_or_default()),
        ),
        (
            "service-cidr",
            comma_separated(settings.service_cidr.as_deref().unwrap_or_default()),
        ),
        (
            "cluster-domain",
            settings.cluster_domain.clone().flatten().unwrap_or_default(),
        ),
        ("tls-san", settings.tls_san.clone().unwrap_or_default().join(",")),
    ]
    .iter()
    .filter(|(_, value)| !value.is_empty())
    {
        println!("  {key}: {value}");
    }
    println!(
        "This machine {} Node {node:?}.",
        if report.nodes.contains_key(node) {
            "takes over"
        } else {
            "becomes the new"
        }
    );
    for name in report.nodes.clone().into_keys().filter(|name| name != node) {
        report.advise(
            "join these machines under their names, or delete their Nodes; after five minutes their pods move",
            name,
        );
    }
    println!("\nThis needs a hand:\n  - images are pulled again, and containers start again");
    let api_flags = settings.kube_apiserver_arg.as_deref().unwrap_or_default();
    let settings = if keys.is_k3s {
        "copy config.yaml and registries.yaml to /etc/keelson"
    } else {
        "pass your own, a service-account-issuer too, with --kube-apiserver-arg and its like"
    };
    println!("  - the components' flags do not carry over: {settings}");
    for (setting, flag) in &report.kubeadm_flags {
        println!("      --{setting} {}", shown(std::slice::from_ref(flag)).escape_debug());
    }
    let is_about_anonymous = |flag: &String| ["anonymous-auth", "authentication-config"].contains(&name_of(flag));
    if keys.is_k3s && !api_flags.iter().any(is_about_anonymous) {
        println!(
            "  - k3s refuses anonymous requests, and Keelson serves them, because a join needs that: they can read \
             /version, the health checks, cluster-info, and what you have bound to system:unauthenticated"
        );
    }
    if let Some(obstacle) = kubelet_directory_obstacle(layout) {
        println!("  - {}", obstacle.message);
    }
    for (advice, subjects) in &report.advice {
        println!("  - {advice}");
        subjects
            .iter()
            .take(EXAMPLES_MAX)
            .for_each(|subject| println!("      {}", subject.escape_debug()));
        if subjects.len() > EXAMPLES_MAX {
            println!("      and {} more", subjects.len() - EXAMPLES_MAX);
        }
    }
}

/// Fails if credentials or Secrets would be lost.
pub fn check(report: &ImportReport, keys: &ImportedKeys, config: &Config) -> Result<()> {
    if report
        .root_ca
        .as_ref()
        .is_some_and(|bundle| !bundle.is_empty() && !keys.is_in(bundle))
    {
        return Err(Failure::new(format!(
            "the CA in {} is not that of this datastore: pass the right --pki",
            keys.dir.display()
        )));
    }
    let file = config
        .settings
        .kube_apiserver_arg
        .iter()
        .flatten()
        .find_map(|arg| arg.strip_prefix("encryption-provider-config="));
    let providers = file.map_or_else(
        || Ok(comma_separated(&keys.providers)),
        |file| crate::state::config::read_text(file.as_ref()),
    )?;
    match report
        .encryption
        .iter()
        .find(|used| !providers.contains(used.rsplit(':').next().unwrap_or_default()))
    {
        Some(used) => Err(Failure::new(format!(
            "objects are encrypted with {used}: pass the old cluster's file with `--kube-apiserver-arg encryption-provider-config=FILE`"
        ))),
        None => Ok(()),
    }
}
