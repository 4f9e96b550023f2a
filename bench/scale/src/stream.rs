//! Keeps a watch open as a reflector does, and reads no more of it than its place.

use crate::Result;
use crate::connection::{Connection, JSON, PROTOBUF, chunk};
use crate::hollow::Fleet;
use crate::watches::Watch;
use bytes::{Buf, Bytes};
use keelson_client::reflector::duration_factor;
use keelson_machinery::batch::{self, FrameKind, Header};
use keelson_machinery::codec::wire::Records;
use keelson_machinery::codec::{self, FIELDS_PARAMETER};
use keelson_stdx::Backoff;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The reflector's.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(800), Duration::from_secs(30)).with_jitter(1.0);
/// What HTTP/2 and TLS add to each piece.
const FRAMING_BYTES: usize = 9 + 22;

/// Takes the line of each object's event.
pub type Handler<'a> = Option<&'a (dyn Fn(&str) + Sync)>;

/// How far a watch has got.
#[derive(Default)]
struct Place<'a> {
    opening: Option<Counted<'a>>,
    revision: u64,
    is_listed: bool,
    /// The start of an event, or of a frame's header.
    pending: Vec<u8>,
    /// The frame whose payload is being skipped; `len` is what is left of it.
    frame: Option<Header>,
}

/// Adds one to a count while it lives.
struct Counted<'a>(&'a AtomicUsize);

impl<'a> Counted<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Relaxed);
        Counted(count)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Runs until it is dropped, unless the watch is brief.
pub async fn follow(connection: &Connection, fleet: &Fleet, watch: &Watch, handler: Handler<'_>) {
    let (mut place, mut backoff) = (Place::default(), BACKOFF);
    place.opening = Some(Counted::new(&fleet.opening_watches));
    while !(watch.is_brief && place.is_listed) {
        if let Err(error) = place.read(connection, fleet, watch, handler).await {
            fleet.note(&error);
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }
}

/// The first string in JSON that follows `mark`.
pub fn after<'a>(json: &'a str, mark: &str) -> Option<&'a str> {
    json.split_once(mark)?.1.split('"').next()
}

/// The bytes at a path of protobuf tags.
fn field<'a>(message: &'a [u8], tags: &[u32]) -> Option<&'a [u8]> {
    tags.iter().try_fold(message, |message, tag| {
        let mut records = Records::new(message);
        std::iter::from_fn(|| records.next_record().ok()?)
            .find(|record| record.tag == *tag)?
            .payload
            .bytes()
            .ok()
    })
}

impl Place<'_> {
    async fn read(
        &mut self,
        connection: &Connection,
        fleet: &Fleet,
        watch: &Watch,
        handler: Handler<'_>,
    ) -> Result<()> {
        let start = match self.is_listed {
            true => format!("resourceVersion={}", self.revision),
            false => "sendInitialEvents=true&resourceVersionMatch=NotOlderThan".into(),
        };
        let Watch {
            path, selector, fields, ..
        } = watch;
        // A stock kubelet has long watches only of the ConfigMaps and Secrets of its pods.
        let may_be_long = !fleet.has_plain_watches || path.ends_with("/configmaps");
        let factor = if may_be_long { duration_factor(selector) } else { 1 };
        let seconds = rand::random_range(300..600) * factor;
        let mut url = format!(
            "{path}?watch=true&allowWatchBookmarks=true&timeoutSeconds={seconds}&{start}&fieldSelector={selector}"
        );
        if !fleet.has_plain_watches {
            url.push_str(&format!("&includeDamaged=true&{FIELDS_PARAMETER}={fields}"));
        }
        // Stock nodes read protobuf, which costs a stock server much less than JSON.
        let accept = match watch.is_batched && !fleet.has_plain_watches {
            true => format!("{},{PROTOBUF}", batch::MEDIA_TYPE),
            false if (fleet.is_stock || fleet.has_plain_watches) && handler.is_none() => PROTOBUF.into(),
            false => JSON.into(),
        };
        let user = if fleet.impersonates { watch.user } else { "" };
        let open = async { Box::pin(connection.get(&url, &accept, user)).await };
        let response = if fleet.has_plain_watches {
            open.await?
        } else {
            Box::pin(connection.openings.pace(&url, open)).await?
        };
        let (head, mut body) = response.into_parts();
        let take = match head
            .headers
            .get(http::header::CONTENT_TYPE)
            .ok_or("no content type")?
            .to_str()?
        {
            batch::MEDIA_TYPE => Place::take_batches,
            format if format.starts_with(PROTOBUF) => Place::take_protobuf,
            _ => Place::take_lines,
        };
        drop((head, url, accept, start));
        (self.pending, self.frame) = (Vec::new(), None);
        let mut current = None;
        loop {
            if self.is_listed && watch.is_brief {
                return Ok(());
            }
            if self.is_listed && current.is_none() {
                (self.opening, current) = (None, Some(Counted::new(&fleet.current_watches)));
            }
            let Some(chunk) = chunk(&mut body).await? else {
                return Ok(());
            };
            if watch.is_batched {
                fleet.broadcast_bytes.fetch_add(chunk.len() + FRAMING_BYTES, Relaxed);
            }
            if !take(self, chunk, handler)? {
                fleet.relists.fetch_add(1, Relaxed);
                *self = Place::default();
                return Ok(());
            }
        }
    }

    /// These three return false if the server has ended the watch with an error.
    fn take_batches(&mut self, mut chunk: Bytes, _: Handler) -> Result<bool> {
        while !chunk.is_empty() {
            if let Some(frame) = &mut self.frame {
                let skipped = frame.len.min(chunk.len());
                chunk.advance(skipped);
                frame.len -= skipped;
            } else {
                self.pending
                    .extend_from_slice(&chunk.split_to(chunk.len().min(batch::HEADER_BYTES - self.pending.len())));
                self.frame = self.pending.first_chunk().map(Header::parse).transpose()?;
            }
            if let Some(frame) = self.frame.take_if(|frame| frame.len == 0) {
                self.pending.clear();
                self.revision = self.revision.max(frame.revision);
                self.is_listed |= frame.kind == FrameKind::Listed;
                if frame.kind == FrameKind::Error {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn take_protobuf(&mut self, chunk: Bytes, _: Handler) -> Result<bool> {
        let mut all = std::mem::take(&mut self.pending);
        all.extend_from_slice(&chunk);
        let mut rest = &all[..];
        while let Some((len, events)) = rest.split_first_chunk()
            && let Some((event, next)) = events.split_at_checked(u32::from_be_bytes(*len) as usize)
        {
            let object = codec::unwrap_envelope(field(event, &[2, 1]).unwrap_or_default())?.raw;
            let [kind, version] = [field(event, &[1]), field(object, &[1, 6])].map(|text| str::from_utf8(text?).ok());
            if !self.advance(kind, version) {
                return Ok(false);
            }
            rest = next;
        }
        self.pending = rest.to_vec();
        Ok(true)
    }

    fn take_lines(&mut self, chunk: Bytes, handler: Handler) -> Result<bool> {
        let mut all = std::mem::take(&mut self.pending);
        all.extend_from_slice(&chunk);
        self.pending = all.split_off(all.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
        for line in str::from_utf8(&all)?.lines() {
            let kind = after(line, "\"type\":\"");
            if !self.advance(kind, after(line, "\"resourceVersion\":\"")) {
                return Ok(false);
            }
            if let Some(handler) = handler.filter(|_| kind != Some("BOOKMARK")) {
                handler(line);
            }
        }
        Ok(true)
    }

    fn advance(&mut self, kind: Option<&str>, version: Option<&str>) -> bool {
        self.is_listed |= kind == Some("BOOKMARK");
        self.revision = version
            .and_then(|version| version.parse().ok())
            .unwrap_or(self.revision);
        kind != Some("ERROR")
    }
}
