//! The scheduling framework (KEP-624): what a plugin sees, what it may answer, and the profile that calls it.
//!
//! A decision runs PreFilter, Filter, PostFilter if no node fits, PreScore, Score and Reserve. The binding then runs on
//! a task of its own: Permit, PreBind, Bind, PostBind.
mod event;
mod extender;
mod handle;
mod labels;
mod node;
mod node_selector;
mod plugin;
mod pod;
mod profile;
mod resources;
mod state;
mod status;
mod terms;

pub use crate::cache::Cluster;
pub use event::ClusterEvent;
pub use extender::{Candidate, Extender};
pub(crate) use handle::Feed;
pub use handle::{Handle, Kind, Store};
pub use labels::Labels;
pub use node::{HOSTNAME, Node, NodeInfo, Slot};
pub use node_selector::{NodeAffinity, NodeSelector};
pub use plugin::{
    Candidates, FailedAttempt, Feasible, Locality, NODE_SCORE_MAX, Nomination, Plugin, Point, PostFiltered,
    default_normalize,
};
pub use pod::{Claims, Owner, Pending, PodClaim, PodClass, PodId, PodInfo, PodLabels, PodVolume, Unscheduled};
pub use profile::{Filters, Profile};
pub use resources::{ExtendedRequest, Resources};
pub use state::CycleState;
pub use status::{Code, Diagnosis, Rejection, Verdict, histogram_message};
pub use terms::{AffinityTerm, TermKind};

use std::hash::{BuildHasher, Hash};
use std::sync::LazyLock;

/// Condenses values into 64 bits that stand for them. The key is random, so that input cannot aim at a collision.
pub type Digest = ahash::AHasher;

static DIGEST_KEY: LazyLock<ahash::RandomState> = LazyLock::new(ahash::RandomState::new);

pub(crate) fn digest() -> Digest {
    DIGEST_KEY.build_hasher()
}

pub(crate) fn digest_of(value: impl Hash) -> u64 {
    DIGEST_KEY.hash_one(value)
}
