//! Passes requests on to the API server.

use futures::{StreamExt, stream};
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use keelson_client::Body;
use keelson_client::transport::{BoxError, Transport, empty};
use keelson_machinery::status::ApiError;
use keelson_net::http::RequestBody;
use std::sync::Arc;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;

/// The only headers that pass, in either direction. So no cookie does, and no credential of the browser.
const PASSED: [&str; 4] = ["accept", "content-type", "retry-after", "warning"];
const PASSED_IN_UPGRADES: [&str; 6] = [
    "connection",
    "upgrade",
    "sec-websocket-accept",
    "sec-websocket-key",
    "sec-websocket-protocol",
    "sec-websocket-version",
];

fn passed(headers: &HeaderMap) -> HeaderMap {
    let passes = |name: &str| {
        PASSED.contains(&name) || (headers.contains_key(header::UPGRADE) && PASSED_IN_UPGRADES.contains(&name))
    };
    headers
        .iter()
        .filter(|(name, _)| passes(name.as_str()))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

async fn send(transport: &dyn Transport, mut request: Request<Body>) -> Response<Body> {
    if request.uri().authority().is_some() {
        return crate::json(Err(ApiError::bad_request("use a path of the API, without a host")));
    }
    request
        .headers_mut()
        .insert(header::USER_AGENT, http::HeaderValue::from_static("keelson-console"));
    // To the browser, 401 means that its own secret is wrong.
    let why = match transport.send(request).await {
        Ok(response) if response.status() != StatusCode::UNAUTHORIZED => return response,
        Ok(_) => "The cluster refuses the credentials of the kubeconfig.".into(),
        Err(error) => format!("The cluster does not answer: {error}"),
    };
    crate::json(Err(ApiError::new(502, "BadGateway", why)))
}

pub async fn forward(transport: &dyn Transport, mut request: Request<RequestBody>) -> Result<Response<Body>, ApiError> {
    let browser = hyper::upgrade::on(&mut request);
    *request.headers_mut() = passed(request.headers());
    let mut response = send(transport, request.map(|body| body.map_err(BoxError::from).boxed())).await;
    *response.headers_mut() = passed(response.headers());
    crate::sandbox(response.headers_mut());
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let mut server = TokioIo::new(hyper::upgrade::on(&mut response).await.map_err(ApiError::internal)?);
        tokio::spawn(async move {
            if let Ok(browser) = browser.await
                && let Err(error) = tokio::io::copy_bidirectional(&mut TokioIo::new(browser), &mut server).await
            {
                tracing::debug!(%error, "relay a terminal");
            }
        });
    }
    Ok(response)
}

#[derive(serde::Deserialize)]
struct StreamQuery {
    path: String,
    accept: String,
}

/// Carries a GET over a WebSocket: its status code as text, then its body. A browser has only six HTTP/1 connections to a
/// host, and cannot ask the API server's own WebSockets for Tables.
pub fn stream(transport: Arc<dyn Transport>, request: Request<RequestBody>) -> Result<Response<Body>, ApiError> {
    let parse = || {
        let query: StreamQuery = serde_urlencoded::from_str(request.uri().query().unwrap_or_default())?;
        Ok::<_, BoxError>((
            Request::get(query.path)
                .header(header::ACCEPT, query.accept)
                .body(empty())?,
            create_response_with_body(&request, empty)?,
        ))
    };
    let (get, mut response) = parse().map_err(|error| ApiError::bad_request(error.to_string()))?;
    response
        .headers_mut()
        .insert(header::SEC_WEBSOCKET_PROTOCOL, http::HeaderValue::from_static("stream"));
    let messages = stream::once(async move {
        let (head, body) = send(&*transport, get).await.into_parts();
        stream::iter([Some(Message::text(head.status.as_str()))])
            .chain(body.into_data_stream().map(|data| data.ok().map(Message::Binary)))
            .boxed()
    });
    let messages = messages.flatten().boxed();
    tokio::spawn(async move {
        if let Ok(browser) = hyper::upgrade::on(request).await {
            keelson_websocket::send_all(TokioIo::new(browser), messages).await;
        }
    });
    Ok(response)
}
