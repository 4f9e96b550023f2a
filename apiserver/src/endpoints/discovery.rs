//! What is served: aggregated discovery (KEP-3352) and the older documents.

use crate::catalogue::{Catalogue, Group, Version};
use http::{HeaderMap, Response};
use keelson_client::Body;
use keelson_kinds::{Kind, Subresource};
use keelson_machinery::status::ApiError;
use serde_json::{Value, json};

use super::{negotiate, respond};
use keelson_api_common::computed;

fn group_version(group: &str, version: &str) -> String {
    if group.is_empty() {
        version.to_owned()
    } else {
        format!("{group}/{version}")
    }
}

/// `/apis/<group>/<version>` and `/api/v1`.
fn resource_list(catalogue: &Catalogue, group: &str, version: &str) -> Value {
    let mut all = Vec::new();
    for r in catalogue.computed(group, version) {
        all.push(json!({
            "name": r.plural, "singularName": r.kind.to_lowercase(), "namespaced": r.namespaced, "kind": r.kind,
            "verbs": computed::VERBS,
        }));
    }
    for r in catalogue.of(group, version) {
        let mut e = json!({
            "name": r.plural, "singularName": r.singular, "namespaced": r.namespaced, "kind": r.kind, "verbs": r.shown_verbs(),
        });
        if !r.short_names.is_empty() {
            e["shortNames"] = json!(r.short_names);
        }
        if !r.categories.is_empty() {
            e["categories"] = json!(r.categories);
        }
        if r.is_stored() {
            e["storageVersionHash"] = storage_hash(r).into();
        }
        all.push(e);
        for s in &r.subresources {
            let (g, v, k) = &s.kind;
            let mut e = json!({
                "name": format!("{}/{}", r.plural, s.name), "singularName": "", "namespaced": r.namespaced, "kind": k, "verbs": s.verbs,
            });
            if (&**g, &**v) != (group, version) {
                e["group"] = json!(g);
                e["version"] = json!(v);
            }
            all.push(e);
        }
    }
    json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": group_version(group, version), "resources": all})
}

/// A short digest of what an object is stored as (upstream: discovery.StorageVersionHash).
fn storage_hash(r: &Kind) -> String {
    use base64::Engine;
    use sha2::Digest;
    let (group, version) = &r.storage_version;
    let digest = sha2::Sha256::digest(format!("{group}/{version}/{}", r.kind));
    base64::engine::general_purpose::STANDARD.encode(&digest[..8])
}

fn group(g: &Group) -> Value {
    let entry = |v: &Version| json!({"groupVersion": group_version(&g.name, &v.name), "version": v.name});
    let all: Vec<Value> = g.versions.iter().map(entry).collect();
    json!({"name": g.name, "versions": all, "preferredVersion": all.first()})
}

fn aggregated(catalogue: &Catalogue, version: &str, core: bool) -> Value {
    let groups = catalogue.groups.iter().filter(|g| g.name.is_empty() == core);
    let items: Vec<Value> = groups
        .map(|g| {
            let resources = |v: &Version| {
                let computed = v.computed.iter().map(|r| aggregated_computed(&g.name, &v.name, r));
                Value::from_iter(v.kinds.iter().map(|k| aggregated_resource(k)).chain(computed))
            };
            let each = |v: &Version| match &v.remote {
                Some(remote) => remote.documents().discovery(&v.name),
                None => json!({"version": v.name, "freshness": "Current", "resources": resources(v)}),
            };
            let versions: Vec<Value> = g.versions.iter().map(each).collect();
            let mut metadata = json!({"creationTimestamp": null});
            if !g.name.is_empty() {
                metadata["name"] = json!(g.name);
            }
            json!({"metadata": metadata, "versions": versions})
        })
        .collect();
    json!({"kind": "APIGroupDiscoveryList", "apiVersion": format!("apidiscovery.k8s.io/{version}"), "metadata": {}, "items": items})
}

fn aggregated_computed(group: &str, version: &str, r: &computed::Resource) -> Value {
    json!({
        "resource": r.plural, "responseKind": {"group": group, "version": version, "kind": r.kind},
        "singularResource": r.kind.to_lowercase(), "verbs": computed::VERBS,
        "scope": if r.namespaced { "Namespaced" } else { "Cluster" },
    })
}

fn aggregated_resource(r: &Kind) -> Value {
    let kind = |group: &str, version: &str, kind: &str| json!({"group": group, "version": version, "kind": kind});
    let mut e = json!({
        "resource": r.plural, "responseKind": kind(&r.group, &r.version, &r.kind), "singularResource": r.singular,
        "scope": if r.namespaced { "Namespaced" } else { "Cluster" }, "verbs": r.shown_verbs(),
    });
    if !r.short_names.is_empty() {
        e["shortNames"] = json!(r.short_names);
    }
    if !r.categories.is_empty() {
        e["categories"] = json!(r.categories);
    }
    if !r.subresources.is_empty() {
        let each = |s: &Subresource| json!({"subresource": s.name, "responseKind": kind(&s.kind.0, &s.kind.1, &s.kind.2), "verbs": s.verbs});
        e["subresources"] = r.subresources.iter().map(each).collect();
    }
    e
}

/// Answers the discovery paths; `None` when `path` is not one.
pub fn respond(
    catalogue: &Catalogue,
    path: &str,
    headers: &HeaderMap,
    server_address: &str,
) -> Option<Result<Response<Body>, ApiError>> {
    let parts: Vec<&str> = path.split('/').filter(|p| !p.is_empty()).collect();
    let answer = match parts.as_slice() {
        ["api"] | ["apis"] => {
            let core = parts == ["api"];
            if let Some(version) = negotiate::aggregated_discovery(headers, catalogue.features.version()) {
                let content = format!("application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList");
                let mut r = respond::bytes(200, &content, respond::json_text(&aggregated(catalogue, version, core)));
                r.headers_mut()
                    .insert(http::header::VARY, http::HeaderValue::from_static("Accept"));
                return Some(Ok(r));
            }
            if core {
                json!({"kind": "APIVersions", "versions": ["v1"],
                    "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": server_address}]})
            } else {
                let all: Vec<Value> = catalogue
                    .groups
                    .iter()
                    .filter(|g| !g.name.is_empty())
                    .map(group)
                    .collect();
                json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": all})
            }
        }
        ["api", version] if !catalogue.of("", version).is_empty() => resource_list(catalogue, "", version),
        ["apis", name] => {
            let mut g = group(catalogue.group(name)?);
            g["kind"] = "APIGroup".into();
            g["apiVersion"] = "v1".into();
            g
        }
        ["apis", name, version] if !catalogue.of(name, version).is_empty() => resource_list(catalogue, name, version),
        ["apis", name, version] if !catalogue.computed(name, version).is_empty() => {
            resource_list(catalogue, name, version)
        }
        _ => return None,
    };
    let encoding = match negotiate::accept(headers) {
        Ok(w) => w.encoding,
        Err(e) => return Some(Err(e)),
    };
    Some(respond::value(200, &answer, encoding))
}
