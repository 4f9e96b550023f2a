//! Calls a URL that the operator configured: the webhooks of authentication, authorization and audit, which a kubeconfig
//! names, and the documents of OpenID providers.
use crate::{EgressNetwork, EgressSelector};
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{Method, Request, Response, Uri};
use http_body_util::{BodyExt, Limited};
use keelson_client::net::NetTransport;
use keelson_client::transport::BoxError;
use keelson_client::{Connection, Kubeconfig};
use keelson_stdx::Backoff;
use std::path::Path;
use std::time::Duration;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPTS_MAX: u32 = 5;
const RESPONSE_BYTES_MAX: usize = 3 << 20;
/// How much of a failed response is quoted in the error.
const QUOTED_CHARS_MAX: usize = 200;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
    is_transient: bool,
}

impl Error {
    /// Returns the message without what it quotes of the response.
    pub fn without_response_body(&self) -> &str {
        self.message.split(": \"").next().unwrap_or_default()
    }
}

/// A client for one URL. It connects at the first call.
pub struct WebhookClient {
    transport: NetTransport,
    path: String,
    headers: Vec<(&'static str, String)>,
}

impl WebhookClient {
    /// Takes URL, CA and credentials from a kubeconfig file.
    pub fn from_kubeconfig(path: &Path, egress: &EgressSelector) -> Result<Self, String> {
        let connection = Kubeconfig::read(path)
            .and_then(|file| file.connection(None))
            .map_err(|e| e.to_string());
        connection
            .and_then(|mut connection| {
                connection.proxies.egress = egress.select(EgressNetwork::ControlPlane);
                Self::new(connection)
            })
            .map_err(|e| format!("{}: {e}", path.display()))
    }

    /// The server of `connection` is the whole URL.
    pub fn new(connection: Connection) -> Result<Self, String> {
        let config = &connection.config;
        let url: Uri = config
            .server
            .parse()
            .map_err(|e| format!("URL {:?}: {e}", config.server))?;
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        Ok(WebhookClient {
            headers: Vec::new(),
            path: format!("/{}{query}", url.path().strip_prefix('/').unwrap_or_default()),
            transport: NetTransport::for_connection(connection).map_err(|e| e.to_string())?,
        })
    }

    /// Sends these headers too, or in place of the usual ones.
    #[must_use]
    pub fn with_headers(self, headers: Vec<(&'static str, String)>) -> Self {
        WebhookClient { headers, ..self }
    }

    /// Posts JSON and returns the body of a successful response. After a transient failure it waits for `first_pause`, half
    /// as long again each time, and makes five attempts at most. Drop the future to give up earlier.
    pub async fn post(&self, body: Bytes, first_pause: Duration) -> Result<Bytes, Error> {
        let mut backoff = Backoff::new(first_pause, Duration::MAX)
            .with_factor(1.5)
            .with_jitter(0.2);
        for _ in 1..ATTEMPTS_MAX {
            match self.send(Method::POST, body.clone()).await.and_then(successful) {
                Err(error) if error.is_transient => tracing::debug!(%error, "call a webhook again"),
                outcome => return outcome,
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
        self.send(Method::POST, body).await.and_then(successful)
    }

    /// Makes one attempt, follows its redirects, and returns the response, whatever its status is.
    pub async fn send(&self, method: Method, body: Bytes) -> Result<Response<Bytes>, Error> {
        let outcome = tokio::time::timeout(ATTEMPT_TIMEOUT, self.exchange(method, body)).await;
        outcome
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|e| Error {
                message: e.to_string(),
                // As upstream: a connection that broke is tried again, one that was refused is not.
                is_transient: e.is::<hyper::Error>(),
            })
    }

    async fn exchange(&self, method: Method, body: Bytes) -> Result<Response<Bytes>, BoxError> {
        let mut request = Request::builder()
            .method(method)
            .uri(&self.path)
            .header(CONTENT_TYPE, "application/json")
            .header(ACCEPT, "application/json, */*")
            .header(http::header::USER_AGENT, "kube-apiserver")
            .body(body)?;
        for (name, value) in &self.headers {
            request.headers_mut().insert(*name, value.parse()?);
        }

        keelson_trace::inject(request.headers_mut());
        let (head, body) = self.transport.call(request).await?.into_parts();
        let limited: keelson_client::Body = Limited::new(body, RESPONSE_BYTES_MAX).boxed();
        Ok(Response::from_parts(head, limited.collect().await?.to_bytes()))
    }
}

/// The body of a response with a status of 2xx.
pub fn successful(response: Response<Bytes>) -> Result<Bytes, Error> {
    let status = response.status();
    if status.is_success() {
        return Ok(response.into_body());
    }
    let quoted: String = String::from_utf8_lossy(response.body())
        .chars()
        .take(QUOTED_CHARS_MAX)
        .collect();
    Err(Error {
        message: format!("the server responded with {status}: {:?}", quoted.trim()),
        is_transient: status.is_server_error() || status == 429,
    })
}
