//! Which threads do a member's work. [Decision 0033](../../../docs/decisions/0033-threads-of-the-datastore.md) says why.
//!
//! Invariant: a thread that serves connections or Raft does nothing that takes long. That goes to [`aside`], or, where a
//! library does it, to [`Threads::bulk`].

use crate::overflow::Overflow;
use crate::{Error, Tuning, status};
use futures::future::BoxFuture;
use keelson_net::ThreadPool;
use keelson_raft::runtime::{Bulky, block_on_with_standby, spawn_blocking};
use std::sync::{Arc, LazyLock};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Takes the place of a number of serving threads that was not given.
const VARIABLE: &str = "KEELSON_DATASTORE_THREADS";
const SERVING_MAX: usize = 256;
/// Up to so many cores, hand-overs between threads cost more than they gain.
const UNSPLIT_CORES_MAX: usize = 2;
/// Answers above this size are read and encoded [`aside`], bytes.
pub const SHORT_BYTES_MAX: usize = 1 << 20;

/// Threads that work [`aside`] at once. Hundreds of them would leave Raft's thread no processor time.
static ASIDE: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(cores() + 4));

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Runs the long part of a request on a thread that serves nobody else. If the request ends meanwhile, such a thread frees
/// the work or its result.
pub async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Status> {
    let waiting = Bulky::new(work);
    let turn = ASIDE.acquire().await;
    let work = waiting.into_inner();
    spawn_blocking(move || {
        let _turn = turn;
        Bulky::new(work())
    })
    .await
    .map(Bulky::into_inner)
    .map_err(|_| status::stopped())
}

/// The same if `is_long`; otherwise it runs here.
pub async fn aside_if<T: Send + 'static>(
    is_long: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    if is_long { aside(work).await } else { Ok(work()) }
}

/// The threads that serve the connections of a port. By default, that is the current runtime.
#[derive(Clone, Default)]
pub struct ConnectionThreads {
    pool: ThreadPool,
    overflow: Option<Arc<Overflow>>,
}

impl From<ThreadPool> for ConnectionThreads {
    fn from(pool: ThreadPool) -> ConnectionThreads {
        ConnectionThreads { pool, overflow: None }
    }
}

impl ConnectionThreads {
    pub fn spawn(&self, serving: BoxFuture<'static, ()>) {
        self.pool.spawn(match self.overflow.clone() {
            Some(overflow) => Box::pin(overflow.serve(serving)),
            None => serving,
        });
    }
}

/// By default, everything runs on the runtime of whoever starts it.
#[derive(Clone, Default)]
pub struct Threads {
    /// Connections of clients.
    pub clients: ConnectionThreads,
    /// Raft and the connections of members.
    pub raft: ThreadPool,
    /// Calls whose answers, of any size, tonic or the gateway encode.
    pub bulk: ThreadPool,
    /// Ends them all.
    pub end: CancellationToken,
    /// The runtime that started the member.
    home: Option<Handle>,
}

/// The number of threads that serve clients.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ServingThreads {
    Fixed(usize),
    /// One, and a second while that is overloaded.
    ByLoad,
}

fn serving(asked: usize, variable: Option<String>, cores: usize) -> Result<ServingThreads, Error> {
    let asked = match variable.filter(|text| asked == 0 && !text.is_empty()) {
        Some(text) => text
            .parse()
            .map_err(|_| Error::Start(format!("{VARIABLE}={text}: give a number of threads")))?,
        None => asked,
    };
    match asked {
        0 if (2..=UNSPLIT_CORES_MAX).contains(&cores) => Ok(ServingThreads::ByLoad),
        0 => Ok(ServingThreads::Fixed(cores.min(SERVING_MAX))),
        1..=SERVING_MAX => Ok(ServingThreads::Fixed(asked)),
        _ => Err(Error::Start(format!(
            "{asked} serving threads are too many: give at most {SERVING_MAX} in --serving-threads or {VARIABLE}"
        ))),
    }
}

impl Tuning {
    /// Fails if a start would refuse these settings, or the environment variable that takes the place of one.
    pub fn check(&self) -> Result<(), Error> {
        serving(self.serving_threads, std::env::var(VARIABLE).ok(), cores()).map(drop)
    }
}

impl Threads {
    /// See [`crate::Server::start_with_threads`]. The threads also end with the current runtime, as its tasks would.
    pub fn new(asked: usize) -> Result<Threads, Error> {
        let serving = serving(asked, std::env::var(VARIABLE).ok(), cores())?;
        let (count, description) = match serving {
            ServingThreads::Fixed(count) => (count, count.to_string()),
            ServingThreads::ByLoad => (1, "1, and 2 under load".to_owned()),
        };
        tracing::info!(threads = description, "chose the number of serving threads");
        // A runtime with several threads spreads the connections itself.
        let has_overflow =
            serving == ServingThreads::ByLoad && Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        let end = CancellationToken::new();
        let pool = |name, size| ThreadPool::new(name, size, end.clone());
        let split = usize::from(count > 1);
        let threads = Threads {
            clients: ConnectionThreads {
                pool: pool("kv-client", count * split),
                overflow: has_overflow.then(|| Overflow::new(pool("kv-client", 1))),
            },
            raft: pool("kv-raft", split).with_block_on(block_on_with_standby),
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
        let at_home = self.home.iter().map(|runtime| runtime.metrics().num_alive_tasks());
        at_home.chain(self.pools().map(ThreadPool::tasks)).sum()
    }

    fn pools(&self) -> impl Iterator<Item = &ThreadPool> {
        let second_thread = self.clients.overflow.as_deref().map(Overflow::second_thread);
        second_thread
            .into_iter()
            .chain([&self.clients.pool, &self.bulk, &self.raft])
    }

    pub fn is_split(&self) -> bool {
        self.raft.size() > 0
    }
}

struct EndOnDrop(Threads);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end.cancel();
        self.0.pools().for_each(ThreadPool::join);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::sync::mpsc;
    use std::thread::{ThreadId, current};

    /// Tells which thread has freed it.
    struct Witness(mpsc::Sender<ThreadId>);

    impl Drop for Witness {
        fn drop(&mut self) {
            self.0.send(current().id()).unwrap();
        }
    }

    #[tokio::test]
    async fn work_that_is_given_up_before_its_turn_is_freed_elsewhere() {
        let _all_turns = ASIDE.acquire_many(cores() as u32 + 4).await.unwrap();
        let (sender, freed_on) = mpsc::channel();
        let witness = Witness(sender);
        assert!(aside(move || drop(witness)).now_or_never().is_none());
        assert_ne!(freed_on.recv().unwrap(), current().id());
    }

    #[test]
    fn the_flag_wins_over_the_variable_and_that_over_the_cores() {
        use ServingThreads::{ByLoad, Fixed};
        let of = |asked, variable: &str, cores| serving(asked, Some(variable.into()), cores).ok();
        assert_eq!(
            [1, 2, 3, 64, 999].map(|cores| of(0, "", cores)),
            [Fixed(1), ByLoad, Fixed(3), Fixed(64), Fixed(256)].map(Some)
        );
        assert_eq!(
            [of(1, "4", 64), of(0, "4", 2), of(0, "0", 8)],
            [1, 4, 8].map(Fixed).map(Some)
        );
        assert_eq!([of(257, "", 2), of(0, "many", 2)], [None, None]);
    }
}
