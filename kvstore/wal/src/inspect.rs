//! Reads a whole log without changing a file, and tells a crash from a lost end and from damage.
use crate::{
    EntryId, Error, Options, State, Vote,
    end_mark::EndMark,
    frame::{self, COMMITTED, FRAME_HEADER_BYTES, Header, Kind},
    log::{Log, SegmentInfo, Slot},
    scan::{Found, Scanner},
    segment::{self, DirLock, Listing, SEGMENT_BYTES_MAX, SEGMENT_HEADER_BYTES, SegmentFile, SegmentHeader},
};
use std::{fs::OpenOptions, os::unix::fs::FileExt, path::PathBuf, sync::Arc};

/// A log that has been read and not changed. It holds the directory's lock, and [`crate::Wal::resume`] opens it.
pub struct Inspection {
    pub(crate) options: Options,
    /// This is `None` if the lock file would have to be created.
    pub(crate) lock: Option<DirLock>,
    pub(crate) log: Log,
    pub(crate) listing: Listing,
    pub(crate) tail: Option<Tail>,
    /// A newest segment that has lost even its header.
    pub(crate) blank_segment: Option<PathBuf>,
    pub(crate) mark: Option<EndMark>,
    /// Whether the files have lost durable data since the log was last open.
    pub(crate) is_cut: bool,
}

/// What is known about a log that has lost its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostEnd {
    /// The last entry that the log is known to have had. After a power failure, it may have had later ones.
    pub last_written: EntryId,
    /// The voters of the group before the loss. The list is empty if they are unknown.
    pub voters: Vec<u64>,
}

/// The newest segment that has a header.
pub(crate) struct Tail {
    pub id: u64,
    pub file: SegmentFile,
    pub end: End,
    pub size: u64,
    /// Whether frames of the interrupted batch follow the end.
    pub is_torn: bool,
}

/// How the frames of one segment ended.
pub(crate) struct End {
    pub at: u64,
    pub sealed: bool,
    /// Why nothing was read at `at`.
    why: &'static str,
    /// Start of the batch that the last readable frame belongs to.
    pub last_batch: u32,
}

impl Inspection {
    /// Reads every frame. It fails if the log is in use, is another member's, or is damaged before its end.
    pub fn read(options: Options) -> Result<Inspection, Error> {
        if !(4096..=SEGMENT_BYTES_MAX).contains(&options.segment_bytes) {
            return Err(Error::Misuse(format!("segments of {} bytes", options.segment_bytes)));
        }
        let mut inspection = Inspection {
            lock: DirLock::take_existing(&options.dir)?,
            log: Log::new(options.tail_bytes),
            listing: segment::list(&options.dir)?,
            tail: None,
            blank_segment: None,
            mark: EndMark::read(&options)?,
            is_cut: false,
            options,
        };
        inspection.read_segments()?;
        inspection.read_beyond_end()?;
        inspection.is_cut |= inspection.blank_segment.is_some() || inspection.ends_before_mark();
        // A lost end may have held the purge that explains where the log starts.
        if let Some(tail) = &inspection.tail
            && inspection.lost_end().is_none()
        {
            check_start(
                &inspection.log,
                &tail.file,
                inspection.listing.segments.first().copied(),
            )?;
        }
        Ok(inspection)
    }

    /// Returns what the files hold.
    pub fn state(&self) -> State {
        self.log.state()
    }

    /// Returns the number of readable segments.
    pub fn segments(&self) -> usize {
        self.log.segments.len()
    }

    /// Returns whether a crash has interrupted the last batch, which was therefore never acknowledged.
    pub fn is_torn(&self) -> bool {
        !self.is_cut && self.tail.as_ref().is_some_and(|tail| tail.is_torn)
    }

    /// Describes the loss if the log has lost its end, and [`crate::Wal::end_recovery`] has not been called since.
    pub fn lost_end(&self) -> Option<LostEnd> {
        let mark = self.mark.clone().unwrap_or_default();
        let last_written = if self.is_cut {
            mark.lost.max(mark.last).unwrap_or_default()
        } else {
            mark.lost?
        };
        Some(LostEnd {
            last_written,
            voters: mark.voters,
        })
    }

    fn read_segments(&mut self) -> Result<(), Error> {
        let directory = &self.options.dir;
        for &id in &self.listing.segments {
            if let Some(previous) = &self.tail {
                if id != previous.id + 1 {
                    return Err(Error::Damaged {
                        file: segment::segment_path(directory, previous.id + 1),
                        offset: 0,
                        what: "the segment is missing between two others".into(),
                    });
                }
                if !previous.end.sealed {
                    return Err(previous.damaged("a later segment exists"));
                }
            }
            let path = segment::segment_path(directory, id);
            if self.listing.segments.last() == Some(&id) && segment::is_blank(&path)? {
                self.blank_segment = Some(path);
                break;
            }
            let (file, header) = open_segment(&self.options, id)?;
            match self.tail {
                None => restore_header(&mut self.log, &header),
                Some(_) => check_header(&self.log, &file, &header)?,
            }
            let mut max_index = None;
            let end = replay(&mut self.log, &file, id, &mut max_index)?;
            self.log.segments.insert(
                id,
                SegmentInfo {
                    file: file.clone(),
                    max_index,
                },
            );
            let size = Scanner::new(&file)?.size();
            self.tail = Some(Tail {
                id,
                file,
                end,
                size,
                is_torn: false,
            });
        }
        Ok(())
    }

    /// Examines what follows the last readable frame.
    fn read_beyond_end(&mut self) -> Result<(), Error> {
        let Some(tail) = self.tail.as_mut().filter(|tail| !tail.end.sealed) else {
            return Ok(());
        };
        let mut scanner = Scanner::new(&tail.file)?;
        match scanner.latest_batch_from(tail.end.at)? {
            // A batch that began after the unreadable place was written only because that place was durable.
            Some((offset, batch)) if u64::from(batch) > tail.end.at => {
                return Err(tail.damaged(&format!("a frame of a later batch follows at offset {offset}")));
            }
            remains => tail.is_torn = remains.is_some(),
        }
        // A segment gets its full size before its name, so no crash ends a file inside a frame. This finds a cut even
        // if the end mark is behind or missing.
        let header = frame::decode_header(tail.file.salt, scanner.bytes(tail.end.at, FRAME_HEADER_BYTES)?);
        let frame_bytes = frame::frame_bytes(header.map_or(0, |header| header.len as usize));
        self.is_cut = tail.size < self.options.segment_bytes && tail.end.at + frame_bytes as u64 > tail.size;
        Ok(())
    }

    fn ends_before_mark(&self) -> bool {
        let Some(mark) = &self.mark else {
            return false;
        };
        let position = mark.position;
        let end = self.tail.as_ref().map_or((0, 0), |tail| (tail.id, tail.end.at));
        match self.log.segments.get(&position.segment) {
            Some(segment) if segment.file.salt == position.salt => end < (position.segment, position.offset),
            None if end.0 < position.segment => true,
            // The marked segment was purged or replaced while nothing updated the mark.
            _ => self.log.state().last < mark.last,
        }
    }
}

impl Tail {
    fn damaged(&self, evidence: &str) -> Error {
        Error::Damaged {
            file: self.file.path.to_path_buf(),
            offset: self.end.at,
            what: format!("{}, and {evidence}", self.end.why),
        }
    }
}

pub(crate) fn open_segment(options: &Options, id: u64) -> Result<(SegmentFile, SegmentHeader), Error> {
    let path = segment::segment_path(&options.dir, id);
    let context = || format!("open segment {}", path.display());
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(&path)
        .map_err(|e| Error::io(context(), e))?;
    let mut bytes = [0u8; SEGMENT_HEADER_BYTES];
    let damaged = |what: &str| Error::Damaged {
        file: path.clone(),
        offset: 0,
        what: what.into(),
    };
    match file.read_exact_at(&mut bytes, 0) {
        Ok(()) => {}
        Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => {
            return Err(damaged("the file is shorter than its header"));
        }
        Err(e) => return Err(Error::io(context(), e)),
    }
    let header = SegmentHeader::decode(&path, &bytes)?;
    if header.id != id {
        return Err(damaged("the header names another segment than the file does"));
    }
    if (header.cluster_id, header.node_id) != (options.cluster_id, options.node_id) {
        return Err(Error::Foreign {
            file: path,
            cluster: options.cluster_id,
            node: options.node_id,
            found_cluster: header.cluster_id,
            found_node: header.node_id,
        });
    }
    Ok((
        SegmentFile {
            file: Arc::new(file),
            path: path.into(),
            salt: header.salt,
        },
        header,
    ))
}

fn restore_header(log: &mut Log, header: &SegmentHeader) {
    log.set_purged(header.purged);
    if let Some(vote) = header.vote {
        log.set_vote(vote);
    }
}

/// A segment's header repeats what its predecessors say; if it does not, one of them is not what it was.
fn check_header(log: &Log, file: &SegmentFile, header: &SegmentHeader) -> Result<(), Error> {
    let state = log.state();
    if state.vote == header.vote && state.purged == header.purged {
        return Ok(());
    }
    let what = format!(
        "the header's vote and purge point ({:?}, {:?}) are not those of the segments before ({:?}, {:?})",
        header.vote, header.purged, state.vote, state.purged
    );
    Err(Error::Damaged {
        file: file.path.to_path_buf(),
        offset: 0,
        what,
    })
}

fn replay(log: &mut Log, file: &SegmentFile, id: u64, max_index: &mut Option<u64>) -> Result<End, Error> {
    let mut scanner = Scanner::new(file)?;
    let mut at = SEGMENT_HEADER_BYTES as u64;
    let mut last_batch = SEGMENT_HEADER_BYTES as u32;
    loop {
        let header = match scanner.frame_at(at)? {
            Found::Frame(h) => h,
            Found::Nothing(why) => {
                return Ok(End {
                    at,
                    sealed: false,
                    why,
                    last_batch,
                });
            }
        };
        // Batches never go backwards: a frame that says otherwise was left by a write that did not complete.
        if header.batch < last_batch {
            return Ok(End {
                at,
                sealed: false,
                why: "the frame belongs to an earlier batch",
                last_batch,
            });
        }
        last_batch = header.batch;
        let offset = at;
        at += frame::frame_bytes(header.len as usize) as u64;
        if header.kind == Kind::Seal {
            return Ok(End {
                at,
                sealed: true,
                why: "",
                last_batch,
            });
        }
        apply(log, header, id, offset, max_index).map_err(|e| Error::Damaged {
            file: file.path.to_path_buf(),
            offset,
            what: format!("the frame does not follow from those before it ({e})"),
        })?;
    }
}

fn apply(log: &mut Log, h: Header, segment: u64, offset: u64, max_index: &mut Option<u64>) -> Result<(), Error> {
    let id = EntryId {
        term: h.term,
        index: h.index,
    };
    match h.kind {
        Kind::Entry => {
            log.check_replayed(id.index)?;
            log.push(
                id,
                Slot {
                    segment: segment as u32,
                    offset: offset as u32,
                },
            );
            *max_index = (*max_index).max(Some(id.index));
        }
        Kind::Vote => log.set_vote(Vote {
            term: h.term,
            node: h.index,
            committed: h.tag & 1 != 0,
        }),
        Kind::Truncate => log.truncate_after((h.tag & 1 == 0).then_some(id))?,
        Kind::Purge => log.purge(id),
        Kind::Mark if h.tag & COMMITTED != 0 => {
            log.set_committed(id);
        }
        Kind::Seal | Kind::Mark => {}
    }
    Ok(())
}

/// Segments go only below the purge point, so the log must start right after it: else files were lost at its start.
fn check_start(log: &Log, file: &SegmentFile, first_segment: Option<u64>) -> Result<(), Error> {
    let state = log.state();
    let whole = match (state.purged, state.first) {
        (Some(purged), Some(first)) => first == purged.index + 1,
        (Some(_), None) => true,
        (None, _) => first_segment == Some(1),
    };
    if whole {
        return Ok(());
    }
    let what = format!(
        "the log starts at {:?} though it is purged up to {:?}: older segments are missing",
        state.first, state.purged
    );
    Err(Error::Damaged {
        file: file.path.to_path_buf(),
        offset: 0,
        what,
    })
}
