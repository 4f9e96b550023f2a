//! A thread that does jobs in the order in which they were given.

use super::{random, simulated, sleep, spawn};
use std::{io, time::Duration};
use tokio::sync::{mpsc, oneshot};

/// A simulated thread begins a job up to so late, and one job in [`STALL_ODDS`] a hundred times as late.
const LATE_MICROS_MAX: u64 = 1000;
const STALL_ODDS: u64 = 32;
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Work that is tried again until it returns true, and who waits for that.
type Job = (Box<dyn FnMut() -> bool + Send>, oneshot::Sender<()>);

/// The thread ends when this is dropped and its jobs are done. The caller bounds their number.
pub(crate) struct Worker(mpsc::UnboundedSender<Job>);

impl Worker {
    pub(crate) fn start(name: &str) -> io::Result<Worker> {
        let (sender, mut jobs) = mpsc::unbounded_channel::<Job>();
        if simulated::current().is_some() {
            spawn(async move {
                while let Some((mut job, done)) = jobs.recv().await {
                    let factor = if random().is_multiple_of(STALL_ODDS) { 100 } else { 1 };
                    sleep(Duration::from_micros(random() % LATE_MICROS_MAX * factor)).await;
                    while !job() {
                        sleep(RETRY_PAUSE).await;
                    }
                    let _ = done.send(());
                }
            });
        } else {
            let work = move || {
                while let Some((mut job, done)) = jobs.blocking_recv() {
                    while !job() {
                        std::thread::sleep(RETRY_PAUSE);
                    }
                    let _ = done.send(());
                }
            };
            std::thread::Builder::new().name(name.into()).spawn(work)?;
        }
        Ok(Worker(sender))
    }

    /// Runs the job until it returns true. The receiver fails if this job or an earlier one has panicked.
    pub(crate) fn run(&self, job: impl FnMut() -> bool + Send + 'static) -> oneshot::Receiver<()> {
        let (done, receiver) = oneshot::channel();
        drop(self.0.send((Box::new(job), done)));
        receiver
    }
}
