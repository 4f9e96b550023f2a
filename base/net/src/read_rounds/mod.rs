//! Reads the sockets of quiet connections together, once in each round.
//!
//! A request that arrives alone wakes a thread and finds the processor's caches cold, which costs more than serving it.
//! A socket whose next request can wait is therefore *deferred*: it is registered with a second runtime, whose thread asks
//! the kernel for readable sockets only once in a round. The connection's task stays where it is.
//!
//! Invariants: no write waits for a round, and no byte is lost when a socket changes its runtime.

mod socket;

pub use socket::{DeferrableSocket, ReadSwitch};

use crate::thread_pool::Lane;
use crate::time_grid;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// The number of readable sockets that one round is sure to find. Any further ones may wait for the next round.
const SOCKETS_PER_ROUND: usize = 16_384;
/// The time in each round for which the thread waits for the kernel's events.
const POLLING_TIME: Duration = Duration::from_millis(1);

/// The rounds in which deferred sockets are read. Their thread starts with the first such socket, and ends with this value.
pub struct ReadRounds {
    period: Duration,
    lead: Duration,
    /// The runtime of the thread. It is `None` if the thread could not start.
    runtime: OnceLock<Option<Handle>>,
    deferred_count: AtomicUsize,
    end: DropGuard,
}

impl ReadRounds {
    /// Creates rounds that begin `lead` before each point of the [`time_grid`] of `period`.
    pub fn new(period: Duration, lead: Duration) -> ReadRounds {
        ReadRounds {
            period,
            lead,
            runtime: OnceLock::new(),
            deferred_count: AtomicUsize::new(0),
            end: CancellationToken::new().drop_guard(),
        }
    }

    /// Returns the number of sockets that are deferred now.
    pub fn deferred_count(&self) -> usize {
        self.deferred_count.load(Ordering::Relaxed)
    }

    /// Returns the runtime with which deferred sockets are registered.
    fn runtime(&self) -> Option<&Handle> {
        let start = || {
            let mut builder = Builder::new_current_thread();
            builder.max_io_events_per_tick(SOCKETS_PER_ROUND);
            let lane = Lane::start("read-rounds", builder, self.end.token().clone(), Runtime::block_on)
                .inspect_err(|error| tracing::warn!(%error, "start a thread; all connections are read promptly"))
                .ok()?;
            lane.runtime.spawn(run_rounds(self.period, self.lead));
            Some(lane.runtime)
        };
        self.runtime.get_or_init(start).as_ref()
    }
}

/// Blocks the runtime's only thread between the rounds, so that no event reaches it meanwhile.
async fn run_rounds(period: Duration, lead: Duration) {
    loop {
        let now = Instant::now();
        let next_round_at = time_grid::round_down(now + lead, period) + period - lead;
        std::thread::sleep(next_round_at - now);
        tokio::time::sleep(POLLING_TIME).await;
    }
}

#[cfg(test)]
mod tests;
