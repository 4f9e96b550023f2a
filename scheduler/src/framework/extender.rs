//! How the scheduler calls extenders.
use super::{NodeInfo, PodInfo, Verdict};
use async_trait::async_trait;
use std::sync::Arc;

/// A node on which a pod fits once the victims are gone.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub node: Arc<str>,
    /// The most important comes first.
    pub victims: Vec<Arc<PodInfo>>,
    /// Victims whose eviction violates a PodDisruptionBudget.
    pub violations: usize,
}

/// A service that takes part in decisions. A method whose verb is not configured changes nothing.
#[async_trait]
pub trait Extender: Send + Sync + 'static {
    /// Names the extender in logs.
    fn name(&self) -> &str;
    /// Whether the extender is called for this pod at all.
    fn is_interested(&self, pod: &PodInfo) -> bool;
    /// Whether a decision goes on when `filter` or `preempt` fails.
    fn is_ignorable(&self) -> bool;
    /// One verdict per node, in their order.
    async fn filter(&self, pod: &PodInfo, nodes: &[&NodeInfo]) -> Result<Vec<Verdict>, String>;
    /// What to add to each node's total, in their order, weighted and scaled.
    async fn prioritize(&self, pod: &PodInfo, nodes: &[&NodeInfo]) -> Result<Vec<i64>, String>;
    /// The candidates that the extender accepts, possibly with other victims.
    async fn preempt(
        &self,
        pod: &PodInfo,
        candidates: &[Candidate],
        cluster: &super::Cluster,
    ) -> Result<Vec<Candidate>, String>;
    /// Binds the pod. False leaves it to the plugins.
    async fn bind(&self, pod: &PodInfo, node: &str) -> Result<bool, String>;
}
