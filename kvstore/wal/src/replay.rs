//! Rebuilds the log's index from the segments, and reads past damage.
//!
//! An unreadable place that was durable is a *gap*. It may have held any frames, truncations too. The next entry or
//! truncation closes it if one of these holds:
//!
//! - That entry has the term of the entry before the gap. Both are then in one leader's log, so the entries between
//!   them have that term too. They stay in the index as damaged, and any member's copy can replace them.
//! - The gap is one frame without a payload, and no entry is missing.
//! - The state holds all earlier entries, which are dropped.
//!
//! Otherwise the log ends where the gap begins. A vote in a gap is taken from the end mark.

use crate::end_mark::EndMark;
use crate::frame::{self, COMMITTED, FRAME_HEADER_BYTES, Header, Kind};
use crate::inspect::open_segment;
use crate::log::{Log, SegmentInfo, Slot};
use crate::scan::{Found, Scanner};
use crate::segment::{self, SEGMENT_HEADER_BYTES, SegmentFile, SegmentHeader};
use crate::{EntryId, Error, Options, Vote};
use std::collections::BTreeMap;

/// What the segments of a log hold.
#[derive(Default)]
pub(crate) struct Replay {
    pub log: Log,
    pub tail: Option<Tail>,
    /// Whether the files have lost the end of their durable data since the log was last open.
    pub is_cut: bool,
    pub first_damage: Option<Error>,
    /// The damage in each segment, or between it and the next readable one.
    pub damaged_segments: BTreeMap<u64, String>,
    /// The last entry that was dropped because the state holds it.
    pub skipped_up_to: u64,
}

/// The last segment that was read.
pub(crate) struct Tail {
    pub id: u64,
    pub file: SegmentFile,
    pub size: u64,
    /// The offset after the last frame that was read.
    pub end: u64,
    /// The start of the batch that this frame belongs to.
    pub last_batch: u32,
    pub is_sealed: bool,
    /// Whether frames of an interrupted batch follow the end.
    pub is_torn: bool,
}

/// A segment's id, and an offset in it.
type Place = (u64, u64);

/// An unreadable part of the log whose entries are not known yet.
#[derive(Clone, Copy)]
struct Gap {
    start: Place,
    end: Place,
}

/// One pass over the segments.
struct Pass<'a> {
    options: &'a Options,
    mark: Option<&'a EndMark>,
    applied_index: u64,
    /// The start of a gap that an earlier pass could not close.
    stop_at: Option<Place>,
    gap: Option<Gap>,
    /// Whether a truncation follows the marked position, so that the log may lack the marked entry.
    has_truncated: bool,
    replay: Replay,
}

impl Replay {
    /// Reads the segments. The entries up to `applied_index` may be dropped to get past damage.
    pub(crate) fn read(
        options: &Options,
        ids: &[u64],
        mark: Option<&EndMark>,
        applied_index: u64,
    ) -> Result<Replay, Error> {
        let run_pass = |stop_at| {
            let replay = Replay {
                log: Log::new(options.tail_bytes),
                ..Replay::default()
            };
            let mut pass = Pass {
                options,
                mark,
                applied_index,
                stop_at,
                gap: None,
                has_truncated: false,
                replay,
            };
            pass.read_segments(ids).map(|()| pass)
        };
        let mut pass = run_pass(None)?;
        pass.finish(ids)?;
        let Some(gap) = pass.gap else {
            return Ok(pass.replay);
        };
        Ok(Replay {
            is_cut: true,
            first_damage: pass.replay.first_damage,
            ..run_pass(Some(gap.start))?.replay
        })
    }
}

impl Pass<'_> {
    fn read_segments(&mut self, ids: &[u64]) -> Result<(), Error> {
        for &id in ids {
            if self.stop_at.is_some_and(|(last, _)| id > last) {
                break;
            }
            let is_newest = ids.last() == Some(&id);
            if is_newest && segment::is_blank(&segment::segment_path(&self.options.dir, id))? {
                break;
            }
            match open_segment(self.options, id) {
                Ok((file, header)) => {
                    self.enter_segment(&file, &header)?;
                    self.replay.tail = Some(self.read_frames(id, file, is_newest)?);
                }
                // The segment counts as missing.
                Err(damage @ Error::Damaged { .. }) if self.mark.is_some() => {
                    self.replay.first_damage.get_or_insert(damage);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn enter_segment(&mut self, file: &SegmentFile, header: &SegmentHeader) -> Result<(), Error> {
        if let Some(previous) = &self.replay.tail {
            let state = self.replay.log.state();
            if header.id != previous.id + 1 {
                let damage = self.damage_at((previous.id + 1, 0), "the segment is missing between two others");
                self.open_gap(
                    Gap {
                        start: (previous.id, previous.end),
                        end: (header.id, 0),
                    },
                    damage,
                )?;
            } else if (state.vote, state.purged) != (header.vote, header.purged) && self.replay.first_damage.is_none() {
                return Err(self.damage_at(
                    (header.id, 0),
                    "the header's vote and purge point are not those of the segments before",
                ));
            }
        }
        let log = &mut self.replay.log;
        if let Some(purged) = header.purged {
            log.purge(purged);
        }
        if let Some(vote) = header.vote {
            log.set_vote(vote);
        }
        log.segments.insert(
            header.id,
            SegmentInfo {
                file: file.clone(),
                max_index: None,
            },
        );
        Ok(())
    }

    fn read_frames(&mut self, id: u64, file: SegmentFile, is_newest: bool) -> Result<Tail, Error> {
        let mut scanner = Scanner::new(&file)?;
        let mut tail = Tail {
            id,
            file: file.clone(),
            size: scanner.size(),
            end: SEGMENT_HEADER_BYTES as u64,
            last_batch: SEGMENT_HEADER_BYTES as u32,
            is_sealed: false,
            is_torn: false,
        };
        let mut durable_end = match self.mark.map(|mark| mark.position) {
            _ if !is_newest => u64::MAX,
            Some(marked) if (marked.segment, marked.salt) == (id, file.salt) => marked.offset,
            _ => 0,
        };
        while !tail.is_sealed && self.stop_at != Some((id, tail.end)) {
            let cause = match scanner.frame_at(tail.end)? {
                Found::Frame(header) if header.batch >= tail.last_batch => {
                    self.take_frame(&mut tail, header, true)?;
                    continue;
                }
                // Batches never go backwards, so a write that did not complete has left this frame.
                Found::Frame(_) => "the frame belongs to an earlier batch",
                Found::Nothing(cause) => cause,
            };
            // A batch that began after the unreadable place was written only because that place was durable.
            if tail.end >= durable_end
                && let Some((_, batch)) = scanner.latest_batch_from(tail.end)?
            {
                durable_end = batch.into();
                tail.is_torn = tail.end >= durable_end;
            }
            if tail.end >= durable_end || !self.pass_damage(&mut scanner, &mut tail, cause, is_newest)? {
                break;
            }
        }
        Ok(tail)
    }

    /// Moves past the damage at the tail's end. It returns false if nothing readable follows in this segment.
    fn pass_damage(
        &mut self,
        scanner: &mut Scanner<'_>,
        tail: &mut Tail,
        cause: &str,
        is_newest: bool,
    ) -> Result<bool, Error> {
        let start = (tail.id, tail.end);
        let damage = self.damage_at(start, cause);
        let next_frame = scanner.next_frame_from(tail.end + FRAME_HEADER_BYTES as u64)?;
        // A header has its own checksum, so it can name an entry whose payload is damaged.
        if let Ok(header) = frame::decode_header(tail.file.salt, scanner.bytes(tail.end, FRAME_HEADER_BYTES)?)
            && header.kind == Kind::Entry
        {
            let frame_end = tail.end + frame::frame_bytes(header.len as usize) as u64;
            if next_frame.is_some_and(|next| next >= frame_end) {
                self.note_damage(tail.id, damage);
                return self.take_frame(tail, header, false).map(|()| true);
            }
        }
        match next_frame {
            Some(next) => {
                self.open_gap(
                    Gap {
                        start,
                        end: (tail.id, next),
                    },
                    damage,
                )?;
                tail.end = next;
            }
            None if is_newest => {}
            None => self.open_gap(
                Gap {
                    start,
                    end: (tail.id + 1, 0),
                },
                damage,
            )?,
        }
        Ok(next_frame.is_some())
    }

    fn take_frame(&mut self, tail: &mut Tail, header: Header, is_intact: bool) -> Result<(), Error> {
        let place = (tail.id, tail.end);
        tail.last_batch = header.batch;
        tail.end += frame::frame_bytes(header.len as usize) as u64;
        tail.is_sealed = header.kind == Kind::Seal;
        self.apply(header, place, is_intact).map_err(|error| {
            self.damage_at(
                place,
                &format!("the frame does not follow from those before it ({error})"),
            )
        })
    }

    fn apply(&mut self, header: Header, place: Place, is_intact: bool) -> Result<(), Error> {
        let id = EntryId {
            term: header.term,
            index: header.index,
        };
        match header.kind {
            Kind::Entry => self.close_gap(id.term, id.index.saturating_sub(1))?,
            Kind::Truncate => {
                self.has_truncated = self
                    .mark
                    .is_some_and(|mark| place >= (mark.position.segment, mark.position.offset));
                self.close_gap(id.term, id.index)?;
            }
            _ => {}
        }
        let log = &mut self.replay.log;
        match (header.kind, &mut self.gap) {
            (Kind::Entry | Kind::Truncate, Some(gap)) => gap.end = (place.0, place.1 + FRAME_HEADER_BYTES as u64),
            (Kind::Entry, None) => {
                log.check_replayed(id.index)?;
                self.push(id, place, is_intact);
            }
            (Kind::Truncate, None) => {
                let keep = (header.tag & 1 == 0).then_some(id);
                log.truncate_after(keep)?;
                log.release_truncated(keep);
            }
            (Kind::Vote, _) => log.set_vote(Vote {
                term: header.term,
                node: header.index,
                committed: header.tag & 1 != 0,
            }),
            (Kind::Purge, _) => log.purge(id),
            (Kind::Mark, None) if header.tag & COMMITTED != 0 => {
                log.set_committed(id);
            }
            (Kind::Mark | Kind::Seal, _) => {}
        }
        Ok(())
    }

    fn push(&mut self, id: EntryId, (segment, offset): Place, is_intact: bool) {
        let log = &mut self.replay.log;
        log.push(
            id,
            Slot {
                segment: segment as u32,
                offset: offset as u32,
            },
        );
        if let Some(info) = log.segments.get_mut(&segment) {
            info.max_index = info.max_index.max(Some(id.index));
        }
        if !is_intact {
            log.damaged_entries.insert(id.index, None);
        }
    }

    /// Opens a gap, or extends the open one.
    fn open_gap(&mut self, gap: Gap, damage: Error) -> Result<(), Error> {
        // Only the end mark knows a vote that was in the gap.
        if self.mark.is_none() {
            return Err(damage);
        }
        self.note_damage(gap.start.0, damage);
        self.gap.get_or_insert(gap).end = gap.end;
        Ok(())
    }

    /// Closes the open gap if possible. The log ended with `last_index` there, and that entry or the next has `term`.
    fn close_gap(&mut self, term: u64, last_index: u64) -> Result<(), Error> {
        let Some(gap) = self.gap else {
            return Ok(());
        };
        let before = self.replay.log.state().last.unwrap_or_default();
        let is_one_empty_frame = gap.end == (gap.start.0, gap.start.1 + FRAME_HEADER_BYTES as u64);
        if before.term == term && before.index <= last_index {
            for index in before.index + 1..=last_index {
                self.push(EntryId { term, index }, gap.start, false);
            }
        } else if !is_one_empty_frame || before.index != last_index {
            if last_index > self.applied_index {
                return Ok(());
            }
            self.replay.log.truncate_after(None)?;
            self.replay.skipped_up_to = last_index;
        }
        self.gap = None;
        Ok(())
    }

    /// Judges the end and the start of what was read.
    fn finish(&mut self, ids: &[u64]) -> Result<(), Error> {
        if let Some(EndMark {
            position,
            last: Some(last),
            ..
        }) = self.mark
            && self
                .gap
                .is_some_and(|gap| gap.end <= (position.segment, position.offset))
        {
            self.close_gap(last.term, last.index)?;
        }
        let is_newest_unreadable = self.replay.tail.as_ref().map(|tail| &tail.id) != ids.last();
        self.replay.is_cut = is_newest_unreadable || self.ends_inside_frame()? || self.ends_before_mark();
        // A lost end may have held the purge that explains where the log starts.
        if self.replay.is_cut || self.mark.is_some_and(|mark| mark.lost.is_some()) {
            return Ok(());
        }
        let Some(&oldest) = self.replay.log.segments.keys().next() else {
            return Ok(());
        };
        let state = self.replay.log.state();
        let has_start = match state.purged {
            Some(purged) => state.first.is_none_or(|first| first == purged.index + 1),
            None => oldest == 1,
        };
        if !has_start {
            self.note_damage(oldest, self.damage_at((oldest, 0), "older segments are missing"));
        }
        Ok(())
    }

    /// Finds a cut even if the end mark is behind or missing: a segment gets its full size before its name.
    fn ends_inside_frame(&self) -> Result<bool, Error> {
        let Some(tail) = self
            .replay
            .tail
            .as_ref()
            .filter(|tail| !tail.is_sealed && tail.size < self.options.segment_bytes)
        else {
            return Ok(false);
        };
        let header = frame::decode_header(
            tail.file.salt,
            Scanner::new(&tail.file)?.bytes(tail.end, FRAME_HEADER_BYTES)?,
        );
        Ok(tail.end + frame::frame_bytes(header.map_or(0, |header| header.len as usize)) as u64 > tail.size)
    }

    fn ends_before_mark(&self) -> bool {
        let Some(mark) = self.mark else {
            return false;
        };
        let position = mark.position;
        let state = self.replay.log.state();
        let end = self.replay.tail.as_ref().map_or((0, 0), |tail| (tail.id, tail.end));
        let lacks_last =
            state.last < mark.last && mark.last.is_some_and(|last| last.index != self.replay.skipped_up_to);
        match self.replay.log.segments.get(&position.segment) {
            // If no entry is left, the last ones may have been in an older segment that is missing.
            Some(segment) if segment.file.salt == position.salt => {
                end < (position.segment, position.offset)
                    || (state.first.is_none() && lacks_last && !self.has_truncated)
            }
            None if end.0 < position.segment => true,
            // The marked segment was purged or replaced while nothing updated the mark.
            _ => lacks_last,
        }
    }

    fn note_damage(&mut self, segment: u64, damage: Error) {
        self.replay
            .damaged_segments
            .entry(segment)
            .or_insert_with(|| damage.without_remedy());
        self.replay.first_damage.get_or_insert(damage);
    }

    fn damage_at(&self, (segment, offset): Place, what: &str) -> Error {
        Error::Damaged {
            file: segment::segment_path(&self.options.dir, segment),
            offset,
            what: what.to_owned(),
        }
    }
}
