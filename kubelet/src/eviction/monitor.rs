//! Compares observations with thresholds over time. It does no I/O and reads no clock.
use super::settings::{Eviction, Signal, Threshold};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A condition of the Node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    Memory,
    Disk,
    Pid,
}

impl Pressure {
    pub fn of(signal: Signal) -> Pressure {
        match signal {
            Signal::Memory | Signal::AllocatableMemory => Pressure::Memory,
            Signal::NodeFs | Signal::NodeFsInodes | Signal::ImageFs | Signal::ImageFsInodes => Pressure::Disk,
            Signal::Pids => Pressure::Pid,
        }
    }

    pub fn condition(self) -> &'static str {
        match self {
            Pressure::Memory => "MemoryPressure",
            Pressure::Disk => "DiskPressure",
            Pressure::Pid => "PIDPressure",
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Observation {
    pub available: i64,
    pub capacity: i64,
}

/// A threshold that calls for an eviction.
#[derive(Clone, Copy, Debug)]
pub struct Breach {
    pub threshold: Threshold,
    pub observed: Observation,
}

struct Watched {
    threshold: Threshold,
    met_since: Option<Instant>,
    /// The grace period is over, so the minimum reclaim applies.
    breached: bool,
}

pub struct Monitor {
    /// Memory first, and hard before soft.
    watched: Vec<Watched>,
    last_met: BTreeMap<Pressure, Instant>,
    transition_period: Duration,
}

impl Monitor {
    pub fn new(settings: &Eviction) -> Monitor {
        let mut all = settings.thresholds.clone();
        let memory = settings
            .thresholds
            .iter()
            .filter(|t| t.signal == Signal::Memory && t.grace.is_zero());
        all.extend(memory.map(|t| Threshold {
            signal: Signal::AllocatableMemory,
            ..*t
        }));
        all.sort_by_key(|t| (Pressure::of(t.signal), t.grace, t.signal));
        Monitor {
            watched: all
                .into_iter()
                .map(|threshold| Watched {
                    threshold,
                    met_since: None,
                    breached: false,
                })
                .collect(),
            last_met: BTreeMap::new(),
            transition_period: settings.transition_period,
        }
    }

    /// Returns the most urgent breach. A signal that cannot be observed meets no threshold.
    pub fn check(&mut self, now: Instant, observe: impl Fn(Signal) -> Option<Observation>) -> Option<Breach> {
        self.last_met
            .retain(|_, last| now.duration_since(*last) < self.transition_period);
        let mut first = None;
        for watched in &mut self.watched {
            let threshold = watched.threshold;
            let met = observe(threshold.signal).filter(|seen| {
                let reclaim = if watched.breached {
                    threshold.minimum_reclaim.of(seen.capacity)
                } else {
                    0
                };
                seen.available < threshold.amount.of(seen.capacity).saturating_add(reclaim)
            });
            watched.met_since = met.map(|_| watched.met_since.unwrap_or(now));
            watched.breached = watched
                .met_since
                .is_some_and(|since| now.duration_since(since) >= threshold.grace);
            if let Some(observed) = met {
                self.last_met.insert(Pressure::of(threshold.signal), now);
                first = first.or(watched.breached.then_some(Breach { threshold, observed }));
            }
        }
        first
    }

    /// The conditions that were true at the last check.
    pub fn pressures(&self) -> Vec<Pressure> {
        self.last_met.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Amount;

    #[test]
    fn grace_period_minimum_reclaim_and_hysteresis() {
        let soft = Threshold {
            signal: Signal::NodeFs,
            amount: Amount::Percent(10.0),
            grace: Duration::from_secs(30),
            minimum_reclaim: Amount::Units(50),
        };
        let mut monitor = Monitor::new(&Eviction {
            thresholds: vec![soft],
            ..Eviction::default()
        });
        let start = Instant::now();
        for (second, available, evicts, pressure) in [
            (0, 100, false, false),
            (10, 99, false, true),
            (20, 120, false, true),
            (30, 99, false, true),
            (59, 99, false, true),
            (60, 99, true, true),
            (70, 149, true, true),
            (80, 150, false, true),
            (369, 120, false, true),
            (370, 120, false, false),
        ] {
            let breach = monitor.check(start + Duration::from_secs(second), |_| {
                Some(Observation {
                    available,
                    capacity: 1000,
                })
            });
            assert_eq!(
                (breach.is_some(), monitor.pressures() == [Pressure::Disk]),
                (evicts, pressure),
                "at {second}"
            );
        }
    }

    #[test]
    fn memory_comes_first() {
        let mut settings = Eviction::default();
        settings.thresholds.reverse();
        let breach = Monitor::new(&settings).check(Instant::now(), |_| {
            Some(Observation {
                available: 0,
                capacity: 100,
            })
        });
        assert_eq!(breach.unwrap().threshold.signal, Signal::Memory);
    }
}
