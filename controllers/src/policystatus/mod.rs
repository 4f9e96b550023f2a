//! Type-checks the expressions of each ValidatingAdmissionPolicy against the kinds that it matches, once per
//! generation, and reports mistakes as warnings in its status.
mod check;
mod schemas;

use crate::common::keyed::{Reconcile, done, enqueue_own, serve};
use crate::common::untyped::{Resource, field};
use crate::common::{Context, Error, Outcome};
use keelson_client::{Client, DynamicObject, Store, WorkQueue};
use keelson_machinery::tree::{items, text};
use schemas::Schemas;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const POLICIES: Resource = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies");
/// Kinds that are checked for one policy, as upstream.
const KINDS_MAX: usize = 10;
/// Resources that are looked up for one policy. Its rules multiply groups, versions and names.
const RESOURCES_MAX: usize = 1000;

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let policies = POLICIES.informer(&ctx).await;
    let queue = WorkQueue::new("validatingadmissionpolicy-status");
    enqueue_own(&policies, &queue);
    let (client, policies) = (ctx.client.clone(), policies.store());
    serve(&ctx, &queue, Checker { client, policies }).await;
}

/// Group, version and plural of what a policy matches. Wildcards and subresources have no one type.
fn matched_resources(spec: &Value) -> BTreeSet<(&str, &str, &str)> {
    fn names(list: &Value) -> impl Iterator<Item = &str> {
        items(list).iter().map(text)
    }
    let all = items(&spec["matchConstraints"]["resourceRules"])
        .iter()
        .flat_map(|rule| {
            let versions = names(&rule["apiGroups"]).flat_map(|g| names(&rule["apiVersions"]).map(move |v| (g, v)));
            versions.flat_map(|(g, v)| names(&rule["resources"]).map(move |r| (g, v, r)))
        });
    all.take(RESOURCES_MAX)
        .filter(|(g, v, r)| ![g, v, r].iter().any(|name| name.contains(['*', '/'])))
        .collect()
}

struct Checker {
    client: Client,
    policies: Store<DynamicObject>,
}

impl Reconcile for Checker {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(policy) = self.policies.get(name) else {
            return Ok(None);
        };
        let status = field(&policy, "status");
        if status["observedGeneration"].as_i64() >= policy.metadata.generation {
            return Ok(None);
        }
        let warnings = self.warnings(field(&policy, "spec")).await?;
        let status = json!({"observedGeneration": policy.metadata.generation, "conditions": status["conditions"],
            "typeChecking": {"expressionWarnings": warnings}});
        done(POLICIES.replace_status(&self.client, &policy, status).await)
    }
}

impl Checker {
    async fn warnings(&self, spec: &Value) -> Result<Vec<Value>, Error> {
        let mut schemas = Schemas::new(self.client.clone());
        let mut kinds = BTreeMap::new();
        for (group, version, plural) in matched_resources(spec) {
            if kinds.len() < KINDS_MAX
                && let Some(kind) = schemas.kind(group, version, plural).await?
                && let Some(decl) = schemas.declaration(group, version, &kind).await?
            {
                kinds.insert(format!("{group}/{version}, Kind={kind}"), decl);
            }
        }
        let params = match spec["paramKind"]["apiVersion"].as_str() {
            Some(api_version) => {
                let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
                schemas
                    .declaration(group, version, text(&spec["paramKind"]["kind"]))
                    .await?
            }
            None => None,
        };
        // A large policy takes too long for a thread that other controllers share.
        let spec = spec.clone();
        let checked = tokio::task::spawn_blocking(move || check::warnings(&spec, &kinds, params.as_ref()));
        checked.await.map_err(|e| Error::Other(format!("check types: {e}")))
    }
}
