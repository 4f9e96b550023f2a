//! Computes the state that the settings describe, and checks it before anything is changed.

use crate::operations::options::{ComponentOptions, kubelet};
use crate::state::State;
use crate::state::config::Config;
use crate::state::config::hints;
use crate::state::config::setting::Stage;
use crate::state::layout::Layout;
use crate::state::token::Token;
use keelson_stdx::failure::{Context, Failure, Result};
use sha2::Digest;
use std::path::{Path, PathBuf};

/// Returns the machine's state with these settings. Without a `known` state, it is that of a new cluster.
pub fn state(known: Option<&State>, config: &Config, is_service: bool) -> Result<State> {
    let settings = &config.settings;
    let state = match known {
        Some(known) => known.with_settings(settings),
        None => State::choose(settings),
    };
    let state = state.map_err(|failure| hints::with_source(failure, &config.origins))?;
    check_kubernetes_version(&state, config, is_service)?;
    complete(state, config, is_service)
}

/// Refuses a typed `--kubernetes` that the cluster does not have. A file or a service may still name the version with which
/// the cluster was created, and must keep starting it.
fn check_kubernetes_version(state: &State, config: &Config, is_service: bool) -> Result<()> {
    let current = state.cluster.kubernetes();
    let Some(wanted) = config.settings.kubernetes.filter(|wanted| *wanted != current) else {
        return Ok(());
    };
    let remedy = format!(
        "this cluster speaks {current}; to change that, run `keelson upgrade --kubernetes {wanted}` on a control-plane node"
    );
    let is_in_file = config
        .origins
        .get("kubernetes")
        .is_some_and(|origin| origin.in_files.is_some());
    if !is_in_file && !is_service {
        return Err(Failure::new(format!("--kubernetes {wanted}: {remedy}")));
    }
    keelson_print::println!("  the setting kubernetes has no effect: {remedy}");
    Ok(())
}

/// Adds the settings of a control-plane node, which a worker refuses, and records where all settings came from.
pub fn complete(mut state: State, config: &Config, is_service: bool) -> Result<State> {
    let settings = &config.settings;
    if state.is_master() {
        crate::host::kubeconfig::targets::choose(&mut state, settings.kubeconfig.as_deref(), is_service)?;
        // A token of `keelson token create` is not stored: it has served for the join, and it expires.
        state.token = settings
            .token
            .clone()
            .unwrap_or(state.token)
            .filter(|text| Token::parse(text.expose()).is_err());
    }
    settings.check_role(Stage::ControlPlane, &state)?;
    settings.store(Stage::ControlPlane, &mut state);
    state.config.clone_from(&config.file);
    state.origins.clone_from(&config.origins);
    if !is_service {
        crate::operations::backup::s3::remember_keys(&mut state, |name| std::env::var(name).ok());
    }
    Ok(state)
}

fn check(layout: &Layout, state: &State) -> Result<()> {
    crate::state::data::place::check_folders(layout, state)?;
    crate::operations::backup::s3::check(state)?;
    crate::operations::join::preset::check(state)?;
    crate::host::kubeconfig::targets::group(state)?;
    let refuse = |why: &str| Err(Failure::new(why));
    if state.cluster.has_wireguard() && !keelson_pod_network::wireguard::is_supported() {
        return refuse("the cluster encrypts pod traffic, and this kernel has no WireGuard (CONFIG_WIREGUARD)");
    }
    if state.bound_ip().is_some_and(|ip| ip.is_loopback()) {
        return refuse("--bind-address: pods could not reach the API on loopback; use the node's private address");
    }
    match state.cluster.options.virtual_ip.filter(|_| state.is_master()) {
        Some(_) if state.bound_ip().is_some() => {
            refuse("--bind-address would keep the API from --virtual-ip: remove one of them")
        }
        Some(ip) if state.node_ips.contains(&ip) => refuse("--virtual-ip must be an address that no machine has"),
        _ => Ok(()),
    }
}

/// Returns a note if WireGuard cannot get its port, which is also the usual one of a machine's own VPN.
fn wireguard_port_note(state: &State) -> Option<String> {
    let port = state.cluster.wireguard_port();
    (state.cluster.has_wireguard() && keelson_pod_network::wireguard::is_port_taken(port)).then(|| {
        format!(
            "UDP port {port} is taken, so pods cannot reach other nodes through WireGuard: give the cluster another with \
             `keelson up --wireguard-port PORT` on a control-plane node, or move this machine's own VPN"
        )
    })
}

/// Returns the components' options, and notes for the user on what takes effect and what does not.
pub fn settings(layout: &Layout, state: &State) -> Result<(ComponentOptions, Vec<String>)> {
    let with_source = |failure| hints::with_source(failure, &state.origins);
    check(layout, state).map_err(with_source)?;
    let mut lines = Vec::new();
    if !state.apiserver_args.is_empty() {
        lines.push(format!(
            "flags of the API server: {}",
            crate::state::config::arguments::shown(&state.apiserver_args)
        ));
    }
    if let Some(file) = &state.kubelet_config {
        lines.push(format!("configuration of the kubelet: {}", file.display()));
    }
    if let Some(path) = &state.image_credential_provider_config {
        lines.push(format!("image credential providers: {}", path.display()));
    }
    lines.extend(wireguard_port_note(state));
    lines.extend(crate::host::k3s_files::notes("/".as_ref(), layout, state));
    let options = ComponentOptions::new(layout, state, &mut lines).map_err(with_source)?;
    Ok((options, lines))
}

/// Returns a hash of everything that the process reads only at its start: the state, and the files that it names.
fn digest(layout: &Layout, state: &State) -> Result<String> {
    let settings = State {
        kubeconfig: None,
        user_kubeconfig: None,
        config: None,
        origins: Default::default(),
        ..state.clone()
    };
    let mut hash = sha2::Sha256::new_with_prefix(serde_json::to_vec(&settings).context(|| "encode the settings")?);
    let of_api = state
        .apiserver_args
        .iter()
        .filter_map(|arg| crate::operations::backup::input_file(arg));
    let of_others = state
        .node
        .kubelet_arg
        .iter()
        .chain(&state.master.kube_scheduler_arg)
        .filter_map(|arg| arg.strip_prefix("config="));
    let files = of_api
        .map(|(_, path)| path)
        .chain(state.kubelet_config.as_deref())
        .chain(of_others.map(Path::new));
    hash.update(crate::host::containerd::Setup::sources(layout, state));
    for file in files.filter(|file| Path::is_file(file)) {
        hash.update(std::fs::read(file).unwrap_or_default());
    }
    for provider in kubelet::credential_providers(state).unwrap_or_default() {
        hash.update(serde_json::to_vec(&provider).context(|| "encode the settings")?);
    }
    Ok(hex::encode(hash.finalize()))
}

fn digest_file(layout: &Layout) -> PathBuf {
    layout.run.join("settings.sha256")
}

/// Records which settings the process runs with.
pub fn record(layout: &Layout, state: &State) -> Result<()> {
    keelson_stdx::atomic::write_private(&digest_file(layout), digest(layout, state)?.as_bytes())
}

/// Returns whether the running process, whose state file says `known`, has the settings `wanted`.
pub fn is_in_effect(layout: &Layout, known: &State, wanted: &State) -> Result<bool> {
    // A process of an earlier version has recorded nothing.
    let running = std::fs::read_to_string(digest_file(layout)).map_or_else(|_| digest(layout, known), Ok)?;
    Ok(running == digest(layout, wanted)?)
}
