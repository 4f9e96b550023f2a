//! Settings of the controller manager.
use crate::nodeipam::Pool;
use crate::{CONTROLLERS, Controller, NodeEviction, NodeRanges};
use keelson_client::leader::LeaderElection;
use keelson_metrics::Registry;
use keelson_pki::PrivateKey;
use keelson_upstream::Features;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// Settings of the controller manager; the defaults are those of kube-controller-manager.
#[derive(Clone, Debug)]
pub struct Options {
    /// The Kubernetes version and the feature gates.
    pub features: Features,
    /// Wait for this Lease before doing anything.
    pub leader_election: Option<LeaderElection>,
    /// Settings of the horizontal pod autoscaler.
    pub autoscaler: crate::AutoscalerOptions,
    /// Where the controllers report their metrics.
    pub metrics: Registry,
    /// Names of controllers to run, in the syntax of `--controllers`: `*` is all, `-name` leaves one out.
    pub controllers: Vec<String>,
    /// Pod network, e.g. `10.244.0.0/16` or `10.244.0.0/16,fd00::/48`. Nodes without a `spec.podCIDR` get a part of it.
    pub cluster_cidr: Option<String>,
    /// How large those parts are.
    pub node_ranges: NodeRanges,
    /// PEM bundle published as ConfigMap `kube-root-ca.crt` in every namespace; empty publishes nothing.
    pub root_ca_pem: String,
    /// Workers by name of controller, where they differ from the table's.
    pub workers: BTreeMap<&'static str, usize>,
    /// A node whose Lease and status are older than this is Unknown (`--node-monitor-grace-period`).
    pub node_monitor_grace_period: Duration,
    /// The same for a node that has never reported (`--node-startup-grace-period`).
    pub node_startup_grace_period: Duration,
    /// How fast the pods of failed nodes are evicted.
    pub node_eviction: NodeEviction,
    /// How long a deleted namespace is left alone. Creations that were admitted just before reach the store in this
    /// time, and `kubectl delete -f` still finds the objects that follow the Namespace in its file.
    pub namespace_grace_period: Duration,
    /// Terminated pods kept before pod GC deletes the oldest; 0 or less keeps all.
    pub terminated_pod_gc_threshold: i64,
    /// The authorities that sign CertificateSigningRequests.
    pub signing: Signing,
    /// Signs the tokens in service account Secrets (`--service-account-private-key-file`). Without it they stay empty.
    pub service_account_key_file: Option<PathBuf>,
    /// How long an auto-generated token Secret may go unused (`--legacy-service-account-token-clean-up-period`).
    pub legacy_token_clean_up_period: Duration,
    /// How often a claim that waits for a volume is examined again (`--pvclaimbinder-sync-period`).
    pub claim_binder_sync_period: Duration,
    /// How long an unhealthy node has to unmount a volume before it is detached by force. `None` waits for ever
    /// (`--disable-force-detach-on-timeout`).
    pub force_detach_after: Option<Duration>,
}

/// The PEM files of a certificate authority. They are read for each signature, so they can be replaced in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SigningFiles {
    /// Holds exactly one certificate.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// The authority of each built-in signer (`--cluster-signing-*`). A signer without one signs nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Signing {
    /// For `kubernetes.io/kubelet-serving`.
    pub kubelet_serving: Option<SigningFiles>,
    /// For `kubernetes.io/kube-apiserver-client-kubelet`.
    pub kubelet_client: Option<SigningFiles>,
    /// For `kubernetes.io/kube-apiserver-client`.
    pub kube_apiserver_client: Option<SigningFiles>,
    /// For `kubernetes.io/legacy-unknown`.
    pub legacy_unknown: Option<SigningFiles>,
    /// The longest lifetime of an issued certificate (`--cluster-signing-duration`).
    pub duration: Duration,
}

impl Signing {
    /// The same authority, or none, for all four signers.
    pub fn all(files: Option<SigningFiles>) -> Self {
        Signing {
            kubelet_serving: files.clone(),
            kubelet_client: files.clone(),
            kube_apiserver_client: files.clone(),
            legacy_unknown: files,
            duration: YEAR,
        }
    }
}

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

impl Default for Options {
    fn default() -> Self {
        Options {
            features: Features::default(),
            leader_election: None,
            autoscaler: Default::default(),
            metrics: Registry::default(),
            controllers: vec!["*".to_owned()],
            cluster_cidr: None,
            node_ranges: NodeRanges::default(),
            root_ca_pem: String::new(),
            workers: BTreeMap::new(),
            node_monitor_grace_period: Duration::from_secs(50),
            node_startup_grace_period: Duration::from_secs(60),
            node_eviction: NodeEviction::default(),
            namespace_grace_period: Duration::from_secs(5),
            terminated_pod_gc_threshold: 12_500,
            signing: Signing::all(None),
            service_account_key_file: None,
            legacy_token_clean_up_period: YEAR,
            claim_binder_sync_period: Duration::from_secs(15),
            force_detach_after: Some(Duration::from_secs(6 * 60)),
        }
    }
}

impl Options {
    /// Whether `controller` is selected: the first entry that names it wins over `*`.
    pub fn enabled(&self, controller: &Controller) -> bool {
        match self
            .controllers
            .iter()
            .find(|entry| controller.is_called(name_in(entry)))
        {
            Some(entry) => !entry.starts_with('-'),
            None => controller.on_by_default && self.controllers.iter().any(|entry| entry == "*"),
        }
    }

    /// How many workers `controller` gets.
    pub fn workers_of(&self, controller: &Controller) -> usize {
        self.workers.get(controller.name).copied().unwrap_or(controller.workers)
    }

    /// Says what is wrong with these settings.
    pub fn validate(&self) -> Result<(), String> {
        for name in self
            .controllers
            .iter()
            .filter(|entry| *entry != "*")
            .map(|entry| name_in(entry))
        {
            if !CONTROLLERS.iter().any(|c| c.is_called(name)) {
                return Err(format!("{name:?} is not in the list of known controllers"));
            }
        }
        if let Some(cidr) = &self.cluster_cidr {
            Pool::parse(cidr, &self.node_ranges)?;
        }
        if let Some(file) = &self.service_account_key_file {
            PrivateKey::read(file)?;
        }
        crate::certificates::signer::check_files(&self.signing)
    }
}

fn name_in(entry: &str) -> &str {
    entry.strip_prefix('-').unwrap_or(entry)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(list: &str) -> Options {
        Options {
            controllers: list.split(',').map(str::to_owned).collect(),
            ..Options::default()
        }
    }

    #[test]
    fn an_explicit_entry_wins_over_the_star() {
        for (list, name, enabled) in [
            ("*", "job", true),
            ("*,-job-controller", "job", false),
            ("*,-job", "job", false),
            ("*,-job", "deployment", true),
            ("job-controller", "job", true),
            ("job", "deployment", false),
            ("*", "tokencleaner", false),
            ("*,tokencleaner", "tokencleaner", true),
        ] {
            let controller = CONTROLLERS.iter().find(|c| c.is_called(name)).unwrap();
            assert_eq!(options(list).enabled(controller), enabled, "{name} in {list}");
        }
    }

    #[test]
    fn unknown_names_are_refused() {
        assert_eq!(options("*,-route,bootstrapsigner").validate(), Ok(()));
        assert!(
            options("*,-jobs")
                .validate()
                .unwrap_err()
                .starts_with("\"jobs\" is not")
        );
    }
}
