//! Runs tasks on one control-plane node at a time: under a Lease if there are several nodes, and without one otherwise.

use crate::components::Context;
use crate::state::control_plane::Record;
use crate::state::layout::Layout;
use futures::FutureExt;
use futures::future::BoxFuture;
use keelson_client::Client;
use keelson_client::leader::{LeaderElection, Leadership};
use keelson_stdx::failure::Result;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{RwLock, watch};
use tokio_util::sync::CancellationToken;

/// How long a stopping node tries to release its Leases. Without a quorum it cannot.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// The Leases of the less urgent tasks last 12 seconds and are renewed every 3, because each renewal wears the disks.
const COLD_LEASE_MAX: Duration = Duration::from_secs(45);

type Task = dyn Fn(Leadership) -> BoxFuture<'static, Result<()>> + Send + Sync;

/// What a control-plane node does while another holds a task's Lease.
#[derive(Clone, Copy)]
pub enum Standby {
    /// It does not run the task.
    Cold,
    /// It runs the task, which keeps its caches current: see [`LeaderElection::run_with_standby`].
    Warm,
}

/// Returns the holder's name in Leases. A machine runs one process, so after a crash it may take its Leases back at
/// once.
pub fn identity(node: &str) -> String {
    format!("{node}_keelson")
}

/// Tracks whether this node's singleton tasks need Leases.
pub struct Elections {
    contested: watch::Sender<bool>,
    /// Each task that runs without a Lease holds this for reading.
    unopposed: RwLock<()>,
    /// Each task that holds a Lease, or waits for one, holds this for reading.
    candidates: RwLock<()>,
}

impl Elections {
    pub fn new(layout: &Layout) -> Arc<Self> {
        Arc::new(Elections {
            contested: watch::Sender::new(Record::exists(layout)),
            unopposed: RwLock::default(),
            candidates: RwLock::default(),
        })
    }

    /// Requires Leases from now on. Returns when no task runs without one.
    pub async fn begin(&self) {
        self.contested.send_replace(true);
        drop(self.unopposed.write().await);
    }

    /// Stops requiring Leases, because this is the only control-plane node again.
    pub fn end(&self) {
        self.contested.send_replace(false);
    }

    /// Waits, after the stop, until the Leases are released. The API server must serve until then.
    pub async fn released(&self) {
        if tokio::time::timeout(RELEASE_TIMEOUT, self.candidates.write())
            .await
            .is_err()
        {
            tracing::warn!("some Leases were not given back; they will expire");
        }
    }

    async fn run(
        &self,
        election: &LeaderElection,
        client: &Client,
        standby: Standby,
        task: &Task,
        stop: CancellationToken,
    ) -> Result<()> {
        let mut mode = self.contested.subscribe();
        while !stop.is_cancelled() {
            // The lock is taken before the mode is read, so that `begin` cannot miss this task.
            let unopposed = self.unopposed.read().await;
            let contested = *mode.borrow_and_update();
            let round = stop.child_token();
            let ended_by_itself = &parking_lot::Mutex::new(None);
            let lead = |leading: Leadership| {
                async move {
                    let outcome = task(leading.clone()).await;
                    *ended_by_itself.lock() = (outcome.is_err() || !leading.lost().is_cancelled()).then_some(outcome);
                }
                .boxed()
            };
            let work = async {
                if contested {
                    drop(unopposed);
                    let _candidate = self.candidates.read().await;
                    match standby {
                        Standby::Cold => election.run_quickly(client.clone(), round.clone(), lead).await,
                        Standby::Warm => election.run_with_standby(client.clone(), round.clone(), &lead).await,
                    }
                } else {
                    lead(Leadership::unopposed(round.clone())).await;
                }
            };
            let interrupt = async {
                drop(mode.wait_for(|now| *now != contested).await);
                round.cancel();
                std::future::pending().await
            };
            tokio::select! {
                () = work => {}
                () = interrupt => {}
                () = stop.cancelled().then(|()| tokio::time::sleep(RELEASE_TIMEOUT)), if contested => {}
            }
            if let Some(outcome) = ended_by_itself.lock().take() {
                return outcome;
            }
        }
        Ok(())
    }
}

impl Context {
    /// Keeps `task` running on one control-plane node of the cluster, under the Lease `lease` in `kube-system`. The
    /// task must end when `Leadership::lost` is cancelled, and write through `Leadership::guard`. On a worker this does
    /// nothing.
    pub fn keep_on_one_master<Fut>(
        &self,
        name: &'static str,
        lease: &str,
        standby: Standby,
        task: impl Fn(Leadership) -> Fut + Send + Sync + 'static,
    ) where
        Fut: Future<Output = Result<()>> + Send + 'static,
    {
        self.keep_elected(name, lease, standby, Arc::new(move |leading| task(leading).boxed()));
    }

    fn keep_elected(&self, name: &'static str, lease: &str, standby: Standby, task: Arc<Task>) {
        let Some(master) = self.master.clone() else { return };
        let mut election = LeaderElection::new("kube-system", lease, &identity(&self.state.node_name));
        if let Standby::Cold = standby {
            election.lease_duration = COLD_LEASE_MAX;
        }
        self.supervisor.keep(name, move |stop| {
            let master = master.clone();
            let election = election.clone();
            let task = task.clone();
            async move {
                master
                    .elections
                    .run(&election, &master.admin, standby, &*task, stop)
                    .await
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::components::loopback::LoopbackTransport;

    #[tokio::test(start_paused = true)]
    async fn a_task_has_ended_when_elections_begin_and_does_not_run_without_a_lease() {
        let dir = tempfile::tempdir().unwrap();
        let elections = Elections::new(&Layout {
            name: "t".into(),
            data: dir.path().into(),
            run: dir.path().into(),
        });
        let no_server = Client::new(LoopbackTransport::transport(&watch::Sender::new(None), "t", &[]), "t");
        let (running, runs) = watch::channel(false);
        let task = move |leading: Leadership| {
            let running = running.clone();
            async move {
                running.send_replace(true);
                leading.lost().cancelled().await;
                tokio::time::sleep(Duration::from_secs(5)).await;
                running.send_replace(false);
                Ok(())
            }
            .boxed()
        };
        let later = || tokio::time::sleep(Duration::from_secs(60)).map(|()| *runs.borrow());
        let script = async {
            assert!(later().await);
            elections.begin().await;
            assert!(!*runs.borrow());
            assert!(!later().await);
            elections.end();
            assert!(later().await);
        };
        let election = LeaderElection::new("kube-system", "t", "t");
        tokio::select! {
            () = script => {}
            _ = elections.run(&election, &no_server, Standby::Cold, &task, CancellationToken::new()) => panic!("ended"),
        }
    }
}
