//! Cluster DNS over the API: Services, headless Services, pods, ExternalName, SRV and PTR in both address families
//! (reference: the Kubernetes DNS-based service discovery specification, version 1.1). The Corefile in the ConfigMap
//! `kube-system/coredns` says what happens to other names.
//!
//! What it is not: it reads no zone files, validates no DNSSEC and speaks no TLS.
//!
//! Invariants: the first answer is given only after the configuration, namespaces, Services and EndpointSlices were read
//! whole; a Corefile applies entirely or not at all; it can name no file of the node but resolv.conf.
//!
//! Entry points: [`Options`], [`run`], [`default_corefile`]. A crash leaves one file, the last good configuration.

mod answer;
mod corefile;
mod index;
mod names;
pub mod offline;
mod options;
mod plugins;
mod reload;
mod server;
#[cfg(test)]
mod tests;
mod upstream;

pub use corefile::default_corefile;
pub use options::{Options, Sockets};

use answer::Resolver;
use futures::future::{BoxFuture, join, join_all};
use index::{BY_ADDRESS, BY_CLUSTER_IP, BY_SERVICE, Stores};
use k8s_openapi::api::core::v1::Namespace;
use keelson_client::node;
use keelson_client::{Api, Client, Informer, ListParams};
use reload::{ConfigMaps, Reloader};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use upstream::ResolvConf;

/// What ends the server before its stop token does.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("listen on {0}: {1}")]
    Listen(SocketAddr, std::io::Error),
    #[error("--cluster-domain {0:?} is not a domain name")]
    Domain(String),
}

/// Answers on UDP and TCP until `stop`.
///
/// The future is boxed here, so that the server is compiled with this crate and not with each that runs it.
#[inline(never)]
pub fn run(options: Options, client: Client, stop: CancellationToken) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(serve(options, client, stop.child_token()))
}

async fn serve(options: Options, client: Client, stop: CancellationToken) -> Result<(), Error> {
    let _informers = stop.clone().drop_guard();
    let mut sockets = Vec::new();
    for address in &options.listen {
        sockets.push(server::bind(&options, *address).map_err(|e| Error::Listen(*address, e))?);
    }
    let metrics = plugins::pages::Metrics::new(options.metrics.clone());
    client.health().measure(&metrics.registry);
    let synced = join(watch(client.clone(), &stop), ConfigMaps::watch(&client, &stop));
    let Some((stores, maps)) = stop.run_until_cancelled(synced).await else {
        return Ok(());
    };
    let resolver = Arc::new(Resolver {
        stores,
        resolv_conf: ResolvConf::new(options.resolv_conf.clone(), options.listen.clone()),
        config: Default::default(),
        metrics,
    });
    let further = server::serve_further(options.further_sockets.clone(), &resolver, &stop);
    let reloader = Reloader::start(options, client, maps, resolver.clone()).await?;
    let servers = sockets
        .into_iter()
        .map(|(udp, tcp)| server::serve(udp, tcp, &resolver, &stop));
    tokio::join!(join_all(servers), further, stop.run_until_cancelled(reloader.follow()));
    Ok(())
}

/// Watches what answers are made of. Returns when it was read whole.
async fn watch(client: Client, stop: &CancellationToken) -> Stores {
    let namespaces = Informer::<Namespace>::new(Api::all(client.clone()), ListParams::default())
        .batched(node::NAMESPACE_FIELDS)
        .run(stop.clone());
    let (services, slices) = (
        node::services(&client, stop),
        node::slices(&client, ListParams::default(), stop),
    );
    services.store().add_index(BY_CLUSTER_IP, |s| {
        index::cluster_ips(s).iter().map(ToString::to_string).collect()
    });
    slices
        .store()
        .add_index(BY_SERVICE, |s| index::service_of(s).into_iter().collect());
    slices.store().add_index(BY_ADDRESS, |s| {
        s.endpoints.iter().flat_map(|e| e.addresses.iter().cloned()).collect()
    });
    tokio::join!(namespaces.wait_synced(), services.wait_synced(), slices.wait_synced());
    Stores {
        namespaces: namespaces.store(),
        services: services.store(),
        slices: slices.store(),
    }
}
