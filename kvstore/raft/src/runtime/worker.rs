//! A thread that does jobs in the order in which they were given.

use super::{random, simulated, sleep, spawn};
use std::{io, time::Duration};
use tokio::sync::{mpsc, oneshot};

/// A simulated thread begins a job up to so late, and one job in [`STALL_ODDS`] a hundred times as late.
const LATE_MICROS_MAX: u64 = 1000;
const STALL_ODDS: u64 = 32;

/// The thread ends when this is dropped and its jobs are done. The caller bounds their number.
pub(crate) struct Worker(mpsc::UnboundedSender<Box<dyn FnOnce() + Send>>);

impl Worker {
    pub(crate) fn start(name: &str) -> io::Result<Worker> {
        let (sender, mut jobs) = mpsc::unbounded_channel::<Box<dyn FnOnce() + Send>>();
        if simulated::current().is_some() {
            spawn(async move {
                while let Some(job) = jobs.recv().await {
                    let factor = if random().is_multiple_of(STALL_ODDS) { 100 } else { 1 };
                    sleep(Duration::from_micros(random() % LATE_MICROS_MAX * factor)).await;
                    job();
                }
            });
        } else {
            let work = move || std::iter::from_fn(|| jobs.blocking_recv()).for_each(|job| job());
            std::thread::Builder::new().name(name.into()).spawn(work)?;
        }
        Ok(Worker(sender))
    }

    /// The receiver fails if this job or an earlier one has panicked.
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) -> oneshot::Receiver<()> {
        let (done, receiver) = oneshot::channel();
        drop(self.0.send(Box::new(move || {
            job();
            let _ = done.send(());
        })));
        receiver
    }
}
