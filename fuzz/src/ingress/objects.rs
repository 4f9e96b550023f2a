//! An Ingress with any annotations and paths, and a request to it.

use super::{ANNOTATION_PREFIX, EXPECTS_PROXY_HEADER, PROXY, exchange, ingress, settings};
use crate::seeds::Target;
use keelson_ingress::isolated::ANNOTATIONS;
use serde_json::{Map, Value, json};
use std::sync::atomic::Ordering;

/// With one of these, a client outside the allowlist may reach a backend: after a login, or for an error page.
const EXCEPTIONS_FROM_ALLOWLIST: [&str; 2] = ["satisfy", "custom-http-errors"];

/// Lines of a word, a space and a value. The word is an annotation's name without its prefix, a path type, `setting`
/// (followed by key and value), `GET` or `header`. The line `restricted` adds an allowlist without the client.
///
/// The request gets a response. It is the backend's if there are no lines, and not if the Ingress is restricted. An
/// older Ingress of another namespace keeps its host.
pub fn ingress_objects(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let mut annotations = Map::new();
    let mut all_routes = Map::new();
    let mut paths = Vec::new();
    let mut target = "/a/b?c=d";
    let mut headers = String::new();
    let mut is_restricted = false;
    for line in text.lines() {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("restricted", _) => is_restricted = true,
            ("GET", value) => target = value,
            ("header", value) if !value.trim().is_empty() => headers.extend([value, "\r\n"]),
            ("setting", value) => {
                let (key, value) = value.split_once(' ').unwrap_or((value, ""));
                all_routes.insert(key.into(), value.into());
            }
            (kind @ ("Exact" | "Prefix" | "ImplementationSpecific"), path) => paths.push((kind, path)),
            (name, value) if name.contains('/') => drop(annotations.insert(name.into(), value.into())),
            (name, value) => drop(annotations.insert(format!("{ANNOTATION_PREFIX}{name}"), value.into())),
        }
    }
    paths.push(("Prefix", "/"));
    // With the PROXY protocol, the proxy would wait for a header or close the connection.
    all_routes.remove("use-proxy-protocol");
    if is_restricted {
        for name in ["allowlist-source-range", "whitelist-source-range"] {
            annotations.insert(format!("{ANNOTATION_PREFIX}{name}"), "192.0.2.0/24".into());
        }
    }
    let has_settings = !all_routes.is_empty();
    let redirect = json!({format!("{ANNOTATION_PREFIX}permanent-redirect"): "http://kept.test"});
    let ingresses = json!([
        ingress("other", redirect, &[("Prefix", "/")]),
        ingress("x", Value::Object(annotations), &paths)
    ]);
    let headers_map = json!({"metadata": {"namespace": "x", "name": "headers"}, "data": {"X-A": "$host"}});
    let config_maps = json!([settings(Value::Object(all_routes)), headers_map]);
    PROXY.apply(ingresses, config_maps).unwrap();
    EXPECTS_PROXY_HEADER.store(false, Ordering::Relaxed);

    // The last header keeps the others from announcing a body for which the proxy would wait.
    let request = format!("GET {target} HTTP/1.1\r\nHost: x.test\r\n{headers}Content-Length: 0\r\n\r\n");
    if !request.to_ascii_lowercase().contains("transfer-encoding") {
        let response = exchange(&[request.as_bytes()]);
        assert!(response.starts_with("HTTP/1."), "{response:?}");
        assert!(!input.is_empty() || response.starts_with("HTTP/1.1 299"), "{response}");
        if is_restricted && !has_settings && !EXCEPTIONS_FROM_ALLOWLIST.iter().any(|name| text.contains(name)) {
            assert!(!response.starts_with("HTTP/1.1 299"), "{response}");
        }
    }
    if !has_settings {
        let response = exchange(&[b"GET /a/b HTTP/1.1\r\nHost: other.test\r\n\r\n"]);
        assert!(response.contains("location: http://kept.test\r\n"), "{response}");
    }
}

pub(crate) fn target() -> Target {
    let combined = include_str!("../../seeds/ingresses.txt").split("\n\n");
    let mut seeds: Vec<Vec<u8>> = combined.map(Vec::from).collect();
    seeds.push(Vec::new());
    for (name, _, values) in ANNOTATIONS {
        seeds.extend(values.split('|').map(|value| format!("{name} {value}\n").into_bytes()));
    }
    ("ingress_objects", ingress_objects, seeds)
}
