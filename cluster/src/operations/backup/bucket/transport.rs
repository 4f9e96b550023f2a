//! Signs the requests of `object_store`, and sends them with the HTTP client of `base/net`.
//!
//! The library could sign them itself. But it cannot add `Content-MD5`, which a bucket with Object Lock requires, and it
//! would repeat a request with its first signature, which expires.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures::TryStreamExt;
use http::{HeaderValue, Method, Response, StatusCode, header};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::Frame;
use keelson_net::client::{Body, BoxError, BoxFuture, Client};
use md5::{Digest, Md5};
use object_store::ClientOptions;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use std::sync::Arc;
use std::time::Duration;

/// The largest response that is not an object.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
/// The errors that S3 sends with status 400, although the same request may succeed later. `BadDigest` and the last two
/// mean that the body was damaged on its way.
const TRANSIENT_CODES: [&str; 4] = [
    "RequestTimeout",
    "BadDigest",
    "IncompleteBody",
    "XAmzContentSHA256Mismatch",
];

/// The connection to one S3 server.
#[derive(Clone)]
pub struct Transport {
    pub credential: Arc<AwsCredential>,
    pub region: String,
    /// The longest wait for a response, and for each piece of its body.
    pub timeout: Duration,
    pub client: Arc<Client>,
}

impl std::fmt::Debug for Transport {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Transport").finish_non_exhaustive()
    }
}

/// Returns the text of an XML element in an error of S3.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}

/// Returns the cause of an error, without the rest of the server's document, which may quote the request's credentials.
pub fn describe(error: &object_store::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(deeper) = cause.source().filter(|_| !cause.is::<HttpError>()) {
        cause = deeper;
    }
    let text = cause.to_string();
    match element(&text, "Code") {
        Some(code) => format!("{code}: {}", element(&text, "Message").unwrap_or_default()),
        None => {
            let before_markup = text.split('<').next().unwrap_or_default();
            before_markup.trim_start_matches("HTTP error: ").trim().to_owned()
        }
    }
}

/// Returns an error after which the library repeats the request. Each request that [`super::Bucket`] makes can be
/// repeated.
fn transient(error: impl Into<BoxError>) -> HttpError {
    let message = keelson_stdx::error_chain(&*error.into());
    HttpError::new_boxed(HttpErrorKind::Request, message.into())
}

impl Transport {
    async fn sign(&self, request: HttpRequest) -> Result<http::Request<Bytes>, BoxError> {
        let (mut head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        if matches!(head.method, Method::PUT | Method::POST) {
            head.headers.insert(header::CONTENT_LENGTH, body.len().into());
        }
        if head.method == Method::PUT {
            let checksum = BASE64_STANDARD.encode(Md5::digest(&body));
            head.headers.insert("content-md5", HeaderValue::from_str(&checksum)?);
        }
        let mut request = HttpRequest::from_parts(head, body.clone().into());
        AwsAuthorizer::new(&self.credential, "s3", &self.region).try_authorize(&mut request, None)?;
        Ok(request.map(|_| body))
    }

    /// Reads a response whole, so that the request is repeated if its connection breaks in the body.
    async fn read_document(&self, response: Response<Body>) -> Result<HttpResponse, HttpError> {
        let (head, body) = response.into_parts();
        let collected: BoxFuture<'_, _> = Box::pin(Limited::new(body, DOCUMENT_BYTES_MAX).collect());
        let collected = tokio::time::timeout(self.timeout, collected).await.map_err(transient)?;
        let document = collected.map_err(transient)?.to_bytes();
        if head.status == StatusCode::BAD_REQUEST {
            let xml = String::from_utf8_lossy(&document);
            if element(&xml, "Code").is_some_and(|code| TRANSIENT_CODES.contains(&code)) {
                return Err(transient(&*xml));
            }
        }
        Ok(Response::from_parts(head, document.into()))
    }

    /// Passes an object on as it arrives. The library resumes it after an error.
    fn stream_object(&self, body: Body) -> HttpResponseBody {
        let timeout = self.timeout;
        let frames = futures::stream::try_unfold(body, move |mut body| async move {
            let frame: Option<Result<Frame<Bytes>, BoxError>> = tokio::time::timeout(timeout, body.frame()).await?;
            Ok::<_, BoxError>(frame.transpose()?.map(|frame| (frame, body)))
        });
        HttpResponseBody::new(StreamBody::new(frames.map_err(transient)))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_download = request.method() == Method::GET && request.uri().query().is_none();
        let signed = self.sign(request).await;
        let request = signed.map_err(|error| HttpError::new_boxed(HttpErrorKind::InvalidRequest, error))?;
        let sent = tokio::time::timeout(self.timeout, self.client.call(request)).await;
        let response = sent.map_err(transient)?.map_err(transient)?;
        if is_download && response.status().is_success() {
            Ok(response.map(|body| self.stream_object(body)))
        } else {
            self.read_document(response).await
        }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
