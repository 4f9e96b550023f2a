//! A master's member of the datastore.

use super::control_plane::{member, tls};
use super::{Context, Master};
use crate::operations::options::datastore::options;
use keelson_kvstore::Kv;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::watch;

pub const NAME: &str = "kvstore";
/// How long a stopping store waits for the API server to finish.
const USERS_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns the store, while it runs. At the stop it serves until the receiver and its clones are dropped.
pub fn start(ctx: &Context, master: &Master) -> watch::Receiver<Option<Kv>> {
    let (kv, kv_seen) = watch::channel(None);
    let (own, master) = (ctx.clone(), master.clone());
    ctx.supervisor.keep(NAME, move |stop| {
        let (ctx, master, kv) = (own.clone(), master.clone(), kv.clone());
        async move {
            let options = options(&ctx.layout, &ctx.state)?.serve_at(
                (Ipv4Addr::LOCALHOST, ctx.state.etcd_port).into(),
                Some(tls::server(&ctx)?),
            );

            // A start that waits for a repair can take any time.
            let Some(server) = stop
                .run_until_cancelled(member::start(&ctx, &master, options))
                .await
                .transpose()?
            else {
                return Ok(());
            };
            server.kv().set_snapshot_directory(ctx.layout.data.join("snapshots"));
            kv.send_replace(Some(server.kv()));
            *master.kv.lock() = Some(server.kv());
            let outcome = tokio::select! {
                outcome = member::attend(&ctx, &master, &server, &stop) => outcome,
                never = super::datastore_quota::keep(&ctx, &master, &server) => match never {},
                never = super::datastore_health::publish(&ctx, &master, server.kv()) => match never {},
            };
            master.store.send_replace(None);
            if stop.is_cancelled() && tokio::time::timeout(USERS_TIMEOUT, kv.closed()).await.is_err() {
                tracing::warn!("the datastore stops before the API server");
            }
            kv.send_replace(None);
            server.shutdown().await;
            outcome
        }
    });
    kv_seen
}
