//! The encoded batches of a broadcast.
//!
//! Invariant: to a member, the objects at `head` and those at `scanned` are the same.

use crate::cacher::history::AGE_MAX;
use crate::cacher::objects::Objects;
use bytes::Bytes;
use keelson_storage::Revision;
use std::collections::{HashMap, VecDeque};
use std::time::Instant;

/// The memory of a log's batches, and again of its entrances.
const BYTES_MAX: usize = 4 << 20;
const STRETCH_BYTES_MAX: usize = 8 << 10;

/// Frames, and the position in the log that they lead to.
#[derive(Clone)]
pub(super) struct Link {
    pub frames: Bytes,
    pub to: Revision,
    made: Instant,
}

impl Link {
    pub fn new(frames: Bytes, to: Revision) -> Link {
        Link {
            frames,
            to,
            made: Instant::now(),
        }
    }

    fn size_bytes(&self) -> usize {
        size_of::<Link>() + self.frames.len()
    }
}

pub(super) struct Log {
    /// Each begins at the revision where the one before it ends.
    links: VecDeque<(Revision, Link)>,
    bytes: usize,
    /// Where the last link ends.
    head: Revision,
    /// The cache's changes up to here have been looked at.
    scanned: Revision,
    /// As they were at `scanned`.
    pub objects: Objects,
}

impl Log {
    pub fn new(objects: Objects, revision: Revision) -> Log {
        Log {
            links: VecDeque::new(),
            bytes: 0,
            head: revision,
            scanned: revision,
            objects,
        }
    }

    /// `head` and `scanned`.
    pub fn position(&self) -> (Revision, Revision) {
        (self.head, self.scanned)
    }

    /// `frames` must be there if members would see a difference.
    pub fn advance(&mut self, objects: Objects, revision: Revision, frames: Option<Bytes>) {
        (self.objects, self.scanned) = (objects, revision);
        while let Some((_, first)) = self.links.front()
            && (self.bytes > BYTES_MAX || first.made.elapsed() > AGE_MAX)
        {
            self.bytes -= first.size_bytes();
            self.links.pop_front();
        }
        if let Some(link) = frames.map(|frames| Link::new(frames, revision)) {
            self.bytes += link.size_bytes();
            self.links
                .push_back((std::mem::replace(&mut self.head, revision), link));
        }
    }

    /// The link that begins at `position`.
    pub fn link(&self, position: Revision) -> Option<&Link> {
        let at = self.links.binary_search_by_key(&position, |(from, _)| *from).ok()?;
        self.links.get(at).map(|(_, link)| link)
    }

    /// The links from `position` on as one, while they are small. A connection keeps room for as many frames as it ever queued.
    pub fn stretch(&self, position: Revision) -> Option<Link> {
        let mut stretch = self.link(position)?.clone();
        while let Some(next) = self
            .link(stretch.to)
            .filter(|next| stretch.frames.len() + next.frames.len() <= STRETCH_BYTES_MAX)
        {
            stretch = Link::new([&stretch.frames[..], &next.frames].concat().into(), next.to);
        }
        Some(stretch)
    }

    /// Whether a member at `position` can follow the log.
    pub fn has(&self, position: Revision) -> bool {
        position == self.head || self.link(position).is_some()
    }
}

/// Links into the log from revisions that it does not have. The one from `None` is a list of all objects.
#[derive(Default)]
pub(super) struct Entrances(pub HashMap<Option<Revision>, Link>);

impl Entrances {
    /// Drops those that lead nowhere. Old ones go too: the way on from them is long.
    pub fn trim(&mut self, log: &Log) {
        let mut bytes = 0;
        self.0.retain(|from, link| {
            bytes += from.map_or(0, |_| link.size_bytes());
            (from.is_none() || bytes <= BYTES_MAX) && log.has(link.to) && link.made.elapsed() < AGE_MAX / 8
        });
    }
}
