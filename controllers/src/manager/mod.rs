//! Starts the controllers that the options name, each under its own identity.
mod restart;
pub mod triggers;

use crate::common::Context;
use crate::table::Run;
use crate::{CONTROLLERS, Controller, Error, MANAGER, Options};
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use k8s_openapi::api::core::v1::{Endpoints, Node, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::leader::Leadership;
use keelson_client::{Client, EventRecorder, InformerFactory};
use keelson_pods::slim::{self, SlimPod};
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use triggers::Triggers;

/// The images are most of a Node. Controllers only ever patch one.
const NODE_FIELDS: &str = "*,metadata(*,-managedFields),status(*,-images)";

/// Of the kinds that grow with the pods, so many objects stay decoded: 3 KB for a pod, and 15 for a Deployment.
const DECODED_PODS: usize = 2048;
const DECODED_OTHERS: usize = 512;

type ClientFor<'a> = &'a (dyn Fn(&str) -> Client + Send + Sync);

pub async fn run(options: Options, client_for: ClientFor<'_>, stop: CancellationToken) -> Result<(), Error> {
    options.validate().map_err(Error::Options)?;
    let options = Arc::new(options);
    let Some(election) = &options.leader_election else {
        lead(&options, client_for, Leadership::unopposed(stop)).await;
        return Ok(());
    };
    let status = election.status_gauge(&options.metrics);
    let work = |leadership| async {
        let _leading = status.enter();
        lead(&options, client_for, leadership).await;
    };
    election.run(client_for(MANAGER), stop.clone(), work).await;
    if stop.is_cancelled() {
        Ok(())
    } else {
        Err(Error::LeadershipLost)
    }
}

async fn lead(options: &Arc<Options>, client_for: ClientFor<'_>, leadership: Leadership) {
    // Whatever ends this future ends the informers and the controllers with it.
    let stop = leadership.lost().child_token();
    let _end = stop.clone().drop_guard();
    let factory = InformerFactory::new(leadership.guard(client_for(MANAGER)), stop.clone())
        .with_fields::<SlimPod>(slim::FIELDS)
        .with_fields::<Node>(NODE_FIELDS)
        .compact::<SlimPod>(DECODED_PODS)
        .compact::<Deployment>(DECODED_OTHERS)
        .compact::<ReplicaSet>(DECODED_OTHERS)
        .compact::<Service>(DECODED_OTHERS)
        .compact::<Endpoints>(DECODED_OTHERS)
        .compact::<EndpointSlice>(DECODED_OTHERS);
    let mut triggers = Triggers::new(factory.client.clone());
    let mut running = JoinSet::new();
    for controller in CONTROLLERS {
        let Some(run) = selected(controller, options) else {
            continue;
        };
        let needed = triggers.any(controller.triggers);
        let client = leadership.guard(client_for(controller.account));
        let (factory, options) = (factory.clone(), options.clone());
        running.spawn(async move {
            needed.await;
            let ctx = Context {
                events: EventRecorder::new(client.clone(), controller.account, ""),
                workers: options.workers_of(controller),
                client,
                factory,
                options,
            };
            restart::keep_running(controller.name, ctx, run).await;
        });
    }
    drop(triggers);
    tracing::info!(controllers = running.len(), "controllers run");
    stop.cancelled().await;
    running.shutdown().await;
}

/// The controller, if it is to run. One that was asked for by name and cannot run gives a warning.
fn selected(controller: &Controller, options: &Options) -> Option<Run> {
    if !options.enabled(controller) {
        return None;
    }
    let why = match (controller.run, controller.need) {
        (Err(why), _) => why.to_owned(),
        (_, Some(need)) if !(need.is_met)(options) => format!("it needs {}", need.flag),
        _ if controller.gate.is_some_and(|gate| !options.features.has(gate)) => "its feature gate is off".to_owned(),
        (Ok(run), _) => return Some(run),
    };
    if options.controllers.iter().any(|name| controller.is_called(name)) {
        tracing::warn!("{} does not run: {why}", controller.name);
    } else {
        tracing::debug!("{} does not run: {why}", controller.name);
    }
    None
}
