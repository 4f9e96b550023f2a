//! A master's API server. It ends with the datastore, but not the other way round.

use super::{Context, Exit, Master};
use crate::fail::{Context as _, Failure};
use keelson_apiserver as apiserver;
use std::sync::Arc;
use tokio::sync::watch;

/// Returns what the server finds wrong with its configuration.
pub fn start(
    ctx: &Context,
    master: &Master,
    options: apiserver::Options,
    kv_seen: watch::Receiver<Option<keelson_kvstore::Kv>>,
) -> watch::Receiver<Option<String>> {
    let metrics = [
        ("kube-controller-manager", master.controller_metrics.clone()),
        ("kube-scheduler", master.scheduler_metrics.clone()),
    ];
    let (refusal, misconfigured) = watch::channel(None);
    let current = master.current.clone();
    let (elections, exit) = (master.elections.clone(), ctx.exit.clone());
    ctx.supervisor.keep("apiserver", move |stop| {
        let (options, current, mut kv) = (options.clone(), current.clone(), kv_seen.clone());
        let (metrics, refusal) = (metrics.clone(), refusal.clone());
        let (elections, exit) = (elections.clone(), exit.clone());
        async move {
            let store = tokio::select! {
                store = kv.wait_for(Option::is_some) => store.context(|| "wait for the datastore")?.clone(),
                () = stop.cancelled() => return Ok(()),
            };
            let Some(store) = store else {
                return Err(Failure::new("the datastore is gone"));
            };
            let storage = Arc::new(apiserver::storage::embedded::embedded(store));
            let listener = crate::listeners::tcp(options.listen)
                .context(|| format!("listen on {}", options.listen))
                .inspect_err(|e| drop(refusal.send_replace(Some(e.to_string()))))?;
            let server = apiserver::Server::start_on(options, storage, listener)
                .await
                .inspect_err(|e| drop(refusal.send_replace((!e.of_store).then(|| e.to_string()))))
                .context(|| "start the API server")?;
            for (name, registry) in metrics {
                server.serve_metrics_of(name, registry);
            }
            let server = Arc::new(server);
            current.send_replace(Some(server.clone()));
            let gone = tokio::select! {
                _ = kv.wait_for(Option::is_none) => true,
                () = async { stop.cancelled().await; elections.released().await } => false,
            };
            current.send_replace(None);
            let upgrading = matches!(*exit.borrow(), Some(Exit::Upgrade(..)));
            if upgrading {
                // The server stays in Service `kubernetes`, because its socket stays open.
                server.drain().await;
            } else {
                server.shutdown().await;
            }
            if gone {
                Err(Failure::new("the datastore ended"))
            } else {
                Ok(())
            }
        }
    });
    misconfigured
}
