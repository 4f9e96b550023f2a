//! Tasks that run on one master at a time: under a Lease with several masters, and without one on a single master.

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

/// How long a stopping master tries to give its Leases back. Without a quorum it cannot.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

type Task = dyn Fn(Leadership) -> BoxFuture<'static, Result<()>> + Send + Sync;

/// What a master does while another holds a task's Lease.
#[derive(Clone, Copy)]
pub enum Standby {
    /// Nothing.
    Cold,
    /// It runs the task, which keeps its caches current: see [`LeaderElection::run_with_standby`].
    Warm,
}

/// The holder's name in Leases. A machine runs one process, so after a crash it may take its Leases back at once.
pub fn identity(node: &str) -> String {
    format!("{node}_keelson")
}

/// Whether this master's singletons need Leases.
pub struct Elections {
    contested: watch::Sender<bool>,
    /// Read by each task that runs without a Lease.
    unopposed: RwLock<()>,
    /// Read by each task that holds a Lease or waits for one.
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

    /// This master is the only one again.
    pub fn end(&self) {
        self.contested.send_replace(false);
    }

    /// After the stop, returns when the Leases are given back. The API server must serve until then.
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
            // Taken before the mode is read, so that `begin` cannot miss this task.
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
    /// Keeps `task` running on one master of the cluster, under the Lease `lease` in `kube-system`. The task must end
    /// when `Leadership::lost` is cancelled, and write through `Leadership::guard`. On a worker this does nothing.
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
        let election = LeaderElection::new("kube-system", lease, &identity(&self.state.node_name));
        self.supervisor.keep(name, move |stop| {
            let (master, election, task) = (master.clone(), election.clone(), task.clone());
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
        let (tell, runs) = watch::channel(false);
        let task = move |leading: Leadership| {
            let tell = tell.clone();
            async move {
                tell.send_replace(true);
                leading.lost().cancelled().await;
                tokio::time::sleep(Duration::from_secs(5)).await;
                tell.send_replace(false);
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
