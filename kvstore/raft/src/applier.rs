//! Where committed entries are applied: on Raft's thread while that is brief, or on a thread of their own.
//!
//! Invariants: entries are applied in order, so none is applied here while another is handed over. After a failure none
//! is applied. An index counts as applied, and is answered, only when the machine has returned.

use crate::{
    Members,
    machine::{Parts, other},
    runtime::{self, Worker},
    types::{Command, Entry, Origin, Reply, StoredMembership, Types, encode_membership, entry_id},
};
use bytes::Bytes;
use keelson_mvcc::{LogEntry, StorageError};
use openraft::{
    EntryPayload,
    storage::{ApplyResponder, EntryResponder},
};
use std::{
    collections::VecDeque,
    io,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};
use tokio::sync::oneshot;

/// Batches that are handed over at once: the thread finds the next one waiting.
const HANDED_MAX: usize = 3;
/// Entries that are applied here before sockets and timers get their turn.
const ENTRIES_PER_TURN: usize = 256;
/// What an entry weighs in the log beyond its payload.
const ENTRY_OVERHEAD_BYTES: u64 = 32;

/// An entry on its way into the machine, and who hears of it.
struct Applying {
    entry: LogEntry,
    origin: Option<Origin>,
    members: Option<Members>,
}

fn to_machine(entry: Entry) -> io::Result<Applying> {
    let (mut origin, mut members, mut membership) = (None, None, None);
    let command = match entry.payload {
        EntryPayload::Blank => Bytes::new(),
        EntryPayload::Normal(Command {
            bytes,
            forwarded: false,
        }) => bytes,
        EntryPayload::Normal(Command { bytes, forwarded: true }) => {
            let (from, command) = Origin::split(bytes).ok_or_else(|| other("a forwarded command without origin"))?;
            origin = Some(from);
            command
        }
        EntryPayload::Membership(m) => {
            let stored = StoredMembership::new(Some(entry.log_id), m);
            members = Some(Members::of(&stored));
            membership = Some(encode_membership(&stored)?);
            Bytes::new()
        }
    };
    let id = entry_id(&entry.log_id);
    // One leader a term: the term names it, and the log does not.
    let entry = LogEntry {
        index: id.index,
        term: id.term,
        leader: 0,
        command,
        membership,
    };
    Ok(Applying { entry, origin, members })
}

/// Returns an entry as the machine applies it.
pub(crate) fn machine_entry_of(entry: Entry) -> io::Result<LogEntry> {
    to_machine(entry).map(|applying| applying.entry)
}

/// Who hears that an entry is applied.
struct Telling {
    origin: Option<Origin>,
    members: Option<Members>,
    responder: Option<ApplyResponder<Types>>,
}

/// Committed entries that are not applied yet.
pub(crate) struct Batch {
    entries: Vec<LogEntry>,
    tellings: VecDeque<Telling>,
}

impl Batch {
    pub(crate) fn of(chunk: Vec<io::Result<EntryResponder<Types>>>) -> io::Result<Batch> {
        let mut batch = Batch {
            entries: Vec::with_capacity(chunk.len()),
            tellings: VecDeque::with_capacity(chunk.len()),
        };
        for item in chunk {
            let (entry, responder) = item?;
            let Applying { entry, origin, members } = to_machine(entry)?;
            batch.entries.push(entry);
            batch.tellings.push_back(Telling {
                origin,
                members,
                responder,
            });
        }
        Ok(batch)
    }

    pub(crate) fn last(&self) -> Option<u64> {
        self.entries.last().map(|entry| entry.index)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Applies and answers all entries, or as many as are `brief`. Returns their number.
    fn apply(&mut self, parts: &Parts, brief: bool) -> Result<usize, StorageError> {
        if self.entries.is_empty() {
            return Ok(0);
        }
        let replies = parts.machine.apply(&self.entries, brief)?;
        if let Some(state_writer) = &parts.state_writer {
            state_writer.after_apply();
        }
        let count = replies.len();
        let Some(applied @ [.., last]) = self.entries.get(..count) else {
            return Ok(0);
        };
        if let Some(members) = self.tellings.range_mut(..count).rev().find_map(|t| t.members.take()) {
            parts.progress.members.send_replace(Arc::new(members));
        }
        let bytes = applied
            .iter()
            .map(|e| e.command.len() as u64 + ENTRY_OVERHEAD_BYTES)
            .sum();
        parts.note_applied(last.index, bytes, count as u64);
        // Last first: a proposer that waits for its first answer then wakes once and finds them all.
        for ((entry, telling), mut reply) in self
            .entries
            .drain(..count)
            .zip(self.tellings.drain(..count))
            .zip(replies)
            .rev()
        {
            if let Some(origin) = telling.origin.filter(|origin| parts.waiters.is_ours(origin)) {
                // It has a responder too if this member led by the time its own stream arrived.
                parts
                    .waiters
                    .answer(origin.sequence, Ok((entry.index, Reply(reply.0.take()))));
            }
            if let Some(responder) = telling.responder {
                responder.send(reply);
            }
        }
        Ok(count)
    }

    /// The entries before a long one are answered before it begins.
    fn apply_all(&mut self, parts: &Parts) -> Result<(), StorageError> {
        while self.apply(parts, true)? > 0 {}
        self.apply(parts, false).map(drop)
    }
}

pub(crate) struct Applier {
    parts: Arc<Parts>,
    thread: Option<Worker>,
    handed: VecDeque<oneshot::Receiver<()>>,
    failure: Arc<OnceLock<String>>,
    /// The index of the last entry that was given.
    last: u64,
    since_turn: usize,
}

impl Applier {
    pub(crate) fn new(parts: Arc<Parts>) -> Applier {
        Applier {
            parts,
            thread: None,
            handed: VecDeque::new(),
            failure: Arc::default(),
            last: 0,
            since_turn: 0,
        }
    }

    /// Returns when the batch is applied or handed over.
    pub(crate) async fn take(&mut self, mut batch: Batch) -> io::Result<()> {
        self.last = batch.last().unwrap_or(self.last);
        if self.parts.applies_apart {
            self.wait_until_left(HANDED_MAX - 1).await?;
        } else {
            self.drain().await?;
            while let count @ 1.. = batch.apply(&self.parts, true).map_err(other)? {
                self.since_turn += count;
                if self.since_turn >= ENTRIES_PER_TURN || !batch.entries.is_empty() {
                    self.since_turn = 0;
                    runtime::idle().await;
                }
            }
        }
        if batch.entries.is_empty() {
            Ok(())
        } else {
            self.hand_over(batch)
        }
    }

    fn hand_over(&mut self, mut batch: Batch) -> io::Result<()> {
        let thread = match &mut self.thread {
            Some(thread) => thread,
            none => none.insert(Worker::start("kv-apply")?),
        };
        if seeded!(AppliedAtHandOver) {
            self.parts.note_applied(self.last, 0, 0);
        }
        let (parts, failure) = (self.parts.clone(), self.failure.clone());
        self.handed.push_back(thread.run(move || {
            // These two show only where apply is late.
            if seeded!(AppliedAtHandOver) {
                std::thread::sleep(Duration::from_millis(runtime::random() % 30));
            }
            if seeded!(RenewalOvertakesRevocation) && parts.published.leader.borrow().is_leader {
                std::thread::sleep(Duration::from_millis(50));
            }
            if failure.get().is_none()
                && let Err(error) = batch.apply_all(&parts)
            {
                failure.get_or_init(|| error.to_string());
            }
            let is_held = failure.get().is_none() && !batch.entries.is_empty();
            parts.published.is_apply_held.store(is_held, Ordering::Release);
            if is_held && parts.published.is_ending() {
                failure.get_or_init(|| "the next entry depends on a damaged record".to_owned());
            }
            !is_held
        }));
        Ok(())
    }

    /// Returns when all that was handed over is applied. A failure is returned by every later call too.
    pub(crate) async fn drain(&mut self) -> io::Result<()> {
        self.wait_until_left(0).await
    }

    /// The same, but it also returns when openraft has more entries: its next call then reports a failure.
    pub(crate) async fn drain_unless_more_comes(&mut self) -> io::Result<()> {
        let published = self.parts.published.clone();
        while !self.handed.is_empty() && published.committed.load(Ordering::Acquire) <= self.last {
            tokio::select! {
                biased;
                drained = self.drain() => return drained,
                () = published.more_committed.notified() => {}
            }
        }
        Ok(())
    }

    async fn wait_until_left(&mut self, left: usize) -> io::Result<()> {
        while self.handed.len() > left
            && let Some(oldest) = self.handed.front_mut()
        {
            if oldest.await.is_err() {
                self.failure
                    .get_or_init(|| "the thread that applies entries has panicked".into());
            }
            self.handed.pop_front();
        }
        self.failure.get().map_or(Ok(()), |why| Err(other(why)))
    }
}
