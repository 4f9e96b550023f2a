//! A master's API server. It ends with the datastore, but not the other way round.

use super::{Context, Exit, Master};
use crate::operations::options;
use keelson_apiserver::{self as apiserver};
use keelson_stdx::failure::{Context as _, Failure};
use std::sync::Arc;
use tokio::sync::watch;

const NAME: &str = "apiserver";

pub fn start(
    ctx: &Context,
    master: &Master,
    options: apiserver::Options,
    kv_seen: watch::Receiver<Option<keelson_kvstore::Kv>>,
) {
    let metrics = [
        ("kube-controller-manager", master.controller_metrics.clone()),
        ("kube-scheduler", master.scheduler_metrics.clone()),
    ];
    let (supervisor, state) = (ctx.supervisor.clone(), ctx.state.clone());
    let current = master.current.clone();
    let (elections, exit) = (master.elections.clone(), ctx.exit.clone());
    ctx.supervisor.keep(NAME, move |stop| {
        let (options, current, mut kv) = (options.clone(), current.clone(), kv_seen.clone());
        let (metrics, supervisor, state) = (metrics.clone(), supervisor.clone(), state.clone());
        let (elections, exit) = (elections.clone(), exit.clone());
        async move {
            let store = tokio::select! {
                store = kv.wait_for(Option::is_some) => store.context(|| "wait for the datastore")?.clone(),
                () = stop.cancelled() => return Ok(()),
            };
            let Some(store) = store else {
                return Err(Failure::new("the datastore is gone"));
            };
            let storage = Arc::new(keelson_embedded_storage::new(store));
            let listener =
                keelson_process::listeners::tcp(options.listen).context(|| format!("listen on {}", options.listen));
            let started = apiserver::Server::start_on(options, storage, supervisor.local_step(NAME, listener)?).await;
            let server = match started {
                // Another attempt does not help unless a person changes a flag or a file.
                Err(error) if !error.of_store => {
                    let error = Failure::new(format!("start the API server: {error}"));
                    return supervisor.local_step(NAME, Err(options::apiserver::explain(error, &state)));
                }
                started => started.context(|| "start the API server")?,
            };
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
}
