//! The flags that describe a test cluster, and the cluster that they lead to.

use super::apply::Manifests;
use super::snapshot::Snapshot;
use keelson_controllers::{Signing, SigningFiles};
use keelson_simulation::{POD_RANGE, Rules};
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_storage::Storage;
use keelson_test_cluster::{Components, Selection, TestCluster};
use keelson_upstream::KubernetesVersion;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const NODES_MAX: i64 = 5000;
const RULES_BYTES_MAX: u64 = 1 << 20;
/// The values under `--fast`.
const FAST_RESTART_DELAY: Duration = Duration::from_millis(100);
const FAST_TOLERATION_SECONDS: i64 = 1;
const FAST_NODE_EVICTIONS_PER_SECOND: f64 = 100.0;

/// The flags that `keelson test up`, `run` and `envtest` share.
#[derive(clap::Args, Clone)]
pub struct Settings {
    /// Number of simulated nodes, named node-1, node-2 and so on (default: 1, but none with --from and under envtest)
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(..=NODES_MAX))]
    nodes: Option<u16>,
    /// Spread the nodes over this many zones, named zone-1, zone-2 and so on
    #[arg(long, value_name = "COUNT", requires = "nodes", value_parser = clap::value_parser!(u16).range(1..))]
    zones: Option<u16>,
    /// Kubernetes version: 1.35, 1.36 or 1.37 (default: that of --from, or else the newest)
    #[arg(long, value_name = "VERSION")]
    kubernetes: Option<KubernetesVersion>,
    /// What runs beside the API server: none, cleanup, all, scheduler, or names of controllers. -NAME leaves one out
    /// (default: all, but none under envtest without nodes)
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    controllers: Vec<String>,
    /// File of manifests, or directory of such files, to apply before the cluster is ready. It can be repeated
    #[arg(long, value_name = "PATH")]
    apply: Vec<PathBuf>,
    /// File of rules that say how simulated pods behave
    #[arg(long, value_name = "FILE")]
    pods: Option<PathBuf>,
    /// Start with the objects in a file from `keelson test save --to`
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Evict the pods of a failed node after 1 s instead of 300, and restart a crashed container after 0.1 s instead of 10
    #[arg(long)]
    fast: bool,
    /// Further flag of the API server. It can be repeated
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true)]
    kube_apiserver_arg: Vec<String>,
}

impl Settings {
    /// Returns these settings as flags for another process, which may run in another directory.
    pub fn to_flags(&self) -> Result<Vec<String>> {
        let Settings {
            nodes,
            zones,
            kubernetes,
            controllers,
            apply,
            pods,
            from,
            fast,
            kube_apiserver_arg,
        } = self;
        let mut flags = Vec::new();
        flags.extend(nodes.map(|count| format!("--nodes={count}")));
        flags.extend(zones.map(|count| format!("--zones={count}")));
        flags.extend(kubernetes.map(|version| format!("--kubernetes={version}")));
        flags.extend(controllers.iter().map(|name| format!("--controllers={name}")));
        flags.extend(
            kube_apiserver_arg
                .iter()
                .map(|flag| format!("--kube-apiserver-arg={flag}")),
        );
        if *fast {
            flags.push("--fast".into());
        }
        for (name, paths) in [
            ("apply", &apply[..]),
            ("pods", pods.as_slice()),
            ("from", from.as_slice()),
        ] {
            for path in paths {
                flags.push(format!(
                    "--{name}={}",
                    std::path::absolute(path).context(|| format!("--{name}"))?.display()
                ));
            }
        }
        Ok(flags)
    }

    /// Returns the flags of `--kube-apiserver-arg`.
    pub fn server_flags(&self) -> impl Iterator<Item = String> {
        self.kube_apiserver_arg
            .iter()
            .map(|flag| format!("--{}", flag.trim_start_matches('-')))
    }

    /// Fills in the defaults of `up` and `run`, which always simulate nodes.
    pub fn with_default_nodes(mut self) -> Settings {
        self.nodes.get_or_insert(self.from.is_none().into());
        self
    }

    /// Reads and checks all that the flags name.
    pub fn plan(&self) -> Result<Plan> {
        let simulates_nodes = self.nodes.is_some() || self.pods.is_some();
        let selection = match &self.controllers[..] {
            [] if simulates_nodes => Selection::parse(&["all".into()])?,
            entries => Selection::parse(entries)?,
        };
        let snapshot = self
            .from
            .as_deref()
            .map(Snapshot::read)
            .transpose()
            .context(|| "--from")?;
        let saved_version = snapshot.as_ref().and_then(|snapshot| snapshot.version);
        if let Some((requested, saved)) = self
            .kubernetes
            .zip(saved_version)
            .filter(|(requested, saved)| requested < saved)
        {
            return Err(Failure::new(format!(
                "--from: the file was saved under Kubernetes {saved}, and {requested} may lack its fields: leave --kubernetes out"
            )));
        }
        let rules = self.pods.as_deref().map(read_rules).transpose()?;
        Ok(Plan {
            version: self.kubernetes.or(saved_version),
            rules: simulates_nodes.then(|| rules.unwrap_or_default()),
            manifests: Manifests::read(&self.apply).context(|| "--apply")?,
            selection,
            snapshot,
            settings: self.clone(),
        })
    }
}

fn read_rules(path: &Path) -> Result<Rules> {
    let bytes = keelson_stdx::read_limited(path, RULES_BYTES_MAX).context(|| "--pods")?;
    Rules::parse(&bytes).context(|| format!("--pods {}", path.display()))
}

/// Checked settings, with the content of their files.
pub struct Plan {
    /// The Kubernetes version, if the settings decide it.
    pub version: Option<KubernetesVersion>,
    settings: Settings,
    selection: Selection,
    /// The behavior of pods, if nodes are simulated.
    rules: Option<Rules>,
    manifests: Manifests,
    snapshot: Option<Snapshot>,
}

impl Plan {
    /// Returns whether the cluster has simulated nodes.
    pub fn simulates_nodes(&self) -> bool {
        self.rules.is_some()
    }

    /// Starts the cluster, and returns when it is ready. `signing` is its CA, if this process has the key.
    pub async fn start(
        mut self,
        mut options: keelson_apiserver::Options,
        storage: Arc<dyn Storage>,
        listener: TcpListener,
        signing: Option<SigningFiles>,
    ) -> Result<TestCluster> {
        if let Some(snapshot) = self.snapshot.take() {
            snapshot.load(&*storage).await.context(|| "--from")?;
        }
        let components = self.components(&options, signing)?;
        if self.settings.fast {
            options.access.toleration_seconds = [FAST_TOLERATION_SECONDS; 2];
        }
        if components.simulation.is_some() && !components.runs("node-lifecycle-controller") {
            // Nobody would remove the taint that this plugin gives every new node.
            options.access.disabled_plugins.push("TaintNodesByCondition".into());
        }
        if !components.runs("serviceaccount-controller") && components.simulation.is_some() {
            // This plugin would refuse every pod for the lack of the account `default`.
            options.access.disabled_plugins.push("ServiceAccount".into());
        }
        let mut cluster = TestCluster::start(options, storage, listener, components).await?;
        cluster
            .populate(self.settings.nodes.unwrap_or(0), self.settings.zones)
            .await?;
        self.manifests.apply(&cluster.admin).await.context(|| "--apply")?;
        cluster.open().await?;
        Ok(cluster)
    }

    fn components(&mut self, server: &keelson_apiserver::Options, signing: Option<SigningFiles>) -> Result<Components> {
        let features = server.features;
        let root_ca = signing.as_ref().map_or(&server.tls_cert, |files| &files.cert);
        let mut controllers = keelson_controllers::Options {
            features,
            controllers: self.selection.controllers.clone(),
            cluster_cidr: Some(POD_RANGE.to_string()),
            root_ca_pem: std::fs::read_to_string(root_ca).context(|| format!("read {}", root_ca.display()))?,
            service_account_key_file: server.service_account_keys.first().cloned(),
            signing: Signing::all(signing),
            namespace_grace_period: Duration::ZERO,
            ..Default::default()
        };
        let mut simulation = keelson_simulation::Options {
            features,
            ..Default::default()
        };
        if self.settings.fast {
            controllers.node_eviction.rate = FAST_NODE_EVICTIONS_PER_SECOND;
            simulation.restart_delay = FAST_RESTART_DELAY;
        }
        Ok(Components {
            controllers: Some(controllers).filter(|options| !options.controllers.is_empty()),
            scheduler: self.selection.has_scheduler.then(|| keelson_scheduler::Options {
                features,
                ..Default::default()
            }),
            simulation: self.rules.take().map(|rules| keelson_simulation::Options {
                rules: rules.into(),
                ..simulation
            }),
        })
    }
}
