//! `/openapi/v3` (an index with hashes, a document a group version) and `/openapi/v2`.

use super::document_cache::Kept;
use super::respond;
use crate::catalogue::{Catalogue, Version};
use crate::resource_metrics;
use http::header::{CACHE_CONTROL, CONTENT_ENCODING, VARY};
use http::{HeaderMap, HeaderValue, Response};
use keelson_client::Body;
use keelson_kinds::crd::CustomKind;
use keelson_kinds::custom::Custom;
use keelson_kinds::openapi::{self, Part};
use keelson_machinery::status::ApiError;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Media type of the v2 document that kubectl and client-go ask for, as it is answered: the `@` that they put before
/// its version is no character of a media type (RFC 6838), and Go refuses to parse it.
const V2_PROTO: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

fn custom(version: &Version) -> impl Iterator<Item = &Custom> {
    version.kinds.iter().filter_map(|k| k.custom())
}

/// The kinds with their schemas. One whose definition cannot be read is left out, with a word in the log.
fn described<'a>(kinds: impl Iterator<Item = &'a Custom>) -> Vec<CustomKind> {
    let described = kinds.map(|k| {
        let name = || format!("{}.{}", k.definition.plural, k.definition.group);
        k.described()
            .inspect_err(|error| tracing::error!(name = name(), error, "describe a custom kind"))
    });
    described.filter_map(Result::ok).collect()
}

/// Digest of what documents are made of: this build and its features, their place, and the definitions in them.
fn digest<'a>(catalogue: &Catalogue, place: &str, kinds: impl Iterator<Item = &'a Custom>) -> String {
    use sha2::Digest;
    let mut hash = sha2::Sha512::new();
    hash.update(concat!(env!("CARGO_PKG_VERSION"), " "));
    hash.update(format!("{:?} {place}", catalogue.features));
    for kind in kinds {
        hash.update([0]);
        hash.update(kind.fingerprint());
    }
    hex::encode_upper(hash.finalize())
}

fn place(group: &str, version: &str) -> String {
    match group {
        "" => format!("api/{version}"),
        group => format!("apis/{group}/{version}"),
    }
}

fn versions(catalogue: &Catalogue) -> impl Iterator<Item = (String, &str, &Version)> {
    let all = catalogue
        .groups
        .iter()
        .flat_map(|g| g.versions.iter().map(move |v| (g, v)))
        .filter(|(g, v)| v.computed.is_empty() || g.name == resource_metrics::GROUP);
    all.map(|(g, v)| (place(&g.name, &v.name), &*g.name, v))
}

/// The versions of the resource metrics that this server computes.
fn metrics_versions(catalogue: &Catalogue) -> impl Iterator<Item = &str> {
    let computed = versions(catalogue).filter(|(.., version)| !version.computed.is_empty());
    computed.map(|(.., version)| &*version.name)
}

fn index(catalogue: &Catalogue) -> Value {
    let entry = |(place, _, version): (String, &str, &Version)| {
        let url = match &version.remote {
            // Another server's document has its own hash.
            Some(remote) => remote.documents().openapi_v3.clone()?,
            None => format!(
                "/openapi/v3/{place}?hash={}",
                digest(catalogue, &place, custom(version))
            ),
        };
        Some((place, json!({ "serverRelativeURL": url })))
    };
    json!({"paths": versions(catalogue).filter_map(entry).collect::<Map<_, _>>()})
}

/// The documents of everything that is served, each made at its first use.
#[derive(Default)]
pub struct Documents {
    json: Kept,
    proto: Kept,
}

impl Documents {
    async fn v2(&self, catalogue: Arc<Catalogue>, headers: &HeaderMap) -> Result<Response<Body>, ApiError> {
        let accept = headers
            .get(http::header::ACCEPT)
            .and_then(|v| v.to_str().ok())
            .unwrap_or("");
        let proto = accept.contains("proto-openapi") && !accept.trim_start().starts_with("application/json");
        let (kind, kept) = match proto {
            true => (V2_PROTO, &self.proto),
            false => ("application/json", &self.json),
        };
        // What another server says of a version that is built in here too has no place: the paths are there.
        let remotes = catalogue
            .remotes()
            .filter(|r| crate::catalogue::built_in_priority(&r.group, &r.version).is_none());
        let others: Vec<(String, Arc<Part>)> = remotes.filter_map(|r| r.documents().openapi_v2.clone()).collect();
        let tags: Vec<&str> = std::iter::once(kind)
            .chain(others.iter().map(|(tag, _)| tag.as_str()))
            .chain(metrics_versions(&catalogue))
            .collect();
        let tag = format!("\"{}\"", digest(&catalogue, &tags.join(" "), all_custom(&catalogue)));
        if respond::is_known(headers, &tag) {
            return Ok(respond::tagged(respond::not_modified(), &tag));
        }
        let document = kept.get(&tag, move || {
            let mut kinds = described(all_custom(&catalogue));
            kinds.extend(metrics_versions(&catalogue).flat_map(resource_metrics::described_kinds));
            let kinds: Vec<&CustomKind> = kinds.iter().collect();
            let others: Vec<&Part> = others.iter().map(|(_, part)| &**part).collect();
            match proto {
                true => openapi::v2_proto_with(&catalogue.features, &kinds, &others),
                false => openapi::v2_with(&catalogue.features, &kinds, &others),
            }
        });
        let (body, is_compressed) = document.await?.for_client(headers)?;
        let mut r = respond::bytes(200, kind, body);
        let head = r.headers_mut();
        head.insert(VARY, HeaderValue::from_static("Accept, Accept-Encoding"));
        if is_compressed {
            head.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        Ok(respond::tagged(r, &tag))
    }

    /// Answers the OpenAPI paths; `None` when `path` is not one, or names nothing.
    pub async fn respond(
        &self,
        catalogue: Arc<Catalogue>,
        path: &str,
        headers: &HeaderMap,
    ) -> Option<Result<Response<Body>, ApiError>> {
        match path.trim_end_matches('/') {
            "/openapi/v2" => Some(self.v2(catalogue, headers).await),
            "/openapi/v3" => Some(Ok(respond::json_value(200, &index(&catalogue)))),
            other => v3(&catalogue, other.strip_prefix("/openapi/v3/")?, headers).map(Ok),
        }
    }
}

fn all_custom(catalogue: &Catalogue) -> impl Iterator<Item = &Custom> {
    catalogue.groups.iter().flat_map(|g| &g.versions).flat_map(custom)
}

/// The document of one group version.
fn v3(catalogue: &Catalogue, wanted: &str, headers: &HeaderMap) -> Option<Response<Body>> {
    let (place, group, version) = versions(catalogue).find(|(place, ..)| place == wanted)?;
    let tag = format!("\"{}\"", digest(catalogue, &place, custom(version)));
    let make = || {
        let kinds = if version.computed.is_empty() {
            described(custom(version))
        } else {
            resource_metrics::described_kinds(&version.name)
        };
        let kinds: Vec<&CustomKind> = kinds.iter().collect();
        openapi::v3(&catalogue.features, group, &version.name)
            .unwrap_or_else(|| openapi::custom_v3(&catalogue.features, &kinds))
    };
    let mut r = match respond::is_known(headers, &tag) {
        true => respond::not_modified(),
        false => respond::bytes(200, "application/json", make()),
    };
    // The hash in the address changes with the document, so that it may be kept.
    r.headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("public"));
    Some(respond::tagged(r, &tag))
}
