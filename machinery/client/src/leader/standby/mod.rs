//! A candidate whose work starts before its election, so that its caches are full when it leads.
//!
//! Until then the work's reads pass, its writes wait, and its Events are dropped.
//!
//! Invariant: when it begins to lead, each cache of whole objects has every write of the leader before, or has not synced.

use super::{LeaderElection, Leadership};
use crate::Client;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::SetOnce;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::{TaskTracker, TaskTrackerToken};

/// A Lease that is free is taken within this time, and then nothing has to catch up.
const FIRST_ATTEMPT: Duration = Duration::from_secs(1);
/// After this time the work starts again with empty caches, so that one failing watch does not hold up all others.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);
/// Nobody takes the keys of deleted objects off a standby's queues. So it starts again after as many deletions as it has
/// listed objects, and these more. They are random, so that several standbys are not empty at once.
const SPARE_DELETIONS: std::ops::Range<i64> = 20_000..100_000;
/// Where deletions are few, it starts again this many minutes after the first.
const DELETED_KEY_MINUTES: std::ops::Range<u64> = 12 * 60..24 * 60;

type Work<'a> = &'a (dyn Fn(Leadership) -> BoxFuture<'a, ()> + Sync);

/// What the clients and reflectors of one run of the work share.
#[derive(Debug, Default)]
pub(crate) struct Standby {
    pub elected: CancellationToken,
    /// Has a token for each reflector that has yet to catch up.
    behind: TaskTracker,
    pub leadership: SetOnce<Leadership>,
    deletions_left: AtomicI64,
    first_deletion: SetOnce<()>,
    worn_out: CancellationToken,
}

impl Standby {
    /// A token that delays the leadership, unless the election is over.
    pub fn register(&self) -> Option<TaskTrackerToken> {
        Some(self.behind.token()).filter(|_| !self.elected.is_cancelled())
    }

    pub fn count_listed(&self) {
        self.deletions_left.fetch_add(1, Relaxed);
    }

    pub fn count_deleted(&self) {
        self.first_deletion.set(()).ok();
        if self.deletions_left.fetch_sub(1, Relaxed) == 0 {
            self.worn_out.cancel();
        }
    }

    /// Returns when this run of the work must end.
    async fn follow(&self, won: &SetOnce<Leadership>) {
        let deleted_keys_are_old = async {
            self.first_deletion.wait().await;
            tokio::time::sleep(Duration::from_secs(60 * rand::random_range(DELETED_KEY_MINUTES))).await;
        };
        let leadership = tokio::select! {
            biased;
            () = self.worn_out.cancelled() => return,
            leadership = won.wait() => leadership,
            () = deleted_keys_are_old => return,
        };
        self.elected.cancel();
        self.behind.close();
        if timeout(CATCH_UP_MAX, self.behind.wait()).await.is_err() {
            return tracing::warn!(
                watches = self.behind.len(),
                "caches did not catch up; listing everything again"
            );
        }
        drop(self.leadership.set(leadership.clone()));
        std::future::pending().await
    }
}

impl Client {
    /// Whether this is the guarded client of a standby that does not lead yet. See [`LeaderElection::run_with_standby`].
    pub fn is_standing_by(&self) -> bool {
        self.standby
            .as_ref()
            .is_some_and(|standby| !standby.leadership.initialized())
    }

    /// Returns when [`Client::is_standing_by`] is false. Nothing may be decided from a cache before that.
    pub async fn wait_to_lead(&self) {
        if let Some(standby) = &self.standby {
            standby.leadership.wait().await;
        }
    }
}

impl LeaderElection {
    /// As [`LeaderElection::run_quickly`], but `work` starts while another leads, and may be ended and started again. It must
    /// use clients from [`Leadership::guard`], and call [`Client::wait_to_lead`]. Only Keelson's API server lets caches catch up.
    pub async fn run_with_standby(&self, client: Client, stop: CancellationToken, work: Work<'_>) {
        let (won, stop, ended) = (&SetOnce::new(), &stop.child_token(), CancellationToken::new());
        let hold = |leadership: Leadership| async move {
            drop(won.set(Leadership {
                lost: stop.clone(),
                ..leadership.clone()
            }));
            leadership.lost.cancelled().await;
            stop.cancel();
        };
        // The Lease is released only after the work has ended.
        tokio::join!(self.run_quickly(client, ended.clone(), hold), async {
            stand_by(won, stop, work).await;
            ended.cancel();
        });
    }
}

async fn stand_by(won: &SetOnce<Leadership>, stop: &CancellationToken, work: Work<'_>) {
    stop.run_until_cancelled(timeout(FIRST_ATTEMPT, won.wait())).await;
    while !stop.is_cancelled() {
        if let Some(leadership) = won.get() {
            return work(leadership.clone()).await;
        }
        let standby = Arc::new(Standby {
            deletions_left: rand::random_range(SPARE_DELETIONS).into(),
            ..Standby::default()
        });
        let end = stop.child_token();
        let mut running = work(Leadership {
            standby: Some(standby.clone()),
            can_resume: true,
            ..Leadership::unopposed(end.clone())
        });
        tokio::select! {
            () = &mut running => return end.cancel(),
            () = standby.follow(won) => end.cancel(),
        }
        running.await;
    }
}

#[cfg(test)]
mod tests;
