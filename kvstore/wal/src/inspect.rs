//! Reads a whole log without changing a file, and tells a crash from a lost end and from damage.

use crate::end_mark::EndMark;
use crate::replay::Replay;
use crate::segment::{self, DirLock, Listing, SEGMENT_BYTES_MAX, SEGMENT_HEADER_BYTES, SegmentFile, SegmentHeader};
use crate::{EntryId, Error, Options, State};
use std::{fs::OpenOptions, os::unix::fs::FileExt, sync::Arc};

/// A log that has been read and not changed. It holds the directory's lock, and [`crate::Wal::resume`] opens it.
pub struct Inspection {
    pub(crate) options: Options,
    /// This is `None` if the lock file would have to be created.
    pub(crate) lock: Option<DirLock>,
    pub(crate) listing: Listing,
    pub(crate) mark: Option<EndMark>,
    pub(crate) replay: Replay,
}

/// What is known about a log that has lost its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostEnd {
    /// The last entry that the log is known to have had. After a power failure, it may have had later ones.
    pub last_written: EntryId,
    /// The voters of the group before the loss. The list is empty if they are unknown.
    pub voters: Vec<u64>,
}

impl Inspection {
    /// Reads every frame. It fails if the log is in use or is another member's, or if a vote may have been lost.
    pub fn read(options: Options) -> Result<Inspection, Error> {
        Inspection::read_after_locking(options, || {})
    }

    /// Does what [`Inspection::read`] does, and calls `on_locked` as soon as other processes are kept out.
    pub fn read_after_locking(options: Options, on_locked: impl FnOnce()) -> Result<Inspection, Error> {
        if !(4096..=SEGMENT_BYTES_MAX).contains(&options.segment_bytes) {
            return Err(Error::Misuse(format!("segments of {} bytes", options.segment_bytes)));
        }
        let lock = DirLock::take_existing(&options.dir)?;
        on_locked();
        let listing = segment::list(&options.dir)?;
        let mark = EndMark::read(&options)?;
        let replay = Replay::read(&options, &listing.segments, mark.as_ref(), 0)?;
        Ok(Inspection {
            options,
            lock,
            listing,
            mark,
            replay,
        })
    }

    /// Reads a damaged log again, given that the entries up to `applied_index` are not needed.
    pub fn skip_applied_damage(&mut self, applied_index: u64) -> Result<(), Error> {
        if self.replay.is_cut && self.replay.first_damage.is_some() {
            self.replay = Replay::read(&self.options, &self.listing.segments, self.mark.as_ref(), applied_index)?;
        }
        Ok(())
    }

    /// Returns what the files hold.
    pub fn state(&self) -> State {
        self.replay.log.state()
    }

    /// Returns the number of readable segments.
    pub fn segments(&self) -> usize {
        self.replay.log.segments.len()
    }

    /// Returns whether a crash has interrupted the last batch, which was therefore never acknowledged.
    pub fn is_torn(&self) -> bool {
        !self.replay.is_cut && self.replay.tail.as_ref().is_some_and(|tail| tail.is_torn)
    }

    /// Describes the first damage before the end of the log.
    pub fn damage(&self) -> Option<String> {
        self.replay.first_damage.as_ref().map(Error::without_remedy)
    }

    /// Returns the first damaged entry after `index`.
    pub fn first_damaged_entry_after(&self, index: u64) -> Option<u64> {
        self.replay.log.first_missing_after(index)
    }

    /// Returns the last entry that is no longer in the log, and that the state must therefore hold.
    pub fn required_state_index(&self) -> u64 {
        let state = self.state();
        match state.first {
            Some(first) => first.saturating_sub(1),
            None => state.purged.unwrap_or_default().index.max(self.replay.skipped_up_to),
        }
    }

    /// Returns the voters that the end mark records.
    pub fn voters(&self) -> &[u64] {
        self.mark.as_ref().map_or(&[], |mark| &mark.voters)
    }

    /// Returns whether the log should have an end mark, and has none that can be read.
    pub fn lacks_end_mark(&self) -> bool {
        self.options.end_mark.is_some() && self.mark.is_none()
    }

    /// Makes a log without an end mark count as having lost its end, in a group with these voters.
    pub fn assume_lost_end(&mut self, voters: Vec<u64>) {
        self.mark = Some(EndMark {
            lost: Some(self.state().last.unwrap_or_default()),
            voters,
            ..EndMark::default()
        });
    }

    /// Describes the loss if the log has lost its end, and [`crate::Wal::end_recovery`] has not been called since.
    pub fn lost_end(&self) -> Option<LostEnd> {
        let mark = self.mark.clone().unwrap_or_default();
        let last_written = if self.replay.is_cut {
            mark.lost.max(mark.last).unwrap_or_default()
        } else {
            mark.lost?
        };
        Some(LostEnd {
            last_written,
            voters: mark.voters,
        })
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
    // Readers ask for large pieces themselves, and readahead would make large folios: see `zero_page_by_page`.
    let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::Random);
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
