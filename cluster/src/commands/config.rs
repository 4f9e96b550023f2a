//! `keelson config`: every setting in force, and where it came from.

use super::{NameArgs, Output};
use crate::operations::options::check_restart;
use crate::operations::up::plan;
use crate::state::State;
use crate::state::config::setting::{self, Scope};
use crate::state::config::{CommandLine, Config};
use crate::state::data::survey;
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_stdx::failure::Result;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct ConfigArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Check this configuration file instead of the machine's own
    #[arg(long, value_name = "FILE", value_parser = |text: &str| std::path::absolute(text))]
    config: Option<PathBuf>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

#[derive(Serialize)]
struct Row {
    value: Value,
    source: String,
    /// What the files would make of it at the next start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pending: Option<Value>,
}

/// The state after the next start. A machine that has yet to join does not know its cluster's settings.
fn next_state(layout: &Layout, known: Option<&State>, config: &mut Config) -> Result<State> {
    let mut state = plan::state(known, config, true)?;
    config.notes.extend(plan::settings(layout, &state)?.1);
    if known.is_some() && survey::has_run(layout) {
        check_restart(layout, &state)?;
    }
    (state.role, state.joined) = (config.role, config.joins.clone().or(state.joined));
    state.kubeconfig = known
        .filter(|_| config.settings.kubeconfig.is_none())
        .map_or(state.kubeconfig, |known| known.kubeconfig.clone());
    Ok(state)
}

fn format(value: &Value) -> String {
    let text = match value {
        Value::Array(items) => Vec::from_iter(items.iter().map(format)).join(", "),
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    };
    if text.is_empty() { "-".into() } else { text }
}

/// It changes nothing, and fails if the next start would refuse the files.
pub fn run(args: &ConfigArgs) -> Result<()> {
    crate::host::preflight::root()?;
    let layout = Layout::new(&args.name.name)?;
    let known = State::load_or_copy(&layout);
    let config = Config::resolve(
        &layout,
        known.as_ref(),
        &CommandLine::for_file(args.config.clone()),
        Default::default(),
    );
    let next = config.and_then(|mut config| Ok((next_state(&layout, known.as_ref(), &mut config)?, config)));
    let Some(state) = known.as_ref().or(next.as_ref().ok().map(|(state, _)| state)) else {
        return next.map(drop);
    };

    let wanted = next
        .as_ref()
        .ok()
        .and_then(|(_, config)| config.settings.data_dir.clone());
    let data_dir = layout
        .data
        .canonicalize()
        .ok()
        .or(wanted)
        .unwrap_or(layout.data.clone());
    let values = |state: &State| {
        let mut values = setting::values(state);
        values.insert("data-dir", data_dir.to_string_lossy().into());
        values
    };
    let now = values(state);
    let later = next.as_ref().map(|(state, _)| values(state)).unwrap_or_default();
    let defaults = values(&State::default());
    let mut rows = BTreeMap::new();
    for setting in setting::all().filter(|setting| state.is_master() || setting.scope != Scope::ControlPlane) {
        let key = setting.key;
        let value = &now[key];
        let shown = |value: &Value| setting.without_secrets(value);
        let source = match state.origins.get(key) {
            // Its flag only chose the first value.
            Some(_) if key == "kubernetes" && known.is_some() => "the cluster",
            Some(origin) => &origin.describe(),
            None if defaults[key] == *value || known.is_none() => "default",
            None if setting.scope == Scope::Cluster => "the cluster",
            None => "remembered",
        };
        rows.insert(
            key,
            Row {
                value: shown(value),
                source: source.into(),
                pending: later.get(key).filter(|later| *later != value).map(shown),
            },
        );
    }
    if let Output::Json = args.output {
        println!("{:#}", json!(rows));
        return next.map(drop);
    }
    println!("{:<35}{:<32} SOURCE", "KEY", "VALUE");
    for (key, Row { value, source, pending }) in rows {
        let pending = pending
            .map(|value| format!(" (after `keelson restart`: {})", format(&value)))
            .unwrap_or_default();
        println!("{key:<35}{:<32} {source}{pending}", format(&value));
    }
    if known.is_none() {
        println!("There is no cluster here yet: this is what `keelson up` would use.");
    }
    next.map(|(_, config)| config.notes.iter().for_each(|line| println!("{line}")))
}
