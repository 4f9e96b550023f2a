//! What the API server serves, by its aggregated discovery: built-in, custom and aggregated kinds alike.
use super::Error;
use super::untyped::gvr;
use keelson_client::{Client, GroupVersionResource, json};
use serde::Deserialize;
use std::collections::HashSet;

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// A resource in the version that the server prefers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kind {
    pub gvr: GroupVersionResource,
    pub kind: String,
    pub namespaced: bool,
    /// Whether all at once can be deleted.
    pub delete_collection: bool,
}

impl Kind {
    pub fn api_version(&self) -> String {
        if self.gvr.group.is_empty() {
            self.gvr.version.clone()
        } else {
            format!("{}/{}", self.gvr.group, self.gvr.version)
        }
    }
}

/// One answer of discovery.
#[derive(Default)]
pub struct Served {
    /// Each resource once, in the most preferred version that has it, with its verbs.
    resources: Vec<(Kind, Vec<String>)>,
    /// Group and version of the APIs whose server does not answer. Their resources are unknown.
    pub stale: Vec<(String, String)>,
}

impl Served {
    /// Asks the server.
    pub async fn discover(client: &Client) -> Result<Served, Error> {
        let mut served = Served::default();
        for path in ["/api", "/apis"] {
            let bytes = client.exchange(http::Method::GET, path, "", AGGREGATED, None).await?;
            served.add(json::decode("aggregated discovery", &bytes)?);
        }
        Ok(served)
    }

    /// The kinds that have all of these verbs.
    pub fn with_verbs(&self, wanted: &[&str]) -> impl Iterator<Item = &Kind> {
        let fits = move |verbs: &[String]| wanted.iter().all(|w| verbs.iter().any(|v| v == w));
        self.resources
            .iter()
            .filter_map(move |(kind, verbs)| fits(verbs).then_some(kind))
    }

    fn add(&mut self, list: GroupList) {
        for Group { metadata, versions } in list.items {
            let mut seen = HashSet::new();
            for Version {
                version,
                freshness,
                resources,
            } in versions
            {
                if freshness == "Stale" {
                    self.stale.push((metadata.name.clone(), version));
                    continue;
                }
                for r in resources
                    .into_iter()
                    .flatten()
                    .filter(|r| seen.insert(r.resource.clone()))
                {
                    let verbs = r.verbs.unwrap_or_default();
                    let kind = Kind {
                        gvr: gvr(&metadata.name, &version, &r.resource),
                        kind: r.response_kind.unwrap_or_default().kind,
                        namespaced: r.scope == "Namespaced",
                        delete_collection: verbs.iter().any(|v| v == "deletecollection"),
                    };
                    self.resources.push((kind, verbs));
                }
            }
        }
    }
}

/// `items` is required, so that an answer in the older format is an error and not an empty cluster.
#[derive(Deserialize)]
struct GroupList {
    items: Vec<Group>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Group {
    metadata: Name,
    versions: Vec<Version>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Name {
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Version {
    version: String,
    freshness: String,
    resources: Option<Vec<Resource>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Resource {
    resource: String,
    response_kind: Option<ResponseKind>,
    scope: String,
    verbs: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ResponseKind {
    kind: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn each_resource_comes_once_in_its_preferred_version() {
        let deletable = |name: &str| json!({"resource": name, "verbs": ["list", "delete"]});
        let versions = json!([
            {"version": "v3", "freshness": "Stale", "resources": [deletable("a")]},
            {"version": "v2", "resources": [deletable("a"), {"resource": "readonly", "verbs": ["list"]}]},
            {"version": "v1", "resources": [deletable("a"), deletable("b"), {"resource": "c", "verbs": null}]},
        ]);
        let mut served = Served::default();
        served.add(from_value(json!({"items": [{"metadata": {"name": "g"}, "versions": versions}]})).unwrap());
        let name = |k: &Kind| format!("{}/{}", k.api_version(), k.gvr.resource);
        let found: Vec<String> = served.with_verbs(&["list", "delete"]).map(name).collect();
        assert_eq!(found, ["g/v2/a", "g/v1/b"]);
        assert_eq!(served.stale, [("g".into(), "v3".into())]);
        assert!(from_value::<GroupList>(json!({"groups": []})).is_err());
    }
}
