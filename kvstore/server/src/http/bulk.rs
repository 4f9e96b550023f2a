//! Moves the calls whose answers may be of any size to threads where nothing urgent waits behind them.

use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http_body::Body as _;
use http_body_util::{BodyExt, StreamBody};
use keelson_net::ThreadPool;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

/// Beginnings of their paths, after the package or the gateway's version.
const PATHS: [&str; 8] = [
    "KV/",
    "Watch/",
    "Lease/LeaseLeases",
    "Lease/LeaseTimeToLive",
    "kv/",
    "watch",
    "lease/leases",
    "lease/timetolive",
];

pub async fn serve(State(pool): State<ThreadPool>, request: Request, next: Next) -> Response {
    let path = ["/etcdserverpb.", "/v3/", "/v3beta/"]
        .iter()
        .find_map(|prefix| request.uri().path().strip_prefix(prefix));
    if !path.is_some_and(|path| PATHS.iter().any(|bulky| path.starts_with(bulky))) {
        return next.run(request).await;
    }
    let ((head, answered), (frames, mut encoded)) = (oneshot::channel(), mpsc::channel(1));
    let task = AbortOnDropHandle::new(pool.spawn(Box::pin(async move {
        let (parts, mut body) = next.run(request).await.into_parts();
        if body.is_end_stream() || body.size_hint().exact().is_some() {
            return drop(head.send((parts, Some(body))));
        }
        drop(head.send((parts, None)));
        // A body encodes when it is asked for a frame.
        while let Ok(room) = frames.reserve().await
            && let Some(frame) = body.frame().await
        {
            room.send(frame);
        }
    })));
    let Ok((parts, whole)) = answered.await else {
        return http::StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    let stream = futures::stream::poll_fn(move |cx| {
        let _lives_with_the_body = &task;
        encoded.poll_recv(cx)
    });
    Response::from_parts(parts, whole.unwrap_or_else(|| Body::new(StreamBody::new(stream))))
}
