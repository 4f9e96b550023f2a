//! Where Prometheus expects the components: their ports on a master, and headless Services that lead to all ports.

mod targets;

use super::loopback::LoopbackTransport;
use super::{Context, Master};
use crate::state::Part;
use futures::future::{FutureExt, try_join_all};
use keelson_client::Client;
use keelson_standalone::serving::MetricsSource;
use keelson_standalone::serving::{Pages, serve_embedded};
use keelson_stdx::failure::Result;
use std::time::Duration;

/// These two are plain HTTP, on the node's address in its pod range.
pub const PROXY_PORT: u16 = 10249;
pub const DNS_PORT: u16 = 9153;
const CONTROLLERS_PORT: u16 = 10257;
const SCHEDULER_PORT: u16 = 10259;
/// The datastore's own port is on loopback, and gives a client all data.
const DATASTORE_PORT: u16 = 10261;
const LISTEN_RETRY: Duration = Duration::from_secs(30);

pub fn start(ctx: &Context, master: &Master) {
    let (own, master) = (ctx.clone(), master.clone());
    ctx.supervisor.run_until_stop("monitoring", move || {
        let (ctx, master) = (own.clone(), master.clone());
        async move { tokio::try_join!(serve_all(&ctx, &master), targets::publish(&ctx, &master.admin).map(Ok)).map(drop) }
    });
}

async fn serve_all(ctx: &Context, master: &Master) -> Result<()> {
    let (kv, state) = (master.kv.clone(), &ctx.state);
    let datastore = move || {
        let kv = kv.lock().clone();
        async move { Some(keelson_metrics::lint::conventional(&kv?.metrics().await.ok()?)) }.boxed()
    };
    let mut ports = vec![
        (
            CONTROLLERS_PORT,
            Pages::new(
                "kube-controller-manager",
                master.controller_features,
                master.controller_metrics.clone(),
                None,
            ),
        ),
        (
            SCHEDULER_PORT,
            Pages::new(
                "kube-scheduler",
                master.scheduler_features,
                master.scheduler_metrics.clone(),
                None,
            ),
        ),
        (
            DATASTORE_PORT,
            Pages {
                metrics: MetricsSource::Text(Box::new(datastore)),
                status_pages: None,
                configz: None,
            },
        ),
    ];
    ports.retain(|(port, _)| {
        state.cluster.is_enabled(Part::MetricsPorts)
            && ![state.api_port, state.etcd_port, state.kubelet_port].contains(port)
    });
    try_join_all(ports.into_iter().map(|(port, pages)| serve(ctx, master, port, pages)))
        .await
        .map(drop)
}

/// A port that is taken, perhaps by another cluster, costs only its metrics.
async fn serve(ctx: &Context, master: &Master, port: u16, pages: Pages) -> Result<()> {
    let listen = || {
        keelson_process::listeners::tcp((ctx.state.any_ip(), port).into()).and_then(tokio::net::TcpListener::from_std)
    };
    let mut attempt = listen()
        .inspect_err(|error| tracing::warn!(%error, port, "listen for metrics; trying again until the port is free"));
    let listener = loop {
        if let Ok(listener) = attempt {
            break listener;
        }
        tokio::time::sleep(LISTEN_RETRY).await;
        attempt = listen();
    };
    let (pair, cluster) = (ctx.keys.pair("apiserver"), &ctx.state.cluster);
    let flags = [
        format!("--tls-cert-file={}", pair.cert.display()),
        format!("--tls-private-key-file={}", pair.key.display()),
        format!("--client-ca-file={}", ctx.keys.ca().display()),
        format!("--tls-min-version={}", cluster.tls_min_version),
        format!("--tls-cipher-suites={}", cluster.tls_cipher_suites.join(",")),
    ];
    // Anybody can cause reviews, so they must not be exempt from flow control.
    let reviews = Client::new(
        LoopbackTransport::transport(&master.current, "system:kube-controller-manager", &[]),
        "keelson",
    );
    serve_embedded(&flags, reviews, listener, pages)?.await;
    Ok(())
}
