//! The types of kinds, from the API server's discovery and OpenAPI documents.
use crate::common::Error;
use keelson_cel::decl::Decl;
use keelson_client::Client;
use keelson_machinery::structural::Schema;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;

/// Bounds on one schema with its references expanded. What lies beyond them is not checked.
const NODES_MAX: usize = 100_000;
const DEPTH_MAX: usize = 48;

/// The documents that were read for one policy.
pub struct Schemas {
    client: Client,
    documents: HashMap<String, Value>,
}

impl Schemas {
    pub fn new(client: Client) -> Self {
        Schemas {
            client,
            documents: HashMap::new(),
        }
    }

    /// Null if the version is not served.
    async fn document(&mut self, prefix: &str, group: &str, version: &str) -> Result<&Value, Error> {
        let is_name =
            |s: &str| !s.starts_with('.') && s.bytes().all(|b| b.is_ascii_alphanumeric() || b"-.".contains(&b));
        let path = match group {
            "" => format!("{prefix}/api/{version}"),
            _ => format!("{prefix}/apis/{group}/{version}"),
        };
        if is_name(group) && is_name(version) && !self.documents.contains_key(&path) {
            let document = match self.client.json(http::Method::GET, &path, None).await {
                Err(e) if e.code() == 404 => Value::Null,
                answer => answer?,
            };
            self.documents.insert(path.clone(), document);
        }
        Ok(self.documents.get(&path).unwrap_or(&Value::Null))
    }

    /// The kind of a resource, if it is served.
    pub async fn kind(&mut self, group: &str, version: &str, plural: &str) -> Result<Option<String>, Error> {
        let resources = items(&self.document("", group, version).await?["resources"]);
        Ok(resources
            .iter()
            .find(|r| r["name"] == plural)
            .map(|r| text(&r["kind"]).to_owned()))
    }

    /// The type of a kind, if its schema is published.
    pub async fn declaration(&mut self, group: &str, version: &str, kind: &str) -> Result<Option<Arc<Decl>>, Error> {
        let all = &self.document("/openapi/v3", group, version).await?["components"]["schemas"];
        let wanted = json!({"group": group, "version": version, "kind": kind});
        let mut candidates = all.as_object().into_iter().flat_map(|all| all.values());
        let Some(root) = candidates.find(|s| items(&s["x-kubernetes-group-version-kind"]).contains(&wanted)) else {
            return Ok(None);
        };
        let mut expander = Expander {
            all,
            open: Vec::new(),
            nodes: 0,
        };
        let schema = Schema::from_json(&expander.expand(root, 0));
        let schema = schema.map_err(|why| Error::Other(format!("read the schema of {kind}: {why}")))?;
        Ok(Decl::from_schema(&schema, true).map(Arc::new))
    }
}

/// Turns a published schema into a structural one, with no references and only the keywords that decide types.
struct Expander<'a> {
    all: &'a Value,
    /// The references that are being expanded. One that comes up again is a cycle.
    open: Vec<&'a str>,
    nodes: usize,
}

impl<'a> Expander<'a> {
    fn expand(&mut self, schema: &'a Value, depth: usize) -> Value {
        // CEL gives this the type `dyn`, which passes every check.
        let dynamic = || json!({"x-kubernetes-int-or-string": true});
        self.nodes += 1;
        let reference = schema["$ref"].as_str().or(schema["allOf"][0]["$ref"].as_str());
        if self.nodes > NODES_MAX || depth > DEPTH_MAX || reference.is_some_and(|r| self.open.contains(&r)) {
            return dynamic();
        }
        if let Some(reference) = reference {
            self.open.push(reference);
            let expanded = self.expand(
                &self.all[reference.trim_start_matches("#/components/schemas/")],
                depth + 1,
            );
            self.open.pop();
            return expanded;
        }
        if !schema["type"].is_string() || schema["format"] == "int-or-string" {
            return dynamic();
        }
        let mut expanded = json!({"type": schema["type"], "format": text(&schema["format"])});
        for key in ["items", "additionalProperties"] {
            if schema[key].is_object() {
                expanded[key] = self.expand(&schema[key], depth + 1);
            }
        }
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            expanded["properties"][name] = self.expand(property, depth + 1);
        }
        expanded
    }
}
