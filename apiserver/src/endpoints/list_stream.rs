//! Lists that are written while they are sent: however long, each takes the memory of a few pieces.

use super::negotiate::Encoding;
use super::respond::{self, Direct};
use bytes::Bytes;
use http::Response;
use http_body::Frame;
use http_body_util::BodyExt;
use keelson_client::Body;
use keelson_client::transport::BoxError;
use keelson_kinds::stored::Object;
use keelson_machinery::codec;
use keelson_machinery::status::ApiError;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::vec::IntoIter;

/// A piece ends with the object that makes it so long, bytes.
const PIECE_BYTES: usize = 64 << 10;

/// How objects are written.
pub enum Form {
    /// JSON of a built-in kind.
    Json(Direct),
    Protobuf(Direct),
    /// JSON of a custom kind, and what stands behind the objects.
    Custom(String),
}

impl Form {
    fn put(&self, o: &Object, out: &mut Vec<u8>) -> Result<(), codec::Error> {
        match self {
            Form::Json(direct) => {
                codec::list_json_next(out);
                codec::proto_to_json(direct.type_id, &direct.message(o)?, direct.gvk(), Some(o.revision), out)
            }
            Form::Protobuf(direct) => codec::list_proto_next(&direct.message(o)?, o.revision, out),
            Form::Custom(_) => {
                codec::list_json_next(out);
                o.put_custom_json(out);
                Ok(())
            }
        }
    }

    fn end(&self, out: &mut Vec<u8>) {
        match self {
            Form::Json(_) => codec::list_json_end(out),
            Form::Protobuf(_) => codec::list_proto_end(out),
            Form::Custom(end) => out.extend_from_slice(end.as_bytes()),
        }
    }
}

/// A list on its way.
pub struct Pieces {
    form: Form,
    /// `None` when the end is written.
    left: Option<IntoIter<Arc<Object>>>,
    /// What is written and not sent.
    text: Vec<u8>,
}

impl Pieces {
    /// `head` stands before the first object.
    pub fn new(form: Form, head: Vec<u8>, items: Vec<Arc<Object>>) -> Self {
        Pieces {
            form,
            left: Some(items.into_iter()),
            text: head,
        }
    }

    /// Writes until there are so many bytes, or the end is reached.
    fn fill(&mut self, bytes: usize) -> Result<(), codec::Error> {
        while let Some(left) = &mut self.left
            && self.text.len() < bytes
        {
            match left.next() {
                Some(o) => self.form.put(&o, &mut self.text)?,
                None => {
                    self.form.end(&mut self.text);
                    self.left = None;
                }
            }
        }
        Ok(())
    }

    /// The text of everything.
    #[cfg(test)]
    pub fn whole(mut self) -> Result<Vec<u8>, ApiError> {
        self.fill(usize::MAX).map_err(damaged)?;
        Ok(self.text)
    }

    /// A list that is one piece says its length, as any answer. A longer one breaks off at a damaged object: its answer
    /// has begun.
    pub fn respond(mut self, encoding: Encoding) -> Result<Response<Body>, ApiError> {
        self.fill(PIECE_BYTES).map_err(damaged)?;
        if self.left.is_none() {
            return Ok(respond::bytes(200, encoding.content_type(), self.text));
        }
        let mut response = respond::bytes(200, encoding.content_type(), Bytes::new());
        *response.body_mut() = self.boxed();
        response
            .extensions_mut()
            .insert(crate::flow_control::pacing::Backlog(usize::MAX));
        Ok(response)
    }
}

pub fn damaged(e: codec::Error) -> ApiError {
    ApiError::internal(format!("a stored object is damaged: {e}"))
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if let Err(error) = self.fill(PIECE_BYTES) {
            tracing::error!(%error, "a stored object is damaged: its list breaks off");
            self.left = None;
            self.text.clear();
            return Poll::Ready(Some(Err(error.into())));
        }
        if self.text.is_empty() {
            return Poll::Ready(None);
        }
        // The last object goes beyond the limit.
        let room = self.left.as_ref().map_or(0, |_| PIECE_BYTES * 5 / 4);
        let piece = std::mem::replace(&mut self.text, Vec::with_capacity(room));
        Poll::Ready(Some(Ok(Frame::data(piece.into()))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use keelson_storage::KeyValue;
    use serde_json::{Value, json};

    const OBJECT_BYTES: usize = 10_000;

    fn object(revision: u64, is_damaged: bool) -> Arc<Object> {
        let kind = keelson_kinds::find("", "v1", "namespaces").unwrap();
        let type_id = kind.served_as_stored().unwrap();
        let namespace = json!({"metadata": {"name": "a", "annotations": {"a": "x".repeat(OBJECT_BYTES)}}});
        let (mut raw, mut value) = (Vec::new(), Vec::new());
        codec::value_to_proto(type_id, &namespace, &mut raw).unwrap();
        if is_damaged {
            raw.pop();
        }
        codec::wrap_envelope("v1", "Namespace", &raw, &mut value);
        let kv = KeyValue {
            key: "a".into(),
            value: value.into(),
            mod_revision: revision,
            create_revision: 0,
            is_stale: false,
        };
        let mut object = Object::load(kind, &kv, "");
        // Loading replaces a damaged value.
        object.value = kv.value.into();
        Arc::new(object)
    }

    fn list(items: Vec<Arc<Object>>) -> Pieces {
        let kind = keelson_kinds::find("", "v1", "namespaces").unwrap();
        let direct = Direct::new(kind, crate::endpoints::negotiate::Form::Object).unwrap();
        Pieces::new(Form::Json(direct), b"{\"items\":[".to_vec(), items)
    }

    #[tokio::test]
    async fn long_lists_come_in_pieces() {
        for (count, pieces) in [(0, 1), (3, 1), (10, 2), (20, 3)] {
            let objects = || (1..=count).map(|n| object(n, false)).collect();
            let mut body = list(objects()).respond(Encoding::Json).unwrap().into_body();
            let says_length = http_body::Body::size_hint(&body).exact().is_some();
            assert_eq!(says_length, pieces == 1, "{count}");
            let (mut all, mut frames) = (Vec::new(), 0);
            while let Some(frame) = body.frame().await {
                all.extend_from_slice(&frame.unwrap().into_data().unwrap());
                frames += 1;
            }
            assert_eq!(frames, pieces, "{count}");
            assert_eq!(all, list(objects()).whole().unwrap());
            let all: Value = serde_json::from_slice(&all).unwrap();
            let last = all["items"].as_array().unwrap().last();
            let last = last.map(|o| o["metadata"]["resourceVersion"].clone());
            assert_eq!(last, (count > 0).then(|| json!(count.to_string())));
        }
    }

    #[tokio::test]
    async fn a_damaged_object_is_an_error_or_ends_the_answer() {
        let objects = |damaged| (0..20).map(|n| object(n, n == damaged)).collect();
        assert_eq!(list(objects(0)).respond(Encoding::Json).unwrap_err().code, 500);
        let mut body = list(objects(10)).respond(Encoding::Json).unwrap().into_body();
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_err());
        assert!(body.frame().await.is_none());
    }
}
