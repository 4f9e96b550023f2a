//! Which devices a container gets. No I/O.
use super::Ids;

/// Why a pod has no devices, or no CPUs and memory of its own.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// Other pods hold them. They may be ending: a pod that was deleted by force has left the scheduler's count.
    #[error("{0}")]
    Held(String),
    /// The pod has its devices from before a restart, and their plugin has yet to return.
    #[error("waiting for the device plugin of {0} to register")]
    Unregistered(String),
    #[error("{0}")]
    Failed(String),
    /// The policy of the topology manager refuses the pod.
    #[error("Resources cannot be allocated with Topology locality")]
    Misaligned,
    /// The pod would get a part of a physical core.
    #[error("SMT Alignment Error: {0}")]
    PartialCores(String),
}

/// The candidates for one request.
#[derive(Debug)]
pub struct Choice {
    /// From the pod's init containers, which have ended by the time this container starts.
    pub reused: Ids,
    pub free: Ids,
    /// How many of the free ones are needed.
    pub missing: usize,
}

impl Choice {
    /// `held` are the devices of all containers on the node, this pod's included.
    pub fn new(resource: &str, count: usize, healthy: &Ids, held: &Ids, reusable: &Ids) -> Result<Self, Unavailable> {
        if healthy.is_empty() {
            let why = format!("no healthy devices present; cannot allocate unhealthy devices {resource}");
            return Err(Unavailable::Failed(why));
        }
        let reused: Ids = reusable.iter().take(count).cloned().collect();
        let (free, missing) = (healthy - held, count - reused.len());
        if missing <= free.len() {
            return Ok(Choice { reused, free, missing });
        }
        let why = format!(
            "requested number of devices unavailable for {resource}. Requested: {missing}, Available: {}",
            free.len()
        );
        Err(if count <= healthy.len() {
            Unavailable::Held(why)
        } else {
            Unavailable::Failed(why)
        })
    }

    /// Narrows the choice to the devices that are close, or takes all of those if they are too few.
    pub fn prefer(&mut self, is_close: impl Fn(&String) -> bool) {
        let (close, distant): (Ids, Ids) = std::mem::take(&mut self.free).into_iter().partition(is_close);
        if close.len() >= self.missing {
            self.free = close;
        } else {
            self.missing -= close.len();
            self.reused.extend(close);
            self.free = distant;
        }
    }

    /// Follows the plugin's preference as far as it names free devices.
    pub fn decide(self, preferred: &Ids) -> Ids {
        let ranked = self.free.intersection(preferred).chain(self.free.difference(preferred));
        ranked.take(self.missing).cloned().chain(self.reused).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_then_preferred_then_any() {
        let ids = |letters: &str| letters.chars().map(String::from).collect::<Ids>();
        for (count, healthy, held, reusable, preferred, expected) in [
            (2, "abcd", "a", "", "", "bc"),
            (2, "abcd", "a", "", "adz", "bd"),
            (1, "abcd", "", "", "cd", "c"),
            (2, "abcd", "c", "c", "d", "cd"),
            (1, "ab", "ab", "ab", "", "a"),
            (2, "ab", "a", "", "", "held"),
            (3, "ab", "", "", "", "failed"),
            (1, "", "", "", "", "failed"),
        ] {
            let got = match Choice::new("r", count, &ids(healthy), &ids(held), &ids(reusable)) {
                Ok(choice) => choice.decide(&ids(preferred)).into_iter().collect(),
                Err(Unavailable::Held(_)) => "held".to_owned(),
                Err(_) => "failed".to_owned(),
            };
            assert_eq!(got, expected);
        }
    }
}
