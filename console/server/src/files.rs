//! The embedded files, with their content security policy.

use crate::PATH;
use http::header::{self, HeaderMap};
use http::{Method, Request, Response, StatusCode};
use keelson_client::Body;
use keelson_client::transport::{empty, full};
use keelson_machinery::status::ApiError;

/// Each name with its content in gzip.
static FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

const POLICY: &str =
    "default-src 'none'; script-src 'self'; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'";
const OF_PAGES: &str = "style-src 'self'; img-src 'self'; connect-src 'self'; frame-src 'self'; frame-ancestors 'none'; trusted-types svelte-trusted-html";
/// The terminal's library writes style elements. So it has a document of its own, which can connect to nothing.
const OF_TERMINAL: &str = "style-src 'self' 'unsafe-inline'; frame-ancestors 'self'; trusted-types 'none'";

/// Responds with a file below [`PATH`]. Any other path is redirected there.
pub fn serve<B>(request: &Request<B>) -> Response<Body> {
    let found = find(request.method(), request.uri().path(), request.headers());
    let mut response = found.unwrap_or_else(|error| crate::json(Err(error)));
    if response.status() == StatusCode::METHOD_NOT_ALLOWED {
        response
            .headers_mut()
            .insert(header::ALLOW, http::HeaderValue::from_static("GET, HEAD"));
    }
    response
}

fn find(method: &Method, path: &str, headers: &HeaderMap) -> Result<Response<Body>, ApiError> {
    let name = match path.strip_prefix(PATH) {
        _ if ![Method::GET, Method::HEAD].contains(method) => {
            return Err(ApiError::new(
                405,
                "MethodNotAllowed",
                "the console's files take GET and HEAD",
            ));
        }
        None => {
            return Response::builder()
                .status(StatusCode::FOUND)
                .header(header::LOCATION, PATH)
                .body(empty())
                .map_err(ApiError::internal);
        }
        Some("") => "index.html",
        Some(name) => name,
    };
    let (_, packed) = FILES
        .iter()
        .find(|(known, _)| *known == name)
        .ok_or_else(|| ApiError::new(404, "NotFound", "the console has no such file"))?;
    // The names of scripts, styles and images change with their content.
    let forever = "max-age=31536000, immutable";
    let (media_type, caching) = match name.rsplit('.').next() {
        Some("js") => ("text/javascript", forever),
        Some("css") => ("text/css", forever),
        Some("svg") => ("image/svg+xml", forever),
        Some("html") => ("text/html", "no-cache"),
        _ => ("text/plain", "no-cache"),
    };
    let mut response = Response::builder()
        .header(header::CONTENT_TYPE, format!("{media_type}; charset=utf-8"))
        .header(header::CACHE_CONTROL, caching)
        .header(header::VARY, "Accept-Encoding")
        .header(
            header::CONTENT_SECURITY_POLICY,
            format!(
                "{POLICY}; {}",
                if name == "terminal.html" { OF_TERMINAL } else { OF_PAGES }
            ),
        )
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::REFERRER_POLICY, "no-referrer")
        .header("cross-origin-opener-policy", "same-origin")
        .header("cross-origin-resource-policy", "same-origin");
    let is_document = media_type == "text/html";
    let takes_gzip = headers
        .get(header::ACCEPT_ENCODING)
        .and_then(|value| value.to_str().ok())
        .is_some_and(|list| list.contains("gzip"));
    // Anybody may request these files, so only the small ones are unpacked for a client that is no browser.
    let body = if is_document && !takes_gzip {
        full(std::io::read_to_string(flate2::read::GzDecoder::new(*packed)).map_err(ApiError::internal)?)
    } else {
        response = response.header(header::CONTENT_ENCODING, "gzip");
        full(*packed)
    };
    response
        .body(if method == Method::HEAD { empty() } else { body })
        .map_err(ApiError::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_method_is_told_the_allowed_ones() {
        let response = serve(&Request::post(PATH).body(()).unwrap());
        assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
        assert_eq!(response.headers()[header::ALLOW], "GET, HEAD");
    }

    #[test]
    fn every_file_has_the_policy_and_all_fit_into_400_kib() {
        for (name, _) in FILES {
            let response = find(&Method::GET, &format!("{PATH}{name}"), &HeaderMap::new()).unwrap();
            let policy = response.headers()[header::CONTENT_SECURITY_POLICY].to_str().unwrap();
            assert!(policy.starts_with("default-src 'none'; script-src 'self';"));
            assert_eq!(policy.contains("unsafe"), *name == "terminal.html");
        }
        assert!((1..=400 << 10).contains(&FILES.iter().map(|(_, packed)| packed.len()).sum::<usize>()));
    }
}
