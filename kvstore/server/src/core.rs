//! What every service stands on: the store, the log, and the requests as both the socket and the embedder make them.

use crate::auth::{Authenticator, Caller};
use crate::cluster::Cluster;
use crate::lease::{Forwarder, Lessor};
use crate::log::Log;
use crate::metrics::Metrics;
use crate::quota::Quota;
use crate::slow::SlowApplies;
use crate::threads::{Threads, aside_if};
use crate::watch::Hub;
use crate::{Ended, Limits, check, status};
use keelson_mvcc::{Command, ReadError, Reply, Store, txn};
use keelson_proto::etcdserverpb as pb;
use keelson_raft::{LeaderState, runtime};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tonic::Status;

/// What this server says it is: the API it speaks.
pub const VERSION: &str = "3.7.3";
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

pub struct Core {
    pub auth: Authenticator,
    pub name: String,
    pub store: Arc<Store>,
    pub log: Arc<dyn Log>,
    pub lessor: Arc<Lessor>,
    pub hub: Arc<Hub>,
    pub quota: Quota,
    pub threads: Threads,
    pub metrics: Arc<Metrics>,
    /// `client-cert-auth`: a client without a token is who its certificate names.
    pub certificates_are_users: bool,
    pub cluster: Cluster,
    /// Renewals on their way to the leader.
    pub forwarder: Forwarder,
    /// What is left of long leases is written down (`LeaseCheckpoint`).
    pub lease_checkpoint: bool,
    /// Reads that take long are told.
    pub slow: SlowApplies,
    pub limits: Limits,
    pub cluster_id: u64,
    pub member_id: u64,
    /// Where clients reach this member; set once it listens.
    pub client_urls: std::sync::OnceLock<Vec<String>>,
    /// How often watchers that ask for it are told of progress.
    pub progress_interval: Duration,
    /// Room for snapshots that clients take.
    pub snapshots: Arc<tokio::sync::Semaphore>,
    pub snapshot_list: Arc<crate::archive::SnapshotList>,
    /// Rung after each compaction.
    pub compacted: Arc<Notify>,
    /// The last compaction that is physically finished.
    pub trimmed: watch::Sender<i64>,
    /// Why this member can go on no longer.
    pub failure: watch::Sender<Option<Ended>>,
    pub scrubs: crate::damage::ScrubMetrics,
}

impl Core {
    pub fn fail(&self, reason: String) {
        tracing::error!(reason, "the store has failed");
        self.failure.send_replace(Some(Ended::Failed(reason)));
    }

    /// The others have removed this member: nothing has failed, and it is never started again.
    pub fn removed(&self) {
        let is_new = self.failure.send_if_modified(|ended| {
            let is_new = ended.is_none();
            ended.get_or_insert(Ended::Removed);
            is_new
        });
        if is_new {
            tracing::warn!(error = %Ended::Removed, "server error");
            tracing::warn!("data-dir used by this member must be removed");
        }
    }

    /// Gives back the space of what compactions have removed.
    pub async fn defragment(&self) -> Result<(), Status> {
        let times = &self.metrics.store;
        let _measured = (times.defragment_seconds.time(), times.defragmenting.enter());
        self.on_the_side(|store| Ok(store.reclaim()?)).await?;
        self.quota.remeasure();
        Ok(())
    }

    pub fn header(&self, revision: i64) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: self.cluster_id,
            member_id: self.member_id,
            revision,
            raft_term: self.log.term(),
        }
    }

    /// The interval and up to a tenth more, so that streams opened together do not all tick together.
    pub fn progress_period(&self) -> Duration {
        let interval = self.progress_interval.max(PROGRESS_INTERVAL_MIN);
        interval + interval.mul_f64(rand::random_range(0.0..0.1))
    }

    /// A header of now.
    pub fn current_header(&self) -> Option<pb::ResponseHeader> {
        Some(self.header(self.store.revision()))
    }

    /// Adds to a header from the store what the store does not know.
    pub(crate) fn complete(&self, header: Option<pb::ResponseHeader>) -> Option<pb::ResponseHeader> {
        Some(self.header(header.map_or(0, |h| h.revision)))
    }

    /// Everything acknowledged before this call will be seen by reads after it.
    pub async fn barrier(&self) -> Result<(), Status> {
        self.log.read_index().await.map(drop).map_err(|e| status::raft(&e))
    }

    /// Upkeep, away from the threads that serve and at a lower priority than theirs.
    pub async fn on_the_side<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, Status> {
        let store = self.store.clone();
        let done = runtime::spawn_aside("upkeep", move || work(&store)).await;
        done.map_err(|_| status::stopped())?.map_err(status::read)
    }

    pub async fn txn(&self, caller: &Caller, r: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        if !txn::is_readonly(&r) {
            return self.writing_txn(caller, r).await;
        }
        check::txn(&r, self.limits.txn_ops)?;
        if !txn::is_serializable(&r) {
            self.barrier().await?;
        }
        let asker = self.identify(caller).await?;
        self.store.permit_txn(&asker, &r).map_err(status::auth)?;
        let begun = Instant::now();
        let store = self.store.clone();
        let slow = self.slow.clone();
        let is_long = self.store.is_long_txn(&r);
        let read = move || {
            store
                .txn_read(&r)
                .inspect(|response| slow.tell_txn(begun, &r, response))
        };
        let response = runtime::Bulky::new(aside_if(is_long, read).await?.map_err(status::read)?);
        self.still_allowed(&asker)?;
        let mut response = response.into_inner();
        response.header = self.complete(response.header);
        Ok(response)
    }

    pub async fn compact(&self, caller: &Caller, r: pb::CompactionRequest) -> Result<pb::CompactionResponse, Status> {
        self.require_admin(caller).await?;
        let (revision, physical) = (r.revision, r.physical);
        let Reply::Compact(mut response) = self.propose(caller, Command::Compact(r)).await? else {
            return Err(status::unexpected_reply());
        };
        self.compacted.notify_one();
        self.quota.remeasure();
        if physical {
            let mut trimmed = self.trimmed.subscribe();
            trimmed
                .wait_for(|done| *done >= revision || self.repair_obstacle().is_some())
                .await
                .map_err(|_| status::stopped())?;
            if let Some(damage) = self.store.damage().filter(|_| self.store.trimmed() < revision) {
                return Err(status::storage(&keelson_mvcc::StorageError(damage)));
            }
        }
        response.header = self.complete(response.header);
        Ok(response)
    }

    pub async fn alarm(&self, caller: &Caller, r: pb::AlarmRequest) -> Result<pb::AlarmResponse, Status> {
        use pb::alarm_request::AlarmAction;
        let action = AlarmAction::try_from(r.action)
            .map_err(|_| Status::invalid_argument("etcdserver: unknown alarm action"))?;
        if action == AlarmAction::Get {
            self.require_anybody(caller).await?;
            self.barrier().await?;
            let wanted = |kind: i32| r.alarm == pb::AlarmType::None as i32 || kind == r.alarm;
            let alarms = self.store.alarms().into_iter().filter(|(_, kind)| wanted(*kind));
            let alarms = alarms
                .map(|(member_id, alarm)| pb::AlarmMember { member_id, alarm })
                .collect();
            return Ok(pb::AlarmResponse {
                header: self.current_header(),
                alarms,
            });
        }
        self.require_admin(caller).await?;
        self.quota.remeasure();
        match self.propose(caller, Command::Alarm(r)).await? {
            Reply::Alarm(mut response) => {
                response.header = self.complete(response.header);
                Ok(response)
            }
            _ => Err(status::unexpected_reply()),
        }
    }

    pub fn member_status(&self) -> Result<pb::StatusResponse, Status> {
        let bytes = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        let alarms = self.store.alarms().into_iter().map(alarm_text);
        let size = self.store.physical_bytes().map_err(|e| status::storage(&e))?;
        let live = self.store.live_bytes().map_err(|e| status::storage(&e))?.min(size);
        // Both of one moment: a leader belongs to its term.
        let LeaderState { leader, term, .. } = *self.log.watch_leader().borrow();
        let no_leader = leader.is_none().then(|| "etcdserver: no leader".to_owned());
        let meta = self.store.cluster();
        Ok(pb::StatusResponse {
            header: self.current_header(),
            version: VERSION.to_owned(),
            db_size: bytes(size),
            leader: leader.unwrap_or(0),
            raft_index: self.log.committed_index(),
            raft_term: term,
            raft_applied_index: self.log.applied_index(),
            errors: no_leader
                .into_iter()
                .chain(alarms)
                .chain(self.public_damage_summary().map(str::to_owned))
                .chain(self.metrics.stalls.check().err())
                .collect(),
            db_size_in_use: bytes(live),
            is_learner: self.log.is_learner(),
            storage_version: meta.version,
            db_size_quota: bytes(self.quota.bytes_max),
            downgrade_info: Some(pb::DowngradeInfo {
                enabled: meta.downgrade.is_some(),
                target_version: meta.downgrade.unwrap_or_default(),
            }),
        })
    }
}

/// An alarm as protobuf's text form has it: what is zero is left out.
fn alarm_text((member, kind): (u64, i32)) -> String {
    let member = (member != 0).then(|| format!("memberID:{member}"));
    let kind = (kind != 0).then(|| match pb::AlarmType::try_from(kind) {
        Ok(kind) => format!("alarm:{}", kind.as_str_name()),
        Err(_) => format!("alarm:{kind}"),
    });
    member.into_iter().chain(kind).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_of_nobody_names_nobody() {
        let texts = [(7, 1), (0, 1), (0, 2), (7, 0), (0, 9)].map(alarm_text);
        let expected = [
            "memberID:7 alarm:NOSPACE",
            "alarm:NOSPACE",
            "alarm:CORRUPT",
            "memberID:7",
            "alarm:9",
        ];
        assert_eq!(texts, expected);
    }
}
