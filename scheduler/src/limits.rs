//! What one pod may cost the loop that decides for all. Each of these lists is multiplied by another.
use crate::framework::{PodInfo, Rejection, Verdict};

/// The terms of a pod's affinity and anti-affinity to other pods. Of a pod that has a node already, further ones do not
/// count.
pub const AFFINITY_TERMS_MAX: usize = 128;
/// A pod's topology spread constraints.
pub const SPREAD_CONSTRAINTS_MAX: usize = 64;
/// A pod's claims of volumes, with the disks that it names itself.
pub const VOLUMES_MAX: usize = 1024;
/// A pod's `resourceClaims`.
pub const RESOURCE_CLAIMS_MAX: usize = 512;

/// Refuses a pod before any plugin has seen it.
pub fn check(pod: &PodInfo) -> Verdict {
    let lists = [
        (pod.class.terms_stated, AFFINITY_TERMS_MAX, "pod affinity terms"),
        (
            pod.class.spread.len(),
            SPREAD_CONSTRAINTS_MAX,
            "topology spread constraints",
        ),
        (pod.volumes().len(), VOLUMES_MAX, "persistent volumes"),
        (pod.resource_claims().len(), RESOURCE_CLAIMS_MAX, "resource claims"),
    ];
    match lists.into_iter().find(|(count, limit, _)| count > limit) {
        Some((count, limit, what)) => {
            let why = format!("the pod's {count} {what} exceed the limit of {limit}; create it with fewer");
            Err(Rejection::unresolvable("Limits", why))
        }
        None => Ok(()),
    }
}
