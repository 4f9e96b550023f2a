//! Garbage collection by ownerReferences: an object all of whose owners are gone goes too; owners deleted in
//! the foreground wait for their dependents; owners deleted with orphaning let them go.
//!
//! It watches the metadata of every deletable kind that discovery lists. The graph is its only store.
mod graph;
mod head_start;
mod monitors;
mod owners;
#[cfg(test)]
mod tests;
mod worker;

use crate::common::Context;
use keelson_client::WorkQueue;
use monitors::Monitors;
use std::sync::Arc;
use worker::Collector;

pub async fn run(ctx: Context) {
    tokio::time::sleep(monitors::LISTING_PAUSE).await;
    head_start::wait_for_other_controllers(ctx.factory.wait_synced()).await;
    let queue = WorkQueue::new("garbage_collector_attempt_to_delete");
    let monitors = Arc::new(Monitors::new(ctx.client.clone(), queue.clone()));
    let collector = Arc::new(Collector::new(&ctx, monitors.clone()));
    let collect = async {
        // Before that, the server would be asked about every owner that is not listed yet.
        while !monitors.have_listed() {
            tokio::time::sleep(monitors::LISTING_PAUSE).await;
        }
        ctx.work(&queue, move |work| {
            let collector = collector.clone();
            async move { collector.handle(work).await }
        })
        .await;
    };
    tokio::select! {
        () = monitors.follow_discovery() => {}
        () = collect => {}
    }
}
