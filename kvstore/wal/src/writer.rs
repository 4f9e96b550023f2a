//! What owns the files: it takes what is queued, writes it, and calls back.
use crate::{
    BATCH_BYTES_MAX, EntryId, Error, Options, PREWRITE_BYTES, SPARE_SEGMENTS_MAX, Vote,
    end_mark::EndMarkWriter,
    frame::{self, COMMITTED, FRAME_HEADER_BYTES, FrameMeta, Kind},
    inline::Step,
    log::{SegmentInfo, Slot},
    segment::{self, Active, SEGMENT_BYTES_MAX, SEGMENT_HEADER_BYTES, SegmentHeader},
    wal::{AtHand, Job, Op, Shared},
};
use std::{collections::VecDeque, path::PathBuf, sync::Arc, time::Instant};

/// The buffer is given back beyond this many bytes: one large batch must not cost memory for ever.
const BUFFER_KEEP_BYTES: usize = 1 << 20;
/// A batch below this size is likely to be followed by many as small.
const SMALL_BATCH_BYTES: u64 = 8 << 10;
/// While batches average this size, zeros ahead would double what the disk writes, and spare only a few syncs the journal.
const LARGE_BATCH_BYTES: u64 = 32 << 10;
/// The number of recent batches that make up most of their average size. Each new one has a sixteenth of the weight.
const AVERAGED_BATCHES: u64 = 16;
/// The unit in which the kernel reads and writes a file.
const PAGE_BYTES: u64 = 4096;
/// Batches for which the seeded bug syncs once.
const SEEDED_BATCHES_PER_SYNC: u64 = 64;

pub(crate) struct Writer {
    shared: Arc<Shared>,
    options: Options,
    active: Active,
    spares: VecDeque<PathBuf>,
    end_mark: EndMarkWriter,
    /// Frames that go to `active.at`.
    buffer: Vec<u8>,
    placements: Vec<Placement>,
    // The vote and the purge point in the order of the file, which memory is ahead of.
    vote: Option<Vote>,
    purged: Option<EntryId>,
    /// The last job that the files hold.
    written: u64,
    /// What the files say to be committed.
    noted: Option<EntryId>,
    /// That stands where the next batch begins, unsynced: the batch writes it again.
    is_note_loose: bool,
    wrote_anything: bool,
    /// A moving average of the bytes that one sync covers.
    average_batch_bytes: u64,
}

struct Placement {
    job: u64,
    index: u64,
    segment: u64,
    offset: u64,
}

impl Writer {
    pub(crate) fn new(
        shared: Arc<Shared>,
        options: Options,
        active: Active,
        spares: VecDeque<PathBuf>,
        end_mark: EndMarkWriter,
    ) -> Self {
        let state = shared.lock().log.state();
        Writer {
            shared,
            options,
            active,
            spares,
            end_mark,
            buffer: Vec::new(),
            placements: Vec::new(),
            vote: state.vote,
            purged: state.purged,
            written: 0,
            noted: state.committed,
            is_note_loose: false,
            wrote_anything: false,
            average_batch_bytes: 0,
        }
    }

    pub(crate) fn step(&mut self) -> Step {
        match self.shared.jobs_at_hand(BATCH_BYTES_MAX) {
            AtHand::Jobs(jobs) => {
                if self.batch(jobs) {
                    self.note_committed();
                    Step::Wrote
                } else {
                    Step::Ended
                }
            }
            AtHand::Nothing => {
                self.note_committed();
                Step::Idle
            }
            AtHand::Poisoned => Step::Ended,
            AtHand::Closed => {
                self.end();
                Step::Ended
            }
        }
    }

    /// Writes, makes durable, calls back. False: the log failed, and has told everyone.
    fn batch(&mut self, jobs: Vec<Job>) -> bool {
        if let Err(e) = self.write(&jobs) {
            tracing::error!(error = %e, "the log failed");
            self.shared.poison(&e, jobs);
            return false;
        }
        let purged = jobs
            .iter()
            .any(|j| matches!(j.op, Op::Purge(_) | Op::LeaveDamagedSegment));
        for job in jobs {
            (job.done)(Ok(()));
        }
        if purged {
            self.drop_purged();
        }
        true
    }

    fn end(&mut self) {
        if let Err(e) = self.put_end() {
            tracing::warn!(error = %e, "mark the end of the log");
        }
    }

    /// A batch of its own after the last one proves that one durable to whoever opens the log next.
    fn put_end(&mut self) -> Result<(), Error> {
        self.put_committed()?;
        if self.wrote_anything || !self.buffer.is_empty() {
            self.put(Kind::Mark, 0, 0, 0, &[])?;
        }
        self.flush()?;
        // The closing batch holds no data, so the mark stays before it.
        self.end_mark.needs_sync = true;
        self.end_mark.write(self.end_mark.mark.position)
    }

    fn write(&mut self, jobs: &[Job]) -> Result<(), Error> {
        // A barrier alone costs no sync.
        if jobs.iter().any(|job| !matches!(job.op, Op::Nothing)) {
            self.put_committed()?;
        }
        for job in jobs {
            self.encode(job)?;
        }
        self.flush()?;
        let position = self.active.position();
        // The mark would expose that seeded bug as a lost end, and the consistency tests must find it by themselves.
        if (position != self.end_mark.mark.position || self.end_mark.needs_sync) && !seeded!(AckBeforeFsync) {
            self.end_mark.write(position)?;
        }
        let Some(last) = jobs.last() else { return Ok(()) };
        self.written = last.id;
        let mut shared = self.shared.lock();
        shared.durable_position = position;
        for job in jobs {
            if let Op::Truncate(keep) = job.op {
                shared.log.release_truncated(keep);
            }
        }
        for p in self.placements.drain(..) {
            let slot = Slot {
                segment: p.segment as u32,
                offset: p.offset as u32,
            };
            shared.log.placed(p.job, p.index, slot);
            if let Some(info) = shared.log.segments.get_mut(&p.segment) {
                info.max_index = info.max_index.max(Some(p.index));
            }
        }
        shared.log.shrink_tail(last.id);
        Ok(())
    }

    /// Begins a batch with what is committed by now, if the files do not say it. First, so that a batch that is torn does
    /// not take a loose note away: the same bytes stand in the same place.
    fn put_committed(&mut self) -> Result<(), Error> {
        let committed = self.shared.lock().log.committed_among(self.written);
        let is_loose = std::mem::take(&mut self.is_note_loose);
        let Some(id) = committed.filter(|c| is_loose || self.is_news(c)) else {
            return Ok(());
        };
        self.put(Kind::Mark, COMMITTED, id.term, id.index, &[])?;
        self.noted = Some(id);
        Ok(())
    }

    fn is_news(&self, committed: &EntryId) -> bool {
        self.noted.is_none_or(|noted| noted.index < committed.index)
    }

    /// Notes what is committed where the next batch will begin, and syncs nothing: the process may end before that batch
    /// comes. It waits for the batch where the segment has no room.
    pub(crate) fn note_committed(&mut self) {
        let committed = self.shared.committed_to_note(self.written);
        let Some(id) = committed.filter(|c| self.is_news(c)) else {
            return;
        };
        // Room for the seal is always kept.
        if !self.has_room(2 * FRAME_HEADER_BYTES as u64) {
            return;
        }
        let meta = FrameMeta {
            kind: Kind::Mark,
            tag: COMMITTED,
            batch: self.active.at as u32,
            term: id.term,
            index: id.index,
        };
        let (file, mut note) = (&self.active.file, Vec::with_capacity(FRAME_HEADER_BYTES));
        frame::encode(&mut note, file.salt, meta, &[]);
        if let Err(e) = self.options.disk.write_at(&file.file, &note, self.active.at) {
            let e = Error::io(format!("write {} at {}", file.path.display(), self.active.at), e);
            tracing::error!(error = %e, "the log failed");
            self.shared.poison(&e, Vec::new());
            return;
        }
        (self.noted, self.is_note_loose) = (Some(id), true);
    }

    fn encode(&mut self, job: &Job) -> Result<(), Error> {
        match &job.op {
            Op::Entries(entries) => {
                for e in entries {
                    let offset = self.put(Kind::Entry, e.tag, e.id.term, e.id.index, &e.payload)?;
                    self.end_mark.mark.last = Some(e.id);
                    self.placements.push(Placement {
                        job: job.id,
                        index: e.id.index,
                        segment: self.active.id,
                        offset,
                    });
                }
            }
            Op::Vote(v) => {
                self.put(Kind::Vote, u8::from(v.committed), v.term, v.node, &[])?;
                self.vote = Some(*v);
                self.end_mark.set_vote(*v);
            }
            Op::Truncate(keep) => {
                let id = keep.unwrap_or_default();
                self.put(Kind::Truncate, u8::from(keep.is_none()), id.term, id.index, &[])?;
                self.noted = self.noted.filter(|noted| keep.is_some_and(|k| noted.index <= k.index));
                let last = &mut self.end_mark.mark.last;
                if last.is_some_and(|last| last.index > id.index) {
                    *last = keep.or(self.purged);
                }
            }
            Op::Purge(upto) => {
                self.put(Kind::Purge, 0, upto.term, upto.index, &[])?;
                self.purged = Some(*upto);
                let last = &mut self.end_mark.mark.last;
                if last.is_none_or(|last| last.index <= upto.index) {
                    *last = Some(*upto);
                }
            }
            Op::Voters(voters) => {
                self.end_mark.needs_sync |= self.end_mark.mark.voters != *voters;
                self.end_mark.mark.voters.clone_from(voters);
            }
            Op::BeginRecovery => {
                self.end_mark.needs_sync = true;
                self.end_mark.mark.lost = self.end_mark.mark.lost.max(self.end_mark.mark.last);
            }
            Op::EndRecovery => {
                self.end_mark.needs_sync = true;
                self.end_mark.mark.lost = None;
            }
            Op::LeaveDamagedSegment => {
                if self.shared.lock().damaged_segments.contains_key(&self.active.id) {
                    self.rotate(0)?;
                }
            }
            Op::Nothing => {}
        }
        Ok(())
    }

    /// Puts a frame into the buffer, in a new segment if this one has no room. Returns its offset in the segment.
    fn put(&mut self, kind: Kind, tag: u8, term: u64, index: u64, payload: &[u8]) -> Result<u64, Error> {
        // Room for the seal is always kept.
        let need = (frame::frame_bytes(payload.len()) + FRAME_HEADER_BYTES) as u64;
        if self.offset() + need > self.active.capacity {
            self.rotate(need)?;
        } else if self.buffer.len() >= BATCH_BYTES_MAX {
            self.flush()?;
        }
        let offset = self.offset();
        let meta = FrameMeta {
            kind,
            tag,
            batch: self.active.at as u32,
            term,
            index,
        };
        frame::encode(&mut self.buffer, self.active.file.salt, meta, payload);
        Ok(offset)
    }

    pub(crate) fn has_room(&self, bytes: u64) -> bool {
        self.offset() + bytes <= self.active.capacity
    }

    fn offset(&self) -> u64 {
        self.active.at + self.buffer.len() as u64
    }

    /// Writes the buffer and syncs it. Unless batches are large, fresh blocks get zeros ahead, so that the syncs that
    /// follow need not wait for the file system's own journal.
    fn flush(&mut self) -> Result<(), Error> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let frames = self.buffer.len() as u64;
        let end = self.active.at + frames;
        debug_assert!(end <= self.active.capacity);
        self.average_batch_bytes = (self.average_batch_bytes * (AVERAGED_BATCHES - 1) + frames) / AVERAGED_BATCHES;
        if end > self.active.prewritten && self.average_batch_bytes < LARGE_BATCH_BYTES {
            let ahead = (end + PREWRITE_BYTES).min(self.active.capacity);
            if frames < SMALL_BATCH_BYTES {
                self.active.file.zero_page_by_page(end..ahead)?;
            } else {
                self.buffer.resize((ahead - self.active.at) as usize, 0);
            }
            self.active.prewritten = ahead;
        } else if end / PAGE_BYTES > self.active.at / PAGE_BYTES {
            // In a recycled segment that is no longer cached, Linux would first read the rest of the last page from the disk.
            let page_end = end.next_multiple_of(PAGE_BYTES).min(self.active.capacity);
            self.buffer.resize((page_end - self.active.at) as usize, 0);
        }
        let file = &self.active.file;
        let disk = &self.options.disk;
        disk.write_at(&file.file, &self.buffer, self.active.at)
            .map_err(|e| Error::io(format!("write {} at {}", file.path.display(), self.active.at), e))?;
        let begun = Instant::now();
        let skips = seeded!(AckBeforeFsync) && !self.shared.syncs().is_multiple_of(SEEDED_BATCHES_PER_SYNC);
        if !skips {
            disk.sync(&file.file)
                .map_err(|e| Error::io(format!("sync {}", file.path.display()), e))?;
        }
        self.active.at = end;
        self.wrote_anything = true;
        self.shared.count_sync(self.buffer.len() as u64, begun.elapsed());
        self.buffer.clear();
        if self.buffer.capacity() > BUFFER_KEEP_BYTES {
            self.buffer.shrink_to(BUFFER_KEEP_BYTES);
        }
        Ok(())
    }

    fn rotate(&mut self, need: u64) -> Result<(), Error> {
        let meta = FrameMeta {
            kind: Kind::Seal,
            tag: 0,
            batch: self.active.at as u32,
            term: 0,
            index: 0,
        };
        frame::encode(&mut self.buffer, self.active.file.salt, meta, &[]);
        self.flush()?;
        let capacity = self.options.segment_bytes.max(SEGMENT_HEADER_BYTES as u64 + need);
        if capacity > SEGMENT_BYTES_MAX {
            return Err(Error::Misuse(format!(
                "a segment of {capacity} bytes is over the limit"
            )));
        }
        let header = SegmentHeader {
            id: self.active.id + 1,
            salt: 0,
            cluster_id: self.options.cluster_id,
            node_id: self.options.node_id,
            vote: self.vote,
            purged: self.purged,
        };
        let spare = if capacity == self.options.segment_bytes {
            self.spares.pop_front()
        } else {
            None
        };
        if spare.is_some() {
            self.shared.count_recycled();
        }
        self.active = segment::create(&self.options.dir, &*self.options.disk, header, capacity, spare)?;
        let info = SegmentInfo {
            file: self.active.file.clone(),
            max_index: None,
        };
        self.shared.lock().log.segments.insert(self.active.id, info);
        Ok(())
    }

    /// Lets go of segments below the purge point, which is durable by now. A failure leaves a file too many, which the
    /// next start takes up again, so it is no reason to stop.
    fn drop_purged(&mut self) {
        let Some(purged) = self.purged else { return };
        let unused = self.shared.lock().log.take_unused_segments(purged);
        let mut unused = unused.into_iter();
        while let Some((id, info)) = unused.next() {
            // Nobody can take up a file that is not in the map, so one owner means no reader.
            let idle = Arc::strong_count(&info.file.file) == 1;
            let fits = info
                .file
                .file
                .metadata()
                .is_ok_and(|m| m.len() == self.options.segment_bytes);
            let is_damaged = self.shared.lock().damaged_segments.contains_key(&id);
            let result = if is_damaged {
                segment::set_aside(&info.file.path)
            } else if idle && fits && self.spares.len() < SPARE_SEGMENTS_MAX {
                segment::retire(&self.options.dir, id).map(|path| self.spares.push_back(path))
            } else {
                segment::remove(&info.file.path)
            };
            // In order and durable one by one: a gap between segments would look like a lost file.
            if let Err(e) = result.and_then(|()| segment::sync_dir(&self.options.dir)) {
                tracing::warn!(error = %e, "let go of a purged segment");
                let mut shared = self.shared.lock();
                if info.file.path.exists() {
                    shared.log.segments.insert(id, info);
                }
                shared.log.segments.extend(unused);
                return;
            }
            self.shared.lock().damaged_segments.remove(&id);
        }
    }
}
