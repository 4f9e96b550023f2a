//! Decides which lines of a node are passed on.
//!
//! A node is believed only about pods that the control plane has placed on it. And a reader gets only the pods that their
//! right covers: not those of an earlier namespace of the same name, nor, if the right names one pod, an earlier pod.

use super::Job;
use crate::Result;
use crate::account::Charge;
use crate::history::{Depth, Placement};
use crate::view::{self, built_in};
use keelson_reports::logs::Line;
use std::collections::HashSet;
use std::time::{Duration, Instant};

/// How long a list of deleted pods is used before a pod that it lacks is looked for again.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// What becomes of a line.
pub enum Verdict {
    Confirmed,
    /// The pod is gone, and the history is off. Only the node says that it has run the pod.
    Unconfirmed,
    Refused,
    /// It is not for this reader, who need not learn of it.
    Hidden,
}

/// The pods that one query has found on their nodes.
pub struct Residents {
    confirmed: HashSet<Placement>,
    deleted: HashSet<Placement>,
    has_searched_all_rings: bool,
    loaded_at: Option<Instant>,
    charge: Charge,
}

impl Residents {
    pub fn new(job: &Job) -> Residents {
        Residents {
            confirmed: HashSet::new(),
            deleted: HashSet::new(),
            has_searched_all_rings: false,
            loaded_at: None,
            charge: job.view.charge(),
        }
    }

    /// Judges a line, and removes the pod's uid from it.
    pub async fn judge(&mut self, job: &Job, line: &mut Line) -> Result<Verdict> {
        let claimed = Placement {
            pod: line.pod.clone(),
            node: line.node.clone(),
            uid: std::mem::take(&mut line.uid),
        };
        if self.confirmed.contains(&claimed) {
            return Ok(Verdict::Confirmed);
        }
        let verdict = self.judge_pod(job, &claimed).await?;
        if matches!(verdict, Verdict::Confirmed) {
            // The pod may belong to a new namespace of the same name, in which the reader has no right.
            job.authorize().await?;
            self.charge.add(claimed.size_bytes())?;
            self.confirmed.insert(claimed);
        }
        Ok(verdict)
    }

    async fn judge_pod(&mut self, job: &Job, claimed: &Placement) -> Result<Verdict> {
        let view = &job.view;
        let query = &job.filter.query;
        let is_other_pod = query.kind == "Pod" && query.name != claimed.pod;
        if is_other_pod || !keelson_machinery::names::dns_subdomain(&claimed.pod).is_empty() {
            return Ok(Verdict::Refused);
        }
        let pods = built_in("pods")?;
        let is_claimed = |pod| -> Result<bool> {
            Ok(view::node_name(pod) == claimed.node
                && (claimed.uid.is_empty() || claimed.uid == view::uid_on_node(pod)?))
        };
        // For this reader a stale cache does no harm, and it works without a quorum.
        let reads_all_namespaces = view.may("get", "", "pods/log", "", "").await;
        let cached = if reads_all_namespaces {
            view.unchecked()
                .objects(pods, &query.namespace, &claimed.pod)
                .await?
                .pop()
        } else {
            None
        };
        if cached.as_deref().map_or(Ok(false), is_claimed)? {
            return Ok(Verdict::Confirmed);
        }
        let current = view.current(pods, &query.namespace, &claimed.pod).await?;
        if current.as_ref().map_or(Ok(false), |(pod, _)| is_claimed(pod))? {
            return Ok(Verdict::Confirmed);
        }
        if !view.may("get", "", "pods/log", &query.namespace, "").await {
            return Ok(Verdict::Hidden);
        }
        if job.journal.is_none() && reads_all_namespaces && current.is_none() {
            return Ok(Verdict::Unconfirmed);
        }
        if self.was_placed(job, claimed).await? {
            Ok(Verdict::Confirmed)
        } else {
            Ok(Verdict::Refused)
        }
    }

    async fn was_placed(&mut self, job: &Job, claimed: &Placement) -> Result<bool> {
        if !self.knows_deleted(claimed) && self.loaded_at.is_none_or(|time| time.elapsed() > RELOAD_AFTER) {
            self.load(job, Depth::Placements).await?;
        }
        if !self.knows_deleted(claimed) && !std::mem::replace(&mut self.has_searched_all_rings, true) {
            self.load(job, Depth::AllRings).await?;
        }
        Ok(self.knows_deleted(claimed))
    }

    /// A node or a journal of an earlier release has no uids.
    fn knows_deleted(&self, claimed: &Placement) -> bool {
        self.deleted.contains(claimed)
            || self.deleted.contains(&claimed.without_uid())
            || (claimed.uid.is_empty() && self.deleted.iter().any(|placement| placement.without_uid() == *claimed))
    }

    async fn load(&mut self, job: &Job, depth: Depth) -> Result<()> {
        let Some(journal) = &job.journal else { return Ok(()) };
        for placement in journal.deleted_pods(&job.view, &job.filter.query, depth).await? {
            let bytes = placement.size_bytes();
            if self.deleted.insert(placement) {
                self.charge.add(bytes)?;
            }
        }
        self.loaded_at = Some(Instant::now());
        Ok(())
    }
}
