//! The course of a run: nodes join, pods are created, and then each phase that is not skipped.

mod changes;
mod failures;
mod reads;

use crate::connection::{Connection, Write};
use crate::hollow::{Fleet, Node, Rack};
use crate::load::{self, Deployment};
use crate::master::Master;
use crate::report::{self, Figures};
use crate::stream::after;
use crate::{Result, objects};
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::json;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Nodes that join at once, and requests of the user.
const CONCURRENCY: usize = 32;
/// Pods that are requested and do not run yet.
const PENDING_PODS_MAX: usize = 1000;
const POLL: Duration = Duration::from_millis(10);

/// What can be skipped, in the order of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Phase {
    /// Only heartbeats.
    Idle,
    /// One pod after the other is replaced.
    Replace,
    /// Deployments roll at a fixed rate.
    Roll,
    /// Deployments grow and shrink by half.
    Scale,
    /// All pods are listed in every form.
    List,
    /// The master is killed and started again.
    Restart,
    /// Nothing happens for a while, and then a Deployment is created.
    Hold,
    /// A third of the nodes vanish.
    Loss,
    /// Everything is deleted.
    Delete,
}

/// The size and the course of a run.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// Hollow nodes
    #[arg(long, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(3..=131_070))]
    pub nodes: usize,
    /// Pods, with the DaemonSet's one on each node
    #[arg(long)]
    pub pods: usize,
    /// Nodes that share one connection, and the watches that are the same for all of them. Real workers do not
    #[arg(long, default_value_t = 1, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=150))]
    pub nodes_per_connection: usize,
    /// Seconds of the phase `hold`. A silent node is lost after 50
    #[arg(long, default_value_t = 55)]
    pub hold: u64,
    /// Phases to leave out
    #[arg(long, value_delimiter = ',')]
    pub skip: Vec<Phase>,
    /// Seconds after which a phase ends its side's run
    #[arg(long, default_value_t = 1800)]
    pub timeout: u64,
}

struct Run<'a> {
    master: Master,
    options: &'a Options,
    figures: &'a Figures,
    admin: Connection,
    fleet: Arc<Fleet>,
    nodes: Vec<Weak<Node>>,
    /// Each ends the nodes of one zone.
    zones: [CancellationToken; objects::ZONES],
    deployments: Vec<Deployment>,
}

/// Measures `master`. After an error `figures` has what was measured until then.
pub fn run(master: Master, options: &Options, figures: &Figures) -> Result<()> {
    if keelson_net::raise_open_files() < (options.nodes / options.nodes_per_connection + 100) as u64 {
        return Err("each node needs a socket: raise `ulimit -Hn`".into());
    }
    if !(options.nodes + 4 * load::SMALL..=options.nodes * 70).contains(&options.pods) {
        return Err("--pods must be at least 20 more than --nodes, and at most 70 for each node".into());
    }
    let fleet = Fleet {
        is_stock: master.side.as_ref().is_some_and(|side| side.name == "stock"),
        impersonates: master.side.is_none(),
        ..Fleet::default()
    };
    let mut run = Run {
        admin: master.server.client("bench", "system:masters")?,
        master,
        options,
        figures,
        fleet: fleet.into(),
        nodes: Vec::new(),
        zones: Default::default(),
        deployments: load::plan(options.nodes, options.pods - options.nodes),
    };
    let threads = std::thread::available_parallelism()?.get().div_ceil(2);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name("load")
        .enable_all()
        .build()?;
    let phases = <Phase as clap::ValueEnum>::value_variants()
        .iter()
        .filter(|phase| !options.skip.contains(phase));
    for phase in [None].into_iter().chain(phases.copied().map(Some)) {
        let outcome = runtime
            .block_on(async { tokio::time::timeout(Duration::from_secs(options.timeout), run.phase(phase)).await });
        let name = phase.map_or("create".into(), |phase| format!("{phase:?}").to_lowercase());
        outcome.map_err(|_| {
            format!(
                "{name} did not end in time, with {} pods started; the last error was: {}",
                run.started(),
                run.fleet.last_error.lock()
            )
        })??;
    }
    figures.put("living nodes marked lost", run.fleet.marked_lost.load(Relaxed) as f64);
    Ok(())
}

async fn until(is_done: impl Fn() -> bool) {
    while !is_done() {
        sleep(POLL).await;
    }
}

impl Run<'_> {
    async fn phase(&mut self, phase: Option<Phase>) -> Result<()> {
        self.take_calls_p99();
        match phase {
            None => {
                self.join().await?;
                self.create().await
            }
            Some(Phase::Idle) => self.idle().await,
            Some(Phase::Replace) => self.replace().await,
            Some(Phase::Roll) => self.roll().await,
            Some(Phase::Scale) => self.scale().await,
            Some(Phase::List) => self.list().await,
            Some(Phase::Restart) => self.restart().await,
            Some(Phase::Hold) => self.hold().await,
            Some(Phase::Loss) => self.lose_zone().await,
            Some(Phase::Delete) => self.delete().await,
        }
    }

    async fn write(&self, writes: impl IntoIterator<Item = Write>) {
        for write in writes {
            self.fleet.write(&self.admin, write).await;
        }
    }

    fn take_calls_p99(&self) -> f64 {
        std::mem::take(&mut *self.fleet.calls.lock())
            .quantile(0.99)
            .as_secs_f64()
    }

    fn started(&self) -> usize {
        self.fleet.started.load(Relaxed)
    }

    fn ended(&self) -> usize {
        self.fleet.ended.load(Relaxed)
    }

    fn put_memory(&self, name: &str) -> Result<()> {
        self.master
            .usage()
            .map(|usage| self.figures.put(name, usage.resident_bytes as f64 / 1e6))
    }

    /// The store's revision, less the writes of Leases.
    async fn writes(&self) -> Result<f64> {
        let list = self.admin.read("/api/v1/namespaces?limit=1").await?;
        let revision: f64 = after(&list, "\"resourceVersion\":\"")
            .ok_or("no resourceVersion")?
            .parse()?;
        Ok(revision
            - self
                .metric("apiserver_request_total", &["resource=\"leases\"", "verb=\"P"])
                .await?)
    }

    /// The sum of the API server's series that have all these labels.
    async fn metric(&self, name: &str, labels: &[&str]) -> Result<f64> {
        let page = self.admin.read("/metrics").await?;
        let series = page
            .lines()
            .filter(|line| line.starts_with(name) && labels.iter().all(|label| line.contains(label)));
        Ok(series
            .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .sum())
    }

    async fn join(&mut self) -> Result<()> {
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
        let (server, shared) = (&self.master.server, self.options.nodes_per_connection);
        let racks: Vec<_> = (0..self.options.nodes.div_ceil(shared))
            .map(|_| Rack::new(server, shared > 1))
            .collect::<Result<_>>()?;
        let join = |n: usize| {
            Node::join(
                n,
                server,
                racks[n % racks.len()].clone(),
                self.fleet.clone(),
                self.zones[n % objects::ZONES].child_token(),
            )
        };
        self.nodes = stream::iter(0..self.options.nodes)
            .map(join)
            .buffer_unordered(CONCURRENCY.max(shared))
            .try_collect()
            .await?;
        let watches = self.fleet.standing_watches.load(Relaxed);
        until(|| self.fleet.current_watches.load(Relaxed) >= watches).await;
        self.figures.put("join: seconds", began.elapsed().as_secs_f64());
        self.figures.put("join: calls p99, s", self.take_calls_p99());
        self.put_memory("join: memory, MB")
    }

    async fn create(&self) -> Result<()> {
        let (writes, before, began) = (self.writes().await?, self.master.usage()?, Instant::now());
        self.write([Write::create(
            "/apis/apps/v1/namespaces/load-0/daemonsets",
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
            .put("create: open watches", self.fleet.current_watches.load(Relaxed) as f64);
        self.put_memory(report::MEMORY)
    }

    /// Waits until statuses, endpoints and Events are written too, and little but the nodes' reports is left.
    async fn settle(&self) -> Result<()> {
        let mut last = self.writes().await?;
        loop {
            sleep(Duration::from_millis(1500)).await;
            let now = self.writes().await?;
            if now - std::mem::replace(&mut last, now) < 3.0 + self.options.nodes as f64 / 50.0 {
                return Ok(());
            }
        }
    }
}
