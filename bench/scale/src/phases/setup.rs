//! Brings the cluster to its size: nodes join, pods are created, and perhaps both are copied.

use super::{CONCURRENCY, Run, until};
use crate::connection::Write;
use crate::hollow::{Fleet, Node, Rack};
use crate::{Result, load, objects, report};
use futures::{StreamExt, stream};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// Pods that are requested and do not run yet.
const PENDING_PODS_MAX: usize = 1000;
/// Watches that copied nodes open at once.
const OPENING_WATCHES_MAX: usize = 500;

impl Run<'_> {
    pub(super) async fn join(&mut self) -> Result<()> {
        if !self.fleet.impersonates {
            let path = |plural| format!("/apis/rbac.authorization.k8s.io/v1/{plural}");
            let rule = json!({"apiGroups": ["*"], "resources": ["*"], "verbs": ["list", "watch"]});
            let role = json!({"metadata": {"name": "hollow"}, "rules": [rule]});
            let binding = json!({"metadata": {"name": "hollow"}, "roleRef": {"kind": "ClusterRole", "name": "hollow"},
                "subjects": [{"kind": "Group", "name": "system:nodes"}]});
            self.write([
                Write::create(path("clusterroles"), &role),
                Write::create(path("clusterrolebindings"), &binding),
            ])
            .await;
        }
        let namespaces = load::namespaces(self.options.nodes).into_iter();
        self.write(namespaces.map(|name| Write::create("/api/v1/namespaces", &json!({"metadata": {"name": name}}))))
            .await;
        self.write([Write::create(
            "/apis/networking.k8s.io/v1/namespaces/load-0/networkpolicies",
            &objects::policy(),
        )])
        .await;
        let began = Instant::now();
        stream::iter(self.make_nodes(self.options.nodes)?)
            .for_each_concurrent(CONCURRENCY.max(self.options.nodes_per_connection), async |node| {
                node.register().await;
                node.start_heartbeats();
                node.start_reports();
                node.watch().await;
            })
            .await;
        self.watches_are_open().await;
        self.figures.put("join: seconds", began.elapsed().as_secs_f64());
        self.figures.put("join: calls p99, s", self.take_calls_p99());
        self.put_memory("join: memory, MB")
    }

    pub(super) async fn create(&self) -> Result<()> {
        let (writes, before, began) = (self.writes().await?, self.master.usage()?, Instant::now());
        self.write([Write::create(
            "/apis/apps/v1/namespaces/default/daemonsets",
            &objects::workload("agent", "open"),
        )])
        .await;
        let mut requested = self.options.nodes;
        let creations = stream::iter(&self.deployments).for_each_concurrent(CONCURRENCY, |deployment| {
            let earlier = requested;
            requested += deployment.replicas;
            async move {
                until(|| earlier < self.started() + PENDING_PODS_MAX).await;
                self.write(deployment.create()).await;
            }
        });
        creations.await;
        until(|| self.started() >= self.options.pods).await;
        let pods = self.options.pods as f64;
        self.figures
            .put("create: pods a second", pods / began.elapsed().as_secs_f64());
        self.figures.put("create: calls p99, s", self.take_calls_p99());
        self.settle().await?;
        self.figures.put(
            report::CPU_A_POD,
            self.master.usage()?.since(before).cpu_seconds * 1e3 / pods,
        );
        self.figures
            .put("create: writes a pod", (self.writes().await? - writes) / pods);
        self.figures
            .put("create: tokens a pod", self.fleet.tokens.load(Relaxed) as f64 / pods);
        self.figures.put(
            "create: nodes' Events a pod",
            self.fleet.events.load(Relaxed) as f64 / pods,
        );
        self.figures
            .put("create: open watches", self.fleet.current_watches.load(Relaxed) as f64);
        self.put_memory(report::MEMORY)
    }

    pub(super) async fn multiply(&mut self) -> Result<()> {
        let (copies, part) = (self.options.copies, self.options.nodes);
        if copies == 1 {
            return Ok(());
        }
        std::mem::take(&mut self.zones).iter().for_each(|zone| zone.cancel());
        self.fleet = Arc::new(Fleet {
            impersonates: true,
            has_plain_watches: self.options.plain_watches,
            ..Fleet::default()
        });
        self.figures.clear();
        self.options.nodes *= copies;
        self.options.pods *= copies;
        let (nodes, began) = (self.make_nodes(part)?, Instant::now());
        self.master.multiply(part, copies).await?;
        self.figures
            .put("copies: until they are stored, s", began.elapsed().as_secs_f64());
        let began = Instant::now();
        // This is no test of a restart: heartbeats begin when the controllers have read everything.
        self.write(load::Deployment::extra("after-copies").create()).await;
        let listed = async |text| {
            let pods = "/api/v1/namespaces/load-0/pods?labelSelector=name=after-copies";
            while !self.admin.read(pods).await.is_ok_and(|list| list.contains(text)) {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        listed("items").await;
        let heartbeats = async {
            listed("uid").await;
            nodes.iter().for_each(Node::start_heartbeats);
        };
        let watches = stream::iter(&nodes).for_each_concurrent(OPENING_WATCHES_MAX / 3, async |node| {
            until(|| self.fleet.opening_watches.load(Relaxed) < OPENING_WATCHES_MAX).await;
            node.watch().await;
        });
        tokio::join!(heartbeats, watches);
        self.watches_are_open().await;
        nodes.iter().for_each(Node::start_reports);
        until(|| self.started() >= self.options.pods + load::SMALL).await;
        self.settle().await?;
        self.figures
            .put("copies: then until all nodes watch, s", began.elapsed().as_secs_f64());
        self.put_memory("copies: memory, MB")
    }

    /// Their zones repeat with each copy of a `part`.
    fn make_nodes(&mut self, part: usize) -> Result<Vec<Arc<Node>>> {
        let (server, shared) = (&self.master.server, self.options.nodes_per_connection);
        let racks: Vec<_> = (0..self.options.nodes.div_ceil(shared))
            .map(|_| Rack::new(server, shared > 1))
            .collect::<Result<_>>()?;
        let node = |n: usize| {
            let stop = self.zones[n % part % objects::ZONES].child_token();
            Node::new(n, server, racks[n % racks.len()].clone(), self.fleet.clone(), stop)
        };
        let nodes: Vec<_> = (0..self.options.nodes).map(node).collect::<Result<_>>()?;
        self.nodes = nodes.iter().map(Arc::downgrade).collect();
        Ok(nodes)
    }

    async fn watches_are_open(&self) {
        until(|| self.fleet.opening_watches.load(Relaxed) == 0).await;
    }
}
