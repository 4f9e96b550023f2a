//! Services on the node, by nftables: cluster IPs, node ports, external and load balancer addresses, host ports,
//! session affinity, and health check ports, in both address families.
//!
//! What it is not: it runs no CNI plugin, sets no route or sysctl, and writes no table but its own.
//!
//! Invariants: the lookups for a packet and the work for a change do not grow with the number of Services; a change is
//! one transaction; only addresses and numbers that parsed as such reach the kernel; what another program does to the
//! table is undone.
//!
//! Entry points: [`Options`], [`run`], [`cleanup`]. Inside, `service` turns objects into routes, `sets` turns routes into
//! elements, and `written` finds the difference. A crash leaves the rules standing; the next start replaces them, and
//! clients keep their endpoints.

mod affinity;
mod endpoints;
mod flows;
mod health_checks;
mod host;
mod host_ports;
mod http;
mod limits;
mod metrics;
mod objects;
mod options;
mod rules;
mod service;
mod sets;
mod status;
mod sync;
mod table;
#[cfg(test)]
mod tests;
mod written;

pub use keelson_nftables::Family;
pub use options::{InterfacePattern, Listen, NodePortAddresses, Options, PodTraffic};

use keelson_client::{Client, EventRecorder};
use keelson_nftables::Table;
use keelson_status_pages::StatusPages;
use status::{Reports, Status};
use std::pin::Pin;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// What ends the proxy before its stop token does.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Nftables(#[from] keelson_nftables::Error),
    #[error("watch nftables: {0}")]
    Watch(std::io::Error),
    #[error("listen on {0}: {1}")]
    Listen(std::net::SocketAddr, std::io::Error),
}

/// Keeps the node's rules in step with the API until `stop`.
///
/// The future is boxed here, so that the proxy is compiled with this crate and not with each that runs it.
#[inline(never)]
pub fn run(
    options: Options,
    client: Client,
    stop: CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<(), Error>> + Send>> {
    Box::pin(async move {
        let stop = stop.child_token();
        let _end_informers = stop.clone().drop_guard();
        let status = Arc::new(Status {
            state: Default::default(),
            metrics: metrics::Metrics::new(&options),
        });
        let reports = Arc::new(Reports {
            registry: options.metrics.clone(),
            configz: options.configz.clone(),
            status_pages: StatusPages::new("kube-proxy", options.features, &["/configz", "/healthz", "/metrics"]),
        });
        let flows = flows::Flows::default();
        let rules = async {
            client.health().measure(&options.metrics);
            let objects = objects::Objects::follow(&options, &client, &status.metrics, &stop).await;
            let recorder = EventRecorder::new(client.clone(), "kube-proxy", &options.node_name);
            sync::Proxy::new(&options, objects, status.clone(), &flows, recorder)
                .run()
                .await
        };
        tokio::select! {
            outcome = rules => outcome,
            never = flows.run(&status.metrics.deleted_flows) => match never {},
            error = status::serve(options.healthz_address, &options, status.clone()) => Err(error),
            error = status::serve(options.metrics_address, &options, reports.clone()) => Err(error),
            error = status::serve(options.second_metrics_address, &options, reports) => Err(error),
            () = stop.cancelled() => Ok(()),
        }
    })
}

/// Deletes `table`, and the tables of a stock kube-proxy in nftables mode.
pub async fn cleanup(table: &str) -> Result<(), Error> {
    let table = Table::new(table);
    table.remove().await?;
    Ok(table.apply(table::DELETE_KUBE_PROXY).await?)
}
