//! Finds a resource by kind or plural: in the built-in table, or else by discovery, which covers custom and aggregated APIs.
use super::untyped::{self, escape, gvr};
use keelson_client::{Client, GroupVersionResource, Result};
use keelson_machinery::resources;
use keelson_machinery::tree::items;
use serde_json::Value;

/// A resource in one version.
#[derive(Clone, Debug)]
pub struct Mapping {
    pub gvr: GroupVersionResource,
    pub kind: String,
    pub namespaced: bool,
    pub has_scale: bool,
    pub can_watch: bool,
}

impl Mapping {
    /// The plural with its group: `pods`, `deployments.apps`.
    pub fn qualified(&self) -> String {
        match self.gvr.group.as_str() {
            "" => self.gvr.resource.clone(),
            group => format!("{}.{group}", self.gvr.resource),
        }
    }
}

/// The group of an `apiVersion`.
pub fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// The first resource of a group that `is_wanted`, in the order of the group's preferred versions.
pub async fn find(
    client: &Client,
    group: &str,
    is_wanted: &(dyn Fn(&Mapping) -> bool + Sync),
) -> Result<Option<Mapping>> {
    // Only discovery knows whether a resource with a gate is served.
    let mut built_in = resources::all()
        .iter()
        .filter(|r| r.group == group && r.gate.is_none())
        .map(|r| Mapping {
            gvr: gvr(r.group, r.version, r.plural),
            kind: r.kind.into(),
            namespaced: r.namespaced,
            has_scale: r.subresource("scale").is_some(),
            can_watch: r.verbs.contains(&"watch"),
        });
    if let Some(found) = built_in.find(is_wanted) {
        return Ok(Some(found));
    }
    for version in versions(client, group).await? {
        let list = document(client, &format!("/apis/{}/{}", escape(group), escape(&version))).await?;
        let all = items(&list["resources"]);
        let mut served = all.iter().filter_map(|r| {
            let plural = r["name"].as_str().filter(|name| !name.contains('/'))?;
            let scale = format!("{plural}/scale");
            Some(Mapping {
                gvr: gvr(group, &version, plural),
                kind: r["kind"].as_str()?.into(),
                namespaced: r["namespaced"] == true,
                has_scale: all.iter().any(|other| other["name"] == scale),
                can_watch: items(&r["verbs"]).iter().any(|verb| verb == "watch"),
            })
        });
        if let Some(found) = served.find(is_wanted) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// The versions of a group under `/apis`, the preferred one first; none if the group is not served.
pub async fn versions(client: &Client, group: &str) -> Result<Vec<String>> {
    if group.is_empty() {
        return Ok(Vec::new());
    }
    let found = document(client, &format!("/apis/{}", escape(group))).await?;
    let names = items(&found["versions"]).iter().filter_map(|v| v["version"].as_str());
    Ok(names.map(str::to_owned).collect())
}

async fn document(client: &Client, path: &str) -> Result<Value> {
    match untyped::get(client, path).await {
        Err(e) if e.code() == 404 => Ok(Value::Null),
        other => other,
    }
}
