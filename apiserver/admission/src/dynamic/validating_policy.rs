//! ValidatingAdmissionPolicy. All policies are evaluated, for their warnings and annotations; the first denial counts.
use super::policy::{BUDGET, Binding, Bound, Policy, Validation};
use super::review::Review;
use keelson_api_common::audit;
use keelson_cel::Value as Cel;
use keelson_cel::admission::{Decisions, Inputs, OUT_OF_BUDGET, Scope};
use keelson_machinery::status::ApiError;
use keelson_metrics::Owner;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const MESSAGE_BYTES_MAX: usize = 5 << 10;
const ANNOTATION_BYTES_MAX: usize = 10 << 10;

/// A validation that did not pass.
struct Failure<'p> {
    index: usize,
    message: String,
    /// `None` if it could not be evaluated.
    reason: Option<&'p str>,
}

/// The result of a policy for one parameter object.
#[derive(Default)]
struct Findings<'p> {
    failures: Vec<Failure<'p>>,
    annotations: Vec<(&'p str, Result<String, String>)>,
}

impl Findings<'_> {
    fn error(message: String) -> Self {
        Findings {
            failures: vec![Failure {
                index: 0,
                message,
                reason: None,
            }],
            annotations: Vec::new(),
        }
    }
}

/// The result of all policies so far.
#[derive(Default)]
struct Verdict<'p> {
    /// Message and reason.
    denial: Option<(String, &'p str)>,
    annotations: BTreeMap<&'p str, Vec<String>>,
}

pub async fn run(review: &mut Review<'_>, policies: &[Bound], object: &Value) -> Result<(), ApiError> {
    let mut verdict = Verdict::default();
    for Bound { policy, bindings } in policies {
        let matched = policy.matches(review, object).await;
        let Ok(Some(matched)) = matched.map_err(|e| verdict.fail(policy, None, &e)) else {
            continue;
        };
        for binding in bindings {
            let all = binding.params(review, &matched, object).await;
            for params in all
                .map_err(|e| verdict.fail(policy, Some(binding), &e))
                .unwrap_or_default()
            {
                let view = review.view(matched.kind, object).await?;
                if policy.reads_namespace {
                    review.namespace().await?;
                }
                let findings = match review.holds(&policy.conditions, &view, &params).await {
                    Ok(true) => {
                        review
                            .evaluate(|r| evaluate(policy, &r.inputs(&view, &params), &r.decisions))
                            .await
                    }
                    Ok(false) => continue,
                    Err(e) => Findings::error(e),
                };
                verdict.add(review, policy, binding, findings);
            }
        }
    }
    verdict.finish(review, object)
}

fn evaluate<'p>(policy: &'p Policy, inputs: &Inputs<'_>, decisions: &Decisions) -> Findings<'p> {
    let mut findings = Findings::default();
    let scope = Scope::new(inputs, &policy.variables, decisions, BUDGET);
    for (index, validation) in policy.validations.iter().enumerate() {
        let (message, reason) = match scope.evaluate(&validation.condition) {
            Ok(Cel::Bool(true)) => continue,
            Ok(_) => (message(validation, &scope), Some(validation.reason.as_str())),
            Err(e) if scope.is_spent() => return Findings::error(e),
            Err(e) => (e, None),
        };
        findings.failures.push(Failure { index, message, reason });
    }
    if policy.annotations.is_empty() {
        return findings;
    }
    // Annotations have a budget of their own.
    let scope = Scope::new(inputs, &policy.variables, decisions, BUDGET);
    for (key, expression) in &policy.annotations {
        let value = scope.evaluate(expression).map(|value| {
            let text = value.as_str().unwrap_or_default().trim().char_indices();
            text.take_while(|(at, _)| *at < ANNOTATION_BYTES_MAX)
                .map(|(_, c)| c)
                .collect()
        });
        findings.annotations.push((key, value));
    }
    findings
}

fn message<'a>(validation: &'a Validation, scope: &Scope<'a>) -> String {
    let computed = validation
        .message_expression
        .as_ref()
        .and_then(|expression| scope.evaluate(expression).ok());
    let computed = computed.as_ref().and_then(|value| value.as_str().ok()).map(str::trim);
    let usable = computed.filter(|text| (1..=MESSAGE_BYTES_MAX).contains(&text.len()) && !text.contains('\n'));
    usable.unwrap_or(&validation.message).to_owned()
}

fn title(policy: &Policy, binding: Option<&Binding>) -> String {
    match binding {
        Some(binding) => format!(
            "ValidatingAdmissionPolicy '{}' with binding '{}'",
            policy.name, binding.name
        ),
        None => format!("ValidatingAdmissionPolicy '{}'", policy.name),
    }
}

impl<'p> Verdict<'p> {
    fn deny(&mut self, policy: &Policy, binding: Option<&Binding>, message: &str, reason: &'p str) {
        self.denial
            .get_or_insert_with(|| (format!("{} denied request: {message}", title(policy, binding)), reason));
    }

    /// An error that only the failure policy decides about, whatever the binding's actions are.
    fn fail(&mut self, policy: &Policy, binding: Option<&Binding>, error: &str) {
        match policy.fails_open {
            true => tracing::debug!(policy = policy.name, error, "ignore the failure of a policy"),
            false => self.deny(policy, binding, error, ""),
        }
    }

    fn add(&mut self, review: &Review<'_>, policy: &Policy, binding: &Binding, findings: Findings<'p>) {
        for failure in findings.failures {
            self.enforce(review, policy, binding, failure);
        }
        for (key, value) in findings.annotations {
            let values = self.annotations.entry(key).or_default();
            match value {
                Ok(value) if value.is_empty() || values.contains(&value) => {}
                Ok(value) => values.push(value),
                Err(e) => self.fail(policy, Some(binding), &e),
            }
        }
    }

    fn enforce(&mut self, review: &Review<'_>, policy: &Policy, binding: &Binding, failure: Failure<'p>) {
        let Failure { index, message, reason } = failure;
        let error_type = match reason {
            Some(_) => "no_error",
            None if message == OUT_OF_BUDGET => "out_of_budget",
            None => "invalid_error",
        };
        let count = |action: &str| {
            review
                .dynamic
                .metrics
                .checks
                .with_owner(Owner::CLUSTER, &[&policy.name, &binding.name, error_type, action])
                .inc()
        };
        if reason.is_none() && policy.fails_open {
            return count("allow");
        }
        for action in &binding.actions {
            count(&action.to_lowercase());
            match action.as_str() {
                "Warn" => review.request.warnings.add([format!(
                    "Validation failed for {}: {message}",
                    title(policy, Some(binding))
                )]),
                "Audit" => {
                    let note = json!([{"message": message, "policy": policy.name, "binding": binding.name,
                        "expressionIndex": index, "validationActions": binding.actions}]);
                    audit::annotate(
                        "validation.policy.admission.k8s.io/validation_failure",
                        note.to_string(),
                    );
                }
                _ => self.deny(policy, Some(binding), &message, reason.unwrap_or_default()),
            }
        }
    }

    fn finish(self, review: &Review<'_>, object: &Value) -> Result<(), ApiError> {
        for (key, values) in self.annotations.iter().filter(|(_, values)| !values.is_empty()) {
            audit::annotate(*key, values.join(", "));
        }
        let Some((message, reason)) = self.denial else {
            return Ok(());
        };
        let mut error = review.request.forbidden(object, &message);
        (error.code, error.reason) = match reason {
            "Unauthorized" => (401, "Unauthorized"),
            "Forbidden" => (403, "Forbidden"),
            "RequestEntityTooLarge" => (413, "RequestEntityTooLarge"),
            _ => (422, "Invalid"),
        };
        error.details.get_or_insert_default()["causes"] = json!([{"message": message}]);
        Err(error)
    }
}
