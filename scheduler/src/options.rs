use crate::config::{ClientConnection, Config};
use keelson_client::Client;
use keelson_client::leader::LeaderElection;
use keelson_metrics::Registry;
use keelson_upstream::Features;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

/// Settings of the scheduler; the defaults are those of kube-scheduler.
#[derive(Clone, Debug)]
pub struct Options {
    /// The Kubernetes version and the feature gates.
    pub features: Features,
    /// Pods whose `spec.schedulerName` is this are ours.
    pub scheduler_name: String,
    /// Wait for this Lease before scheduling; `None` schedules at once. The identity must differ between processes.
    pub leader_election: Option<LeaderElection>,
    /// A `kubescheduler.config.k8s.io/v1` KubeSchedulerConfiguration file.
    pub config: Option<PathBuf>,
    /// Where the scheduler reports its metrics.
    pub metrics: Registry,
    /// An unschedulable pod is tried again after this time, even if no event wakes it.
    pub unschedulable_timeout: Duration,
    /// Writes events, so that they do not use up the main client's rate limit.
    pub event_client: Option<Client>,
    /// Renews the Lease, so that it does not wait behind bindings.
    pub election_client: Option<Client>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            features: Features::default(),
            scheduler_name: crate::DEFAULT_SCHEDULER.to_owned(),
            leader_election: None,
            config: None,
            metrics: Registry::default(),
            unschedulable_timeout: Duration::from_secs(300),
            event_client: None,
            election_client: None,
        }
    }
}

/// What a process needs to know of the configuration before it runs the scheduler.
pub struct Resolved {
    /// The file's `clientConnection`.
    pub connection: ClientConnection,
    /// The settings in force, as a KubeSchedulerConfiguration.
    pub document: Value,
}

impl Options {
    /// Reads and checks the configuration file.
    pub fn resolve(&self) -> Result<Resolved, crate::Error> {
        let Config {
            election,
            connection,
            mut document,
            ..
        } = Config::load(self.config.as_deref(), &self.scheduler_name, &self.features)?;
        let seconds = |time: Duration| format!("{}s", time.as_secs_f64());
        document["leaderElection"] = match election.apply(self.leader_election.clone())? {
            None => json!({"leaderElect": false}),
            Some(e) => json!({
                "leaderElect": true,
                "leaseDuration": seconds(e.lease_duration),
                "renewDeadline": seconds(e.renew_deadline),
                "retryPeriod": seconds(e.retry_period),
                "resourceLock": "leases",
                "resourceName": e.name,
                "resourceNamespace": e.namespace,
            }),
        };
        Ok(Resolved { connection, document })
    }
}
