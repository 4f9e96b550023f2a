//! Polls a future only when that future itself has been woken.
//!
//! A connection's task also waits for its eviction, the server's stop and a timeout. Every request wakes the task, which
//! would poll each of these again. Each poll takes a lock in memory that has long left the processor's cache.

use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// The waker of the inner future. It records the wake-up, and passes it on to the task.
struct RecordingWaker {
    is_woken: AtomicBool,
    task: Mutex<Waker>,
}

impl Wake for RecordingWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        let task = self.task.lock().clone();
        task.wake();
    }
}

/// Runs a future that is rarely woken, in a task that is often woken for other reasons.
pub async fn when_woken<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    // This copy spares each poll the lock.
    let mut task = Waker::noop().clone();
    let recorder = Arc::new(RecordingWaker {
        is_woken: AtomicBool::new(true),
        task: Mutex::new(task.clone()),
    });
    let waker = Waker::from(recorder.clone());
    poll_fn(|context| {
        // The flag is read after this, so a wake-up that went to the previous task is not lost.
        if !task.will_wake(context.waker()) {
            task = context.waker().clone();
            *recorder.task.lock() = task.clone();
        }
        if !recorder.is_woken.load(Ordering::Relaxed) {
            return Poll::Pending;
        }
        // A swap also acquires what a second wake-up has published since the load.
        recorder.is_woken.swap(false, Ordering::Acquire);
        future.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::{Cell, RefCell};
    use std::sync::atomic::AtomicUsize;

    /// A task that counts its wake-ups.
    #[derive(Default)]
    struct CountingTask(AtomicUsize);

    impl Wake for CountingTask {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn each_wake_up_reaches_the_last_task_and_causes_one_poll() {
        let polls = Cell::new(0);
        let inner_waker = RefCell::new(Waker::noop().clone());
        let mut future = pin!(when_woken(poll_fn(|context| {
            polls.set(polls.get() + 1);
            inner_waker.replace(context.waker().clone());
            Poll::<()>::Pending
        })));
        let tasks: [Arc<CountingTask>; 2] = Default::default();
        let wakers = tasks.clone().map(Waker::from);
        let mut poll_in = |task: usize| {
            assert!(
                future
                    .as_mut()
                    .poll(&mut Context::from_waker(&wakers[task]))
                    .is_pending()
            );
            polls.get()
        };

        assert_eq!([poll_in(0), poll_in(0), poll_in(1)], [1, 1, 1]);
        inner_waker.borrow().wake_by_ref();
        assert_eq!(tasks.map(|task| task.0.load(Ordering::Relaxed)), [0, 1]);
        assert_eq!([poll_in(0), poll_in(0)], [2, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_future_that_wakes_itself_or_waits_for_a_timer_completes() {
        let second = std::time::Duration::from_secs(1);
        let started_at = tokio::time::Instant::now();
        let future = when_woken(async {
            tokio::task::yield_now().await;
            tokio::time::sleep(second).await;
            started_at.elapsed()
        });
        assert_eq!(tokio::time::timeout(10 * second, future).await, Ok(second));
    }
}
