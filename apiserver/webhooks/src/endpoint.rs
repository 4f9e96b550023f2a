//! One webhook and the open connections to it.
use super::{Credentials, Dialer, EgressNetwork};
use crate::Reference;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http::{Request, Uri, header};
use http_body_util::BodyExt;
use keelson_client::config::{Connection, Source};
use keelson_client::net::NetTransport;
use keelson_client::transport::BoxError;
use keelson_machinery::tree::text;
use keelson_net::client::Address;
use keelson_stdx::error_chain;
use rand::seq::IndexedRandom;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::Semaphore;

/// After this time a call counts as slow.
const SLOW_AFTER: Duration = Duration::from_millis(250);
/// Slow calls of one webhook at once. Further ones fail, since nothing else bounds their memory and sockets.
const SLOW_CALLS_MAX: usize = 1000;
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// How much of a failed answer an error quotes.
const QUOTED_BYTES_MAX: usize = 2048;

/// A webhook as its `clientConfig` describes it. It costs nothing until the first call.
pub struct Endpoint {
    dialer: Dialer,
    service: Option<Reference>,
    url: String,
    path: String,
    connection: Connection,
    ca_bundle: String,
    transport: OnceLock<Result<NetTransport, String>>,
    slow_calls: Semaphore,
}

impl Endpoint {
    pub fn new(config: &serde_json::Value, dialer: &Dialer, credentials: &Credentials) -> Self {
        let service = config["service"]
            .is_object()
            .then(|| Reference::read(&config["service"]));
        let url = match &service {
            Some(at) => format!(
                "https://{}:{}{}",
                at.host(),
                at.port,
                config["service"]["path"].as_str().unwrap_or("/")
            ),
            None => text(&config["url"]).to_owned(),
        };
        let uri = url.parse::<Uri>().unwrap_or_default();
        let mut connection = credentials.for_host(
            uri.host().unwrap_or_default().trim_matches(['[', ']']),
            uri.port_u16().unwrap_or(443),
        );
        connection.config.server.clone_from(&url);
        // As upstream: one connection of HTTP/2 would send all calls to one pod.
        connection.is_http1_only = true;
        connection.proxies.egress = dialer.egress.select(match service {
            Some(_) => EgressNetwork::Cluster,
            None => EgressNetwork::ControlPlane,
        });
        Endpoint {
            dialer: dialer.clone(),
            service,
            url,
            path: uri.path().to_owned(),
            connection,
            ca_bundle: text(&config["caBundle"]).to_owned(),
            transport: OnceLock::new(),
            slow_calls: Semaphore::new(SLOW_CALLS_MAX),
        }
    }

    /// Posts JSON and returns the body of a successful answer. Errors have Go's wording, which clients look for.
    pub async fn post(&self, body: Bytes, timeout: Duration) -> Result<Vec<u8>, String> {
        let query = format!("?timeout={}s", timeout.as_secs());
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(self.exchange(&query, body)) => outcome.map_err(|error| error_chain(&*error)),
            why = self.expire(timeout) => Err(why.to_owned()),
        };
        let (code, answer) = outcome.map_err(|why| format!("Post \"{}{query}\": {why}", self.url))?;
        match code {
            200..=206 => Ok(answer),
            404 => Err("the server could not find the requested resource".into()),
            _ => {
                let quoted = String::from_utf8_lossy(answer.get(..QUOTED_BYTES_MAX).unwrap_or(&answer));
                Err(match code {
                    500.. => format!(
                        "an error on the server ({:?}) has prevented the request from succeeding",
                        quoted.trim()
                    ),
                    _ => format!("the server responded with the status code {code}: {}", quoted.trim()),
                })
            }
        }
    }

    /// Returns when a call must be given up, with the reason.
    async fn expire(&self, timeout: Duration) -> &'static str {
        tokio::time::sleep(SLOW_AFTER).await;
        let Ok(_slow) = self.slow_calls.try_acquire() else {
            return "too many calls are waiting for this webhook";
        };
        tokio::time::sleep(timeout.saturating_sub(SLOW_AFTER)).await;
        "context deadline exceeded"
    }

    fn connect(&self) -> Result<NetTransport, String> {
        let mut connection = self.connection.clone();
        let bundle = BASE64_STANDARD
            .decode(&self.ca_bundle)
            .map_err(|e| format!("unable to load root certificates: {e}"))?;
        connection.config.ca = (!bundle.is_empty()).then_some(Source::Bytes(bundle));
        NetTransport::for_connection(connection).map_err(|e| {
            e.to_string()
                .replace("certificate authority:", "unable to load root certificates:")
        })
    }

    async fn exchange(&self, query: &str, body: Bytes) -> Result<(u16, Vec<u8>), BoxError> {
        let mut request = Request::post(format!("{}{query}", self.path))
            .header(header::USER_AGENT, "kube-apiserver-admission")
            .header(header::ACCEPT, "application/json, */*")
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(service) = &self.service {
            let places = self.dialer.resolver.resolve(service).await?;
            let (host, port) = places.choose(&mut rand::rng()).ok_or("no endpoints available")?;
            request = request.extension(Address(host.clone(), *port));
        }
        request.headers_mut().into_iter().for_each(keelson_trace::inject);
        let transport = self
            .transport
            .get_or_init(|| self.connect())
            .as_ref()
            .map_err(String::as_str)?;
        let (mut response, mut answer) = (transport.call(request.body(body)?).await?, Vec::new());
        while let Some(frame) = response.body_mut().frame().await {
            answer.extend_from_slice(&frame?.into_data().unwrap_or_default());
            if answer.len() > ANSWER_BYTES_MAX {
                return Err(format!("the response is larger than {ANSWER_BYTES_MAX} bytes").into());
            }
        }
        Ok((response.status().as_u16(), answer))
    }
}
