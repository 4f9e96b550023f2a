//! HTTP proxies: the settings, or else the variables that the process has inherited. Pods get none of them.

use crate::state::config::PROXY_VARIABLES;
use crate::state::{State, comma_separated};
use keelson_stdx::Secret;
use std::collections::BTreeMap;

/// Holds the inherited values as JSON, for a process that starts itself again with other settings.
const INHERITED: &str = "KEELSON_INHERITED_PROXIES";

type Values = [Option<String>; PROXY_VARIABLES.len()];

fn inherited() -> Values {
    let saved = std::env::var(INHERITED)
        .ok()
        .and_then(|text| serde_json::from_str(&text).ok());
    saved.unwrap_or_else(|| {
        PROXY_VARIABLES.map(|name| std::env::var(name).or_else(|_| std::env::var(name.to_lowercase())).ok())
    })
}

/// The variables of the cluster's process, or of its containerd. `None` is one that must not be set.
pub fn variables(state: &State, is_containerd: bool) -> BTreeMap<String, Option<String>> {
    let (node, mut values) = (&state.node, inherited());
    let url = |url: &Option<Secret>| url.as_ref().map(|url| url.expose().to_owned());
    let set = [
        url(&node.http_proxy),
        url(&node.https_proxy),
        node.no_proxy.clone(),
        url(&node.containerd_http_proxy),
        url(&node.containerd_https_proxy),
        node.containerd_no_proxy.clone(),
    ];
    for (value, set) in values.iter_mut().zip(set) {
        *value = set.or(value.take()).filter(|value| !value.is_empty());
    }
    let [http, https, mut direct] =
        [0, 1, 2].map(|i| values[i + 3].clone().filter(|_| is_containerd).or(values[i].clone()));
    if (http.is_some() || https.is_some()) && direct.as_deref() != Some("*") {
        let own = format!(
            ".svc,.{},{}",
            state.cluster.domain(),
            comma_separated(&Vec::from_iter(state.cluster.ranges()))
        );
        direct = Some(comma_separated(&Vec::from_iter(direct.into_iter().chain([own]))));
    }
    let both_cases =
        |(name, value): (&str, Option<String>)| [(name.to_owned(), value.clone()), (name.to_lowercase(), value)];
    PROXY_VARIABLES
        .into_iter()
        .zip([http, https, direct])
        .flat_map(both_cases)
        .collect()
}

/// Sets the variables of this process. Call it before the runtime and the datastore start.
pub fn put_in_force(state: &State) {
    let saved = (INHERITED.to_owned(), Some(serde_json::json!(inherited()).to_string()));
    for (name, value) in variables(state, false).into_iter().chain([saved]) {
        // SAFETY: no other thread reads the environment yet.
        match value.filter(|value| !value.contains('\0')) {
            Some(value) => unsafe { std::env::set_var(name, value) },
            None => unsafe { std::env::remove_var(name) },
        }
    }
}
