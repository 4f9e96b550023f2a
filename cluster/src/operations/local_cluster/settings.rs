//! Decides which settings of `keelson up` each node of a local cluster gets.

use crate::state::State;
use crate::state::config::setting::{self, Scope};
use crate::state::config::{self, CommandLine, Config, Settings};
use crate::state::layout::Layout;
use keelson_stdx::failure::{Failure, Result};
use serde_json::Value;

/// The settings that describe one real machine, each group with what applies instead.
const REFUSED: [(&str, &str); 5] = [
    (
        "server role",
        "only a whole machine joins a cluster: use `sudo keelson join`",
    ),
    (
        "node-name node-ip node-interface node-external-ip",
        "its nodes have fixed names and addresses",
    ),
    (
        "container-runtime-endpoint",
        "each of its nodes runs a containerd of its own",
    ),
    ("bind-address advertise-address", "use --publish to open a port"),
    (
        "data-dir",
        "its data is in $XDG_DATA_HOME/keelson, or for root in /var/lib/keelson-local",
    ),
];

/// Checks the flags and the file that they name, and returns their values.
pub fn check(layout: &Layout, command_line: &CommandLine) -> Result<Settings> {
    // The files in /etc/keelson are for this machine's own node.
    let config = Config::resolve(
        layout,
        None,
        &command_line.or_file("/dev/null".as_ref()),
        Default::default(),
    )?;
    for (keys, reason) in REFUSED {
        if let Some(key) = keys.split(' ').find(|key| config.origins.contains_key(*key)) {
            return Err(Failure::new(format!(
                "{key} does not apply to a local cluster: {reason}"
            )));
        }
    }
    Ok(config.settings)
}

/// Returns whether the workers get a setting too.
pub fn is_for_all_nodes(key: &str) -> bool {
    key != "api-port" && setting::find(key).is_some_and(|setting| setting.scope == Scope::Node)
}

/// Returns the flags that give a new worker what earlier commands have set on the control-plane node.
pub fn flags_for_new_worker(control_plane: &State) -> Vec<String> {
    let mut flags = CommandLine::for_file(control_plane.config.clone()).flags(is_for_all_nodes);
    let defaults = setting::values(&State::default());
    for (key, value) in setting::values(control_plane) {
        let source = control_plane.origins.get(key).map(|origin| origin.source.as_str());
        // The worker reads the file and the variables itself.
        if !is_for_all_nodes(key)
            || value == defaults[key]
            || source.is_some_and(|source| source != config::FLAG)
            || is_refused(key)
        {
            continue;
        }
        for item in value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice) {
            match item {
                Value::String(text) => flags.push(format!("--{key}={text}")),
                other => flags.push(format!("--{key}={other}")),
            }
        }
    }
    flags
}

fn is_refused(key: &str) -> bool {
    REFUSED
        .iter()
        .flat_map(|(keys, _)| keys.split(' '))
        .any(|refused| refused == key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refused_key_is_a_setting() {
        for key in REFUSED.iter().flat_map(|(keys, _)| keys.split(' ')) {
            assert!(setting::find(key).is_some_and(|setting| setting.key == key), "{key}");
        }
    }
}
