//! The response to a watch that accepts batches (see [`keelson_machinery::batch`]).

use super::respond;
use crate::cacher::Member;
use futures::StreamExt;
use http::{HeaderMap, Response, header};
use keelson_client::Body;
use keelson_machinery::batch::{self, FrameKind};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Whether batches are the client's first choice.
pub fn is_accepted(headers: &HeaderMap) -> bool {
    let accept = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    accept.and_then(|list| list.split(',').next()) == Some(batch::MEDIA_TYPE) && !headers.contains_key(header::UPGRADE)
}

/// Sends the member's frames until `deadline` or `stop`.
pub fn respond(member: Member, deadline: Instant, stop: CancellationToken) -> Response<Body> {
    let frames = futures::stream::unfold(Some(member), |member| async {
        let mut member = member?;
        Some(match member.next().await {
            Ok(frames) => (Ok(frames?), Some(member)),
            Err(error) => (
                Ok(batch::frame(FrameKind::Error, 0, &respond::json_text(&error.to_status())).into()),
                None,
            ),
        })
    });
    let end = tokio::time::timeout_at(deadline, stop.cancelled_owned());
    respond::stream(batch::MEDIA_TYPE, frames.take_until(end).boxed())
}
