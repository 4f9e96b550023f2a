//! The components of a machine, by role. Each has a file with a function `start`, which takes the shared [`Context`]
//! and leaves a supervised task.

mod addons;
pub mod api_balancer;
mod apiserver;
mod approver;
mod balancer;
pub mod bootstrap_objects;
mod certificates;
pub mod cluster_settings;
mod containerd;
mod context;
mod control;
pub mod control_plane;
mod controllers;
pub mod credentials;
pub mod datastore;
mod datastore_health;
pub mod datastore_quota;
mod dns;
mod external_runtime;
mod free_memory;
mod helm;
pub mod identity;
mod images;
mod informers;
mod ingress;
mod kubelet;
mod load_balancer;
pub mod local_volumes;
pub mod loopback;
pub mod machine;
mod manifests;
mod monitoring;
mod network_policy;
pub mod node_commands;
mod pod_network;
pub mod process;
mod proxy;
mod removal;
mod requests;
mod running;
mod scheduler;
mod snapshots;
mod storage;
pub mod supervisor;
mod tunnel;
mod upgrade;
mod virtual_ip;
pub mod watched_directory;

pub use context::{Context, Master};
pub use identity::Identity;
pub use running::{Cluster, Ended, Exit};

use crate::host::containerd::Setup;
use crate::operations::options::{self, ComponentOptions, ControlPlaneOptions};
use crate::state::State;
use crate::state::config::shown_flags;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use keelson_apiserver::endpoints::component_registry;
use keelson_client::Client;
use keelson_stdx::failure::Result;
use keelson_upstream::Features;
use loopback::LoopbackTransport;
use std::sync::Arc;
use supervisor::Supervisor;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The label `host` of requests that reach the API server by a function call.
const IN_PROCESS: &str = "in-process";

/// Starts everything and returns at once.
pub fn start(layout: &Layout, state: &State, settings: ComponentOptions) -> Result<Cluster> {
    let stop = CancellationToken::new();
    free_memory::start(stop.clone());
    for (component, arguments) in [
        ("kube-apiserver", &state.apiserver_args),
        ("kube-controller-manager", &state.master.kube_controller_manager_arg),
        ("kube-scheduler", &state.master.kube_scheduler_arg),
        ("kube-proxy", &state.node.kube_proxy_arg),
        ("kubelet", &state.node.kubelet_arg),
    ] {
        shown_flags::record_arguments(component, arguments);
    }
    let ctx = context(Supervisor::new(stop.clone()), layout, state, &settings)?;
    if let Some(master) = &ctx.master {
        control_plane(&ctx, master, settings.control_plane);
    }
    let posted = node(&ctx, settings.containerd, settings.proxy, settings.kubelet);
    let ready = control::start(&ctx);
    upgrade::start(&ctx, &ready);
    requests::start(&ctx);
    cluster_settings::start(&ctx, &ready);
    if let Some(master) = &ctx.master {
        helm::start(&ctx, master, &ready);
    }
    match &ctx.master {
        Some(master) => addons::start(&ctx, master),
        None => removal::start(&ctx),
    }
    Ok(Cluster {
        stop,
        ctx,
        posted,
        ready,
    })
}

/// What only masters run.
fn control_plane(ctx: &Context, master: &Master, options: ControlPlaneOptions) {
    let store = datastore::start(ctx, master);
    monitoring::start(ctx, master);
    apiserver::start(ctx, master, options.api, store);
    let certificate_lifetime = options.controllers.signing.duration;
    controllers::start(ctx, master, options.controllers);
    approver::start(ctx, master, certificate_lifetime);
    load_balancer::start_controller(ctx, master);
    ingress::start_controller(ctx, master);
    scheduler::start(ctx, master, options.scheduler);
    snapshots::start(ctx, master);
    certificates::start(ctx, master);
    virtual_ip::start(ctx, master);
    manifests::start(ctx, master);
    bootstrap_objects::start(ctx, master);
}

/// What every machine runs.
fn node(
    ctx: &Context,
    runtime: Setup,
    proxy: Option<options::proxy::Tuning>,
    kubelet: keelson_kubelet::Options,
) -> watch::Receiver<bool> {
    match ctx.state.external_runtime() {
        Some(_) => external_runtime::start(ctx),
        None => containerd::start(ctx, runtime),
    }
    images::start(ctx);
    tunnel::start(ctx);
    machine::start(ctx);
    load_balancer::start_on_node(ctx, pod_network::start(ctx));
    proxy::start(ctx, proxy);
    dns::start(ctx);
    storage::start(ctx);
    ingress::start(ctx);
    kubelet::start(ctx, kubelet, network_policy::start(ctx))
}

fn context(supervisor: Supervisor, layout: &Layout, state: &State, settings: &ComponentOptions) -> Result<Context> {
    let controller_features = settings.control_plane.controllers.features;
    let scheduler_features = settings.control_plane.scheduler.features;
    let proxy_features = settings
        .proxy
        .as_ref()
        .map_or(Features::new(state.cluster.kubernetes()), |tuning| tuning.features());
    let master = state.is_master().then(|| {
        let current = Arc::new(watch::Sender::new(None));
        Master {
            admin: Client::new(
                LoopbackTransport::transport(&current, "system:keelson-master", &["system:masters"]),
                "keelson",
            ),
            current,
            elections: control_plane::election::Elections::new(layout),
            members: watch::Sender::new(None),
            store: watch::Sender::new(None),
            kv: Arc::default(),
            controller_metrics: component_registry(controller_features),
            controller_features,
            scheduler_metrics: component_registry(scheduler_features),
            scheduler_features,
        }
    });
    let node = match &master {
        Some(master) => LoopbackTransport::transport(
            &master.current,
            &format!("system:node:{}", state.node_name),
            &["system:nodes"],
        ),
        None => {
            let credentials = credentials::client(&supervisor, layout, state)?;
            balancer::start(&supervisor, layout, state, credentials.clone())?;
            keelson_client::openings::paced(credentials)
        }
    };
    Ok(Context {
        supervisor,
        layout: Arc::new(layout.clone()),
        state: Arc::new(state.clone()),
        keys: Pki::of(layout),
        kubelet: Arc::default(),
        master,
        node,
        exit: watch::Sender::new(None),
        identities: Arc::default(),
        informers: Arc::default(),
        shared: Arc::default(),
        node_metrics: context::NodeMetrics {
            proxy: component_registry(proxy_features),
            dns: Default::default(),
            ingress: Default::default(),
        },
        granted: watch::Sender::new(false),
    })
}
