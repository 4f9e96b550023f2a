//! The repairs that Raft cannot start without: a state that the log continues, and every entry after that state.

use super::Repairs;
use crate::context::Context;
use crate::machine::{AnyMachine, Progress};
use crate::recovery::{align_with_state, give_up_from};
use crate::start::{durable, open_log};
use crate::types::decode_membership;
use crate::{Error, InspectedLog, Members, Options, Start, member_file, runtime};
use keelson_wal::{EntryId, LostEnd};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the inspection of the log has found.
pub(crate) struct Findings {
    required_state_index: u64,
    lost_end: Option<LostEnd>,
    voters: Vec<u64>,
    installing: Option<EntryId>,
}

impl Repairs {
    /// Opens the log for writing, unless the member must not start.
    pub(crate) async fn open(
        log: InspectedLog,
        options: &Options,
        start: &Start,
        context: Arc<Context>,
        machine: Arc<dyn AnyMachine>,
        progress: Arc<Progress>,
    ) -> Result<(Arc<Repairs>, Findings), Error> {
        let applied = machine.applied_state();
        log.check(&applied, *start == Start::ForceNew)?;
        if let Some(lost) = log
            .lost_entries(&applied)
            .filter(|_| log.inspection.lost_end().is_some())
        {
            tracing::warn!("{lost}; this member gets them from its group before it takes part in elections");
        } else if let Some(damage) = log.damage() {
            tracing::error!(damage, "the start has found damage in the log");
        }
        if applied.index < log.required_state_index() {
            tracing::error!(
                "the state is missing or older than the log's beginning, so it is taken from another copy; check the disk"
            );
        }
        let mut addresses = Members::of(&decode_membership(&applied.membership)?).urls();
        if let Start::Form(founders) = start
            && addresses.is_empty()
        {
            addresses.extend(founders.iter().map(|(id, member)| (*id, member.peer_urls.clone())));
        }
        addresses.extend(member_file::read(&options.dir));
        context.set_members(if *start == Start::ForceNew {
            BTreeMap::new()
        } else {
            addresses
        });
        let findings = Findings {
            required_state_index: log.required_state_index(),
            lost_end: log.inspection.lost_end(),
            voters: log.inspection.voters().to_vec(),
            installing: log.installing,
        };
        let replaces_end_mark = log.has_lost_end_mark() && findings.lost_end.is_none();
        let replays_whole_log = options.has_lost_state && findings.required_state_index == 0;
        let repairs = Repairs {
            wal: open_log(log).await?,
            context,
            completed: 0.into(),
            options: options.clone(),
            machine,
            progress,
            obstacle: None.into(),
            exports: Default::default(),
        };
        if replaces_end_mark {
            repairs.report_completed("the file log-end, without which a lost end of the log cannot be noticed");
        }
        if replays_whole_log {
            repairs.report_completed("the state, from the log");
        }
        Ok((Arc::new(repairs), findings))
    }

    /// Waits until the state and the log fit together, and returns the loss if the log has lost its end.
    pub(crate) async fn before_raft_starts(self: &Arc<Self>, findings: Findings) -> Result<Option<LostEnd>, Error> {
        let Findings {
            required_state_index,
            mut lost_end,
            voters,
            installing,
        } = findings;
        while self.machine.applied_state().index < required_state_index {
            self.serve_during_start();
            if !self.fetch_state(required_state_index).await? {
                self.wait_for_copy("the state").await?;
            }
        }
        let applied = self.machine.applied_state();
        let last_applied = EntryId {
            term: applied.term,
            index: applied.index,
        };
        if lost_end.is_some() || installing == Some(last_applied) {
            align_with_state(&self.wal, &applied).await?;
        } else if self.wal.damage().is_some() && applied.index > 0 {
            // The entries that the state holds are not needed.
            durable(|done| self.wal.purge(last_applied, done)).await?;
        }
        if self.wal.first_missing_entry().is_some() {
            self.serve_during_start();
        }
        while let Err(missing) = self.fetch_entries().await {
            // The others may have purged the entry.
            if self.fetch_state(missing.index).await? {
                continue;
            }
            // Cutting the log is always safe. It is put off while other members may need the entries after the cut.
            let has_leader = missing.responses.values().any(|response| response.is_leader);
            let lacks_entry = |id: &u64| {
                missing
                    .responses
                    .get(id)
                    .is_some_and(|response| super::applied_index(response) < missing.index)
            };
            if has_leader || voters.iter().filter(|id| **id != self.context.node_id).all(lacks_entry) {
                tracing::warn!(
                    index = missing.index,
                    "no member has a copy of the damaged entry, so the log is cut before it"
                );
                let last_written = lost_end
                    .map(|lost| lost.last_written)
                    .max(self.wal.state().last)
                    .unwrap_or_default();
                lost_end = Some(LostEnd {
                    last_written,
                    voters: voters.clone(),
                });
                give_up_from(&self.wal, missing.index).await?;
            } else {
                self.wait_for_copy(&format!("entry {} of the log", missing.index))
                    .await?;
            }
        }
        *self.obstacle.lock() = None;
        Ok(lost_end)
    }

    /// Pauses before the next attempt, or fails if waiting cannot help.
    async fn wait_for_copy(&self, what: &str) -> Result<(), Error> {
        if self.context.peers().is_empty() {
            return Err(Error::Fatal(format!(
                "{what} is damaged, and no copy was found. Restore this member from a snapshot"
            )));
        }
        self.report_obstacle(format!(
            "{what} is damaged, and no reachable member has a copy; start the other members"
        ));
        runtime::sleep(self.context.timers.election / 2).await;
        self.context.published.failed.borrow().clone().map_or(Ok(()), Err)
    }
}
