//! Media types: what the client sends, and what it wants back.

use http::HeaderMap;
use http::header::{ACCEPT, CONTENT_TYPE};
use keelson_machinery::status::ApiError;
use keelson_upstream::KubernetesVersion;

pub const JSON: &str = "application/json";
pub const YAML: &str = "application/yaml";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Json,
    Yaml,
    Protobuf,
}

impl Encoding {
    pub fn content_type(self) -> &'static str {
        match self {
            Encoding::Json => JSON,
            Encoding::Yaml => YAML,
            Encoding::Protobuf => PROTOBUF,
        }
    }
}

/// The form that objects are asked for in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Object,
    Table,
    PartialMetadata,
}

/// What a Table has of each object beside its cells (`includeObject`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Include {
    None,
    /// Name, namespace and creation time: a tenth of the metadata. Upstream lacks it.
    Name,
    #[default]
    Metadata,
    Object,
}

impl Include {
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        match text {
            "None" => Ok(Include::None),
            "Name" => Ok(Include::Name),
            "" | "Metadata" => Ok(Include::Metadata),
            "Object" => Ok(Include::Object),
            other => Err(ApiError::bad_request(format!(
                "Unable to convert to Table as requested: includeObject: Invalid value: {other:?}: must be 'Metadata', 'Object', 'None', or empty"
            ))),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accept {
    pub encoding: Encoding,
    pub form: Form,
    pub include: Include,
    /// The version of Kubernetes whose columns a table has.
    pub table_version: KubernetesVersion,
}

struct Media<'a> {
    kind: &'a str,
    parameters: Vec<(&'a str, &'a str)>,
}

fn media(text: &str) -> Media<'_> {
    let mut parts = text.split(';').map(str::trim);
    let kind = parts.next().unwrap_or("");
    Media {
        kind,
        parameters: parts
            .filter_map(|p| p.split_once('='))
            .map(|(k, v)| (k.trim(), v.trim()))
            .collect(),
    }
}

impl Media<'_> {
    fn parameter(&self, name: &str) -> &str {
        self.parameters.iter().find(|(k, _)| *k == name).map_or("", |(_, v)| v)
    }
    /// How much the client wants it, 1 where it does not say.
    fn quality(&self) -> f64 {
        match self.parameter("q") {
            "" => 1.0,
            q => q.parse::<f64>().ok().filter(|q| q.is_finite()).unwrap_or(0.0),
        }
    }
}

fn encoding(kind: &str) -> Option<Encoding> {
    match kind {
        JSON | "application/*" | "*/*" | "*" | "" => Some(Encoding::Json),
        YAML => Some(Encoding::Yaml),
        PROTOBUF => Some(Encoding::Protobuf),
        _ => None,
    }
}

/// What the client accepts, best first: by `q`, then whole names before wildcards, then in the order given
/// (RFC 9110, 12.4.2; upstream: goautoneg).
fn accepted(headers: &HeaderMap) -> Vec<Media<'_>> {
    let values = headers.get_all(ACCEPT).iter().filter_map(|v| v.to_str().ok());
    let parts = values.flat_map(|v| v.split(',')).filter(|p| !p.trim().is_empty());
    let mut all: Vec<Media> = parts.map(media).collect();
    let rank = |m: &Media| match m.kind {
        "*/*" | "*" => 2,
        kind if kind.ends_with("/*") => 1,
        _ => 0,
    };
    all.sort_by(|a, b| b.quality().total_cmp(&a.quality()).then(rank(a).cmp(&rank(b))));
    all
}

/// The best form that this server has.
pub fn accept(headers: &HeaderMap) -> Result<Accept, ApiError> {
    accept_of(headers, true)
}

/// The best form that this server has of a kind, whose objects may have none in protobuf.
pub fn accept_of(headers: &HeaderMap, has_protobuf: bool) -> Result<Accept, ApiError> {
    let accepted = accepted(headers);
    for m in &accepted {
        let Some(encoding) = encoding(m.kind) else { continue };
        let form = match (m.parameter("as"), m.parameter("g"), m.parameter("v")) {
            ("", _, _) => Form::Object,
            ("Table", "meta.k8s.io", "v1" | "v1beta1") => Form::Table,
            ("PartialObjectMetadata" | "PartialObjectMetadataList", "meta.k8s.io", "v1" | "v1beta1") => {
                Form::PartialMetadata
            }
            // Discovery's own forms, or one that is not known: the next choice.
            _ => continue,
        };
        // A Table has no protobuf form of its own here; its next choice is JSON.
        let is_missing = form == Form::Table || form == Form::Object && !has_protobuf;
        if is_missing && encoding == Encoding::Protobuf {
            continue;
        }
        let include = Include::default();
        return Ok(Accept {
            table_version: KubernetesVersion::DEFAULT,
            encoding,
            form,
            include,
        });
    }
    if !accepted.is_empty() {
        let all = [JSON, YAML, PROTOBUF];
        let all = all
            .get(..if has_protobuf { 3 } else { 2 })
            .unwrap_or_default()
            .join(", ");
        return Err(ApiError::not_acceptable(format!(
            "only the following media types are accepted: {all}"
        )));
    }
    Ok(Accept {
        table_version: KubernetesVersion::DEFAULT,
        encoding: Encoding::Json,
        form: Form::Object,
        include: Include::default(),
    })
}

/// Whether the client takes aggregated discovery, and in which version (`v2`, `v2beta1`).
pub fn aggregated_discovery(headers: &HeaderMap, version: KubernetesVersion) -> Option<&'static str> {
    for m in accepted(headers) {
        if m.parameter("as") == "APIGroupDiscoveryList"
            && m.parameter("g") == "apidiscovery.k8s.io"
            && encoding(m.kind) == Some(Encoding::Json)
        {
            match m.parameter("v") {
                "v2" => return Some("v2"),
                // Upstream has removed it earlier, but released builds serve it.
                "v2beta1" if version == KubernetesVersion::V1_35 => return Some("v2beta1"),
                _ => {}
            }
        }
    }
    None
}

/// What the body is written in. An absent type is JSON.
pub fn content(headers: &HeaderMap) -> Result<Encoding, ApiError> {
    let text = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or("");
    let kind = media(text).kind.to_ascii_lowercase();
    match kind.as_str() {
        "*/*" | "application/*" => Err(unsupported(&kind)),
        // Go's net/http guesses this for a body without a type.
        "application/x-www-form-urlencoded" => Ok(Encoding::Json),
        other => encoding(other).ok_or_else(|| unsupported(other)),
    }
}

pub fn content_kind(headers: &HeaderMap) -> String {
    let text = headers.get(CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or("");
    media(text).kind.to_ascii_lowercase()
}

fn unsupported(kind: &str) -> ApiError {
    let all = [JSON, YAML, PROTOBUF].join(", ");
    ApiError::unsupported_media_type(format!(
        "the body of the request was in an unknown format - accepted media types include: {all} (got {kind:?})"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(text: &str) -> Result<(Encoding, Form), u16> {
        let mut h = HeaderMap::new();
        h.insert(ACCEPT, text.parse().unwrap());
        accept(&h).map(|w| (w.encoding, w.form)).map_err(|e| e.code)
    }

    #[test]
    fn what_kubectl_and_client_go_ask_for() {
        let kubectl = "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json";
        assert_eq!(wanted(kubectl), Ok((Encoding::Json, Form::Table)));
        assert_eq!(
            wanted("application/vnd.kubernetes.protobuf,application/json"),
            Ok((Encoding::Protobuf, Form::Object))
        );
        assert_eq!(
            wanted("application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json"),
            Ok((Encoding::Protobuf, Form::PartialMetadata))
        );
        for (text, encoding) in [
            ("*/*", Encoding::Json),
            ("application/yaml;q=0.1, application/json", Encoding::Json),
            ("*/*, application/yaml", Encoding::Yaml),
        ] {
            assert_eq!(wanted(text), Ok((encoding, Form::Object)));
        }
        assert_eq!(wanted("text/html"), Err(406));
        assert_eq!(wanted("application/json;as=Nothing;g=x;v=v1"), Err(406));
    }
}
