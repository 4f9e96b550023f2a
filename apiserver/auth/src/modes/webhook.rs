//! The Webhook authorizer: sends a SubjectAccessReview for each request that its conditions match.
use crate::expression::Expression;
use crate::review_client::{ReviewClient, ReviewKind};
use crate::{Decision, Verdict, selectors};
use keelson_api_common::Attributes;
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};

pub(super) const KIND: ReviewKind = ReviewKind {
    group: "authorization.k8s.io",
    kind: "SubjectAccessReview",
    verdict: "allowed",
};

pub(super) struct Webhook {
    pub client: ReviewClient,
    pub conditions: Vec<Expression>,
    /// The decision when a condition or the call fails.
    pub on_failure: Decision,
}

impl Webhook {
    pub async fn authorize(&self, a: &Attributes) -> Verdict {
        self.ask(a).await.unwrap_or_else(|error| Verdict {
            error: Some(error),
            ..Verdict::new(self.on_failure, "")
        })
    }

    async fn ask(&self, a: &Attributes) -> Result<Verdict, String> {
        let mut spec = spec(a);
        if !self.matches(&spec)? {
            return Ok(Verdict::new(Decision::NoOpinion, ""));
        }
        if self.client.options.version == "v1beta1" {
            spec["group"] = spec["groups"].take();
        }
        omit_empty(&mut spec["resourceAttributes"]);
        omit_empty(&mut spec);
        let status = self.client.review(spec).await?;
        let (decision, error) = match (status["allowed"] == true, status["denied"] == true) {
            (true, true) => (
                Decision::Deny,
                Some("webhook subject access review returned both allow and deny response"),
            ),
            (true, false) => (Decision::Allow, None),
            (false, true) => (Decision::Deny, None),
            (false, false) => (Decision::NoOpinion, None),
        };
        Ok(Verdict {
            decision,
            reason: text(&status["reason"]).into(),
            error: error.map(str::to_owned),
        })
    }

    /// A condition that is false outweighs one that fails.
    fn matches(&self, spec: &Value) -> Result<bool, String> {
        let mut outcome = Ok(true);
        for condition in &self.conditions {
            match condition.holds(spec) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(error) => outcome = Err(format!("cel evaluation error: {error}")),
            }
        }
        outcome
    }
}

/// As conditions see it: with empty fields.
fn spec(a: &Attributes) -> Value {
    let mut spec = json!({"user": a.user.name, "uid": a.user.uid, "groups": a.user.groups, "extra": a.user.extra});
    if a.is_resource {
        spec["resourceAttributes"] = json!({
            "namespace": a.namespace, "verb": a.verb, "group": a.group, "version": a.version,
            "resource": a.resource, "subresource": a.subresource, "name": a.name,
        });
        selectors::write(a, &mut spec["resourceAttributes"]);
    } else {
        spec["nonResourceAttributes"] = json!({"path": a.path, "verb": a.verb});
    }
    spec
}

/// Go omits empty fields, and the policies of webhooks test for their absence.
fn omit_empty(object: &mut Value) {
    if let Some(fields) = object.as_object_mut() {
        fields
            .retain(|_, v| !text(v).is_empty() || !items(v).is_empty() || v.as_object().is_some_and(|o| !o.is_empty()));
    }
}
