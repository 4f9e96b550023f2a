//! Gives a ClusterRole with an `aggregationRule` the rules of all ClusterRoles that it selects.
use crate::common::keyed::{Reconcile, done, enqueue, serve};
use crate::common::untyped::{Resource, field};
use crate::common::{Context, Error, Outcome};
use keelson_client::{DynamicApi, DynamicObject, ObjectExt, Patch, PatchParams, Store, WorkQueue};
use keelson_machinery::labels::Selector;
use keelson_machinery::tree::items;
use serde_json::{Value, json};
use std::collections::HashSet;
use std::sync::Arc;

const ROLES: Resource = Resource("rbac.authorization.k8s.io", "v1", "clusterroles");
/// Finds the roles that have an `aggregationRule`, under the empty value.
const AGGREGATED: &str = "aggregated";

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let informer = ROLES.informer(&ctx).await;
    let store = informer.store();
    store.add_index(AGGREGATED, |role| Vec::from_iter(is_aggregated(role).then(String::new)));
    let queue = WorkQueue::new("ClusterRoleAggregator");
    enqueue(&informer, &queue, move |changed| {
        let mut affected = store.by_index(AGGREGATED, "");
        affected
            .retain(|role| role.name() == changed.name() || selectors(role).flatten().any(|s| selects(&s, changed)));
        crate::common::keyed::keys(affected)
    });
    let (api, roles) = (ROLES.api(&ctx.client, ""), informer.store());
    serve(&ctx, &queue, Aggregator { api, roles }).await;
}

fn is_aggregated(role: &DynamicObject) -> bool {
    field(role, "aggregationRule").is_object()
}

fn selectors(role: &DynamicObject) -> impl Iterator<Item = Result<Selector, String>> {
    items(&field(role, "aggregationRule")["clusterRoleSelectors"])
        .iter()
        .map(|selector| {
            Selector::from_structured(&keelson_client::json::from_value(selector.clone()).map_err(|e| e.to_string())?)
        })
}

fn selects(selector: &Selector, role: &DynamicObject) -> bool {
    selector.matches_map(role.metadata.labels.as_ref())
}

/// The rules for `role`, each once: by selector, and then in the order of `all`.
fn aggregate<'a>(role: &DynamicObject, all: &'a [Arc<DynamicObject>]) -> Result<Vec<&'a Value>, String> {
    let (mut rules, mut seen) = (Vec::new(), HashSet::new());
    for selector in selectors(role) {
        let selector = selector?;
        let parts = all
            .iter()
            .filter(|part| part.name() != role.name() && selects(&selector, part));
        rules.extend(
            parts
                .flat_map(|part| items(field(part, "rules")))
                .filter(|rule| seen.insert(*rule)),
        );
    }
    Ok(rules)
}

struct Aggregator {
    api: DynamicApi,
    roles: Store<DynamicObject>,
}

impl Reconcile for Aggregator {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(role) = self.roles.get(name).filter(|role| is_aggregated(role)) else {
            return Ok(None);
        };
        let all = self.roles.list();
        let rules = aggregate(&role, &all).map_err(Error::Other)?;
        // The order grants nothing, and roles that select each other could reorder their rules for ever.
        let current: HashSet<&Value> = items(field(&role, "rules")).iter().collect();
        if current == rules.iter().copied().collect() {
            return Ok(None);
        }
        let patch = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "rules": rules,
            "metadata": {"name": name, "resourceVersion": role.metadata.resource_version}});
        let params = PatchParams {
            field_manager: Some("clusterrole-aggregation-controller".into()),
            force: true,
            ..PatchParams::default()
        };
        done(self.api.patch(name, &params, &Patch::Apply(patch)).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;

    #[test]
    fn rules_are_gathered_once_and_never_from_the_role_itself() {
        let all = [("a", "x", [1, 2]), ("b", "y", [3, 2]), ("sum", "x", [8, 9])].map(|(name, label, rules)| {
            Arc::new(patched(
                json!({"metadata": {"name": name, "labels": {"k": label}}}),
                &json!({"rules": rules}),
            ))
        });
        for (labels, expected) in [("x", json!([1, 2])), ("yx", json!([3, 2, 1])), ("z", json!([]))] {
            let selectors: Vec<_> = labels.chars().map(|l| json!({"matchLabels": {"k": l}})).collect();
            let rule = json!({"aggregationRule": {"clusterRoleSelectors": selectors}});
            let role = patched(json!({"metadata": {"name": "sum"}}), &rule);
            assert_eq!(json!(aggregate(&role, &all).unwrap()), expected);
        }
    }
}
