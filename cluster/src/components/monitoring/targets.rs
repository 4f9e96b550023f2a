//! The Services by which kube-prometheus finds components that are no pods here. Their Endpoints are mirrored to
//! EndpointSlices, so both kinds of discovery work. Every master computes the same objects.

use super::{CONTROLLERS_PORT, DATASTORE_PORT, DNS_PORT, PROXY_PORT, SCHEDULER_PORT};
use crate::components::Context;
use crate::operations::objects::set;
use crate::state::{Part, State};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::untyped::{delete, get};
use keelson_client::{Api, Client, Informer, ListParams};
use keelson_machinery::meta;
use keelson_stdx::failure::{Context as _, Result};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const IN_NAMESPACE: &str = "/api/v1/namespaces/kube-system";
const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Every node hears of each change of these lists. A larger cluster scrapes the kubelets' pages instead.
const NODES_MAX: u32 = 250;
const GATHER: Duration = Duration::from_secs(2);
const RESYNC: Duration = Duration::from_secs(30);

struct Target {
    service: &'static str,
    job: &'static str,
    port: (&'static str, u16),
    is_on_workers: bool,
}

const TARGETS: [Target; 5] = [
    Target {
        service: "keelson-controller-manager",
        job: "kube-controller-manager",
        port: ("https-metrics", CONTROLLERS_PORT),
        is_on_workers: false,
    },
    Target {
        service: "keelson-scheduler",
        job: "kube-scheduler",
        port: ("https-metrics", SCHEDULER_PORT),
        is_on_workers: false,
    },
    Target {
        service: "keelson-datastore",
        job: "etcd",
        port: ("metrics", DATASTORE_PORT),
        is_on_workers: false,
    },
    Target {
        service: "keelson-proxy",
        job: "kube-proxy",
        port: ("metrics", PROXY_PORT),
        is_on_workers: true,
    },
    Target {
        service: "keelson-dns",
        job: "kube-dns",
        port: ("metrics", DNS_PORT),
        is_on_workers: true,
    },
];

/// Keeps the objects until it is dropped, or removes them if the ports are switched off.
pub async fn publish(ctx: &Context, admin: &Client) {
    let (changed, stop) = (Arc::new(Notify::new()), tokio_util::sync::CancellationToken::new());
    let (_informer, notify, mut published) = (stop.clone().drop_guard(), changed.clone(), None);
    let servers = Informer::new(
        Api::<EndpointSlice>::namespaced(admin.clone(), "default"),
        ListParams::fields("metadata.name=kubernetes"),
    );
    servers.on_event(move |_| notify.notify_one());
    let servers = servers.run(stop).store();
    loop {
        let _ = tokio::time::timeout(RESYNC, changed.notified()).await;
        tokio::time::sleep(GATHER).await;
        let Some(slice) = servers.get("default/kubernetes") else {
            continue;
        };
        let masters = Vec::from_iter(
            slice
                .endpoints
                .iter()
                .flat_map(|endpoint| &endpoint.addresses)
                .map(|ip| json!({"ip": ip})),
        );
        if let Err(error) = sync(ctx, admin, masters, &mut published).await {
            tracing::warn!(%error, "publish the ports of metrics");
        }
    }
}

async fn sync(
    ctx: &Context,
    admin: &Client,
    masters: Vec<Value>,
    published: &mut Option<[Vec<Value>; 2]>,
) -> Result<()> {
    let is_on = ctx.state.cluster.is_enabled(Part::MetricsPorts);
    let addresses = if is_on {
        [masters, nodes(admin).await?]
    } else {
        Default::default()
    };
    for target in TARGETS.iter().filter(|_| published.as_ref() != Some(&addresses)) {
        let [services, endpoints] = ["services", "endpoints"].map(|plural| format!("{IN_NAMESPACE}/{plural}"));
        let (path, addresses) = (
            format!("{services}/{}", target.service),
            &addresses[usize::from(target.is_on_workers)],
        );
        let (existing, (name, port)) = (get(admin, &path).await?, target.port);
        if !existing.is_null() && meta::label(&existing, MANAGED_BY) != Some("keelson") {
            continue;
        }
        if addresses.is_empty() {
            delete(admin, &path).await?;
            continue;
        }
        let labels = json!({"app.kubernetes.io/name": target.job, "k8s-app": target.job, MANAGED_BY: "keelson"});
        let (metadata, ports) = (
            json!({"name": target.service, "labels": labels}),
            json!([{"name": name, "port": port, "protocol": "TCP"}]),
        );
        if existing.is_null() {
            set(
                admin,
                &services,
                json!({"metadata": metadata, "spec": {"clusterIP": "None", "ports": ports}}),
            )
            .await?;
        }
        set(
            admin,
            &endpoints,
            json!({"metadata": metadata, "subsets": [{"addresses": addresses, "ports": ports}]}),
        )
        .await?;
    }
    *published = Some(addresses);
    Ok(())
}

/// The addresses of the nodes in their pod ranges; none in a large cluster.
async fn nodes(admin: &Client) -> Result<Vec<Value>> {
    let first = get(admin, "/api/v1/nodes?limit=1").await?;
    if first["metadata"]["remainingItemCount"].as_u64() >= Some(NODES_MAX.into()) {
        return Ok(Vec::new());
    }
    let nodes = Api::<Node>::all(admin.clone())
        .list(&ListParams::default())
        .await
        .context(|| "list the nodes")?;
    let address = |node: Node| {
        let its = State {
            node_cidrs: vec![node.spec?.pod_cidr?.parse().ok()?],
            ..State::default()
        };
        Some(json!({"ip": its.link_ips().first()?, "nodeName": node.metadata.name}))
    };
    Ok(nodes.items.into_iter().filter_map(address).collect())
}
