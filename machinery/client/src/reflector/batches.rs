//! Follows a batched watch (see [`keelson_machinery::batch`]).

use super::{Reflector, Sink};
use crate::{Body, Error, Result, json};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Status;
use keelson_machinery::batch::{self, Content, Frame, FrameKind};
use keelson_machinery::codec;
use keelson_machinery::packed::Packed;
use std::collections::HashMap;

/// The last text of each object by its key, which the next patch refers to.
pub(super) type Texts = HashMap<Box<[u8]>, Packed>;

/// What cannot be followed ends in a new list.
fn unusable(error: codec::Error) -> Error {
    Error::Api(Box::new(Status {
        code: Some(422),
        message: Some(error.to_string()),
        ..Status::default()
    }))
}

impl Reflector {
    /// Returns at the end of the stream, and says whether it had any frame.
    pub(super) async fn follow_batches(&mut self, mut body: Body, sink: &mut dyn Sink) -> Result<bool> {
        // A batch is applied whole or not at all: only its end is a revision from which to resume.
        let (mut buffer, mut parts, mut has_frames) = (BytesMut::new(), Vec::new(), false);
        while let Some(data) = body.frame().await {
            let data = data.map_err(|error| Error::Transport(format!("read stream: {error}")))?;
            buffer.extend(data.into_data());
            while let Some(frame) = Frame::take(&mut buffer).map_err(unusable)? {
                let revision = frame.header.revision.to_string();
                has_frames = true;
                match frame.header.kind {
                    FrameKind::Part => parts.push(frame),
                    FrameKind::Batch => {
                        for part in parts.drain(..).chain([frame]) {
                            self.take_records(part, sink).map_err(unusable)?;
                        }
                        if self.is_listed {
                            self.resource_version = revision;
                        }
                    }
                    FrameKind::Listed if !self.is_listed => self.end_list(revision, sink),
                    FrameKind::Listed => {}
                    FrameKind::Error => {
                        return Err(Error::Api(json::decode(
                            "watch error",
                            &frame.into_payload().map_err(unusable)?,
                        )?));
                    }
                }
            }
            sink.flush().await;
        }
        Ok(has_frames)
    }

    fn take_records(&mut self, frame: Frame, sink: &mut dyn Sink) -> Result<(), codec::Error> {
        const METADATA: &str = "\"metadata\":{";
        for record in batch::records(&frame.into_payload()?)? {
            let (text, is_deleted) = match (record.content, self.texts.remove(record.key)) {
                (Content::Whole(text), _) => (Bytes::copy_from_slice(text), false),
                (Content::Patch(patch), Some(last)) => {
                    (batch::apply(&last.unpack(), patch)?.into_boxed_slice().into(), false)
                }
                (Content::Deleted, Some(last)) => (last.unpack(), true),
                (_, None) => return Err(codec::Error::Decode("a batch changes an unknown object".into())),
            };
            let version = format!("{METADATA}\"resourceVersion\":\"{}\",", record.revision);
            self.deliver(&json::lossy(&text).replacen(METADATA, &version, 1), is_deleted, sink);
            if !is_deleted {
                let mut text = Packed::from(text);
                self.packer.pack(&mut text);
                self.texts.insert(record.key.into(), text);
            }
        }
        Ok(())
    }
}
