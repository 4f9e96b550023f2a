//! When the next node of each zone may be evicted. Pure.
use super::health::Pace;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The pace of each zone, and the time of its next turn.
#[derive(Default)]
pub struct Limiter(HashMap<String, (Pace, Instant)>);

impl Limiter {
    /// Takes the zones' current paces. A zone that had no turn free waits a whole interval of its new pace, so when an
    /// outage ends, the first node that returns does not cost a slower one its pods.
    pub fn set(&mut self, paces: HashMap<String, Pace>, now: Instant) {
        self.0.retain(|zone, _| paces.contains_key(zone));
        for (zone, pace) in paces {
            let (old, next) = self.0.entry(zone).or_insert((pace, now));
            let had_turn = matches!(old, Pace::Every(_)) && *next <= now;
            if let Pace::Every(interval) = pace
                && pace != *old
                && !had_turn
            {
                *next = now + interval;
            }
            *old = pace;
        }
    }

    /// Takes the zone's turn, or says how long it is until then, if ever. A node that `is_evicting` has had its turn.
    pub fn take(&mut self, zone: &str, is_evicting: bool, now: Instant) -> Result<(), Option<Duration>> {
        match self.0.get_mut(zone) {
            Some((Pace::Every(_) | Pace::Never, _)) if is_evicting => Ok(()),
            Some((Pace::Every(_), next)) if *next > now => Err(Some(*next - now)),
            Some((Pace::Every(interval), next)) => {
                *next = now + *interval;
                Ok(())
            }
            _ => Err(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_pace_gives_no_extra_turn() {
        let [fast, slow] = [10, 100].map(|seconds| Pace::Every(Duration::from_secs(seconds)));
        let (mut limiter, start) = (Limiter::default(), Instant::now());
        for (second, pace, expected) in [
            (0, fast, Ok(())),
            (4, fast, Err(Some(6))),
            (5, slow, Err(Some(100))),
            (6, fast, Err(Some(10))),
            (20, slow, Ok(())),
            (200, Pace::Revoked, Err(None)),
            (300, fast, Err(Some(10))),
            (400, Pace::Never, Err(None)),
            (500, fast, Err(Some(10))),
            (510, fast, Ok(())),
        ] {
            let now = start + Duration::from_secs(second);
            limiter.set([("a".to_owned(), pace)].into(), now);
            assert_eq!(limiter.take("a", true, now).is_ok(), pace != Pace::Revoked);
            let expected = expected.map_err(|wait| wait.map(Duration::from_secs));
            assert_eq!(limiter.take("a", false, now), expected, "{second}");
        }
    }
}
