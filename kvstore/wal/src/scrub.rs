//! Verifies the segments of an open log, so that damage is found before a start depends on them.

use crate::frame::{self, Kind};
use crate::scan::{Found, Scanner};
use crate::segment::{self, SEGMENT_HEADER_BYTES};
use crate::{Error, Options, Wal, inspect};
use rustix::fs::{Advice, fadvise};
use std::num::NonZeroU64;
use std::ops::ControlFlow;

impl Wal {
    /// Reads every durable frame from the disk, and records what is damaged for [`Wal::damage`].
    ///
    /// `pace` gets the size of each frame, and may sleep or end the scrub. An error means that a file could not be read
    /// for another reason than damage.
    pub fn scrub(&self, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), Error> {
        let inner = self.shared.lock();
        let durable = inner.durable_position;
        let ids: Vec<u64> = inner
            .log
            .segments
            .range(..=durable.segment)
            .map(|(id, _)| *id)
            .collect();
        drop(inner);
        for id in ids {
            let end = (id == durable.segment).then_some(durable.offset);
            let verified = verify_segment(&self.options, id, end, pace);
            let mut inner = self.shared.lock();
            match verified {
                Ok(ControlFlow::Break(())) => break,
                Ok(ControlFlow::Continue(())) => {}
                // The segment was purged meanwhile, and its file may have been reused.
                Err(_) if !inner.log.segments.contains_key(&id) => {}
                Err(error @ Error::Io { .. }) => return Err(error),
                Err(error) => drop(inner.damaged_segments.insert(id, error.without_remedy())),
            }
        }
        Ok(())
    }

    /// Describes the oldest damaged segment that a start, a read or a scrub has found, until that segment is purged.
    pub fn damage(&self) -> Option<String> {
        self.shared.lock().damaged_segments.values().next().cloned()
    }
}

/// Verifies a segment up to the offset `end`, or else up to its seal.
fn verify_segment(
    options: &Options,
    id: u64,
    end: Option<u64>,
    pace: &mut dyn FnMut(usize) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, Error> {
    let path = segment::segment_path(&options.dir, id);
    let damaged = |offset, what: &str| Error::Damaged {
        file: path.clone(),
        offset,
        what: what.to_owned(),
    };
    // The writer's descriptor would still read a deleted file, so the segment is opened by its name.
    if path.try_exists().is_ok_and(|exists| !exists) {
        return Err(damaged(0, "the file is missing"));
    }
    let (file, _) = inspect::open_segment(options, id)?;
    // The page cache would hide damage on the disk. A file system without this advice is read as it is.
    let _ = fadvise(&file.file, 0, end.and_then(NonZeroU64::new), Advice::DontNeed);
    // The header was read from the cache, too.
    let (file, _) = inspect::open_segment(options, id)?;
    let mut scanner = Scanner::new(&file)?;
    let mut offset = SEGMENT_HEADER_BYTES as u64;
    while end.is_none_or(|end| offset < end) {
        let bytes = match scanner.frame_at(offset) {
            Ok(Found::Frame(header)) if header.kind == Kind::Seal => break,
            Ok(Found::Frame(header)) => frame::frame_bytes(header.len as usize),
            Ok(Found::Nothing(why)) => return Err(damaged(offset, why)),
            Err(error) => return Err(damaged(offset, &error.to_string())),
        };
        offset += bytes as u64;
        if pace(bytes).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}
