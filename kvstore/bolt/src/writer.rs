//! Builds a file from its first page to its last; the meta pages, which make it valid, come at the end.

use crate::meta::Meta;
use crate::page::{KIND_FREELIST, put_header};
use crate::tree::{Root, Tree};
use crate::{Error, PAGE_BYTES};
use std::fs::File;
use std::io::{BufWriter, Seek, SeekFrom, Write};

/// Bytes collected before they are written.
const BUFFER_BYTES: usize = 256 << 10;
/// Page numbers below this one are the meta pages'.
const FIRST_PAGE: u64 = 2;
/// bbolt counts transactions; the second meta page is the one before.
const TXID: u64 = 2;

/// A file under construction. Pages go out in the order in which trees fill them; several trees may grow by turns.
pub struct Writer<W: ?Sized = dyn Write> {
    next: u64,
    out: W,
}

/// What is known of a file only at its end. It depends on the lengths of the rows alone.
#[derive(Debug, PartialEq, Eq)]
pub struct Layout {
    meta_pages: Vec<u8>,
    /// Of the whole file.
    pub bytes: u64,
}

fn write_error(e: std::io::Error) -> Error {
    Error::io("write the file", e)
}

impl Writer<BufWriter<File>> {
    /// Begins in an empty file.
    pub fn create(file: File) -> Result<Self, Error> {
        Writer::stream(BufWriter::with_capacity(BUFFER_BYTES, file), None)
    }

    /// Writes a bucket of buckets as the root, the freelist and the meta pages. The file is whole then, but not synced.
    pub fn finish(self, buckets: Vec<(Vec<u8>, Root)>) -> Result<File, Error> {
        let (out, layout) = self.end(buckets)?;
        let mut file = out.into_inner().map_err(|e| write_error(e.into_error()))?;
        file.seek(SeekFrom::Start(0)).map_err(write_error)?;
        file.write_all(&layout.meta_pages).map_err(write_error)?;
        Ok(file)
    }
}

impl<W: Write + ?Sized> Writer<W> {
    /// The number that the next page gets.
    pub(crate) fn next_page(&self) -> u64 {
        self.next
    }

    /// Writes a run that was built for [`Writer::next_page`], and pads it to whole pages.
    pub(crate) fn write_run(&mut self, parts: &[&[u8]]) -> Result<(), Error> {
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        let padding = [0; PAGE_BYTES]
            .get(..bytes.next_multiple_of(PAGE_BYTES) - bytes)
            .unwrap_or_default();
        parts
            .iter()
            .chain([&padding])
            .try_for_each(|part| self.out.write_all(part))
            .map_err(write_error)?;
        self.next += bytes.div_ceil(PAGE_BYTES) as u64;
        Ok(())
    }

    /// Bytes written so far.
    pub fn bytes(&self) -> u64 {
        self.next * PAGE_BYTES as u64
    }
}

impl<W: Write + 'static> Writer<W> {
    /// Without a `layout` there are no meta pages: nobody takes half a file for a whole one.
    pub(crate) fn stream(mut out: W, layout: Option<&Layout>) -> Result<Self, Error> {
        let blank = [0; FIRST_PAGE as usize * PAGE_BYTES];
        out.write_all(layout.map_or(&blank, |layout| &layout.meta_pages))
            .map_err(write_error)?;
        Ok(Writer { out, next: FIRST_PAGE })
    }

    pub(crate) fn end(mut self, mut buckets: Vec<(Vec<u8>, Root)>) -> Result<(W, Layout), Error> {
        buckets.sort_by(|a, b| a.0.cmp(&b.0));
        let mut tree = Tree::new();
        for (name, root) in &buckets {
            tree.put_bucket(&mut self, name, root)?;
        }
        let root = tree.finish_on_page(&mut self)?;
        let freelist = self.next;
        let mut page = Vec::with_capacity(PAGE_BYTES);
        put_header(&mut page, freelist, KIND_FREELIST, 0, 0);
        self.write_run(&[&page])?;
        let mut meta = Meta {
            page_bytes: PAGE_BYTES as u32,
            root,
            sequence: 0,
            freelist,
            end: self.next,
            txid: TXID,
        };
        let mut layout = Layout {
            meta_pages: meta.encode(0).to_vec(),
            bytes: self.bytes(),
        };
        meta.txid -= 1;
        layout.meta_pages.extend(meta.encode(1));
        self.out.flush().map_err(write_error)?;
        Ok((self.out, layout))
    }
}
