//! When a connection has been silent for too long (upstream: apiserver/pkg/server/secure_serving.go).

use crate::time_grid;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The time for the head of a request. For the first request it includes the TLS handshake.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(32);
/// How long a connection stays open after its last response.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// The requests of one connection.
pub(crate) struct Activity(Mutex<State>);

struct State {
    in_flight: usize,
    /// When the last response ended.
    idle_since: Instant,
    /// When the head that is being read began.
    head_since: Option<Instant>,
    /// Read while no request was in flight, since the last one began.
    head_bytes: usize,
    /// HTTP/2 also sends frames that begin no request, so only on HTTP/1 does a byte begin a head.
    is_http1: bool,
}

impl Activity {
    pub fn new() -> Activity {
        let now = Instant::now();
        Activity(Mutex::new(State {
            in_flight: 0,
            idle_since: now,
            head_since: Some(now),
            head_bytes: 0,
            is_http1: false,
        }))
    }

    pub fn is_idle(&self) -> bool {
        self.0.lock().in_flight == 0
    }

    /// Counts a request until the result is dropped.
    pub fn begin(self: &Arc<Self>, is_http1: bool) -> InFlight {
        let mut state = self.0.lock();
        state.in_flight += 1;
        (state.head_since, state.head_bytes, state.is_http1) = (None, 0, is_http1);
        InFlight(self.clone())
    }

    /// Counts bytes from the client. Returns the size of the head so far.
    pub fn read(&self, bytes: usize) -> usize {
        let mut state = self.0.lock();
        if state.in_flight == 0 && bytes > 0 {
            state.head_bytes = state.head_bytes.saturating_add(bytes);
            if state.is_http1 {
                state.head_since.get_or_insert_with(Instant::now);
            }
        }
        state.head_bytes
    }

    /// Reports that the client still reads a response. Its body ends when the last part is queued, not when it is sent.
    pub fn wrote(&self) {
        self.0.lock().idle_since = Instant::now();
    }

    /// Returns when a head is late, or when no request has been in flight for `idle_max`.
    pub async fn silent(&self, idle_max: Duration) {
        loop {
            let deadline = {
                let state = self.0.lock();
                let of_head = state.head_since.map(|since| since + HEAD_TIMEOUT);
                (state.in_flight == 0).then(|| of_head.unwrap_or(state.idle_since + idle_max))
            };
            let now = Instant::now();
            // Requests set no timer. No deadline that arises meanwhile is earlier than this.
            let latest = time_grid::round_down(now + HEAD_TIMEOUT.min(idle_max), Duration::from_secs(1));
            match deadline {
                Some(deadline) if deadline <= now => return,
                _ => tokio::time::sleep_until(deadline.map_or(latest, |deadline| deadline.min(latest))).await,
            }
        }
    }
}

/// A request, from its head to the end of its response.
pub(crate) struct InFlight(Arc<Activity>);

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.in_flight -= 1;
        state.idle_since = Instant::now();
    }
}
