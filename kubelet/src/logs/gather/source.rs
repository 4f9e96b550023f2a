//! One log file in a merge.

use crate::logs::archive::logs_in;
use crate::logs::{file_name, line};
use jiff::Timestamp;
use keelson_reports::logs::{Filter, LINE_BYTES_MAX, Line};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The container, and the time of the file's first line.
pub type FileId = (String, Timestamp);

/// Runtimes cut their records far below this.
const RECORD_BYTES_MAX: u64 = 1 << 20;

/// `None` until the file has a line.
pub fn open(path: &Path) -> Option<(FileId, BufReader<File>)> {
    let (mut reader, mut raw) = (BufReader::new(File::open(path).ok()?), Vec::new());
    reader
        .by_ref()
        .take(RECORD_BYTES_MAX)
        .read_until(b'\n', &mut raw)
        .ok()?;
    Some((
        (file_name(path.parent()?).into(), line::parse(&raw)?.time.parse().ok()?),
        reader,
    ))
}

pub struct Source {
    pub pod_dir: String,
    pod: String,
    pub id: FileId,
    path: PathBuf,
    reader: Option<BufReader<File>>,
    /// Always between two lines of the container.
    pub offset: u64,
    /// Its length when it was found. A container may write faster than it is read.
    end: u64,
}

impl Source {
    pub fn new(pod_dir: &str, pod: &str, id: FileId, path: PathBuf, unread: Range<u64>) -> Source {
        Source {
            pod_dir: pod_dir.into(),
            pod: pod.into(),
            id,
            path,
            reader: None,
            offset: unread.start,
            end: unread.end,
        }
    }

    /// The next line that `filter` takes. After the last one, or when `is_wanted` fails, the file is closed.
    pub fn next(&mut self, roots: &[PathBuf], filter: &Filter, is_wanted: &dyn Fn() -> bool) -> Option<Line> {
        let mut reader = self.reader.take().or_else(|| self.reopen(roots))?;
        let (mut raw, mut content) = (Vec::new(), Vec::new());
        while is_wanted() {
            let (time, is_stderr) = self.read_line(&mut reader, &mut raw, &mut content, filter.query.follow)?;
            let message = String::from_utf8_lossy(&content);
            if filter.takes(time, &message) {
                self.reader = Some(reader);
                let stream = if is_stderr { "stderr" } else { "stdout" };
                return Some(Line {
                    time,
                    pod: self.pod.clone(),
                    uid: self.pod_dir.rsplit('_').next().unwrap_or_default().into(),
                    container: self.id.0.clone(),
                    node: String::new(),
                    stream: stream.into(),
                    message: message.into(),
                });
            }
        }
        None
    }

    /// It may have been rotated or archived since it was found.
    fn reopen(&self, roots: &[PathBuf]) -> Option<BufReader<File>> {
        let others = roots
            .iter()
            .flat_map(|root| logs_in(root.join(&self.pod_dir)))
            .map(|(path, _)| path);
        let mut opened = std::iter::once(self.path.clone())
            .chain(others)
            .filter_map(|path| open(&path));
        let (_, mut reader) = opened.find(|(id, _)| *id == self.id)?;
        reader.seek(SeekFrom::Start(self.offset)).ok().map(|_| reader)
    }

    /// Joins the records of one line into `content`. With `awaits_rest`, an unfinished line is left for the next time.
    fn read_line(
        &mut self,
        reader: &mut BufReader<File>,
        raw: &mut Vec<u8>,
        content: &mut Vec<u8>,
        awaits_rest: bool,
    ) -> Option<(Timestamp, bool)> {
        let (mut first, mut at) = (None, self.offset);
        content.clear();
        loop {
            raw.clear();
            let room = self.end.saturating_sub(at).min(RECORD_BYTES_MAX);
            let read = reader.by_ref().take(room).read_until(b'\n', raw).ok()? as u64;
            if raw.pop() != Some(b'\n') && read < RECORD_BYTES_MAX {
                first = first.filter(|_| !awaits_rest);
                break;
            }
            let record = line::parse(raw);
            if record
                .as_ref()
                .zip(first)
                .is_some_and(|(record, (_, is_stderr))| record.stderr != is_stderr)
            {
                reader.seek_relative(-(read as i64)).ok()?;
                break;
            }
            at += read;
            let Some(record) = record else { continue };
            first.get_or_insert_with(|| (record.time.parse().unwrap_or(self.id.1), record.stderr));
            content.extend_from_slice(&record.content[..record.content.len().min(LINE_BYTES_MAX)]);
            if !record.partial || content.len() >= LINE_BYTES_MAX {
                break;
            }
        }
        first.inspect(|_| self.offset = at)
    }
}
