//! The course of a run: nodes join, pods are created, and then each phase that is not skipped.

mod changes;
mod failures;
mod reads;
mod setup;

use crate::connection::{Connection, Write};
use crate::hollow::{Fleet, Node};
use crate::load::{self, Deployment};
use crate::master::{DEFAULT_NODES_MAX, Master};
use crate::report::Figures;
use crate::stream::after;
use crate::{Result, objects};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Nodes that join at once, and requests of the user.
const CONCURRENCY: usize = 32;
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
    /// Problems, summaries, searches and the history are read. Only under `keelson up`.
    Insight,
    /// The master is killed and started again.
    Restart,
    /// Nothing happens for a while, and then a Deployment is created.
    Hold,
    /// A third of the nodes vanish.
    Loss,
    /// Everything is deleted, unless it was copied.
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
    /// Creates only one in so many nodes and pods through the API, and copies them in the stopped datastore. Only for Keelson
    #[arg(long, default_value_t = 1, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=1000))]
    pub copies: usize,
    /// Seconds of the phase `hold`. A silent node is lost after 50
    #[arg(long, default_value_t = 55)]
    pub hold: u64,
    /// Nodes watch and renew their Leases as a stock kubelet does
    #[arg(long)]
    pub plain_watches: bool,
    /// Phases to leave out
    #[arg(long, value_delimiter = ',')]
    pub skip: Vec<Phase>,
    /// Seconds after which a phase ends its side's run
    #[arg(long, default_value_t = 3600)]
    pub timeout: u64,
}

struct Run<'a> {
    master: Master,
    /// With the size that the cluster has now.
    options: Options,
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
    let Options {
        nodes, pods, copies, ..
    } = *options;
    if copies > 1
        && (master.side.is_some() || nodes % copies + pods % copies > 0 || nodes / copies >= DEFAULT_NODES_MAX)
    {
        return Err(format!(
            "--copies needs Keelson, and must divide --nodes and --pods into parts of under {DEFAULT_NODES_MAX} nodes"
        )
        .into());
    }
    let options = &Options {
        nodes: nodes / copies,
        pods: pods / copies,
        ..options.clone()
    };
    if !(options.nodes + 4 * load::SMALL..=options.nodes * 70).contains(&options.pods) {
        return Err("--pods must be at least 20 more than --nodes, and at most 70 for each node".into());
    }
    let fleet = Fleet {
        is_stock: master.side.as_ref().is_some_and(|side| side.name == "stock"),
        impersonates: master.side.is_none(),
        has_plain_watches: options.plain_watches,
        ..Fleet::default()
    };
    // After a restart, the thread of the hollow nodes is busy for seconds. A real administrator would not wait for that.
    let administrator_runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("administrator")
        .enable_all()
        .build()?;
    let administrator = master.server.client("bench", "system:masters")?;
    let mut run = Run {
        admin: administrator.served_by(administrator_runtime.handle().clone()),
        master,
        options: options.clone(),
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
        .filter(|phase| !options.skip.contains(phase) && (copies == 1 || **phase != Phase::Delete));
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
                self.create().await?;
                self.multiply().await
            }
            Some(Phase::Idle) => self.idle().await,
            Some(Phase::Replace) => self.replace().await,
            Some(Phase::Roll) => self.roll().await,
            Some(Phase::Scale) => self.scale().await,
            Some(Phase::List) => self.list().await,
            Some(Phase::Insight) => self.insight().await,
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
