//! Line framing of a streaming body: watches answer one JSON document a line.
use crate::{Body, Error, Result};
use bytes::{Buf, Bytes, BytesMut};
use http_body_util::BodyExt;

/// The longest line a watch may send, in bytes: an object of etcd's 1.5 MiB, in JSON, with room to spare.
pub const LINE_BYTES_MAX: usize = 64 << 20;

/// Splits a body into lines as its frames arrive; what is left at the end without a newline is a line too.
pub struct Lines {
    line_bytes_max: usize,
    body: Option<Body>,
    buffer: BytesMut,
    /// Bytes of `buffer` already searched for a newline, so that a long line is scanned once.
    scanned: usize,
}

impl Lines {
    /// For the lines of a watch.
    pub fn new(body: Body) -> Self {
        Lines::bounded(body, LINE_BYTES_MAX)
    }

    /// A longer line is an error.
    pub fn bounded(body: Body, line_bytes_max: usize) -> Self {
        Lines {
            line_bytes_max,
            body: Some(body),
            buffer: BytesMut::new(),
            scanned: 0,
        }
    }

    /// The next line that is not blank, if it has arrived whole.
    fn buffered(&mut self) -> Option<Bytes> {
        loop {
            let mut fresh = self.buffer.get(self.scanned..).unwrap_or_default();
            // It compares many bytes at once, and a slice cannot fail.
            let skipped = std::io::BufRead::skip_until(&mut fresh, b'\n').unwrap_or(0);
            self.scanned += skipped;
            if skipped == 0 || self.buffer.get(self.scanned - 1) != Some(&b'\n') {
                return None;
            }
            let line = self.buffer.split_to(std::mem::take(&mut self.scanned) - 1).freeze();
            self.buffer.advance(1);
            if !line.iter().all(u8::is_ascii_whitespace) {
                return Some(line);
            }
        }
    }

    /// The next line that is not blank; `None` at the end. Safe to cancel: nothing read is lost.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(line) = self.buffered() {
                return Ok(Some(line));
            }
            if self.buffer.len() > self.line_bytes_max {
                return Err(Error::Transport(format!(
                    "a line of more than {} bytes",
                    self.line_bytes_max
                )));
            }
            let Some(body) = &mut self.body else {
                let rest = std::mem::take(&mut self.buffer).freeze();
                self.scanned = 0;
                return Ok((!rest.iter().all(u8::is_ascii_whitespace)).then_some(rest));
            };
            match body.frame().await {
                None => self.body = None,
                Some(Ok(frame)) => {
                    if let Some(data) = frame.data_ref() {
                        self.buffer.extend_from_slice(data);
                    }
                }
                Some(Err(e)) => {
                    self.body = None;
                    self.buffer.clear();
                    self.scanned = 0;
                    return Err(Error::Transport(format!("read stream: {e}")));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::BoxError;
    use http_body::Frame;

    fn chunks(parts: &[&'static str]) -> Body {
        let frames: Vec<_> = parts
            .iter()
            .map(|p| Ok::<_, BoxError>(Frame::data(Bytes::from_static(p.as_bytes()))))
            .collect();
        BodyExt::boxed(http_body_util::StreamBody::new(futures::stream::iter(frames)))
    }

    #[tokio::test]
    async fn lines_cross_frames() {
        let mut l = Lines::new(chunks(&["{\"a\"", ":1}\n{\"b\":2}\n\n{", "\"c\":3}\n{\"d\":4}"]));
        let mut seen = vec![];
        while let Some(line) = l.next().await.unwrap() {
            seen.push(String::from_utf8(line.to_vec()).unwrap());
        }
        assert_eq!(seen, ["{\"a\":1}", "{\"b\":2}", "{\"c\":3}", "{\"d\":4}"]);
        assert!(l.next().await.unwrap().is_none());
    }
}
