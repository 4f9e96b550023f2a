//! What every component is started with.

use super::identity::{Identity, Transport as AsIdentity};
use super::loopback::{Current, LoopbackTransport};
use super::supervisor::Supervisor;
use crate::state::State;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use keelson_client::{Client, Health, Transport};
use keelson_metrics::Registry;
use keelson_stdx::failure::{Context as _, Result};
use keelson_upstream::Features;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// This machine, and its ways to the API. Cheap to clone.
#[derive(Clone)]
pub struct Context {
    pub supervisor: Supervisor,
    pub layout: Arc<Layout>,
    pub state: Arc<State>,
    /// Of these files, a worker has only `ca()`.
    pub keys: Pki,
    /// `None` on a worker.
    pub master: Option<Master>,
    pub(super) node_metrics: NodeMetrics,
    /// Lets a component end or restart the process.
    pub exit: watch::Sender<Option<super::Exit>>,
    /// Lets the kubelet be stopped while all else runs.
    pub(super) kubelet: Arc<super::kubelet::LoopbackTransport>,
    /// Authenticates as `system:node:NAME`.
    pub(super) node: Arc<dyn Transport>,
    /// The identities in use, whose roles a master installs.
    pub(super) identities: Arc<Mutex<Vec<&'static Identity>>>,
    /// Whether those roles exist.
    pub(super) granted: watch::Sender<bool>,
    /// The state of each component's informers.
    pub(super) informers: Arc<Mutex<BTreeMap<&'static str, Health>>>,
    /// The informers that components share, once one of them has started.
    pub(super) shared: Arc<std::sync::OnceLock<Arc<keelson_client::node::Informers>>>,
}

/// The metrics of a node's components beside the kubelet.
#[derive(Clone)]
pub(super) struct NodeMetrics {
    pub proxy: Registry,
    pub dns: Registry,
    pub ingress: Registry,
}

/// What only the control plane's components get.
#[derive(Clone)]
pub struct Master {
    /// The API server of this process.
    pub current: Arc<Current>,
    /// A member of `system:masters`.
    pub admin: Client,
    pub elections: Arc<crate::components::control_plane::election::Elections>,
    /// The datastore's members, once it has started.
    pub members: watch::Sender<Option<keelson_kvstore::membership::Membership>>,
    /// The room in it, while it runs.
    pub store: watch::Sender<Option<crate::host::control::StoreReport>>,
    /// The datastore that has started last.
    pub(super) kv: Arc<Mutex<Option<keelson_kvstore::Kv>>>,
    pub controller_metrics: Registry,
    pub scheduler_metrics: Registry,
    pub controller_features: Features,
    pub scheduler_features: Features,
}

impl Context {
    /// Runs work on this machine's files off the runtime's threads.
    pub async fn unblock<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Layout, &State) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (layout, state) = (self.layout.clone(), self.state.clone());
        tokio::task::spawn_blocking(move || work(&layout, &state))
            .await
            .context(|| "run a task")?
    }

    /// Returns when the component has no trouble.
    pub async fn wait_for(&self, component: &str) {
        while !self
            .supervisor
            .health()
            .get(component)
            .is_some_and(|health| health.healthy)
        {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }

    /// A client with the rights of `identity`, on a master or a worker. Its requests wait until the role exists.
    ///
    /// Call it in the component's `start`, not in its task: that is how the role gets installed.
    pub fn client(&self, identity: &'static Identity) -> Client {
        let mut identities = self.identities.lock();
        if identities.iter().all(|known| known.role != identity.role) {
            identities.push(identity);
        }
        let transport = match &self.master {
            Some(master) => AsIdentity::InProcess {
                inner: match identity.service_account() {
                    Some(name) => LoopbackTransport::service_account(&master.current, name),
                    None => LoopbackTransport::transport(&master.current, identity.user, &[]),
                },
                granted: self.granted.subscribe(),
            },
            None => AsIdentity::Impersonated {
                node: self.node.clone(),
                user: identity.user,
            },
        };
        Client::new(
            Arc::new(transport),
            identity.user.rsplit(':').next().unwrap_or_default(),
        )
    }

    /// A client with the node's own rights, which the Node authorizer limits to its own objects.
    pub fn node_client(&self, user_agent: &str) -> Client {
        Client::new(self.node.clone(), user_agent)
    }
}
