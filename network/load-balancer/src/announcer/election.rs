//! Elects the holder of one address, in the manner of VRRP. It does no I/O and reads no clock.
//!
//! The holder announces the address every second. The others take over after a silence, each after a delay of its own.
//! Of two holders, the one with the higher hardware address gives up.

use super::packets::Mac;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
/// A holder that is silent for this long is lost.
pub const SILENCE: Duration = Duration::from_secs(3);
/// A new candidate listens for this long, to hear a holder once.
const FIRST_WAIT: Duration = Duration::from_millis(1200);
const SKEW_MS_MAX: u64 = 800;
/// How long a holder that has resigned waits for its successor. It exceeds [`SILENCE`] and the largest skew.
pub const HANDOVER_MAX: Duration = Duration::from_secs(5);

pub struct Election {
    mac: Mac,
    /// Differs by node and address, which spreads the addresses over the nodes.
    skew: Duration,
    pub is_holder: bool,
    /// When this node announces next, unless it hears another.
    pub due: Instant,
}

impl Election {
    pub fn new(mac: Mac, ip: IpAddr, now: Instant) -> Election {
        let mut hasher = DefaultHasher::new();
        (mac, ip).hash(&mut hasher);
        let skew = Duration::from_millis(hasher.finish() % SKEW_MS_MAX);
        Election {
            mac,
            skew,
            is_holder: false,
            due: now + FIRST_WAIT + skew,
        }
    }

    /// This node has announced the address.
    pub fn announced(&mut self, now: Instant) {
        self.is_holder = true;
        self.due = now + INTERVAL;
    }

    /// The machine `sender` has announced the address.
    pub fn heard(&mut self, sender: Mac, now: Instant) {
        if sender < self.mac || (sender > self.mac && !self.is_holder) {
            self.is_holder = false;
            self.due = now + SILENCE + self.skew;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_defers_to_any_holder_and_a_holder_to_a_lower_one() {
        for (was_holder, sender, is_holder) in [
            (false, 1, false),
            (false, 9, false),
            (true, 1, false),
            (true, 5, true),
            (true, 9, true),
        ] {
            let now = Instant::now();
            let mut election = Election::new([5; 6], [192, 0, 2, 1].into(), now);
            if was_holder {
                election.announced(now);
            }
            election.heard([sender; 6], now);
            assert_eq!(
                (election.is_holder, election.due < now + SILENCE),
                (is_holder, is_holder),
                "{was_holder} {sender}"
            );
        }
    }
}
