//! What the server itself asks of the servers of APIServices.

use super::{Aggregation, Remote, identity};
use crate::streaming::dial::Upstream;
use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use keelson_api_common::UserInfo;
use keelson_client::transport::empty;
use rand::seq::IndexedRandom;
use std::time::Duration;

/// Largest document that is taken: the OpenAPI document of Kubernetes itself has 4 MiB.
const DOCUMENT_BYTES_MAX: usize = 32 << 20;

pub(super) struct Question<'a> {
    pub path: &'a str,
    pub accept: &'a str,
    /// Tag of what is known already; may be empty.
    pub known: &'a str,
    pub user: UserInfo,
    pub timeout: Duration,
}

pub(super) struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Answer {
    /// The text of a header; empty when there is none.
    pub fn header(&self, name: header::HeaderName) -> &str {
        self.headers.get(name).and_then(|v| v.to_str().ok()).unwrap_or_default()
    }
}

/// Why a server cannot be called.
pub(super) enum Unreachable {
    /// Its Service leads nowhere.
    Nowhere(String),
    /// Certificates that cannot be used, or a user who cannot be named.
    Unusable(String),
}

impl Unreachable {
    pub fn into_message(self) -> String {
        match self {
            Unreachable::Nowhere(why) | Unreachable::Unusable(why) => why,
        }
    }
}

impl Aggregation {
    /// The way to one place of the server, as the user. `verifies` is whether its certificate is looked at.
    pub(super) fn route(&self, remote: &Remote, user: &UserInfo, verifies: bool) -> Result<Upstream, Unreachable> {
        let found = remote.places.load_full();
        let places = (*found).as_ref().map_err(|e| Unreachable::Nowhere(e.clone()))?;
        let place = places.choose(&mut rand::rng());
        let (host, port) = place.ok_or_else(|| Unreachable::Nowhere("its Service was not looked at yet".into()))?;
        let config = remote.config(&self.identity, verifies).map_err(Unreachable::Unusable)?;
        let mut route = Upstream::new(keelson_net::client::Route::new(host, *port, None).with_egress(&self.egress));
        route.route.tls = Some((remote.service.host(), config));
        route.headers = identity::headers(user).map_err(|e| Unreachable::Unusable(e.to_string()))?;
        if let Ok(host) = HeaderValue::from_str(&route.authority()) {
            route.headers.insert(header::HOST, host);
        }
        Ok(route)
    }

    /// Asks for a document.
    pub(super) async fn ask(&self, remote: &Remote, question: Question<'_>) -> Result<Answer, String> {
        let route = self.route(remote, &question.user, true);
        let route = route.map_err(Unreachable::into_message)?;
        get(&route, &question).await
    }
}

/// One GET over a connection of its own.
pub(super) async fn get(route: &Upstream, question: &Question<'_>) -> Result<Answer, String> {
    let mut request = Request::get(question.path).header(header::ACCEPT, question.accept);
    if !question.known.is_empty() {
        request = request.header(header::IF_NONE_MATCH, question.known);
    }
    let request = request.body(empty()).map_err(|e| e.to_string())?;
    let answer = async {
        let answer = route.send(request).await.map_err(|e| e.to_string())?;
        let (head, body) = answer.into_parts();
        let body = Limited::new(body, DOCUMENT_BYTES_MAX).collect().await;
        Ok::<_, String>(Answer {
            status: head.status,
            headers: head.headers,
            body: body.map_err(|e| e.to_string())?.to_bytes(),
        })
    };
    let timed_out = || "context deadline exceeded (Client.Timeout exceeded while awaiting headers)".to_owned();
    tokio::time::timeout(question.timeout, answer)
        .await
        .unwrap_or_else(|_| Err(timed_out()))
}
