//! Requests that go on to the server of an APIService (upstream: kube-aggregator/pkg/apiserver/handler_proxy.go).

use super::ask::Unreachable;
use super::{Aggregation, Remote};
use crate::streaming::{body, headers, upgrade};
use http::header::{self, HeaderName, HeaderValue};
use http::{Request, Response, Uri};
use keelson_api_common::UserInfo;
use keelson_client::Body;
use keelson_client::transport::full;
use keelson_machinery::status::ApiError;
use std::time::Duration;

/// How long a server may take to say what it has: clients ask all servers one after the other.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
const FORWARDED_URI: HeaderName = HeaderName::from_static("x-forwarded-uri");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
/// Which other sites may read answers is for this server to say.
const CORS: [HeaderName; 4] = [
    header::ACCESS_CONTROL_ALLOW_CREDENTIALS,
    header::ACCESS_CONTROL_ALLOW_HEADERS,
    header::ACCESS_CONTROL_ALLOW_METHODS,
    header::ACCESS_CONTROL_ALLOW_ORIGIN,
];

pub(super) async fn serve(
    all: &Aggregation,
    remote: &Remote,
    user: &UserInfo,
    mut request: Request<Body>,
) -> Result<Response<Body>, ApiError> {
    if !remote.is_available() {
        return Ok(refusal(503, "service unavailable"));
    }
    let route = match all.route(remote, user, true) {
        Ok(route) => route,
        Err(Unreachable::Nowhere(why)) => {
            tracing::warn!(name = remote.name, why, "find the server of an APIService");
            return Ok(refusal(503, "service unavailable"));
        }
        Err(Unreachable::Unusable(why)) => return Ok(refusal(500, &why)),
    };
    let lease = all.places.take(&user.name)?;
    let path = request.uri().path_and_query().map_or("/", |p| p.as_str()).to_owned();
    if headers::is_upgrade(request.headers()) {
        let answer = upgrade::pass(&route, &path, request, lease).await;
        return Ok(answer.unwrap_or_else(|e| refusal(503, &e.message)));
    }
    let is_discovery = request.uri().path().split('/').filter(|p| !p.is_empty()).count() == 3;
    let forwarded = HeaderValue::from_str(request.uri().path());
    *request.uri_mut() = path.parse::<Uri>().map_err(|e| ApiError::bad_request(e.to_string()))?;
    *request.version_mut() = http::Version::HTTP_11;
    request.extensions_mut().clear();
    let h = request.headers_mut();
    headers::drop_hop_by_hop(h);
    headers::drop_credentials(h);
    h.extend(forwarded.ok().map(|v| (FORWARDED_URI, v)));
    h.extend(route.headers.get(header::HOST).map(|v| (FORWARDED_HOST, v.clone())));
    h.insert(FORWARDED_PROTO, HeaderValue::from_static("https"));
    let answer = async { route.send(request).await.map_err(|e| e.to_string()) };
    let answer = match is_discovery {
        true => {
            let answer = tokio::time::timeout(DISCOVERY_TIMEOUT, answer).await;
            answer.unwrap_or_else(|_| Err("context deadline exceeded".into()))
        }
        false => answer.await,
    };
    let answer = match answer {
        Ok(answer) => answer,
        Err(e) => return Ok(refusal(503, &format!("error trying to reach service: {e}"))),
    };
    if all.options.rejects_redirects
        && answer.status().is_redirection()
        && answer.headers().contains_key(header::LOCATION)
    {
        let why = "the backend attempted to redirect this request, which is not permitted";
        return Ok(refusal(502, why));
    }
    let (mut head, rest) = answer.into_parts();
    headers::drop_hop_by_hop(&mut head.headers);
    for name in CORS {
        head.headers.remove(name);
    }
    head.extensions = http::Extensions::new();
    head.version = http::Version::default();
    Ok(Response::from_parts(head, body::held(rest, lease)))
}

/// An answer in plain text, as Go's `http.Error` gives it.
fn refusal(code: u16, why: &str) -> Response<Body> {
    let mut answer = Response::new(full(format!("{why}\n")));
    *answer.status_mut() = http::StatusCode::from_u16(code).unwrap_or(http::StatusCode::INTERNAL_SERVER_ERROR);
    let headers = answer.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    answer
}
