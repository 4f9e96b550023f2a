//! What the components' informers cannot list or read, for `keelson status`.

use super::Context;
use crate::host::control::{ComponentReport, UnreadableObject};
use keelson_client::{Client, Health};

/// How many unreadable objects the status names for one component. It counts all.
const OBJECTS_NAMED_MAX: usize = 20;
/// How much of an error it shows, in characters.
const ERROR_CHARS_MAX: usize = 300;

impl Context {
    /// The state of the informers of `component`, which is the name that it is supervised under.
    pub fn informer_health(&self, component: &'static str) -> Health {
        // The node may write Events, and not every component may.
        let new = || Health::with_event_client(self.node_client("keelson"));
        self.informers.lock().entry(component).or_insert_with(new).clone()
    }

    /// The same client, whose informers appear under `component` in the status. Shared ones appear under the proxy
    /// or the kubelet.
    pub fn reporting(&self, component: &'static str, client: Client) -> Client {
        let shared = self.shared.get_or_init(|| {
            // The kubelet needs Services, so they depend on no role but the node's.
            let clients = [self.node_client("keelson"), self.client(&super::proxy::IDENTITY)];
            let [services, slices] = clients.map(|client| client.with_health(self.informer_health("proxy")));
            let own = self.node_client("kubelet").with_health(self.informer_health("kubelet"));
            let [services, slices] =
                [services, slices].map(|client| client.measured(&self.node_metrics.proxy, "kubernetes"));
            keelson_client::node::Informers::new(services, slices, own)
        });
        shared.share_with(client).with_health(self.informer_health(component))
    }
}

/// A component that cannot list is unhealthy. One that cannot read an object still serves all others.
pub(super) fn add_to(report: &mut ComponentReport, health: &Health) {
    let errors = health.list_errors();
    if let Some((resource, error)) = errors.first_key_value().filter(|_| report.healthy) {
        let error: String = error
            .chars()
            .filter(|c| !c.is_control())
            .take(ERROR_CHARS_MAX)
            .collect();
        report.healthy = false;
        report.message = match errors.len() - 1 {
            0 => format!("cannot list {resource}: {error}"),
            more => format!("cannot list {resource} and {more} more: {error}"),
        };
    }
    let objects = health.unreadable();
    report.unreadable_count = objects.len();
    let named = objects.into_iter().take(OBJECTS_NAMED_MAX);
    report.unreadable = named
        .map(|((resource, _), object)| UnreadableObject {
            resource,
            namespace: object.metadata.namespace.clone().unwrap_or_default(),
            name: object.metadata.name.clone().unwrap_or_default(),
            error: object.error.clone(),
        })
        .collect();
}
