//! Reads one segment from its start, frame by frame, through a window of bounded size.
use crate::{
    Error,
    frame::{self, FRAME_ALIGN, FRAME_HEADER_BYTES, Header},
    segment::SegmentFile,
};
use rustix::fs::SeekFrom;
use std::os::unix::fs::FileExt;

/// Bytes read at once; longer frames enlarge the window for as long as they need it.
const WINDOW_BYTES: usize = 1 << 20;

pub(crate) struct Scanner<'a> {
    segment: &'a SegmentFile,
    size: u64,
    window: Vec<u8>,
    window_at: u64,
    #[cfg(test)]
    seek_count: usize,
}

/// What stands at an offset.
pub(crate) enum Found {
    Frame(Header),
    /// Nothing readable, and why.
    Nothing(&'static str),
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(segment: &'a SegmentFile) -> Result<Self, Error> {
        let size = segment
            .file
            .metadata()
            .map_err(|e| Error::io(format!("read the size of {}", segment.path.display()), e))?
            .len();
        Ok(Scanner {
            segment,
            size,
            window: Vec::new(),
            window_at: 0,
            #[cfg(test)]
            seek_count: 0,
        })
    }

    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Returns whether the window has `len` bytes at `at`.
    fn holds(&self, at: u64, len: usize) -> bool {
        at >= self.window_at && at + len as u64 <= self.window_at + self.window.len() as u64
    }

    /// `len` bytes at `at`, or fewer where the file ends.
    pub(crate) fn bytes(&mut self, at: u64, len: usize) -> Result<&[u8], Error> {
        let len = len.min(self.size.saturating_sub(at) as usize);
        if !self.holds(at, len) {
            let want = len.max(WINDOW_BYTES).min(self.size.saturating_sub(at) as usize);
            self.window.resize(want, 0);
            self.window_at = at;
            self.segment
                .file
                .read_exact_at(&mut self.window, at)
                .map_err(|e| Error::io(format!("read {} at {at}", self.segment.path.display()), e))?;
        }
        let start = (at - self.window_at) as usize;
        Ok(&self.window[start..start + len])
    }

    /// Returns all that the window has from `at` on. That is at least a frame's header, unless the file ends before.
    fn rest_of_window(&mut self, at: u64) -> Result<&[u8], Error> {
        self.bytes(at, FRAME_HEADER_BYTES)?;
        Ok(&self.window[(at - self.window_at) as usize..])
    }

    pub(crate) fn frame_at(&mut self, at: u64) -> Result<Found, Error> {
        let salt = self.segment.salt;
        let header = match frame::decode_header(salt, self.bytes(at, FRAME_HEADER_BYTES)?) {
            Ok(h) => h,
            Err(why) => return Ok(Found::Nothing(why)),
        };
        if u64::from(header.batch) > at {
            return Ok(Found::Nothing("the frame names a batch after itself"));
        }
        let bytes = self.bytes(at, frame::frame_bytes(header.len as usize))?;
        if !frame::payload_is_intact(salt, &header, bytes) {
            return Ok(Found::Nothing("the frame's checksum is wrong"));
        }
        Ok(Found::Frame(header))
    }

    /// The next offset from `at` on where a frame could start. What was never written is skipped without being read:
    /// that is most of a fresh segment.
    fn next_candidate(&mut self, mut at: u64) -> Result<Option<u64>, Error> {
        const TYPE_AT: usize = 8;
        loop {
            // A recycled segment is full of false candidates, and must not cost a system call for each.
            if !self.holds(at, FRAME_HEADER_BYTES) {
                #[cfg(test)]
                {
                    self.seek_count += 1;
                }
                match rustix::fs::seek(&self.segment.file, SeekFrom::Data(at)) {
                    Ok(data) => at = data.max(at).next_multiple_of(FRAME_ALIGN as u64),
                    Err(rustix::io::Errno::NXIO) => return Ok(None),
                    // Not every file system knows; then it is read.
                    Err(_) => {}
                }
            }
            if at + FRAME_HEADER_BYTES as u64 > self.size {
                return Ok(None);
            }
            let bytes = self.rest_of_window(at)?;
            let steps = bytes.len().saturating_sub(TYPE_AT);
            let found = bytes
                .iter()
                .skip(TYPE_AT)
                .step_by(FRAME_ALIGN)
                .position(|kind| frame::is_kind(*kind));
            match found {
                Some(n) => return Ok(Some(at + (n * FRAME_ALIGN) as u64)),
                None => at += (steps.next_multiple_of(FRAME_ALIGN)).max(FRAME_ALIGN) as u64,
            }
        }
    }

    /// Returns the offset of the first readable frame from `at` on.
    pub(crate) fn next_frame_from(&mut self, mut at: u64) -> Result<Option<u64>, Error> {
        while let Some(candidate) = self.next_candidate(at)? {
            if let Found::Frame(_) = self.frame_at(candidate)? {
                return Ok(Some(candidate));
            }
            at = candidate + FRAME_ALIGN as u64;
        }
        Ok(None)
    }

    /// Looks for a frame of this segment anywhere from `from` on; returns its offset and its batch's, the one of
    /// the latest batch if there are several.
    pub(crate) fn latest_batch_from(&mut self, from: u64) -> Result<Option<(u64, u32)>, Error> {
        let mut at = from;
        let mut latest: Option<(u64, u32)> = None;
        while at + FRAME_HEADER_BYTES as u64 <= self.size {
            let Some(candidate) = self.next_candidate(at)? else {
                break;
            };
            at = candidate;
            match self.frame_at(at)? {
                Found::Frame(h) => {
                    if latest.is_none_or(|(_, batch)| h.batch > batch) {
                        latest = Some((at, h.batch));
                    }
                    at += frame::frame_bytes(h.len as usize) as u64;
                }
                Found::Nothing(_) => at += FRAME_ALIGN as u64,
            }
        }
        Ok(latest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::{FrameMeta, Kind};
    use std::sync::Arc;

    const SALT: u32 = 7;

    fn mark(salt: u32) -> Vec<u8> {
        let meta = FrameMeta {
            kind: Kind::Mark,
            tag: 0,
            batch: 0,
            term: 1,
            index: 1,
        };
        let mut bytes = Vec::new();
        frame::encode(&mut bytes, salt, meta, &[]);
        bytes
    }

    #[test]
    fn a_frame_is_found_around_the_end_of_a_window_with_a_few_system_calls() {
        let recycled = mark(SALT + 2).repeat(2 * WINDOW_BYTES / FRAME_HEADER_BYTES);
        let offsets = (WINDOW_BYTES - 2 * FRAME_HEADER_BYTES..=WINDOW_BYTES + FRAME_HEADER_BYTES).step_by(FRAME_ALIGN);
        for offset in offsets {
            for background in [&recycled[..], &[]] {
                let file = tempfile::tempfile().unwrap();
                file.set_len(recycled.len() as u64).unwrap();
                file.write_all_at(background, 0).unwrap();
                file.write_all_at(&mark(SALT), offset as u64).unwrap();
                let segment = SegmentFile {
                    file: Arc::new(file),
                    path: std::path::Path::new("segment").into(),
                    salt: SALT,
                };
                let mut scanner = Scanner::new(&segment).unwrap();
                assert_eq!(scanner.next_frame_from(0).unwrap(), Some(offset as u64));
                assert_eq!(scanner.next_frame_from((offset + FRAME_ALIGN) as u64).unwrap(), None);
                assert!(scanner.seek_count < 10, "{}", scanner.seek_count);
            }
        }
    }
}
