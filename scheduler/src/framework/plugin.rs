//! The extension points.
use super::{
    Candidate, Cluster, ClusterEvent, CycleState, Diagnosis, Digest, Filters, NodeInfo, PodInfo, Profile, Rejection,
    Verdict,
};
use async_trait::async_trait;
use std::collections::BTreeSet;

/// Scores are from 0 to this after normalization, before weights.
pub const NODE_SCORE_MAX: i64 = 100;

/// An extension point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    PreEnqueue,
    QueueSort,
    PreFilter,
    Filter,
    PostFilter,
    PreScore,
    Score,
    Reserve,
    Permit,
    PreBind,
    Bind,
    PostBind,
}

/// PreFilter's answer: the nodes that are worth filtering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Candidates {
    /// The pod does not concern the plugin: its Filter, `add_pod` and `remove_pod` are not called.
    Skip,
    All,
    Only(BTreeSet<String>),
}

/// A node that passed all filters.
#[derive(Clone, Copy)]
pub struct Feasible<'a> {
    pub node: &'a NodeInfo,
    /// How many nodes of equal signature it stands for. This is 1 outside the index.
    pub count: usize,
}

/// What a plugin's Filter and Score depend on. The index uses it to avoid visiting nodes.
///
/// Only an `Opaque` plugin may read the names of the node and its pods, the claims of those pods, or the value of the
/// node's hostname label other than as a topology domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locality {
    /// Only the pod's class and the node with its pods. The score needs no normalization.
    Node,
    /// As `Node`, but the score is normalized.
    NodeNormalized,
    /// Anything, but nodes of equal [`Plugin::signature`] get equal answers.
    Signature,
    /// Anything. A pod that the plugin does not skip is evaluated node by node.
    Opaque,
}

/// A decision that found no node, as PostFilter sees it.
pub struct FailedAttempt<'a> {
    pub pod: &'a PodInfo,
    pub state: &'a CycleState,
    pub cluster: &'a Cluster,
    pub diagnosis: &'a Diagnosis,
    pub profile: &'a Profile,
    pub filters: &'a Filters<'a>,
    /// The node that the pod was nominated for before this attempt.
    pub nominated: Option<&'a str>,
}

/// What becomes of a pod's `status.nominatedNodeName`.
#[derive(Clone, Debug, Default)]
pub enum Nomination {
    #[default]
    Keep,
    Clear,
    /// Nominate the node and evict the victims. No further PostFilter plugin runs.
    Preempt(Candidate),
}

/// PostFilter's answer.
#[derive(Clone, Debug, Default)]
pub struct PostFiltered {
    /// Appended to the pod's message.
    pub message: String,
    pub nomination: Nomination,
}

/// A plugin. Its row in `plugins::REGISTRY` lists the points at which it is called.
#[async_trait]
pub trait Plugin: Send + Sync + 'static {
    /// Upstream's name of the plugin.
    fn name(&self) -> &'static str;

    /// Whether `event` may help a pod that this plugin rejected or held back (KEP-4247, queueing hints).
    /// Pods without claims that have equal class and labels are asked about once.
    fn queueing_hint(&self, _pod: &PodInfo, _event: &ClusterEvent) -> bool {
        true
    }

    /// A rejection keeps the pod out of the active queue until it changes or a hint wakes it.
    fn pre_enqueue(&self, _pod: &PodInfo) -> Verdict {
        Ok(())
    }

    /// Prepares the state for Filter.
    fn pre_filter(&self, _state: &mut CycleState, _pod: &PodInfo, _cluster: &Cluster) -> Result<Candidates, Rejection> {
        Ok(Candidates::All)
    }

    /// Updates a copy of the state as if `other` were on `node`. The copy is used to filter that node only.
    fn add_pod(&self, _state: &mut CycleState, _pod: &PodInfo, _other: &PodInfo, _node: &NodeInfo) {}

    /// The opposite of [`Plugin::add_pod`].
    fn remove_pod(&self, _state: &mut CycleState, _pod: &PodInfo, _other: &PodInfo, _node: &NodeInfo) {}

    /// Whether the pod may run on the node. It may be called several times for one node.
    fn filter(&self, _state: &CycleState, _pod: &PodInfo, _node: &NodeInfo) -> Verdict {
        Ok(())
    }

    /// Runs when no node fits. An `Err` stops PostFilter, and its text replaces the messages of earlier plugins.
    async fn post_filter(&self, _attempt: &FailedAttempt<'_>) -> Result<PostFiltered, Rejection> {
        Ok(PostFiltered::default())
    }

    /// Runs before every use of Score. False skips the plugin for this pod.
    fn pre_score(&self, _state: &mut CycleState, _pod: &PodInfo, _cluster: &Cluster, _nodes: &[Feasible]) -> bool {
        true
    }

    /// Ranks a feasible node.
    fn score(&self, _state: &CycleState, _pod: &PodInfo, _node: &NodeInfo) -> i64 {
        0
    }

    /// Brings the scores of all nodes into 0..=[`NODE_SCORE_MAX`].
    fn normalize(&self, _state: &CycleState, _scores: &mut [i64]) {}

    /// Claims what the pod needs on the chosen node, before the next pod is decided.
    fn reserve(&self, _state: &mut CycleState, _pod: &PodInfo, _node: &NodeInfo) -> Verdict {
        Ok(())
    }

    /// Undoes Reserve after any later failure. It also runs if this plugin's Reserve did not.
    async fn unreserve(&self, _state: &mut CycleState, _pod: &PodInfo, _node: &str) {}

    /// Whether Permit or PreBind has work to do. The pod is then nominated first, so that others see where it goes.
    fn delays_binding(&self, _state: &CycleState, _pod: &PodInfo) -> bool {
        false
    }

    /// Approves the binding. It may wait for up to 15 minutes.
    async fn permit(&self, _state: &CycleState, _pod: &PodInfo, _node: &str) -> Verdict {
        Ok(())
    }

    /// Prepares the binding. Waiting here delays no other pod. The future is dropped if the pod is deleted.
    async fn pre_bind(&self, _state: &mut CycleState, _pod: &PodInfo, _node: &str) -> Verdict {
        Ok(())
    }

    /// Binds the pod. False leaves it to the next plugin.
    async fn bind(&self, _state: &CycleState, _pod: &PodInfo, _node: &str) -> Result<bool, Rejection> {
        Ok(false)
    }

    /// Runs after a successful binding.
    fn post_bind(&self, _state: &CycleState, _pod: &PodInfo, _node: &str) {}

    /// See [`Locality`].
    fn locality(&self) -> Locality {
        Locality::Opaque
    }

    /// Prepares the state for [`Plugin::signature`], and digests all that it depends on besides class and node.
    fn pre_signature(&self, _state: &mut CycleState, _pod: &PodInfo, _cluster: &Cluster, _digest: &mut Digest) {}

    /// Digests what tells this node from others. It may change only when the node or its own pods do.
    fn signature(&self, _state: &CycleState, _pod: &PodInfo, _node: &NodeInfo, _digest: &mut Digest) {}
}

/// Scales scores so that the largest becomes [`NODE_SCORE_MAX`]; `reverse` turns low into high.
pub fn default_normalize(reverse: bool, scores: &mut [i64]) {
    let max = scores.iter().copied().max().unwrap_or(0);
    for score in scores {
        let scaled = if max == 0 { 0 } else { NODE_SCORE_MAX * *score / max };
        *score = if reverse { NODE_SCORE_MAX - scaled } else { scaled };
    }
}
