//! The rate limit on fetching the public keys of whoever signs tokens.
use std::time::Duration;
use tokio::time::Instant;

/// Anybody can send a token with an unknown key. That causes at most one fetch in this time.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// When the last fetch began, and how it ended.
#[derive(Default)]
pub(crate) struct KeyFetches(tokio::sync::Mutex<Option<(Instant, Result<(), String>)>>);

impl KeyFetches {
    /// Waits for a fetch that begins after this call. That is `fetch`, unless another caller's comes first.
    pub async fn join_or_run(&self, fetch: impl Future<Output = Result<(), String>>) -> Result<(), String> {
        let requested = Instant::now();
        let mut last = self.0.lock().await;
        match &*last {
            Some((began, outcome)) if *began >= requested => return outcome.clone(),
            Some((began, _)) => tokio::time::sleep_until(*began + FETCH_INTERVAL_MIN).await,
            None => {}
        }
        // Recorded first, so that a caller who hangs up does not escape the interval.
        let (_, outcome) = last.insert((Instant::now(), Err("the fetch was interrupted".into())));
        *outcome = fetch.await;
        outcome.clone()
    }
}
