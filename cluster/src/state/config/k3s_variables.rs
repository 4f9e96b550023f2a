//! The environment variables of k3s.
//!
//! They set up a new machine, where flags and files override them, as in k3s. They do not change an existing one,
//! because a shell may have them only for the k3s that it also manages.

use super::layer::{Entry, Layer};
use super::setting::{self, Form};

const PREFIX: &str = "K3S_";
/// The variable that takes the place of `--config`.
pub const CONFIG_FILE: &str = "K3S_CONFIG_FILE";
/// The variables whose names differ from their keys, without the prefix.
const RENAMED: [(&str, &str); 4] = [
    ("URL", "server"),
    ("KUBECONFIG_OUTPUT", "write-kubeconfig"),
    ("KUBECONFIG_MODE", "write-kubeconfig-mode"),
    ("KUBECONFIG_GROUP", "write-kubeconfig-group"),
];
/// The variables that are named after their keys, without the prefix.
const NAMED_AFTER_KEYS: &str = "AGENT_TOKEN AGENT_TOKEN_FILE CLUSTER_INIT CLUSTER_RESET DATA_DIR DATASTORE_CAFILE \
    DATASTORE_CERTFILE DATASTORE_ENDPOINT DATASTORE_KEYFILE DEBUG LB_SERVER_PORT NODE_NAME RESOLV_CONF SELINUX \
    SYSTEM_DEFAULT_REGISTRY TOKEN TOKEN_FILE VPN_AUTH VPN_AUTH_FILE";

/// Returns this process's variables of k3s that have a value.
pub fn from_environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, value)| name.starts_with(PREFIX) && !value.is_empty())
        .collect()
}

fn key_of(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(PREFIX)?;
    if NAMED_AFTER_KEYS.split(' ').any(|known| known == name) {
        return Some(name.to_lowercase().replace('_', "-"));
    }
    let (_, key) = RENAMED.iter().find(|(known, _)| *known == name)?;
    Some((*key).to_owned())
}

/// Returns the settings that the variables give, and adds a note for each variable that gives none.
pub fn to_layer(variables: &[(String, String)], is_new_machine: bool, notes: &mut Vec<String>) -> Layer {
    let mut layer = Layer::new();
    for (name, value) in variables {
        match key_of(name) {
            _ if !is_new_machine => notes.push(format!(
                "${name} has no effect on a machine that is set up: use a flag or config.yaml"
            )),
            None if name == CONFIG_FILE => {}
            None => notes.push(format!("${name} has no effect")),
            Some(key) => {
                let may_be_switch = setting::find(&key).is_none_or(|setting| setting.form == Form::Switch);
                let value = match value.to_lowercase().as_str() {
                    "1" | "t" | "true" if may_be_switch => "true",
                    "0" | "f" | "false" if may_be_switch => "false",
                    _ => value,
                };
                let entry = Entry {
                    values: vec![value.to_owned()],
                    source: format!("${name}"),
                };
                layer.insert(key, entry);
            }
        }
    }
    layer
}
