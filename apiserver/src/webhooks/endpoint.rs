//! One webhook and the open connections to it.
use super::trust::Trust;
use super::{Credentials, Dialer};
use crate::aggregation::Reference;
use crate::streaming::dial::Route;
use crate::streaming::tls::{self, Identity};
use base64::Engine;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, Uri, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use keelson_client::Body;
use keelson_client::config::{Auth, Source};
use keelson_machinery::tree::text;
use keelson_stdx::error_chain;
use parking_lot::Mutex;
use rand::seq::IndexedRandom;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// Idle connections that are kept for one webhook, and for how long they are reused.
const IDLE_MAX: usize = 64;
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// After this time a call counts as slow.
const SLOW_AFTER: Duration = Duration::from_millis(250);
/// Slow calls of one webhook at once. Further ones fail, since nothing else bounds their memory and sockets.
const SLOW_CALLS_MAX: usize = 1000;
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// How much of a failed answer an error quotes.
const QUOTED_BYTES_MAX: usize = 2048;

struct Connection {
    place: (String, u16),
    sender: SendRequest<Body>,
    used: Instant,
}

/// A webhook as its `clientConfig` describes it. It costs nothing until the first call.
pub struct Endpoint {
    dialer: Dialer,
    service: Option<Reference>,
    url: String,
    /// `None` if the URL cannot be parsed.
    uri: Option<Uri>,
    auth: Auth,
    ca_bundle: String,
    trust: OnceLock<Result<Arc<Trust>, String>>,
    idle: Mutex<Vec<Connection>>,
    slow_calls: Semaphore,
}

fn host_and_port(uri: &Uri) -> (&str, u16) {
    (
        uri.host().unwrap_or_default().trim_matches(['[', ']']),
        uri.port_u16().unwrap_or(443),
    )
}

fn read(source: &Source) -> Result<Vec<u8>, String> {
    source.read().map_err(|e| e.to_string())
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
        let uri = url.parse::<Uri>().ok();
        Endpoint {
            dialer: dialer.clone(),
            auth: uri
                .as_ref()
                .map(host_and_port)
                .map(|(host, port)| credentials.of(host, port))
                .unwrap_or_default(),
            service,
            url,
            uri,
            ca_bundle: text(&config["caBundle"]).to_owned(),
            trust: OnceLock::new(),
            idle: Mutex::default(),
            slow_calls: Semaphore::new(SLOW_CALLS_MAX),
        }
    }

    /// Posts JSON and returns the body of a successful answer. Errors have Go's wording, which clients look for.
    pub async fn post(&self, body: Bytes, timeout: Duration) -> Result<Vec<u8>, String> {
        let query = format!("?timeout={}s", timeout.as_secs());
        let outcome = tokio::select! {
            biased;
            outcome = Box::pin(self.exchange(&query, body)) => outcome,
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

    async fn exchange(&self, query: &str, body: Bytes) -> Result<(u16, Vec<u8>), String> {
        let uri = self.uri.as_ref().ok_or("invalid URL")?;
        let (host, port) = host_and_port(uri);
        let places = match &self.service {
            Some(service) => self.dialer.resolve(service).await?,
            None => vec![(host.to_owned(), port)],
        };
        let place = places.choose(&mut rand::rng()).ok_or("no endpoints available")?;
        // The webhook may close an idle connection just as it is reused. Then a new one gets the request.
        if let Some(mut connection) = self.take_idle(place)
            && let Ok(response) = connection.send(self.request(uri, query, &body)?).await
        {
            return self.finish(connection, response).await;
        }
        let mut connection = self.connect(host, place).await?;
        let response = connection
            .send(self.request(uri, query, &body)?)
            .await
            .map_err(|e| error_chain(&e))?;
        self.finish(connection, response).await
    }

    fn request(&self, uri: &Uri, query: &str, body: &Bytes) -> Result<Request<Body>, String> {
        let request = Request::post(format!("{}{query}", uri.path()))
            .header(header::HOST, uri.authority().map_or("", |a| a.as_str()))
            .header(header::USER_AGENT, "kube-apiserver-admission")
            .header(header::ACCEPT, "application/json, */*")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::CONTENT_LENGTH, body.len());
        let request = match &self.auth {
            Auth::Token(token) => {
                request.header(header::AUTHORIZATION, [b"Bearer ", read(token)?.trim_ascii()].concat())
            }
            Auth::Basic { username, password } => {
                let both = base64::engine::general_purpose::STANDARD.encode(format!("{username}:{password}"));
                request.header(header::AUTHORIZATION, format!("Basic {both}"))
            }
            Auth::None | Auth::ClientCertificate { .. } => request,
        };
        request
            .body(keelson_client::transport::full(body.clone()))
            .map_err(|e| e.to_string())
    }

    fn take_idle(&self, place: &(String, u16)) -> Option<Connection> {
        let (mut idle, now) = (self.idle.lock(), Instant::now());
        idle.retain(|c| !c.sender.is_closed() && now.duration_since(c.used) < IDLE_TIMEOUT);
        let newest = idle.iter().rposition(|c| c.place == *place)?;
        Some(idle.remove(newest))
    }

    async fn connect(&self, host: &str, place: &(String, u16)) -> Result<Connection, String> {
        let trust = self.trust.get_or_init(|| Trust::new(&self.ca_bundle)).clone()?;
        // Read for each connection, so that a renewed certificate needs no restart.
        let identity = match &self.auth {
            Auth::ClientCertificate { certificate, key } => {
                let identity = Identity::read(
                    (&read(certificate)?, Path::new("client-certificate")),
                    (&read(key)?, Path::new("client-key")),
                );
                Some(identity.map_err(|e| e.0)?)
            }
            _ => None,
        };
        let mut config = tls::client(None, identity.as_ref()).map_err(|e| e.0)?;
        Arc::make_mut(&mut config).dangerous().set_certificate_verifier(trust);
        let route = Route {
            host: place.0.clone(),
            port: place.1,
            tls: Some((host.to_owned(), config)),
            headers: HeaderMap::new(),
        };
        Ok(Connection {
            place: place.clone(),
            sender: route.connect().await.map_err(|e| e.to_string())?,
            used: Instant::now(),
        })
    }

    /// Reads the answer and returns the connection to the pool.
    async fn finish(
        &self,
        mut connection: Connection,
        mut response: Response<Incoming>,
    ) -> Result<(u16, Vec<u8>), String> {
        let mut answer = Vec::new();
        while let Some(frame) = response.body_mut().frame().await {
            answer.extend_from_slice(&frame.map_err(|e| error_chain(&e))?.into_data().unwrap_or_default());
            if answer.len() > ANSWER_BYTES_MAX {
                return Err(format!("the response is larger than {ANSWER_BYTES_MAX} bytes"));
            }
        }
        connection.used = Instant::now();
        let mut idle = self.idle.lock();
        if idle.len() >= IDLE_MAX {
            idle.remove(0);
        }
        idle.push(connection);
        Ok((response.status().as_u16(), answer))
    }
}

impl Connection {
    async fn send(&mut self, request: Request<Body>) -> hyper::Result<Response<Incoming>> {
        self.sender.ready().await?;
        self.sender.send_request(request).await
    }
}
