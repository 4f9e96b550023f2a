//! The further rights that a write of a ResourceClaim's status needs: the scheduler's for the allocation, and a
//! driver's for the state of its own devices.
use crate::{Plugin, Request};
use keelson_api_common::Attributes;
use keelson_auth::Authorizer;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::{items, same, text};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The check of the subresources `resourceclaims/binding` and `resourceclaims/driver`.
pub struct ClaimStatusRights(pub Arc<dyn Authorizer>);

fn device_states(status: &Value) -> HashMap<[&str; 4], &Value> {
    let states = items(&status["devices"]).iter();
    states
        .map(|state| {
            (
                ["driver", "pool", "device", "shareID"].map(|name| text(&state[name])),
                state,
            )
        })
        .collect()
}

/// Returns the drivers for which the state of a device was added, changed or removed.
fn changed_drivers<'a>(old_status: &'a Value, status: &'a Value) -> BTreeSet<&'a str> {
    let before = device_states(old_status);
    let after = device_states(status);
    let is_changed = |id: &&[&str; 4]| {
        before
            .get(*id)
            .zip(after.get(*id))
            .is_none_or(|(old, new)| !same(old, new))
    };
    before
        .keys()
        .chain(after.keys())
        .filter(is_changed)
        .map(|[driver, ..]| *driver)
        .collect()
}

/// Returns the verbs of which a driver needs one.
fn driver_verbs(request: &Request<'_>, verb: &str, allocation: &Value) -> Vec<String> {
    let mut verbs = Vec::new();
    if let Some(node) = request.user.associated_node() {
        let only_this_node = json!([{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]);
        if same(&allocation["nodeSelector"]["nodeSelectorTerms"], &only_this_node) {
            verbs.push(format!("associated-node:{verb}"));
        }
    }
    verbs.push(format!("arbitrary-node:{verb}"));
    verbs
}

impl ClaimStatusRights {
    /// Returns the first refusal, unless one of the verbs is allowed.
    async fn refusal(&self, mut attributes: Attributes, verbs: &[String]) -> Option<String> {
        let mut first = None;
        for verb in verbs {
            attributes.verb.clone_from(verb);
            let error = self.0.authorize(&attributes).await.require(&attributes).err()?;
            first.get_or_insert(error.message);
        }
        first
    }

    async fn errors(&self, request: &Request<'_>, old_status: &Value, status: &Value) -> Vec<FieldError> {
        let verb = if request.options.is_patch { "patch" } else { "update" };
        let mut errors = Vec::new();
        let binding = Attributes {
            subresource: "binding".into(),
            namespace: String::new(),
            name: String::new(),
            ..request.attributes(verb)
        };
        if ["allocation", "reservedFor"]
            .iter()
            .any(|name| !same(&old_status[name], &status[name]))
            && let Some(refusal) = self.refusal(binding, &[verb.into()]).await
        {
            let why = format!(
                "changing status.allocation or status.reservedFor requires resource=\"resourceclaims/binding\", \
                 verb={verb:?} permission: {refusal}"
            );
            errors.push(FieldError::forbidden("status.allocation", &why));
        }
        // Whoever deallocates the claim removes the states with it.
        if status["allocation"].is_null() {
            return errors;
        }
        let verbs = driver_verbs(request, verb, &status["allocation"]);
        for driver in changed_drivers(old_status, status) {
            let attributes = Attributes {
                subresource: "driver".into(),
                name: driver.into(),
                ..request.attributes(verb)
            };
            if let Some(refusal) = self.refusal(attributes, &verbs).await {
                let why = format!(
                    r#"changing status.devices requires resource="resourceclaims/driver", verb="[{}]" permission: {refusal}"#,
                    verbs.join(" ")
                );
                errors.push(FieldError::forbidden("status.devices", &why));
            }
        }
        errors
    }
}

#[async_trait::async_trait]
impl Plugin for ClaimStatusRights {
    fn name(&self) -> &'static str {
        "ResourceClaimStatusRights"
    }

    async fn validate(&self, request: &Request<'_>, claim: &Value) -> Result<(), ApiError> {
        let Some(old) = request
            .old
            .filter(|_| request.is("resource.k8s.io", "resourceclaims", "status"))
        else {
            return Ok(());
        };
        match Box::pin(self.errors(request, &old["status"], &claim["status"]))
            .await
            .as_slice()
        {
            [] => Ok(()),
            errors => Err(ApiError::invalid(
                &request.resource.group,
                &request.resource.kind,
                request.name,
                errors,
            )),
        }
    }
}
