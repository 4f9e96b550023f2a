//! Counts the requests of each client, as nginx's `limit_req` with `nodelay` and `limit_conn` do.

use super::recent::Recent;
use crate::limits::RATE_CLIENTS_MAX;
use crate::routing::access::{Limits, is_in};
use crate::routing::config::Config;
use http::StatusCode;
use parking_lot::Mutex;
use std::collections::hash_map::{Entry, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::time::Instant;

type Key = (Arc<str>, IpAddr);

/// The counts of all Ingresses.
#[derive(Default)]
pub struct Limiter {
    /// For each rate, when the client's requests so far would have been due.
    due: Mutex<Recent<Key, [Instant; 2], RATE_CLIENTS_MAX>>,
    in_flight: Mutex<HashMap<Key, u32>>,
}

/// A request that counts against a limit of connections until it is dropped.
pub struct Slot(Arc<Limiter>, Key);

impl Limiter {
    /// Counts a request, or returns the status that refuses it.
    pub fn admit(
        self: &Arc<Self>,
        limits: &Limits,
        client: IpAddr,
        config: &Config,
    ) -> Result<Option<Slot>, StatusCode> {
        if is_in(&limits.exempt, client) {
            return Ok(None);
        }
        let key = (limits.zone.clone(), client);
        if limits.rates != [None; 2] {
            let (mut all, now) = (self.due.lock(), Instant::now());
            let stored = all.entry(key.clone(), || [now; 2]);
            let mut next = *stored;
            for (due, rate) in next.iter_mut().zip(limits.rates) {
                let Some(rate) = rate else { continue };
                if due.saturating_duration_since(now) > rate.interval * rate.burst {
                    return Err(config.rate_status);
                }
                *due = now.max(*due) + rate.interval;
            }
            *stored = next;
        }
        let Some(most) = limits.connections else {
            return Ok(None);
        };
        let mut in_flight = self.in_flight.lock();
        let count = in_flight.entry(key.clone()).or_default();
        if *count >= most {
            return Err(config.connections_status);
        }
        *count += 1;
        Ok(Some(Slot(self.clone(), key)))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.0.in_flight.lock().entry(self.1.clone()) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routing::access::Rate;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn each_client_has_a_burst_that_refills_at_the_rate() {
        let rate = Rate {
            interval: Duration::from_millis(500),
            burst: 10,
        };
        let limits = Limits {
            zone: "x".into(),
            connections: None,
            rates: [Some(rate), None],
            exempt: Vec::new(),
        };
        let (limiter, config) = (Arc::<Limiter>::default(), Config::default());
        for (seconds, client, expected) in [(0, 1, 11), (0, 2, 11), (2, 1, 4), (600, 1, 11)] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            let admitted = (0..50).filter(|_| limiter.admit(&limits, [10, 0, 0, client].into(), &config).is_ok());
            assert_eq!(admitted.count(), expected);
        }
    }
}
