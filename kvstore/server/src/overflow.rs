//! Lends a second thread to the connections of a member whose only serving thread cannot keep up.
//!
//! A request that is served on Raft's thread needs no hand-over, so it is answered sooner. That is given up only while
//! the thread uses a whole core. A thread that merely waits for a busy machine would gain nothing from another one.
//!
//! A connection moves as a future. Its socket stays registered with the first thread, which wakes it.

use crate::processor_time::ProcessorTime;
use futures::future::BoxFuture;
use keelson_net::ThreadPool;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

/// The shortest time over which the load is judged.
const MEASURING_INTERVAL: Duration = Duration::from_millis(50);
/// The share of a core from which the first thread is overloaded.
const OVERLOADED_THREAD_SHARE: f64 = 0.9;
/// The share of a core below which the whole process would fit the first thread again.
const RELIEVED_PROCESS_SHARE: f64 = 0.8;

/// The thread on which a connection is polled.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    FirstThread,
    SecondThread,
}

/// A reading of the clocks.
struct Measurement {
    taken_at: Instant,
    place: Place,
    used: ProcessorTime,
}

/// The state that decides where connections are polled.
#[derive(Default)]
struct Load {
    last_measurement: Option<Measurement>,
    is_overloaded: bool,
    /// The number of overloads so far, including one that still lasts.
    overload_number: u64,
    /// Whether the next connection that has work in this overload is moved.
    moves_next_connection: bool,
}

/// The place that a connection was given for one overload.
#[derive(Clone, Copy)]
struct Assignment {
    overload_number: u64,
    place: Place,
}

impl Load {
    fn measure(&mut self, now: Instant, place: Place, read_clocks: impl FnOnce() -> ProcessorTime) {
        let last = self.last_measurement.as_ref();
        if last.is_some_and(|last| now.duration_since(last.taken_at) < MEASURING_INTERVAL) {
            return;
        }
        let used = read_clocks();
        let measurement = Measurement {
            taken_at: now,
            place,
            used,
        };
        let Some(last) = self.last_measurement.replace(measurement) else {
            return;
        };
        let elapsed = now.duration_since(last.taken_at);
        let share = |used: Duration, before| used.saturating_sub(before).div_duration_f64(elapsed);
        if self.is_overloaded {
            self.is_overloaded = share(used.process, last.used.process) >= RELIEVED_PROCESS_SHARE;
        } else if [place, last.place] == [Place::FirstThread; 2]
            && share(used.thread, last.used.thread) >= OVERLOADED_THREAD_SHARE
        {
            self.is_overloaded = true;
            self.overload_number += 1;
            self.moves_next_connection = false;
        }
    }

    /// Returns where a connection that has work belongs. During an overload, every second one moves.
    fn place_of(&mut self, assignment: &mut Assignment) -> Place {
        if !self.is_overloaded {
            return Place::FirstThread;
        }
        if assignment.overload_number != self.overload_number {
            assignment.overload_number = self.overload_number;
            assignment.place = match self.moves_next_connection {
                true => Place::SecondThread,
                false => Place::FirstThread,
            };
            self.moves_next_connection = !self.moves_next_connection;
        }
        assignment.place
    }
}

/// A connection that may change its thread between two polls.
struct MovableConnection {
    serving: BoxFuture<'static, ()>,
    assignment: Assignment,
}

/// The second thread of one member, which starts at the first overload.
pub struct Overflow {
    second_thread: ThreadPool,
    load: Mutex<Load>,
    read_clocks: fn() -> ProcessorTime,
}

impl Overflow {
    pub fn new(second_thread: ThreadPool) -> Arc<Overflow> {
        Arc::new(Overflow {
            second_thread,
            load: Mutex::default(),
            read_clocks: ProcessorTime::now,
        })
    }

    pub fn second_thread(&self) -> &ThreadPool {
        &self.second_thread
    }

    /// Serves a connection to its end. It must be called on the first thread.
    pub async fn serve(self: Arc<Self>, mut serving: BoxFuture<'static, ()>) {
        // The first poll registers the socket. On the second thread, that would cost a hand-over long after the overload.
        if futures::poll!(&mut serving).is_ready() {
            return;
        }
        let mut connection = MovableConnection {
            serving,
            assignment: Assignment {
                overload_number: 0,
                place: Place::FirstThread,
            },
        };
        while let Some(leaving) = self.clone().serve_at(Place::FirstThread, connection).await {
            let away = Box::pin(self.clone().serve_at(Place::SecondThread, leaving));
            match self.second_thread.spawn(away).await {
                Ok(Some(returning)) => connection = returning,
                Ok(None) | Err(_) => return,
            }
        }
    }

    /// Returns the connection when it belongs elsewhere, or `None` when it has ended.
    async fn serve_at(self: Arc<Self>, place: Place, mut connection: MovableConnection) -> Option<MovableConnection> {
        let must_move = poll_fn(|context| {
            let mut load = self.load.lock();
            load.measure(Instant::now(), place, self.read_clocks);
            if load.place_of(&mut connection.assignment) != place {
                return Poll::Ready(true);
            }
            drop(load);
            connection.serving.as_mut().poll(context).map(|()| false)
        });
        must_move.await.then_some(connection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
    use std::thread::{ThreadId, current};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixStream;
    use tokio_util::sync::CancellationToken;

    #[test]
    fn only_a_thread_that_uses_a_whole_core_is_overloaded_until_the_process_needs_less() {
        use Place::{FirstThread, SecondThread};
        let mut load = Load::default();
        let mut now = Instant::now();
        let mut used = ProcessorTime::default();
        for (place, thread_percent, process_percent, is_overloaded) in [
            (FirstThread, 100, 100, false),
            (FirstThread, 60, 200, false),
            (FirstThread, 95, 100, true),
            (FirstThread, 50, 100, true),
            (SecondThread, 30, 70, false),
            // The clocks of two threads cannot be compared.
            (FirstThread, 100, 100, false),
            (FirstThread, 100, 100, true),
        ] {
            now += MEASURING_INTERVAL;
            used.thread += MEASURING_INTERVAL * thread_percent / 100;
            used.process += MEASURING_INTERVAL * process_percent / 100;
            load.measure(now, place, || used);
            load.measure(now + MEASURING_INTERVAL / 2, place, || panic!("measured too early"));
            assert_eq!(load.is_overloaded, is_overloaded, "{thread_percent} {process_percent}");
        }
    }

    static IS_BUSY: AtomicBool = AtomicBool::new(false);

    /// Returns clocks that race ahead while [`IS_BUSY`] is set, and otherwise stand still.
    fn pretended_processor_time() -> ProcessorTime {
        static HOURS: AtomicU64 = AtomicU64::new(0);
        HOURS.fetch_add(IS_BUSY.load(Ordering::Relaxed).into(), Ordering::Relaxed);
        let used = Duration::from_hours(HOURS.load(Ordering::Relaxed));
        ProcessorTime {
            thread: used,
            process: used,
        }
    }

    /// Returns each byte that it reads, and reports the thread on which it did so.
    async fn echo(mut socket: UnixStream, served_on: Arc<Mutex<ThreadId>>) {
        while let Ok(byte) = socket.read_u8().await {
            *served_on.lock() = current().id();
            socket.write_u8(byte).await.unwrap();
        }
    }

    #[tokio::test]
    async fn half_of_the_active_connections_leave_and_return_without_losing_a_byte() {
        let end = CancellationToken::new();
        let overflow = Arc::new(Overflow {
            second_thread: ThreadPool::new("second", 1, end.clone()),
            load: Mutex::default(),
            read_clocks: pretended_processor_time,
        });
        let served_on = Arc::new(Mutex::new(current().id()));
        let mut clients = Vec::new();
        let mut tasks = Vec::new();
        for _ in 0..8 {
            let (client, server) = UnixStream::pair().unwrap();
            clients.push(client);
            let serving = Box::pin(echo(server, served_on.clone()));
            tasks.push(tokio::spawn(overflow.clone().serve(serving)));
        }
        for (is_busy, expected_moved) in [(false, 0), (true, 2), (false, 0), (true, 2)] {
            IS_BUSY.store(is_busy, Ordering::Relaxed);
            let mut moved = 0;
            for round in 0..3 {
                tokio::time::sleep(MEASURING_INTERVAL).await;
                moved = 0;
                for client in clients.iter_mut().step_by(2) {
                    client.write_u8(round).await.unwrap();
                    assert_eq!(client.read_u8().await.unwrap(), round);
                    moved += usize::from(*served_on.lock() != current().id());
                }
            }
            assert_eq!(moved, expected_moved);
        }
        for _ in 0..2 {
            let first_thread = current().id();
            let serving = Box::pin(async move { assert_eq!(current().id(), first_thread) });
            tasks.push(tokio::spawn(overflow.clone().serve(serving)));
        }
        drop(clients);
        futures::future::try_join_all(tasks).await.unwrap();
        end.cancel();
    }
}
