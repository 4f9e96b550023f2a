//! Which threads do a member's work. [Decision 0033](../../../docs/decisions/0033-threads-of-the-datastore.md) says why.
//!
//! Invariant: a thread that serves connections or Raft does nothing that takes long. That goes to [`aside`], or, where a
//! library does it, to [`Threads::bulk`].

use crate::{Error, status};
use futures::future::BoxFuture;
use keelson_raft::runtime::spawn_blocking;
use parking_lot::Mutex;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Takes the place of a number of serving threads that was not given.
const VARIABLE: &str = "KEELSON_DATASTORE_THREADS";
const SERVING_MAX: usize = 256;
/// Up to so many cores, hand-overs between threads cost more than they gain.
const UNSPLIT_CORES_MAX: usize = 2;
/// How long an ending thread waits for the blocking work that it has started.
const END_TIMEOUT: Duration = Duration::from_secs(1);
/// Answers above this size are read and encoded [`aside`], bytes.
pub const SHORT_BYTES_MAX: usize = 1 << 20;

/// Threads that work [`aside`] at once. Hundreds of them would leave Raft's thread no processor time.
static ASIDE: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(cores() + 4));

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs the long part of a request on a thread that serves nobody else.
pub async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    let turn = ASIDE.acquire().await;
    spawn_blocking(move || {
        let _turn = turn;
        work()
    })
    .await
    .map_err(|_| status::stopped())
}

/// The same if `is_long`; otherwise it runs here.
pub async fn aside_if<T: Send + 'static>(
    is_long: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    if is_long { aside(work).await } else { Ok(work()) }
}

/// By default, everything runs on the runtime of whoever starts it.
#[derive(Clone, Default)]
pub struct Threads {
    /// Connections of clients.
    pub clients: Pool,
    /// Raft and the connections of members.
    pub raft: Pool,
    /// Calls whose answers, of any size, tonic or the gateway encode.
    pub bulk: Pool,
    /// Ends them all.
    pub end: CancellationToken,
    /// The runtime that started the member.
    home: Option<Handle>,
}

fn serving(asked: usize, variable: Option<String>, cores: usize) -> Result<usize, Error> {
    let asked = match variable.filter(|text| asked == 0 && !text.is_empty()) {
        Some(text) => text
            .parse()
            .map_err(|_| Error::Start(format!("{VARIABLE}={text}: give a number of threads")))?,
        None => asked,
    };
    match asked {
        0 if cores <= UNSPLIT_CORES_MAX => Ok(1),
        0 => Ok(cores.min(SERVING_MAX)),
        1..=SERVING_MAX => Ok(asked),
        _ => Err(Error::Start(format!(
            "{asked} serving threads are too many: give at most {SERVING_MAX}"
        ))),
    }
}

impl Threads {
    /// See [`crate::Server::start_with_threads`]. The threads also end with the current runtime, as its tasks would.
    pub fn new(asked: usize) -> Result<Threads, Error> {
        let (count, end) = (
            serving(asked, std::env::var(VARIABLE).ok(), cores())?,
            CancellationToken::new(),
        );
        let pool = |name, size| Pool {
            name,
            size,
            end: end.clone(),
            lanes: Arc::default(),
        };
        let split = usize::from(count > 1);
        let threads = Threads {
            clients: pool("kv-client", count * split),
            raft: pool("kv-raft", split),
            bulk: pool("kv-bulk", count),
            end,
            home: Some(Handle::current()),
        };
        let ending = EndOnDrop(threads.clone());
        tokio::spawn(async move {
            ending.0.end.cancelled().await;
            spawn_blocking(move || drop(ending));
        });
        Ok(threads)
    }

    /// Tasks that live on all threads.
    pub fn tasks(&self) -> usize {
        let on = |runtime: &Handle| runtime.metrics().num_alive_tasks();
        let in_pools = self
            .pools()
            .map(|pool| pool.lanes.lock().iter().map(|lane| on(&lane.runtime)).sum());
        self.home.iter().map(on).chain(in_pools).sum()
    }

    fn pools(&self) -> [&Pool; 3] {
        [&self.clients, &self.bulk, &self.raft]
    }

    pub fn is_split(&self) -> bool {
        self.raft.size > 0
    }
}

struct EndOnDrop(Threads);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end.cancel();
        for pool in self.0.pools() {
            let lanes = std::mem::take(&mut *pool.lanes.lock());
            lanes.into_iter().for_each(|lane| drop(lane.thread.join()));
        }
    }
}

/// A thread with a runtime of its own. Its tasks stay on it, so a connection and its calls share no lock across cores.
struct Lane {
    runtime: Handle,
    thread: std::thread::JoinHandle<()>,
    /// Each task of [`Pool::spawn`] holds a clone.
    load: Arc<()>,
}

impl Lane {
    fn start(name: &str, end: CancellationToken) -> std::io::Result<Lane> {
        let (started, runtime) = std::sync::mpsc::channel();
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                drop(started.send(Ok(runtime.handle().clone())));
                runtime.block_on(end.cancelled());
                runtime.shutdown_timeout(END_TIMEOUT);
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let thread = std::thread::Builder::new().name(name.into()).spawn(run)?;
        Ok(Lane {
            runtime: runtime.recv().map_err(std::io::Error::other)??,
            thread,
            load: Arc::default(),
        })
    }
}

/// Up to `size` threads, each started when the others are in use.
#[derive(Clone, Default)]
pub struct Pool {
    name: &'static str,
    size: usize,
    lanes: Arc<Mutex<Vec<Lane>>>,
    end: CancellationToken,
}

impl Pool {
    /// Runs a task on the thread that has the fewest; without any, on the current runtime.
    pub fn spawn<T: Send + 'static>(&self, task: BoxFuture<'static, T>) -> JoinHandle<T> {
        let tasks = |lane: &Lane| Arc::strong_count(&lane.load) - 1;
        let mut lanes = self.lanes.lock();
        if lanes.len() < self.size && lanes.iter().all(|lane| tasks(lane) > 0) && !self.end.is_cancelled() {
            match Lane::start(self.name, self.end.clone()) {
                Ok(lane) => lanes.push(lane),
                Err(error) => tracing::warn!(%error, name = self.name, "start a thread; the others take its work"),
            }
        }
        let least = lanes.iter().min_by_key(|lane| tasks(lane));
        let (runtime, load) = least.map(|lane| (lane.runtime.clone(), lane.load.clone())).unzip();
        drop(lanes);
        runtime.unwrap_or_else(Handle::current).spawn(async move {
            let _load = load;
            task.await
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flag_wins_over_the_variable_and_that_over_the_cores() {
        let of = |asked, variable: &str, cores| serving(asked, Some(variable.into()), cores).ok();
        assert_eq!(
            [1, 2, 3, 64, 999].map(|cores| of(0, "", cores)),
            [1, 1, 3, 64, 256].map(Some)
        );
        assert_eq!([of(1, "4", 64), of(0, "4", 2), of(0, "0", 8)], [1, 4, 8].map(Some));
        assert_eq!([of(257, "", 2), of(0, "many", 2)], [None, None]);
    }

    #[tokio::test]
    async fn tasks_spread_evenly_and_end_with_their_threads() {
        let threads = Threads::new(3).unwrap();
        let (sender, mut places) = tokio::sync::mpsc::unbounded_channel();
        for sender in vec![sender; 6] {
            threads.clients.spawn(Box::pin(async move {
                sender.send(std::thread::current().id()).unwrap();
                std::future::pending::<()>().await;
            }));
        }
        let mut counts = std::collections::HashMap::new();
        for _ in 0..6 {
            *counts.entry(places.recv().await.unwrap()).or_insert(0) += 1;
        }
        assert_eq!(Vec::from_iter(counts.into_values()), [2, 2, 2]);
        threads.end.cancel();
        assert_eq!(places.recv().await, None);
    }
}
