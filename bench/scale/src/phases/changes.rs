//! The phases in which a user changes the workloads.

use super::{CONCURRENCY, Run, until};
use crate::Result;
use crate::connection::Write;
use crate::load::{Deployment, SMALL};
use crate::stream::{after, follow};
use crate::watches::{Watch, pods_of};
use futures::future::try_join_all;
use futures::{StreamExt, stream};
use keelson_bench_load::histogram::Histogram;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::sync::Weak;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const ROLLED_PODS: usize = 2000;
const ROLLED_PODS_PER_SECOND: u32 = 100;
const SCALED_DEPLOYMENTS: usize = 400;

impl Run<'_> {
    /// Nothing shares a batch with the pod's changes here, and each pod is behind a Service: the worst case.
    pub(super) async fn replace(&self) -> Result<()> {
        let mut chosen = Vec::from_iter(
            self.deployments
                .iter()
                .rev()
                .filter(|deployment| deployment.has_service),
        );
        chosen.sort_by_key(|deployment| deployment.replicas);
        chosen.dedup_by_key(|deployment| deployment.replicas);
        let bytes = self.fleet.broadcast_bytes.load(Relaxed);
        for Deployment { namespace, name, .. } in &chosen {
            let (path, started) = (format!("/api/v1/namespaces/{namespace}/pods"), self.started());
            let list = self
                .admin
                .read(&format!("{path}?limit=1&labelSelector=name={name}"))
                .await?;
            self.write([Write::delete(
                format!("{path}/{}", after(&list, "\"name\":\"").ok_or("no pod")?),
                &json!({}),
            )])
            .await;
            until(|| self.started() > started).await;
            self.settle().await?;
            self.last_batch().await;
        }

        self.figures.put(
            "replace: bytes to each node for a pod",
            self.bytes_to_each_node(bytes) / chosen.len() as f64,
        );
        Ok(())
    }

    /// Waits for as long as a master with one core may hold a change back.
    async fn last_batch(&self) {
        sleep(Duration::from_millis(4 * self.options.nodes as u64).min(Duration::from_secs(6))).await;
    }

    fn bytes_to_each_node(&self, before: usize) -> f64 {
        (self.fleet.broadcast_bytes.load(Relaxed) - before) as f64 / self.options.nodes as f64
    }

    pub(super) async fn roll(&self) -> Result<()> {
        let rolled = Vec::from_iter(
            self.deployments
                .iter()
                .filter(|deployment| deployment.replicas == SMALL)
                .take(ROLLED_PODS / SMALL),
        );
        let (pods, created_at) = (rolled.len() * SMALL, Mutex::new(HashMap::new()));
        let on_created = |line: &str| {
            let name = after(line, "\"name\":\"").unwrap_or_default();
            created_at.lock().entry(name.to_owned()).or_insert_with(Instant::now);
        };
        *self.fleet.running_at.lock() = Some(HashMap::new());
        let (started, ended, bytes) = (self.started(), self.ended(), self.fleet.broadcast_bytes.load(Relaxed));
        let (writes, began) = (self.writes().await?, Instant::now());
        let rolls = try_join_all((1..).zip(rolled).map(async |(turn, deployment)| -> Result<()> {
            sleep(Duration::from_secs(turn * SMALL as u64) / ROLLED_PODS_PER_SECOND).await;
            self.write([deployment.change(json!({"template": {"metadata": {"labels": {"version": "2"}}}}))])
                .await;
            let began = Instant::now();
            self.admin
                .read(&deployment.path())
                .await
                .map(|_| self.fleet.calls.lock().add(began.elapsed()))
        }));
        let done = until(|| self.started() >= started + pods && self.ended() >= ended + pods);
        let unscheduled = Watch {
            fields: "metadata(name)",
            ..pods_of("", "")
        };
        tokio::select! {
            (rolls, ()) = futures::future::join(rolls, done) => drop(rolls?),
            () = follow(&self.admin, &self.fleet, &unscheduled, Some(&on_created)) => {}
        }
        let (mut starts, created_at) = (Histogram::default(), created_at.into_inner());
        for (name, running) in self.fleet.running_at.lock().take().unwrap_or_default() {
            // A pod that the watch has missed was created before it began.
            starts.add(running.duration_since(*created_at.get(&name).unwrap_or(&began)));
        }
        self.figures
            .put("roll: pods a second", pods as f64 / began.elapsed().as_secs_f64());
        self.figures.put("roll: calls p99, s", self.take_calls_p99());
        self.figures
            .put("roll: creation to Running p99, s", starts.quantile(0.99).as_secs_f64());
        self.settle().await?;
        self.last_batch().await;
        self.figures.put(
            "roll: bytes to each node for a pod",
            self.bytes_to_each_node(bytes) / pods as f64,
        );
        self.figures
            .put("roll: writes a pod", (self.writes().await? - writes) / pods as f64);
        self.put_memory("roll: memory, MB")
    }

    pub(super) async fn scale(&self) -> Result<()> {
        let (started, ended, began) = (self.started(), self.ended(), Instant::now());
        let (mut more, mut fewer) = (0, 0);
        let scaled = self
            .deployments
            .iter()
            .rev()
            .take(SCALED_DEPLOYMENTS)
            .map(|deployment| {
                let (half, grows) = (deployment.replicas / 2, more <= fewer);
                *(if grows { &mut more } else { &mut fewer }) += half;
                deployment.change(
                    json!({"replicas": if grows { deployment.replicas + half } else { deployment.replicas - half }}),
                )
            });
        stream::iter(scaled)
            .for_each_concurrent(CONCURRENCY, |write| self.write([write]))
            .await;
        until(|| self.started() >= started + more && self.ended() >= ended + fewer).await;
        self.figures.put(
            "scale: pods a second",
            (more + fewer) as f64 / began.elapsed().as_secs_f64(),
        );
        self.settle().await
    }

    /// The pods of lost nodes stay until their nodes are deleted, so only the others count.
    pub(super) async fn delete(&self) -> Result<()> {
        let held = || {
            self.nodes
                .iter()
                .filter_map(Weak::upgrade)
                .map(|node| node.pods())
                .sum::<usize>()
        };
        let (pods, began) = (held(), Instant::now());
        stream::iter(&self.deployments)
            .for_each_concurrent(CONCURRENCY, |deployment| self.write(deployment.delete()))
            .await;
        let rest = ["load-0/deployments", "default/daemonsets"].map(|path| format!("/apis/apps/v1/namespaces/{path}"));
        self.write(rest.map(|path| Write::delete(path, &json!({})))).await;
        until(|| held() == 0).await;
        self.figures
            .put("delete: pods a second", pods as f64 / began.elapsed().as_secs_f64());
        self.figures.put("delete: calls p99, s", self.take_calls_p99());
        Ok(())
    }
}
