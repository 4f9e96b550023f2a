//! The API server as one run of `helm` sees it: a port on loopback that passes requests on as one user.
//!
//! `helm` so holds no credentials that outlive its run. Other processes of the machine can reach the port, so its URL
//! has a secret path. A token would not do, because client-go sends none without TLS.

use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use keelson_client::transport::{self, BoxError};
use keelson_client::{Body, Transport};
use keelson_net::http::RequestBody;
use keelson_stdx::failure::{Context, Result};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

const CONNECTIONS_MAX: usize = 256;
const STREAMS_MAX: u32 = 100;

/// A running relay. Dropping it closes the port and its connections.
pub struct Relay {
    /// The value of `server` in a kubeconfig.
    pub url: String,
    _task: AbortOnDropHandle<()>,
}

impl Relay {
    pub async fn start(user: Arc<dyn Transport>) -> Result<Relay> {
        let step = || "open a port for helm";
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context(step)?;
        let prefix: Arc<str> = format!("/{:032x}", rand::random::<u128>()).into();
        let url = format!("http://{}{prefix}", listener.local_addr().context(step)?);
        let serve_connection = move |stream, connection| {
            let user = user.clone();
            let prefix = prefix.clone();
            let handle = move |request| pass_on(user.clone(), prefix.clone(), request);
            async move {
                let builder = keelson_net::http::builder(STREAMS_MAX);
                keelson_net::http::serve(&builder, stream, connection, handle, std::future::pending()).await
            }
        };
        let task = tokio::spawn(async move {
            let connections = keelson_net::Connections::new(CONNECTIONS_MAX);
            match connections.serve(&listener, serve_connection).await {}
        });
        Ok(Relay {
            url,
            _task: AbortOnDropHandle::new(task),
        })
    }
}

async fn pass_on(user: Arc<dyn Transport>, prefix: Arc<str>, request: Request<RequestBody>) -> Response<Body> {
    let refusal = |status| {
        let mut response = Response::new(transport::empty());
        *response.status_mut() = status;
        response
    };
    let (head, body) = request.into_parts();
    let target = head.uri.path_and_query().map_or("", |target| target.as_str());
    let Some(Ok(uri)) = target.strip_prefix(&*prefix).map(str::parse) else {
        return refusal(StatusCode::UNAUTHORIZED);
    };
    let mut request = Request::new(body.map_err(BoxError::from).boxed());
    *request.method_mut() = head.method;
    *request.uri_mut() = uri;
    *request.headers_mut() = head.headers;
    let response = user.send(request).await;
    response.unwrap_or_else(|_| refusal(StatusCode::SERVICE_UNAVAILABLE))
}
