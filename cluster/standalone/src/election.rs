//! The `--leader-elect*` flags.

use clap::{ArgAction, Args};
use keelson_client::leader::LeaderElection;
use keelson_stdx::duration;
use keelson_stdx::failure::{Failure, Result};
use std::time::Duration;

#[derive(Args)]
pub struct ElectionArgs {
    /// Use leader election, and work only while holding the Lease
    #[arg(long, default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    leader_elect: bool,
    /// How long the other candidates wait for a leader that does not renew its Lease
    #[arg(long, default_value = "15s", value_parser = duration::parse)]
    leader_elect_lease_duration: Duration,
    /// How long the leader tries to renew its Lease before it gives up. It must be less than the lease duration
    #[arg(long, default_value = "10s", value_parser = duration::parse)]
    leader_elect_renew_deadline: Duration,
    /// Time between attempts to acquire or renew the Lease
    #[arg(long, default_value = "2s", value_parser = duration::parse)]
    leader_elect_retry_period: Duration,
    /// Name of the Lease (default: the component's name)
    #[arg(long)]
    leader_elect_resource_name: Option<String>,
    /// Namespace of the Lease
    #[arg(long, default_value = "kube-system")]
    leader_elect_resource_namespace: String,
}

impl ElectionArgs {
    pub fn election(&self, component: &str) -> Result<Option<LeaderElection>> {
        if !self.leader_elect {
            return Ok(None);
        }
        let (lease, renew, retry) = (
            self.leader_elect_lease_duration,
            self.leader_elect_renew_deadline,
            self.leader_elect_retry_period,
        );
        // Upstream: leaderelection.NewLeaderElector.
        if lease <= renew {
            return Err(Failure::new(
                "--leader-elect-lease-duration must be greater than --leader-elect-renew-deadline",
            ));
        }
        if renew <= retry.mul_f64(1.2) || retry.is_zero() {
            return Err(Failure::new(
                "--leader-elect-renew-deadline must be greater than 1.2 times --leader-elect-retry-period, which must not be 0",
            ));
        }
        let election = LeaderElection {
            namespace: self.leader_elect_resource_namespace.clone(),
            name: self
                .leader_elect_resource_name
                .as_deref()
                .unwrap_or(component)
                .to_owned(),
            identity: identity(),
            lease_duration: lease,
            renew_deadline: renew,
            retry_period: retry,
        };
        Ok(Some(election))
    }
}

/// Host name and a number of this process, which differs between two on one host and between two lives of one.
fn identity() -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let began = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .map_or(0, |t| t.as_nanos());
    format!("{host}_{}-{began:x}", std::process::id())
}
