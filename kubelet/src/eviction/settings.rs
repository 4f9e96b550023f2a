//! Eviction thresholds, and how they are read from the kubelet's configuration.
use keelson_machinery::quantity::Quantity;
use keelson_stdx::duration;
use std::collections::BTreeMap;
use std::time::Duration;

/// A resource that the node can run out of. Memory comes first, because it is reclaimed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    Memory,
    /// The memory left in the cgroup of all pods. It has the thresholds of [`Signal::Memory`].
    AllocatableMemory,
    NodeFs,
    NodeFsInodes,
    ImageFs,
    ImageFsInodes,
    Pids,
}

impl Signal {
    /// The name in the configuration and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Signal::Memory => "memory.available",
            Signal::AllocatableMemory => "allocatableMemory.available",
            Signal::NodeFs => "nodefs.available",
            Signal::NodeFsInodes => "nodefs.inodesFree",
            Signal::ImageFs => "imagefs.available",
            Signal::ImageFsInodes => "imagefs.inodesFree",
            Signal::Pids => "pid.available",
        }
    }

    /// Returns `None` for a valid signal that always has the thresholds of another one.
    fn parse(name: &str) -> Result<Option<Signal>, String> {
        use Signal::{ImageFs, ImageFsInodes, Memory, NodeFs, NodeFsInodes, Pids};
        if [
            "containerfs.available",
            "containerfs.inodesFree",
            "allocatableMemory.available",
        ]
        .contains(&name)
        {
            tracing::warn!(signal = name, "this eviction signal has no thresholds of its own");
            return Ok(None);
        }
        let all = [Memory, NodeFs, NodeFsInodes, ImageFs, ImageFsInodes, Pids];
        let found = all.into_iter().find(|signal| signal.as_str() == name);
        found
            .map(Some)
            .ok_or_else(|| format!("unsupported eviction signal {name}"))
    }
}

/// An amount of a resource.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Amount {
    Units(i64),
    Percent(f64),
    /// A percentage of the capacity, but no more than these units.
    PercentUpTo(f64, i64),
}

impl Amount {
    /// The amount in units, for a resource of this capacity.
    pub fn of(self, capacity: i64) -> i64 {
        match self {
            Amount::Units(units) => units,
            Amount::Percent(percent) => (capacity as f64 * percent / 100.0) as i64,
            Amount::PercentUpTo(percent, units) => Amount::Percent(percent).of(capacity).min(units),
        }
    }

    fn parse(text: &str) -> Result<Amount, String> {
        let amount = match text.strip_suffix('%') {
            Some(number) => number
                .parse()
                .ok()
                .filter(|p| (0.0..=100.0).contains(p))
                .map(Amount::Percent),
            None => Quantity::parse(text)
                .ok()
                .filter(|q| q.nanos >= 0)
                .map(|q| Amount::Units(q.value())),
        };
        amount.ok_or_else(|| format!("{text:?} is neither a positive quantity nor a percentage from 0% to 100%"))
    }
}

/// Pods are evicted when less than `amount` is available.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Threshold {
    pub signal: Signal,
    pub amount: Amount,
    /// How long the threshold must be met first. Zero makes it a hard threshold.
    pub grace: Duration,
    /// Once met, the threshold stays met until this much more is available.
    pub minimum_reclaim: Amount,
}

impl Threshold {
    fn hard(signal: Signal, amount: Amount) -> Self {
        Threshold {
            signal,
            amount,
            grace: Duration::ZERO,
            minimum_reclaim: Amount::Units(0),
        }
    }
}

/// When pods are evicted. The default is that of Kubernetes.
#[derive(Clone, Debug, PartialEq)]
pub struct Eviction {
    pub thresholds: Vec<Threshold>,
    /// `evictionPressureTransitionPeriod`: how long a pressure condition outlasts its cause.
    pub transition_period: Duration,
    /// `evictionMaxPodGracePeriod`, for soft thresholds. A negative value leaves each pod its own grace period.
    pub pod_grace_seconds_max: i64,
    /// How often usage is compared with thresholds and with the storage limits of pods.
    pub interval: Duration,
}

const MEMORY_DEFAULT: Amount = Amount::Units(100 << 20);

impl Default for Eviction {
    fn default() -> Self {
        Eviction {
            thresholds: vec![
                Threshold::hard(Signal::Memory, MEMORY_DEFAULT),
                Threshold::hard(Signal::NodeFs, Amount::Percent(10.0)),
                Threshold::hard(Signal::NodeFsInodes, Amount::Percent(5.0)),
                Threshold::hard(Signal::ImageFs, Amount::Percent(15.0)),
                Threshold::hard(Signal::ImageFsInodes, Amount::Percent(5.0)),
            ],
            transition_period: Duration::from_secs(300),
            pod_grace_seconds_max: 0,
            interval: Duration::from_secs(10),
        }
    }
}

/// The maps of a KubeletConfiguration that define thresholds, by signal name.
#[derive(Clone, Debug, Default)]
pub struct EvictionMaps {
    /// `evictionHard`. `None` selects the defaults.
    pub hard: Option<BTreeMap<String, String>>,
    /// `mergeDefaultEvictionSettings`: signals that `hard` does not name keep their default.
    pub merge_defaults: bool,
    /// `evictionSoft`
    pub soft: BTreeMap<String, String>,
    /// `evictionSoftGracePeriod`
    pub soft_grace_period: BTreeMap<String, String>,
    /// `evictionMinimumReclaim`
    pub minimum_reclaim: BTreeMap<String, String>,
}

impl Eviction {
    /// For a machine whose disk holds mostly other data: a tenth of a large disk is no shortage there.
    pub fn for_shared_machine() -> Self {
        let (bytes, inodes) = (Amount::PercentUpTo(5.0, 1 << 30), Amount::PercentUpTo(5.0, 10_000));
        Eviction {
            thresholds: vec![
                Threshold::hard(Signal::Memory, MEMORY_DEFAULT),
                Threshold::hard(Signal::NodeFs, bytes),
                Threshold::hard(Signal::NodeFsInodes, inodes),
                Threshold::hard(Signal::ImageFs, bytes),
                Threshold::hard(Signal::ImageFsInodes, inodes),
            ],
            ..Eviction::default()
        }
    }

    /// Reads the thresholds. Those of `self` are the defaults.
    pub fn configured(mut self, maps: &EvictionMaps) -> Result<Self, String> {
        let all = &mut self.thresholds;
        if let Some(hard) = &maps.hard {
            all.retain(|default| maps.merge_defaults && !hard.contains_key(default.signal.as_str()));
            all.extend(thresholds(hard)?);
        }
        for soft in thresholds(&maps.soft)? {
            let name = soft.signal.as_str();
            let text = maps.soft_grace_period.get(name);
            let text =
                text.ok_or_else(|| format!("grace period must be specified for the soft eviction threshold {name}"))?;
            let nanos = duration::parse_nanos(text)
                .ok()
                .and_then(|nanos| u64::try_from(nanos).ok());
            let nanos = nanos
                .ok_or_else(|| format!("invalid eviction grace period specified: {text}, must be a positive value"))?;
            all.push(Threshold {
                grace: Duration::from_nanos(nanos),
                ..soft
            });
        }
        for (name, text) in &maps.minimum_reclaim {
            let signal = Signal::parse(name)?;
            let amount = Amount::parse(text).map_err(|why| format!("eviction minimum reclaim {name}: {why}"))?;
            for threshold in all.iter_mut().filter(|t| Some(t.signal) == signal) {
                threshold.minimum_reclaim = amount;
            }
        }
        Ok(self)
    }

    /// What the signal's hard threshold takes from the node's allocatable resources.
    pub fn margin(&self, signal: Signal, capacity: i64) -> i64 {
        let hard = self.thresholds.iter().find(|t| t.signal == signal && t.grace.is_zero());
        hard.map_or(0, |threshold| threshold.amount.of(capacity))
    }
}

fn thresholds(map: &BTreeMap<String, String>) -> Result<Vec<Threshold>, String> {
    let mut all = Vec::new();
    for (name, text) in map {
        let Some(signal) = Signal::parse(name)? else { continue };
        // Both switch the signal off.
        if text == "0%" || text == "100%" {
            continue;
        }
        match Amount::parse(text).map_err(|why| format!("eviction threshold {name}: {why}"))? {
            Amount::Units(0) => return Err(format!("eviction threshold {name} must be positive: {text}")),
            amount => all.push(Threshold::hard(signal, amount)),
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, text: &str) -> BTreeMap<String, String> {
        BTreeMap::from([(name.to_owned(), text.to_owned())])
    }

    #[test]
    fn hard_thresholds_replace_the_defaults() {
        for (name, text, merge_defaults, expected) in [
            ("nodefs.available", "2.5%", false, Some((1, 25))),
            ("nodefs.available", "1Ki", true, Some((5, 1024))),
            ("nodefs.available", "0%", true, Some((4, 0))),
            ("nodefs.available", "100%", false, Some((0, 0))),
            ("nodefs.available", "NaN%", false, None),
            ("nodefs.available", "-1", false, None),
            ("nodefs.available", "0", false, None),
            ("disk", "1", false, None),
        ] {
            let maps = EvictionMaps {
                hard: Some(one(name, text)),
                merge_defaults,
                ..Default::default()
            };
            let found = Eviction::default()
                .configured(&maps)
                .map(|e| (e.thresholds.len(), e.margin(Signal::NodeFs, 1000)));
            assert_eq!(found.ok(), expected, "{name} {text}");
        }
    }

    #[test]
    fn a_soft_threshold_needs_a_grace_period() {
        let mut maps = EvictionMaps {
            soft: one("pid.available", "9"),
            minimum_reclaim: one("pid.available", "3"),
            ..Default::default()
        };
        assert!(Eviction::default().configured(&maps).is_err());
        maps.soft_grace_period = one("pid.available", "1m30s");
        let soft = Eviction::default().configured(&maps).unwrap().thresholds.pop().unwrap();
        assert_eq!((soft.grace.as_secs(), soft.minimum_reclaim), (90, Amount::Units(3)));
    }

    #[test]
    fn a_large_shared_disk_may_be_nearly_full() {
        let eviction = Eviction::for_shared_machine();
        assert_eq!(eviction.margin(Signal::ImageFs, 4 << 40), 1 << 30);
        assert_eq!(eviction.margin(Signal::ImageFs, 2000), 100);
    }
}
