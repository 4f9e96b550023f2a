//! Reads how much processor time has been used.

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// The processor time that the calling thread and its process have used.
#[derive(Clone, Copy, Default)]
pub struct ProcessorTime {
    pub thread: Duration,
    pub process: Duration,
}

impl ProcessorTime {
    pub fn now() -> ProcessorTime {
        let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
        ProcessorTime {
            thread: read(ClockId::ThreadCPUTime),
            process: read(ClockId::ProcessCPUTime),
        }
    }
}
