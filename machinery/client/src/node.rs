//! What every node watches of the whole cluster, and the informers that its components share.
//!
//! The server encodes a batched watch once for all clients that name the same fields, so the projections stand here.

use crate::api::Object;
use crate::informer::InformerHandle;
use crate::{Api, Client, Informer, ListParams};
use k8s_openapi::api::core::v1::{Node, Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use std::sync::{Arc, OnceLock};
use tokio_util::sync::{CancellationToken, DropGuard};

/// What the proxy, DNS, the ingress and the kubelet read of a Service.
pub const SERVICE_FIELDS: &str = "*,metadata(*,-managedFields,-ownerReferences)";
/// What they read of an EndpointSlice.
pub const SLICE_FIELDS: &str = "*,metadata(labels,annotations,deletionTimestamp),endpoints(*,-targetRef)";
/// What the routes to a Node are made of. Its heartbeats change none of it.
pub const ROUTE_FIELDS: &str = "metadata(labels),spec(podCIDRs),status(addresses)";
/// What DNS and NetworkPolicies read of a Namespace.
pub const NAMESPACE_FIELDS: &str = "metadata(labels)";
/// What NetworkPolicies read of a pod.
pub const PEER_FIELDS: &str = "metadata(uid,labels,creationTimestamp,deletionTimestamp),status(phase,podIPs),\
    spec(nodeName,hostNetwork,containers(ports),initContainers(ports,restartPolicy))";

/// So many Services stay decoded, and as many EndpointSlices.
const DECODED: usize = 1024;

/// The informers that the components of one process share. Each starts with its first user, and ends with this value.
pub struct Informers {
    services: (Client, OnceLock<InformerHandle<Service>>),
    slices: (Client, OnceLock<InformerHandle<EndpointSlice>>),
    node: (Client, OnceLock<InformerHandle<Node>>),
    pods: (Client, OnceLock<InformerHandle<Pod>>),
    stop: CancellationToken,
    _guard: DropGuard,
}

impl Informers {
    /// Takes the clients that watch Services, EndpointSlices, and the node's own objects.
    pub fn new(services: Client, slices: Client, own: Client) -> Arc<Informers> {
        let stop = CancellationToken::new();
        Arc::new(Informers {
            services: (services, OnceLock::new()),
            slices: (slices, OnceLock::new()),
            node: (own.clone(), OnceLock::new()),
            pods: (own, OnceLock::new()),
            _guard: stop.clone().drop_guard(),
            stop,
        })
    }

    /// The same client, for which the functions of this module return these informers. All its users must be on one node.
    pub fn share_with(self: &Arc<Self>, client: Client) -> Client {
        Client {
            node_informers: Some(self.clone()),
            ..client
        }
    }
}

/// All Services, until `stop`. They are for reading: fields are missing.
#[inline(never)]
pub fn services(client: &Client, stop: &CancellationToken) -> InformerHandle<Service> {
    follow(
        client,
        |shared| &shared.services,
        stop,
        |api| {
            Informer::new(api, ListParams::default())
                .batched(SERVICE_FIELDS)
                .compact(DECODED)
        },
    )
}

/// At least the EndpointSlices that `params` selects, until `stop`. They are for reading: fields are missing.
#[inline(never)]
pub fn slices(client: &Client, params: ListParams, stop: &CancellationToken) -> InformerHandle<EndpointSlice> {
    let params = if client.node_informers.is_some() {
        ListParams::default()
    } else {
        params
    };
    follow(
        client,
        |shared| &shared.slices,
        stop,
        |api| Informer::new(api, params).batched(SLICE_FIELDS).compact(DECODED),
    )
}

/// The Node `name` alone, until `stop`.
#[inline(never)]
pub fn own_node(client: &Client, name: &str, stop: &CancellationToken) -> InformerHandle<Node> {
    follow(
        client,
        |shared| &shared.node,
        stop,
        |api| Informer::new(api, ListParams::fields(format!("metadata.name={name}"))),
    )
}

/// The pods on the node `name`, until `stop`.
#[inline(never)]
pub fn own_pods(client: &Client, name: &str, stop: &CancellationToken) -> InformerHandle<Pod> {
    follow(
        client,
        |shared| &shared.pods,
        stop,
        |api| Informer::new(api, ListParams::fields(format!("spec.nodeName={name}"))),
    )
}

fn follow<K: Object>(
    client: &Client,
    pick: fn(&Informers) -> &(Client, OnceLock<InformerHandle<K>>),
    stop: &CancellationToken,
    build: impl FnOnce(Api<K>) -> Informer<K>,
) -> InformerHandle<K> {
    let start = |client: &Client, stop: &CancellationToken| build(Api::all(client.clone())).run(stop.clone());
    let Some(shared) = &client.node_informers else {
        return start(client, stop);
    };
    let (client, informer) = pick(shared);
    informer.get_or_init(|| start(client, &shared.stop)).scoped(stop)
}
