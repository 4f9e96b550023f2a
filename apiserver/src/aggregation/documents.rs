//! What a server says of itself: its resources for discovery, and where its OpenAPI documents are.

use super::ask::{Answer, Question};
use super::{Aggregation, Remote};
use http::{StatusCode, header};
use keelson_api_common::UserInfo;
use keelson_kinds::openapi::Part;
use keelson_machinery::tree::{items, text};
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::time::Duration;

const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
const OPENAPI_TIMEOUT: Duration = Duration::from_secs(60);
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
    application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json";

/// As they were read last. Without any, the server did not answer.
#[derive(Clone, Default)]
pub struct Documents {
    /// The `resources` of a version in aggregated discovery; `None` when the server did not answer the last time.
    resources: Option<Value>,
    /// Where the OpenAPI v3 document is, with its hash. Old servers have none.
    pub openapi_v3: Option<String>,
    /// Tag and content of the OpenAPI v2 document.
    pub openapi_v2: Option<(String, Arc<Part>)>,
}

impl Documents {
    /// The scope of a resource, if the server lists it.
    pub fn is_namespaced(&self, plural: &str) -> Option<bool> {
        let resource = items(self.resources.as_ref()?)
            .iter()
            .find(|r| r["resource"] == plural)?;
        Some(resource["scope"] != "Cluster")
    }

    /// The version's entry in aggregated discovery.
    pub fn discovery(&self, version: &str) -> Value {
        match &self.resources {
            Some(resources) => json!({"version": version, "resources": resources, "freshness": "Current"}),
            None => json!({"version": version, "freshness": "Stale"}),
        }
    }
}

/// The server is gone: what it said may not hold any more. Its OpenAPI documents stay, so that nothing that was made of
/// them flaps.
pub(super) fn forget(remote: &Remote) {
    let before = remote.documents();
    if before.resources.is_some() {
        remote.documents.store(Arc::new(Documents {
            resources: None,
            ..(*before).clone()
        }));
    }
}

/// Reads them all. Whether the server answered for discovery.
pub(super) async fn read(all: &Aggregation, remote: &Remote) -> bool {
    let before = remote.documents();
    let (resources, v3, v2) = tokio::join!(
        resources(all, remote),
        openapi_v3(all, remote),
        openapi_v2(all, remote, &before)
    );
    let told = |what: &str, error: &String| tracing::warn!(name = remote.name, error, "read {what} of an APIService");
    let resources = resources.inspect_err(|e| told("the resources", e)).ok();
    let is_read = resources.is_some();
    let new = Documents {
        resources,
        openapi_v3: v3
            .inspect_err(|e| told("the list of OpenAPI documents", e))
            .unwrap_or_else(|_| before.openapi_v3.clone()),
        openapi_v2: v2
            .inspect_err(|e| told("the OpenAPI document", e))
            .unwrap_or_else(|_| before.openapi_v2.clone()),
    };
    remote.documents.store(Arc::new(new));
    is_read
}

fn question<'a>(path: &'a str, accept: &'a str, user: &str, timeout: Duration) -> Question<'a> {
    Question {
        path,
        accept,
        known: "",
        user: UserInfo {
            name: user.into(),
            ..UserInfo::default()
        },
        timeout,
    }
}

fn parse(answer: &Answer) -> Result<Value, String> {
    serde_json::from_slice(&answer.body).map_err(|e| e.to_string())
}

async fn resources(all: &Aggregation, remote: &Remote) -> Result<Value, String> {
    const USER: &str = "system:kube-aggregator";
    let mut asked = question("/apis", AGGREGATED, USER, DISCOVERY_TIMEOUT);
    asked.user.groups = vec!["system:masters".into()];
    let answer = all.ask(remote, asked).await?;
    let kind = answer.header(header::CONTENT_TYPE);
    if answer.status == StatusCode::OK && kind.contains("as=APIGroupDiscoveryList") {
        return Ok(aggregated(&parse(&answer)?, remote));
    }
    if answer.status == StatusCode::SERVICE_UNAVAILABLE {
        return Err("the server is not available".into());
    }
    let path = remote.path();
    let answer = all
        .ask(remote, question(&path, "application/json", USER, DISCOVERY_TIMEOUT))
        .await?;
    match answer.status {
        StatusCode::OK => converted(&parse(&answer)?["resources"]),
        status => Err(format!("failed to download legacy discovery for {path}: {status}")),
    }
}

/// What the list says of the group version; nothing where it says nothing.
fn aggregated(list: &Value, remote: &Remote) -> Value {
    let group = items(&list["items"])
        .iter()
        .find(|g| text(&g["metadata"]["name"]) == remote.group);
    let versions = group.map_or(&[][..], |g| items(&g["versions"]));
    let version = versions.iter().find(|v| v["version"] == remote.version.as_str());
    let mut resources = version.map_or(&[][..], |v| items(&v["resources"])).to_vec();
    for resource in &mut resources {
        let parts = resource.get_mut("subresources").and_then(Value::as_array_mut);
        parts.into_iter().flatten().for_each(have_kind);
        have_kind(resource);
    }
    resources.into()
}

/// Clients look into it without a question (upstream: handler_discovery.go).
fn have_kind(resource: &mut Value) {
    if resource["responseKind"].is_null()
        && let Some(resource) = resource.as_object_mut()
    {
        resource.insert("responseKind".into(), json!({"group": "", "version": "", "kind": ""}));
    }
}

/// The resources of an APIResourceList in the form of aggregated discovery
/// (upstream: apiserver/pkg/endpoints, ConvertGroupVersionIntoToDiscovery).
fn converted(list: &Value) -> Result<Value, String> {
    let kind =
        |r: &Value| json!({"group": text(&r["group"]), "version": text(&r["version"]), "kind": text(&r["kind"])});
    let scope = |r: &Value| {
        if r["namespaced"] == true {
            "Namespaced"
        } else {
            "Cluster"
        }
    };
    let mut all: Vec<Map<String, Value>> = Vec::new();
    let (subresources, resources): (Vec<&Value>, Vec<&Value>) =
        items(list).iter().partition(|r| text(&r["name"]).contains('/'));
    for r in resources {
        let mut entry = Map::new();
        entry.insert("resource".into(), r["name"].clone());
        entry.insert("responseKind".into(), kind(r));
        entry.insert("scope".into(), scope(r).into());
        for (to, from) in [
            ("singularResource", "singularName"),
            ("verbs", "verbs"),
            ("shortNames", "shortNames"),
            ("categories", "categories"),
        ] {
            if !r[from].is_null() {
                entry.insert(to.into(), r[from].clone());
            }
        }
        all.push(entry);
    }
    for r in subresources {
        let (name, part) = text(&r["name"]).split_once('/').unwrap_or_default();
        let at = all.iter().position(|e| e["resource"] == name).unwrap_or_else(|| {
            let alone = json!({"resource": name, "scope": scope(r), "verbs": []});
            let mut alone = alone.as_object().cloned().unwrap_or_default();
            alone.insert("responseKind".into(), kind(&Value::Null));
            all.push(alone);
            all.len() - 1
        });
        let Some(parent) = all.get_mut(at) else { continue };
        if parent["scope"] != scope(r) {
            return Err(format!("the scopes of {name} and its subresource {part} do not match"));
        }
        let entry = json!({"subresource": part, "responseKind": kind(r), "verbs": r["verbs"]});
        let parts = parent.entry("subresources").or_insert_with(|| json!([]));
        parts
            .as_array_mut()
            .into_iter()
            .for_each(|parts| parts.push(entry.clone()));
    }
    Ok(all.into_iter().map(Value::Object).collect())
}

async fn openapi_v3(all: &Aggregation, remote: &Remote) -> Result<Option<String>, String> {
    let asked = question("/openapi/v3", "application/json", "system:aggregator", OPENAPI_TIMEOUT);
    let answer = all.ask(remote, asked).await?;
    match answer.status {
        StatusCode::OK => {
            let index = parse(&answer)?;
            let place = &index["paths"][remote.path().trim_start_matches('/')];
            Ok(place["serverRelativeURL"].as_str().map(str::to_owned))
        }
        StatusCode::NOT_FOUND => Ok(None),
        status => Err(format!("the server answered {status}")),
    }
}

async fn openapi_v2(
    all: &Aggregation,
    remote: &Remote,
    before: &Documents,
) -> Result<Option<(String, Arc<Part>)>, String> {
    let mut asked = question("/openapi/v2", "application/json", "system:aggregator", OPENAPI_TIMEOUT);
    // A tag of the server's own has quotes around it, one of ours has none.
    let known = before.openapi_v2.as_ref().map_or("", |(tag, _)| tag.as_str());
    asked.known = if known.ends_with('"') { known } else { "" };
    let answer = all.ask(remote, asked).await?;
    match answer.status {
        StatusCode::OK => {
            let mut tag = answer.header(header::ETAG).to_owned();
            if tag.is_empty() {
                use sha2::Digest;
                tag = hex::encode(sha2::Sha256::digest(&answer.body));
            }
            if tag == known {
                return Ok(before.openapi_v2.clone());
            }
            let part = Part::read(parse(&answer)?, &format!("{}/", remote.path()));
            Ok(Some((tag, Arc::new(part))))
        }
        StatusCode::NOT_MODIFIED => Ok(before.openapi_v2.clone()),
        StatusCode::NOT_FOUND => Ok(None),
        status => Err(format!("the server answered {status}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_list_of_resources_becomes_a_new_one() {
        let resource = |name: &str, namespaced: bool| {
            json!({"name": name, "singularName": "", "namespaced": namespaced, "kind": "K", "verbs": ["get"],
                "shortNames": ["s"]})
        };
        let none = json!({"group": "", "version": "", "kind": ""});
        let kind = json!({"group": "", "version": "", "kind": "K"});
        let part = json!({"subresource": "status", "responseKind": kind, "verbs": ["get"]});
        let list = json!([
            resource("a/status", true),
            resource("a", true),
            resource("b/status", false)
        ]);
        let expected = json!([
            {"resource": "a", "responseKind": kind, "scope": "Namespaced", "singularResource": "", "verbs": ["get"],
                "shortNames": ["s"], "subresources": [part]},
            {"resource": "b", "responseKind": none, "scope": "Cluster", "verbs": [], "subresources": [part]},
        ]);
        assert_eq!(converted(&list).unwrap(), expected);
        let mixed = json!([resource("a/status", false), resource("a", true)]);
        assert!(converted(&mixed).unwrap_err().contains("do not match"));
    }
}
