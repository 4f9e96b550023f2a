//! Inspects the log of a member that is not running, and compares it with the state. Nothing here changes a file.
use crate::start::{REMEDY_WITHOUT_LOG, check_against_machine};
use crate::{Error, LocalSnapshots, Options, marker::Marker, member_file};
use keelson_mvcc::AppliedState;
use keelson_wal::{EntryId, Inspection};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// What is in a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogReport {
    /// The oldest entry present, and the newest one: index, and its term.
    pub first: Option<u64>,
    pub last: Option<(u64, u64)>,
    /// Everything up to here is gone from the log.
    pub purged: Option<u64>,
    pub segments: usize,
    /// The last batch was cut short by a crash, before it was acknowledged.
    pub torn: bool,
    /// A snapshot was being put in, or the folder was restored and never started on.
    pub installing: bool,
    /// Whether the log has lost its end, which the member will get back from its group.
    pub recovering: bool,
    /// Whether the log or the state is damaged in a way that the start repairs.
    pub needs_repair: bool,
}

/// The entries that a member has lost with the end of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostEntries {
    /// The directory of the log.
    pub directory: PathBuf,
    /// The index of the last entry that the log or the state still holds.
    pub last_kept: u64,
    /// The index of the last entry that the log is known to have had.
    pub last_written: u64,
    /// The damage at which the readable part ends, if the files go on after it.
    pub damage: Option<String>,
}

impl fmt::Display for LostEntries {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(damage) = &self.damage {
            write!(formatter, "{damage}. So ")?;
        }
        write!(formatter, "the log in {} has lost its end: ", self.directory.display())?;
        if self.last_written > self.last_kept {
            write!(
                formatter,
                "entries {} to {} are missing",
                self.last_kept + 1,
                self.last_written
            )
        } else {
            write!(
                formatter,
                "the entries after {} are missing, if there were any",
                self.last_kept
            )
        }
    }
}

/// A log that has been read and not changed. It keeps other processes out of the directory.
pub struct InspectedLog {
    pub(crate) inspection: Inspection,
    pub(crate) installing: Option<EntryId>,
    local_snapshots: Option<Arc<dyn LocalSnapshots>>,
    directory: PathBuf,
    node_id: u64,
    has_run: bool,
}

impl InspectedLog {
    /// Reads every frame, so it is not for an async thread.
    pub fn read(options: &Options) -> Result<InspectedLog, Error> {
        InspectedLog::read_after_locking(options, &mut || {})
    }

    /// Does what [`InspectedLog::read`] does, and calls `on_locked` as soon as other processes are kept out.
    pub fn read_after_locking(options: &Options, on_locked: &mut dyn FnMut()) -> Result<InspectedLog, Error> {
        let mut wal = keelson_wal::Options::new(&options.dir);
        wal.end_mark.clone_from(&options.end_mark);
        wal.cluster_id = options.cluster_id;
        wal.node_id = options.node_id;
        wal.segment_bytes = options.segment_bytes;
        if let Some(disk) = &options.disk {
            wal.disk = disk.clone();
        }
        Ok(InspectedLog {
            inspection: Inspection::read_after_locking(wal, on_locked)
                .map_err(|error| Error::Fatal(error.to_string()))?,
            installing: Marker::of(&options.dir).get()?,
            directory: options.dir.clone(),
            local_snapshots: options.local_snapshots.clone(),
            node_id: options.node_id,
            has_run: options.has_run,
        })
    }

    /// Completes the inspection with what the state has applied. Call it before judging the log.
    ///
    /// It reads past damage in entries that the state holds. A member of a group that has lost its end mark cannot tell a
    /// zeroed end from a crash, so it recovers even if its log looks whole.
    pub fn compare_with_state(&mut self, applied: &AppliedState) -> Result<(), Error> {
        self.inspection
            .skip_applied_damage(applied.index)
            .map_err(|error| Error::Fatal(error.to_string()))?;
        let reaches_state = self
            .inspection
            .state()
            .last
            .is_some_and(|last| last.index >= applied.index);
        if reaches_state
            && self.inspection.lost_end().is_none()
            && let Some(members) = self.group_without_end_mark()
        {
            self.inspection.assume_lost_end(members);
        }
        Ok(())
    }

    /// Returns the ids of the members, if this member has others and has lost its end mark. Versions that wrote no end
    /// mark wrote no member file either.
    fn group_without_end_mark(&self) -> Option<Vec<u64>> {
        if !self.inspection.lacks_end_mark() {
            return None;
        }
        let members = member_file::read(&self.directory);
        (members.len() > 1).then(|| members.into_keys().collect())
    }

    /// Returns whether the end mark has existed, and is now missing or damaged.
    pub(crate) fn has_lost_end_mark(&self) -> bool {
        self.has_run && self.inspection.lacks_end_mark()
    }

    /// Returns whether the group is known to have other voters.
    pub fn has_other_voters(&self) -> bool {
        self.inspection.voters().iter().any(|id| *id != self.node_id)
    }

    /// Describes the first damage before the end of the log.
    pub fn damage(&self) -> Option<String> {
        self.inspection.damage()
    }

    /// Returns the entry that a state must have applied for this log to continue it.
    pub fn required_state_index(&self) -> u64 {
        match self.installing {
            // A restored directory has no log yet, which will begin after the restored state.
            Some(restored) if self.inspection.segments() == 0 => restored.index,
            _ => self.inspection.required_state_index(),
        }
    }

    /// Returns what is missing if the log has lost its end, or if an entry is damaged that the state does not hold.
    pub fn lost_entries(&self, applied: &AppliedState) -> Option<LostEntries> {
        let last = self.inspection.state().last.unwrap_or_default().index;
        let damaged = self.inspection.first_damaged_entry_after(applied.index);
        Some(LostEntries {
            last_written: self
                .inspection
                .lost_end()
                .map(|lost| lost.last_written.index)
                .or(damaged.and(Some(last)))?,
            last_kept: damaged.map_or(last.max(applied.index), |index| index - 1),
            directory: self.directory.clone(),
            damage: self.damage(),
        })
    }

    /// Fails if the member must not start. `leaves_group` is set for [`crate::Start::ForceNew`].
    pub fn check(&self, applied: &AppliedState, leaves_group: bool) -> Result<LogReport, Error> {
        if !leaves_group && self.group_without_end_mark().is_some() {
            return Err(Error::Fatal(format!(
                "the log in {} has lost its end, and the file log-end is damaged too, so this member may have forgotten a \
                 vote. Put the files back, or remove it from its group and add it again with an empty data directory",
                self.directory.display()
            )));
        }
        let has_group = !leaves_group && self.has_other_voters();
        let required_index = self.required_state_index();
        let lacks_state = applied.index < required_index;
        let has_snapshot = || {
            self.local_snapshots
                .as_ref()
                .is_some_and(|snapshots| snapshots.has_intact(required_index))
        };
        if !(lacks_state && (has_group || has_snapshot())) {
            self.check_state(applied)?;
        }
        if !has_group && let Some(lost) = self.lost_entries(applied) {
            return Err(Error::Fatal(format!(
                "{lost}. They may hold acknowledged writes. Put the files back, or restore this member from a snapshot, \
                 or start it once with --accept-log-loss to continue without them"
            )));
        }
        // Nothing else tells such a directory from that of a new member, which would vote with an empty log.
        if self.has_lost_end_mark() && self.inspection.state().last.is_none() {
            return Err(Error::Fatal(format!(
                "this member has run before, and both its log in {} and the file log-end are lost. {REMEDY_WITHOUT_LOG}",
                self.directory.display()
            )));
        }
        let state = self.inspection.state();
        Ok(LogReport {
            first: state.first,
            last: state.last.map(|last| (last.index, last.term)),
            purged: state.purged.map(|purged| purged.index),
            segments: self.inspection.segments(),
            torn: self.inspection.is_torn(),
            installing: self.installing.is_some(),
            recovering: self.inspection.lost_end().is_some(),
            needs_repair: lacks_state || self.damage().is_some(),
        })
    }

    /// Fails if the state and the log do not fit together for another reason than a lost end of the log.
    pub fn check_state(&self, applied: &AppliedState) -> Result<(), Error> {
        let mut log = self.inspection.state();
        let required_index = self.required_state_index();
        log.purged = (required_index > 0).then_some(EntryId {
            term: 0,
            index: required_index,
        });
        // The state may be ahead of what is left.
        if self.inspection.lost_end().is_some() || (log.first.is_none() && self.damage().is_some()) {
            log.last = Some(EntryId {
                term: applied.term,
                index: applied.index,
            });
        }
        check_against_machine(&log, applied, self.installing)
    }
}
