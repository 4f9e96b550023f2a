//! Compresses large responses, and the initial events of watches, with gzip (RFC 1952).
//!
//! Each piece of a body is deflated on its own. So a response holds no compressor between two pieces, and a watch that
//! stays open for days costs no more memory than a plain one.
use super::document_cache::takes_gzip;
use crate::flow_control::heavy::Tenant;
use bytes::Bytes;
use flate2::{Compress, Compression, Crc, FlushCompress};
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, VARY};
use http::{HeaderMap, HeaderValue, Response};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_client::transport::BoxError;
use keelson_upstream::{Features, Gate};
use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// A response that is known to be no longer than this is sent as it is.
const PLAIN_BYTES_MAX: u64 = 128 << 10;
/// The most that is compressed in one poll.
const PIECE_BYTES_MAX: usize = 128 << 10;
/// A shorter piece is only framed. It is usually one event, which every watcher would compress again.
const DEFLATED_BYTES_MIN: u16 = 16 << 10;
/// The magic number, the method deflate, no flags, no time, and an unknown operating system.
const HEADER: &[u8] = &[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// An empty block that ends the deflated data.
const LAST_BLOCK: &[u8] = &[1, 0, 0, 0xff, 0xff];

thread_local! {
    static COMPRESSOR: RefCell<Compress> = RefCell::new(Compress::new(Compression::fast(), false));
}

/// Returns whether the response to a request may be compressed.
pub fn is_wanted(info: &RequestInfo, headers: &HeaderMap, features: &Features) -> bool {
    if !info.is_resource || !takes_gzip(headers) {
        return false;
    }
    match info.verb.as_str() {
        "watch" => features.has(Gate::WatchListCompression) && info.query.flag("sendInitialEvents"),
        _ => features.has(Gate::APIResponseCompression) && !info.is_long_running(),
    }
}

/// Returns whether a response is large, or is written while it is sent.
pub fn is_worthwhile(response: &Response<Body>) -> bool {
    response.status().is_success()
        && response
            .body()
            .size_hint()
            .upper()
            .is_none_or(|length| length > PLAIN_BYTES_MAX)
}

/// Compresses the body. The compressed copy is charged to `recipient`.
pub fn compress(mut response: Response<Body>, recipient: Option<&Tenant>) -> Response<Body> {
    let headers = response.headers_mut();
    headers.remove(CONTENT_LENGTH);
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    response.map(|body| {
        let compressed = Compressed {
            body: Some(body),
            rest: Bytes::new(),
            header: HEADER,
            checksum: Crc::new(),
        }
        .boxed();
        match recipient {
            Some(tenant) => tenant.count_unsent(compressed),
            None => compressed,
        }
    })
}

/// Appends blocks that end with an empty one, which makes the reader hand out all that it has.
fn append_blocks(piece: &[u8], output: &mut Vec<u8>) -> Result<(), BoxError> {
    // Fixed Huffman codes take nine bits for a byte at worst.
    output.reserve(piece.len() + piece.len() / 4 + 64);
    if let Ok(length @ ..DEFLATED_BYTES_MIN) = u16::try_from(piece.len()) {
        for (length, content) in [(length, piece), (0, &[])] {
            output.push(0);
            output.extend(length.to_le_bytes());
            output.extend((!length).to_le_bytes());
            output.extend_from_slice(content);
        }
        return Ok(());
    }
    COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.reset();
        loop {
            let rest = piece.get(compressor.total_in() as usize..).unwrap_or_default();
            compressor.compress_vec(rest, output, FlushCompress::Sync)?;
            if compressor.total_in() == piece.len() as u64 && output.len() < output.capacity() {
                output.shrink_to_fit();
                return Ok(());
            }
            output.reserve(piece.len());
        }
    })
}

struct Compressed {
    /// The plain body, until it has ended.
    body: Option<Body>,
    /// What is left of the body's last frame.
    rest: Bytes,
    /// The header, until it is sent.
    header: &'static [u8],
    checksum: Crc,
}

impl http_body::Body for Compressed {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        while this.rest.is_empty() {
            // The body may wait until its last frame is dropped.
            this.rest = Bytes::new();
            let Some(body) = &mut this.body else {
                return Poll::Ready(None);
            };
            let Some(frame) = ready!(Pin::new(body).poll_frame(context)).transpose()? else {
                this.body = None;
                let end = [
                    this.header,
                    LAST_BLOCK,
                    &this.checksum.sum().to_le_bytes(),
                    &this.checksum.amount().to_le_bytes(),
                ]
                .concat();
                return Poll::Ready(Some(Ok(Frame::data(end.into()))));
            };
            this.rest = frame.into_data().unwrap_or_default();
        }
        let piece = this.rest.split_to(this.rest.len().min(PIECE_BYTES_MAX));
        this.checksum.update(&piece);
        let mut output = std::mem::take(&mut this.header).to_vec();
        append_blocks(&piece, &mut output)?;
        Poll::Ready(Some(Ok(Frame::data(output.into()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::StreamBody;
    use rand::prelude::*;
    use std::io::Read;

    #[tokio::test]
    async fn frames_of_any_length_and_content_are_restored() {
        let mut random = StdRng::seed_from_u64(1);
        let threshold = usize::from(DEFLATED_BYTES_MIN);
        for lengths in [
            &[][..],
            &[
                0,
                1,
                threshold - 1,
                threshold,
                PIECE_BYTES_MAX,
                7,
                2 * PIECE_BYTES_MAX + 1,
            ],
        ] {
            for highest_byte in [1, u8::MAX] {
                let frames: Vec<Bytes> = lengths
                    .iter()
                    .map(|length| (0..*length).map(|_| random.random_range(0..=highest_byte)).collect())
                    .collect();
                let plain = frames.concat();
                let body = StreamBody::new(futures::stream::iter(
                    frames.into_iter().map(|frame| Ok(Frame::data(frame))),
                ));
                let compressed = compress(Response::new(body.boxed()), None)
                    .collect()
                    .await
                    .unwrap()
                    .to_bytes();
                let mut restored = Vec::new();
                flate2::read::GzDecoder::new(&*compressed)
                    .read_to_end(&mut restored)
                    .unwrap();
                assert!(restored == plain, "{lengths:?}, bytes up to {highest_byte}");
            }
        }
    }
}
