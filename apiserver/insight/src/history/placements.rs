//! Finds the nodes on which deleted pods have run.

use super::Journal;
use super::block::Block;
use super::rings::{PLACEMENTS, RINGS};
use crate::Result;
use crate::view::{View, built_in};
use jiff::Timestamp;
use keelson_machinery::work;
use keelson_reports::logs::Query;
use prost::Message;
use std::collections::HashSet;

/// So many characters of a workload's name are in the names of its pods.
const STEM_CHARS: usize = 50;

/// A pod on a node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Placement {
    pub pod: String,
    pub node: String,
    /// The uid by which the node knows the pod. It is empty where an earlier release has not recorded it.
    pub uid: String,
}

impl Placement {
    /// Returns the placement as an earlier release has it.
    pub fn without_uid(&self) -> Placement {
        Placement {
            uid: String::new(),
            ..self.clone()
        }
    }

    /// Returns about the memory that it takes in a set.
    pub fn size_bytes(&self) -> usize {
        2 * size_of::<Placement>() + self.pod.len() + self.node.len() + self.uid.len()
    }
}

/// How much of the journal is searched.
#[derive(Clone, Copy)]
pub enum Depth {
    Placements,
    /// It also finds the pods that were deleted under an earlier release.
    AllRings,
}

impl Journal {
    /// Returns the deleted pods that a query for logs may select, as far as the reader's right covers them.
    pub(crate) async fn deleted_pods(&self, view: &View, query: &Query, depth: Depth) -> Result<HashSet<Placement>> {
        let first_revision = if view.may("get", "", "pods/log", "", "").await {
            0
        } else {
            view.first_revision(built_in("namespaces")?, "", &query.namespace)
                .await?
        };
        // A workload may adopt pods of any name, so only the costly search goes by names.
        let stem = match depth {
            Depth::AllRings => query.name.get(..STEM_CHARS).unwrap_or(&query.name),
            Depth::Placements => "",
        };
        let rings = match depth {
            Depth::Placements => &RINGS[PLACEMENTS..],
            Depth::AllRings => &RINGS[..],
        };
        let mut placements = HashSet::new();
        let mut placements_charge = view.charge();
        let mut page_charge = view.charge();
        self.flush().await;
        for ring in rings {
            let mut blocks = ring.blocks(self, query.since.map_or(0, Timestamp::as_microsecond), i64::MAX);
            while let Some((_, kv)) = blocks.next().await? {
                page_charge.set(kv.value.len() + blocks.held_bytes())?;
                for (entry, _) in Block::decode(kv.value)
                    .unwrap_or_default()
                    .entries()
                    .unwrap_or_default()
                {
                    work::step(30);
                    if entry.is_placement()
                        && entry.namespace == query.namespace
                        && entry.revision >= first_revision
                        && entry.name.starts_with(stem)
                    {
                        let placement = Placement {
                            pod: entry.name,
                            node: entry.related,
                            uid: entry.pod_uid,
                        };
                        placements_charge.add(placement.size_bytes())?;
                        placements.insert(placement);
                    }
                }
            }
        }
        Ok(placements)
    }
}
