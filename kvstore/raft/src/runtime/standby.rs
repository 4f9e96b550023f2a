//! Lets the only thread of a runtime wait for the disk, without the risk that a hanging disk stops every task.
//!
//! The thread leaves the runtime for each blocking call. A standby thread looks at it ten times a second, and runs the
//! tasks while a call lasts longer than that. A quick call wakes no other thread.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::cell::RefCell;
use std::ops::ControlFlow;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot};

/// A hanging call stops the tasks for once to twice this time, which is well below an election timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

type BlockingCall = Box<dyn FnOnce()>;

thread_local! {
    /// The queue of blocking calls, while this thread is in [`block_on_with_standby`].
    static CALLS: RefCell<Option<mpsc::UnboundedSender<BlockingCall>>> = const { RefCell::new(None) };
}

/// What the runtime's own thread and its standby thread share.
#[derive(Default)]
struct Standby {
    state: Mutex<State>,
    /// The standby thread waits on this while there are no calls, so that an idle member does not wake up.
    call_began: Condvar,
    ended: Condvar,
}

#[derive(Default)]
struct State {
    begun_calls: u64,
    is_in_call: bool,
    has_ended: bool,
    /// The standby thread runs the tasks until this is dropped.
    takeover: Option<oneshot::Sender<()>>,
}

impl Standby {
    fn make_call(&self, call: BlockingCall) {
        let mut state = self.state.lock();
        state.begun_calls += 1;
        state.is_in_call = true;
        self.call_began.notify_one();
        MutexGuard::unlocked(&mut state, call);
        state.is_in_call = false;
        state.takeover = None;
    }

    fn run(&self, runtime: &Runtime) {
        let mut state = self.state.lock();
        while !state.has_ended {
            let calls_before = state.begun_calls;
            self.ended.wait_for(&mut state, CHECK_INTERVAL);
            if state.has_ended || state.begun_calls != calls_before {
                continue;
            }
            if state.is_in_call {
                let (takeover, call_returned) = oneshot::channel();
                state.takeover = Some(takeover);
                let _ = MutexGuard::unlocked(&mut state, || runtime.block_on(call_returned));
            } else {
                self.call_began.wait(&mut state);
            }
        }
    }
}

/// A guard that ends the standby thread, also during a panic.
struct EndOnDrop<'a>(&'a Standby);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        CALLS.take();
        *self.0.state.lock() = State {
            has_ended: true,
            ..State::default()
        };
        self.0.call_began.notify_one();
        self.0.ended.notify_one();
    }
}

/// Runs a future as [`Runtime::block_on`] does. Raft's tasks on this single-threaded runtime may then sync the log on
/// the calling thread, which is faster than on another.
pub fn block_on_with_standby<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    let standby = Standby::default();
    std::thread::scope(|scope| {
        let _end = EndOnDrop(&standby);
        let _context = runtime.enter();
        let (sender, mut calls) = mpsc::unbounded_channel();
        let thread = std::thread::Builder::new().name("kv-standby".to_owned());
        match thread.spawn_scoped(scope, || standby.run(runtime)) {
            Ok(_) => CALLS.set(Some(sender)),
            Err(error) => tracing::warn!(%error, "start the standby thread; writes are slower without it"),
        }

        // The set polls the future only when it was woken, and not after every call.
        let mut main = FuturesUnordered::from_iter([future]);
        loop {
            let next = runtime.block_on(async {
                tokio::select! {
                    biased;
                    Some(call) = calls.recv() => ControlFlow::Continue(call),
                    Some(output) = main.next() => ControlFlow::Break(output),
                }
            });
            match next {
                ControlFlow::Continue(call) => standby.make_call(call),
                ControlFlow::Break(output) => return output,
            }
        }
    })
}

/// Makes a blocking call on this thread after the current task has yielded. Returns false, without making it, if the
/// thread has no standby.
pub(crate) fn call_with_standby(call: impl FnOnce() + 'static) -> bool {
    CALLS.with_borrow(|calls| calls.as_ref().is_some_and(|calls| calls.send(Box::new(call)).is_ok()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread::current;

    fn single_threaded_runtime() -> Runtime {
        tokio::runtime::Builder::new_current_thread().build().unwrap()
    }

    /// Makes a call that returns only after the calling task has continued, and returns the call's thread.
    async fn make_hanging_call() -> std::thread::ThreadId {
        let (began, has_begun) = oneshot::channel();
        let (release, released) = std::sync::mpsc::channel();
        assert!(call_with_standby(move || {
            began.send(current().id()).unwrap();
            released
                .recv_timeout(Duration::from_secs(30))
                .expect("the tasks have stopped");
        }));
        let calling_thread = has_begun.await.unwrap();
        assert!(!call_with_standby(|| ()), "the standby thread has no standby");
        release.send(()).unwrap();
        calling_thread
    }

    #[test]
    fn tasks_continue_during_each_hanging_call_and_return_to_their_thread() {
        let own_thread = current().id();
        let runtime = single_threaded_runtime();
        let task = runtime.spawn(async move {
            for _ in 0..3 {
                assert_eq!(make_hanging_call().await, own_thread);
                let released = std::time::Instant::now();
                while current().id() != own_thread {
                    assert!(released.elapsed() < Duration::from_secs(30), "the tasks do not return");
                    tokio::task::yield_now().await;
                }
            }
        });
        block_on_with_standby(&runtime, task).unwrap();
        assert!(!call_with_standby(|| ()));
    }

    #[test]
    #[should_panic(expected = "the call fails")]
    fn a_panic_ends_the_standby_thread() {
        block_on_with_standby(&single_threaded_runtime(), async {
            assert!(call_with_standby(|| panic!("the call fails")));
            std::future::pending::<()>().await;
        });
    }
}
