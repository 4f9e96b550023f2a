//! Prepares an inspected log for writing. This is the first step of a start that changes files.

use crate::end_mark::{EndMarkWriter, Position};
use crate::frame::{self, FrameMeta, Kind};
use crate::inspect::Inspection;
use crate::log::{Log, SegmentInfo};
use crate::replay::{Replay, Tail};
use crate::segment::{self, Active, DirLock, SegmentHeader};
use crate::{Error, Options, make_dir};
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

/// The open files of a log.
pub(crate) struct Resumed {
    pub options: Options,
    pub lock: DirLock,
    pub log: Log,
    pub active: Active,
    pub spares: VecDeque<PathBuf>,
    pub end_mark: EndMarkWriter,
    pub damaged_segments: BTreeMap<u64, String>,
}

/// Ends a torn or cut segment, opens a segment for writing, and brings the end mark up to date.
pub(crate) fn resume(inspection: Inspection) -> Result<Resumed, Error> {
    let lost_end = inspection.lost_end();
    let Inspection {
        options,
        lock,
        listing,
        mark,
        replay,
    } = inspection;
    let Replay {
        mut log,
        tail,
        is_cut,
        damaged_segments,
        ..
    } = replay;
    let directory = &options.dir;
    make_dir(directory).map_err(|error| Error::io(format!("create {}", directory.display()), error))?;
    let lock = lock.map_or_else(|| DirLock::take(directory), Ok)?;

    let state = log.state();
    let mut mark = mark.unwrap_or_default();
    mark.last = state.last;
    mark.lost = lost_end.map(|lost| lost.last_written);
    let is_whole = mark.lost.is_none() && damaged_segments.is_empty();
    let recency = |vote: crate::Vote| (vote.term, vote.committed);
    if is_whole || state.vote.map(recency) >= mark.vote.map(recency) {
        mark.vote = state.vote;
    }
    let mut end_mark = EndMarkWriter::open(&options, mark)?;
    if is_cut {
        // The loss must be on record before the files stop showing it.
        end_mark.write(Position::default())?;
    }
    for id in listing
        .segments
        .iter()
        .rev()
        .filter(|id| !log.segments.contains_key(id))
    {
        segment::set_aside(&segment::segment_path(directory, *id))?;
        segment::sync_dir(directory)?;
    }
    listing.unfinished.iter().try_for_each(|path| segment::remove(path))?;

    let mut spares = VecDeque::from(listing.spares);
    let next_id = tail.as_ref().map_or(1, |tail| tail.id + 1);
    let continued = match tail {
        Some(tail) => continue_or_seal(&options, tail, is_cut)?,
        None => None,
    };
    let header = SegmentHeader {
        id: next_id,
        salt: 0,
        cluster_id: options.cluster_id,
        node_id: options.node_id,
        vote: state.vote,
        purged: state.purged,
    };
    let active = match continued {
        Some(active) => active,
        None => segment::create(
            directory,
            &*options.disk,
            header,
            options.segment_bytes,
            spares.pop_front(),
        )?,
    };
    log.segments.entry(active.id).or_insert_with(|| SegmentInfo {
        file: active.file.clone(),
        max_index: None,
    });
    end_mark.write(active.position())?;
    Ok(Resumed {
        options,
        lock,
        log,
        active,
        spares,
        end_mark,
        damaged_segments,
    })
}

/// Returns the newest segment if the log can continue in it. Otherwise the segment is sealed when this returns.
fn continue_or_seal(options: &Options, tail: Tail, is_cut: bool) -> Result<Option<Active>, Error> {
    let Tail {
        id,
        file,
        end,
        size,
        last_batch,
        is_sealed,
        is_torn,
    } = tail;
    let failed = |error| Error::io(format!("write {}", file.path.display()), error);
    // What a killed process has written may be only in the page cache.
    options.disk.sync(&file.file).map_err(failed)?;
    if is_sealed {
        return Ok(None);
    }
    if is_cut {
        std::fs::copy(&file.path, segment::unused_aside_path(&file.path)).map_err(failed)?;
    } else if is_torn {
        tracing::warn!(file = %file.path.display(), offset = end, "torn batch at the end of the log: cut");
    } else {
        return Ok(Some(Active {
            id,
            file,
            at: end,
            capacity: size,
            prewritten: end,
        }));
    }
    if size < options.segment_bytes {
        file.file.set_len(options.segment_bytes).map_err(failed)?;
    }
    // Without a seal, a later frame could lead into the remains of the unreadable batch.
    let meta = FrameMeta {
        kind: Kind::Seal,
        tag: 0,
        batch: last_batch.max(end as u32),
        term: 0,
        index: 0,
    };
    let mut seal = Vec::new();
    frame::encode(&mut seal, file.salt, meta, &[]);
    options.disk.write_at(&file.file, &seal, end).map_err(failed)?;
    options.disk.sync(&file.file).map_err(failed)?;
    Ok(None)
}
