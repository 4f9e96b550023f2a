//! MutatingAdmissionPolicy. Each mutation sees the result of those before it.
use super::Invocations;
use super::policy::{BUDGET, Binding, Bound, Policy};
use super::review::Review;
use super::view::View;
use keelson_apply::managed;
use keelson_apply::schema_cursor::{List, SchemaCursor};
use keelson_cel::admission::{Purpose, Scope, check_type_names, to_json};
use keelson_kinds::Kind;
use keelson_machinery::meta;
use keelson_machinery::patch::json_patch;
use keelson_machinery::status::ApiError;
use serde_json::{Value, json};

/// The errors of policies that fail closed, each with the reason of its Status.
#[derive(Default)]
struct Errors(Vec<(String, &'static str)>);

impl Errors {
    fn add(&mut self, policy: &Policy, binding: Option<&Binding>, error: &str, reason: &'static str) {
        let title = match binding {
            _ if policy.fails_open => return tracing::debug!(policy = policy.name, error, "ignore a failed mutation"),
            Some(binding) => format!("policy '{}' with binding '{}'", policy.name, binding.name),
            None => format!("policy {:?}", policy.name),
        };
        self.0.push((format!("{title} denied request: {error}"), reason));
    }
}

pub async fn run(
    review: &mut Review<'_>,
    policies: &[Bound],
    object: &mut Value,
    invocations: &mut Invocations,
) -> Result<(), ApiError> {
    if object.is_null() {
        return Ok(());
    }
    // Selectors see the object as it was before the first policy.
    let (mut errors, mut selected) = (Errors::default(), Vec::new());
    for Bound { policy, bindings } in policies {
        let matched = policy.matches(review, object).await;
        let Ok(Some(matched)) = matched.map_err(|e| errors.add(policy, None, &e, "Forbidden")) else {
            continue;
        };
        for binding in bindings {
            match binding.params(review, &matched, object).await {
                Ok(all) => selected.extend(all.into_iter().map(|params| Invocation {
                    policy,
                    binding,
                    kind: matched.kind,
                    params,
                })),
                Err(e) => errors.add(policy, Some(binding), &e, "Forbidden"),
            }
        }
    }
    for invocation in selected {
        let id = format!("{} {}", invocation.binding.name, meta::uid(&invocation.params));
        if invocations.is_due(&id)
            && let Some(changed) = invocation.run(review, object, &mut errors).await?
        {
            invocations.record(&id, changed, invocation.policy.reinvokes);
        }
    }
    let Some(first) = errors.0.first() else { return Ok(()) };
    let mut error = review.request.forbidden(object, "");
    (error.message, error.reason) = first.clone();
    error.details.get_or_insert_default()["causes"] = errors
        .0
        .iter()
        .map(|(message, _)| json!({"message": message}))
        .collect();
    Err(error)
}

struct Invocation<'a, 'p> {
    policy: &'p Policy,
    binding: &'p Binding,
    kind: &'a Kind,
    params: Value,
}

impl<'a> Invocation<'a, '_> {
    /// Returns whether the object changed, or `None` if the match conditions do not hold.
    async fn run(
        &self,
        review: &mut Review<'a>,
        object: &mut Value,
        errors: &mut Errors,
    ) -> Result<Option<bool>, ApiError> {
        let policy = self.policy;
        let mut fail = |error: String| errors.add(policy, Some(self.binding), &error, "Invalid");
        let view = review.view(self.kind, object).await?;
        if review
            .holds(&policy.conditions, &view, &self.params)
            .await
            .map_err(&mut fail)
            != Ok(true)
        {
            return Ok(None);
        }
        if policy.reads_namespace {
            review.namespace().await?;
        }
        let mut changed = false;
        for (purpose, expression) in &policy.mutations {
            let view = review.view(self.kind, object).await?;
            let patch = review.evaluate(|review| {
                let inputs = review.inputs(&view, &self.params);
                let scope = Scope::new(&inputs, &policy.variables, &review.decisions, BUDGET);
                let result = scope.evaluate(expression)?;
                let patch = to_json(&result).map_err(|error| error.to_string())?;
                check_type_names(&result).map_err(|error| error.to_string())?;
                Ok(patch)
            });
            match patch.await.and_then(|patch| apply(&view, *purpose, &patch)) {
                Ok(patched) => changed |= review.replace(view, patched, object).await?,
                Err(e) => fail(e),
            }
        }
        Ok(Some(changed))
    }
}

fn apply(view: &View<'_>, purpose: Purpose, patch: &Value) -> Result<Value, String> {
    if purpose == Purpose::ApplyConfiguration {
        let schema = view.schema().map_err(|e| e.message)?;
        return merge(schema, &view.object, patch).map_err(|e| format!("error applying patch: {e}"));
    }
    let mut patched = view.object.clone();
    match json_patch(&mut patched, patch.to_string().as_bytes()) {
        Ok(()) => Ok(patched),
        // A `test` operation makes the whole patch conditional.
        Err(e) if e.to_string().ends_with("failed: test failed") => Ok(view.object.clone()),
        Err(e) => Err(format!("JSON Patch: {e}")),
    }
}

/// Merges an apply configuration. It may not set atomic values, because that would silently drop what they hold.
fn merge(schema: SchemaCursor<'_>, object: &Value, patch: &Value) -> Result<Value, String> {
    let merged = managed::merge_unowned(schema, object, patch)?;
    let mut atomic = Vec::new();
    find_atomic(schema, patch, "", &mut atomic);
    match atomic.join(", ").as_str() {
        "" => Ok(merged),
        paths => Err(format!(
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {paths}"
        )),
    }
}

fn find_atomic(node: SchemaCursor<'_>, value: &Value, path: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(_) if node.is_atomic() => found.push(path.to_owned()),
        Value::Array(_) if node.list() == Some(List::Atomic) => found.push(path.to_owned()),
        Value::Object(members) => {
            for (name, member) in members {
                if let Some(field) = node.field(name) {
                    find_atomic(field, member, &format!("{path}.{name}"), found);
                }
            }
        }
        Value::Array(items) => {
            let Some(of) = node.item() else { return };
            for (i, item) in items.iter().enumerate() {
                find_atomic(of, item, &format!("{path}[{i}]"), found);
            }
        }
        _ => {}
    }
}
