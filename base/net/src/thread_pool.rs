//! Threads that each serve their own connections.

use parking_lot::Mutex;
use std::cell::RefCell;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// How long an ending thread waits for the blocking work that it has started.
const END_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    /// The load of this thread's lane.
    static LOAD: RefCell<Weak<()>> = const { RefCell::new(Weak::new()) };
}

/// Counts as a task of a pool's thread while it lives. A task that takes a connection over holds one.
#[must_use]
pub struct ThreadLoad {
    _counted: Option<Arc<()>>,
}

impl ThreadLoad {
    /// Load of the current thread. Outside a pool it counts nowhere.
    pub fn here() -> ThreadLoad {
        ThreadLoad {
            _counted: LOAD.with_borrow(Weak::upgrade),
        }
    }
}

/// A function that runs a thread's runtime until the pool ends.
type BlockOn = fn(&Runtime, WaitForCancellationFutureOwned);

/// A thread with a runtime of its own. Its tasks stay on it, so a connection and its calls share no lock across cores.
pub(crate) struct Lane {
    pub(crate) runtime: Handle,
    thread: std::thread::JoinHandle<()>,
    /// Each counted task holds a clone.
    load: Arc<()>,
}

impl Lane {
    /// Starts a thread with the runtime that `builder` describes.
    pub(crate) fn start(
        name: &str,
        mut builder: Builder,
        end: CancellationToken,
        block_on: BlockOn,
    ) -> std::io::Result<Lane> {
        let (started, runtime) = std::sync::mpsc::channel();
        let load = Arc::default();
        let own_load = Arc::downgrade(&load);
        let run = move || match builder.enable_all().build() {
            Ok(runtime) => {
                LOAD.set(own_load);
                drop(started.send(Ok(runtime.handle().clone())));
                block_on(&runtime, end.cancelled_owned());
                runtime.shutdown_timeout(END_TIMEOUT);
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let thread = std::thread::Builder::new().name(name.into()).spawn(run)?;
        Ok(Lane {
            runtime: runtime.recv().map_err(std::io::Error::other)??,
            thread,
            load,
        })
    }
}

/// Up to `size` threads, each started when the others are in use.
#[derive(Clone, Default)]
pub struct ThreadPool {
    name: &'static str,
    size: usize,
    lanes: Arc<Mutex<Vec<Lane>>>,
    end: CancellationToken,
    block_on: Option<BlockOn>,
}

impl ThreadPool {
    /// Starts no thread yet. `end` ends the threads with their tasks.
    pub fn new(name: &'static str, size: usize, end: CancellationToken) -> ThreadPool {
        ThreadPool {
            name,
            size,
            end,
            lanes: Arc::default(),
            block_on: None,
        }
    }

    /// Makes the threads call this function in place of [`Runtime::block_on`].
    pub fn with_block_on(mut self, block_on: BlockOn) -> ThreadPool {
        self.block_on = Some(block_on);
        self
    }

    /// How many threads it may have.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Tasks that live on its threads, with those that they have spawned.
    pub fn tasks(&self) -> usize {
        self.lanes
            .lock()
            .iter()
            .map(|lane| lane.runtime.metrics().num_alive_tasks())
            .sum()
    }

    /// Blocks until the threads have ended.
    pub fn join(&self) {
        let lanes = std::mem::take(&mut *self.lanes.lock());
        lanes.into_iter().for_each(|lane| drop(lane.thread.join()));
    }

    /// Runs a task on the thread that has the fewest; without any, on the current runtime.
    pub fn spawn<T: Send + 'static>(&self, task: Pin<Box<dyn Future<Output = T> + Send>>) -> JoinHandle<T> {
        let tasks = |lane: &Lane| Arc::strong_count(&lane.load) - 1;
        let mut lanes = self.lanes.lock();
        if lanes.len() < self.size && lanes.iter().all(|lane| tasks(lane) > 0) && !self.end.is_cancelled() {
            let block_on = self.block_on.unwrap_or(Runtime::block_on);
            match Lane::start(self.name, Builder::new_current_thread(), self.end.clone(), block_on) {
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

    #[tokio::test]
    async fn tasks_spread_evenly_and_end_with_their_threads() {
        let end = CancellationToken::new();
        let threads = ThreadPool::new("test", 3, end.clone());
        let (sender, mut places) = tokio::sync::mpsc::unbounded_channel();
        for sender in vec![sender; 6] {
            threads.spawn(Box::pin(async move {
                sender.send(std::thread::current().id()).unwrap();
                std::future::pending::<()>().await;
            }));
        }
        let mut counts = std::collections::HashMap::new();
        for _ in 0..6 {
            *counts.entry(places.recv().await.unwrap()).or_insert(0) += 1;
        }
        assert_eq!(Vec::from_iter(counts.into_values()), [2, 2, 2]);
        end.cancel();
        assert_eq!(places.recv().await, None);
    }

    #[tokio::test]
    async fn a_task_that_takes_over_counts_as_load() {
        let end = CancellationToken::new();
        let threads = ThreadPool::new("test", 3, end.clone());
        let mut places = std::collections::HashMap::new();
        for _ in 0..3 {
            let task = threads.spawn(Box::pin(async { (std::thread::current().id(), ThreadLoad::here()) }));
            let (place, load) = task.await.unwrap();
            assert!(places.insert(place, load).is_none());
        }
        end.cancel();
    }
}
