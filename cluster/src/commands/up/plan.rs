//! The state that a command line asks for, checked before anything is changed.

use crate::commands::UpArgs;
use crate::components::{Settings, apiserver_options, kubelet_options};
use crate::state::State;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use sha2::Digest;
use std::path::{Path, PathBuf};

/// The machine's state after the flags. Without a `known` one it is that of a new cluster.
pub fn state(known: Option<&State>, args: &UpArgs) -> Result<State> {
    let mut state = match known {
        Some(known) => known.with_flags(&args.cluster, &args.machine)?,
        None => State::choose(&args.cluster, &args.machine)?,
    };
    if state.is_master() {
        crate::host::kubeconfig::targets::choose(&mut state, args.kubeconfig.as_deref(), args.foreground)?;
    } else if !args.kube_apiserver_arg.is_empty() {
        return Err(Failure::new("--kube-apiserver-arg: a worker runs no API server"));
    } else if args.snapshots != Default::default() {
        return Err(Failure::new("a worker has no datastore to take snapshots of"));
    } else if args.quota_backend_bytes.is_some() {
        return Err(Failure::new("--quota-backend-bytes: a worker runs no datastore"));
    }
    state.snapshots = args.snapshots.or(state.snapshots);
    state.quota_bytes = args
        .quota_backend_bytes
        .or(state.quota_bytes)
        .filter(|bytes| *bytes > 0);
    state.apiserver_args = apiserver_options::merge(&state.apiserver_args, &args.kube_apiserver_arg);
    Ok(state)
}

/// The components' options, and lines that tell the user what is in force and what has no effect.
pub fn settings(layout: &Layout, state: &State) -> Result<(Settings, Vec<String>)> {
    let api = apiserver_options::options(layout, state);
    let (api, of_api) = api.map_err(|error| apiserver_options::explain(error, state))?;
    let (kubelet, of_kubelet) = crate::components::kubelet_options::options(layout, state)?;
    let mut lines = Vec::new();
    if !state.apiserver_args.is_empty() {
        lines.push(format!("flags of the API server: {}", state.apiserver_args.join(" ")));
    }
    if let Some(file) = &state.kubelet_config {
        lines.push(format!("configuration of the kubelet: {}", file.display()));
    }
    if let Some(path) = &state.image_credential_provider_config {
        lines.push(format!("image credential providers: {}", path.display()));
    }
    lines.extend(of_api.into_iter().chain(of_kubelet));
    Ok((Settings { api, kubelet }, lines))
}

/// Stands for all that the process reads once: the state, and the files that it names.
fn digest(state: &State) -> Result<String> {
    let settings = State {
        kubeconfig: None,
        user_kubeconfig: None,
        ..state.clone()
    };
    let mut hash = sha2::Sha256::new_with_prefix(serde_json::to_vec(&settings).context(|| "encode the settings")?);
    let of_api = state
        .apiserver_args
        .iter()
        .filter_map(|arg| crate::commands::backup::input_file(arg));
    let files = of_api.map(|(_, path)| path).chain(state.kubelet_config.as_deref());
    for file in files.filter(|file| Path::is_file(file)) {
        hash.update(std::fs::read(file).unwrap_or_default());
    }
    for provider in kubelet_options::credential_providers(state).unwrap_or_default() {
        hash.update(serde_json::to_vec(&provider).context(|| "encode the settings")?);
    }
    Ok(hex::encode(hash.finalize()))
}

fn digest_file(layout: &Layout) -> PathBuf {
    layout.run.join("settings.sha256")
}

/// Notes what the process runs with.
pub fn record(layout: &Layout, state: &State) -> Result<()> {
    keelson_stdx::atomic::write_private(&digest_file(layout), digest(state)?.as_bytes())
}

/// Whether the running process, whose state file says `known`, has the settings `wanted`.
pub fn is_in_force(layout: &Layout, known: &State, wanted: &State) -> Result<bool> {
    // A process of an earlier version has noted nothing.
    let running = std::fs::read_to_string(digest_file(layout)).map_or_else(|_| digest(known), Ok)?;
    Ok(running == digest(wanted)?)
}
