//! How much time pods get when the machine shuts down.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The lowest priority of the two system classes.
pub(crate) const CRITICAL_PRIORITY: i32 = 2_000_000_000;

/// Graceful node shutdown. It is off by default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shutdown {
    /// The time of each group of pods, by the group's lowest priority.
    pub periods: BTreeMap<i32, Duration>,
    /// The socket of the D-Bus system bus.
    pub bus: PathBuf,
    /// The folder of logind's drop-in files.
    pub logind_config_dir: PathBuf,
}

impl Default for Shutdown {
    fn default() -> Self {
        Shutdown {
            periods: BTreeMap::new(),
            bus: "/run/dbus/system_bus_socket".into(),
            logind_config_dir: "/etc/systemd/logind.conf.d".into(),
        }
    }
}

impl Shutdown {
    /// From `shutdownGracePeriod`, `shutdownGracePeriodCriticalPods` and `shutdownGracePeriodByPodPriority`.
    pub fn new(total: Duration, critical: Duration, by_priority: &[(i32, Duration)]) -> Result<Self, String> {
        let regular = total.checked_sub(critical);
        let regular = regular.ok_or("shutdownGracePeriodCriticalPods must be <= shutdownGracePeriod")?;
        let periods = match (total.is_zero(), by_priority) {
            (true, _) => by_priority.iter().copied().collect(),
            (false, []) => BTreeMap::from([(0, regular), (CRITICAL_PRIORITY, critical)]),
            (false, _) => {
                return Err(
                    "Cannot specify both shutdownGracePeriodByPodPriority and shutdownGracePeriod at the same time"
                        .into(),
                );
            }
        };
        Ok(Shutdown {
            periods,
            ..Shutdown::default()
        })
    }

    /// The time of all groups together. Zero switches graceful shutdown off.
    pub fn total(&self) -> Duration {
        self.periods
            .values()
            .copied()
            .fold(Duration::ZERO, Duration::saturating_add)
    }

    /// The group of a pod: the highest one that is not above its priority, or else the lowest.
    pub fn group_of(&self, priority: i32) -> Option<i32> {
        let below = self.periods.range(..=priority).next_back();
        below.or(self.periods.first_key_value()).map(|(group, _)| *group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups() {
        let s = Duration::from_secs;
        let two = Shutdown::new(s(30), s(10), &[]).unwrap();
        assert_eq!((two.periods[&0], two.total()), (s(20), s(30)));
        for (priority, group) in [(-5, 0), (1000, 0), (i32::MAX, CRITICAL_PRIORITY)] {
            assert_eq!(two.group_of(priority), Some(group));
        }
        assert!(Shutdown::new(s(5), s(10), &[]).is_err());
        assert!(Shutdown::new(s(5), s(0), &[(0, s(1))]).is_err());
    }
}
