//! What is switched on, and its limits.

use futures::future::BoxFuture;
use keelson_stdx::Secret;
use serde_json::Value;
use std::time::Duration;

/// A part that can be switched on by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Problems,
    History,
    Logs,
    /// With summaries and visible namespaces.
    Search,
    Explain,
    Usage,
    StateMetrics,
}

impl Part {
    /// Each part after its name in flags.
    pub const ALL: [(&str, Part); 7] = [
        ("problems", Part::Problems),
        ("history", Part::History),
        ("logs", Part::Logs),
        ("search", Part::Search),
        ("explain", Part::Explain),
        ("usage", Part::Usage),
        ("state-metrics", Part::StateMetrics),
    ];
}

/// Evaluates a pod on every node of the client's cluster, as `keelson explain pod -o json` does.
pub type Explainer = fn(keelson_client::Client, Value) -> BoxFuture<'static, Result<Value, String>>;

/// By default no part is on.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub parts: Vec<Part>,
    /// The room of the history in the datastore.
    pub history_bytes: usize,
    /// Base URLs of Alertmanagers that get the problems.
    pub alertmanagers: Vec<Secret>,
    /// URLs that get them in the form of Alertmanager's webhook. The path of such a URL is often its only credential.
    pub webhooks: Vec<Secret>,
    /// Between two evaluations for these receivers.
    pub notify_every: Duration,
    pub explainer: Option<Explainer>,
    /// The ranges in which the addresses of pods must be. If it is empty, they are not checked.
    pub pod_ranges: Vec<ipnet::IpNet>,
}

impl Options {
    /// Whether `part` is on.
    pub fn has(&self, part: Part) -> bool {
        self.parts.contains(&part)
    }
}
