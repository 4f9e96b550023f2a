//! Pods with `spec.schedulingGates` wait outside the active queue (KEP-3521).
use crate::framework::{ClusterEvent, Locality, Plugin, PodInfo, Rejection, Verdict};

pub const NAME: &str = "SchedulingGates";
pub struct SchedulingGates;

impl Plugin for SchedulingGates {
    fn name(&self) -> &'static str {
        NAME
    }

    /// Only an update of the pod itself removes a gate.
    fn queueing_hint(&self, _: &PodInfo, _: &ClusterEvent) -> bool {
        false
    }

    fn pre_enqueue(&self, pod: &PodInfo) -> Verdict {
        match pod.class.gates.as_slice() {
            [] => Ok(()),
            gates => Err(Rejection::unresolvable(
                NAME,
                format!("waiting for scheduling gates: [{}]", gates.join(" ")),
            )),
        }
    }

    fn locality(&self) -> Locality {
        Locality::Node
    }
}
