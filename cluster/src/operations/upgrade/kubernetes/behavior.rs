//! Finds the objects that stay valid in another Kubernetes version, but have less effect there.

use keelson_machinery::tree::{items, text};
use keelson_upstream::{Features, Gate};
use serde_json::Value;

fn lists_any(rule: &Value, list: &str, names: &[&str]) -> bool {
    items(&rule[list])
        .iter()
        .any(|item| names.iter().any(|name| item == name))
}

fn may_write(role: &Value, resources: &[&str]) -> bool {
    let is_write = |verb: &Value| {
        verb.as_str()
            .is_some_and(|verb| verb == "*" || verb.ends_with("update") || verb.ends_with("patch"))
    };
    items(&role["rules"])
        .iter()
        .any(|rule| lists_any(rule, "resources", resources) && items(&rule["verbs"]).iter().any(is_write))
}

/// Returns what the object no longer does with the features of `target`.
pub fn lost_effect(object: &Value, current: &Features, target: &Features) -> Option<&'static str> {
    let is_new = |gate| target.has(gate) && !current.has(gate);
    // The API server updates its own roles.
    let is_default_role = object["metadata"]["labels"]["kubernetes.io/bootstrapping"] == "rbac-defaults";
    if is_new(Gate::DRAResourceClaimGranularStatusAuthorization)
        && !is_default_role
        && may_write(object, &["resourceclaims/status"])
        && !may_write(object, &["resourceclaims/binding", "resourceclaims/driver"])
    {
        return Some(
            "to write the status of claims, it will also need resourceclaims/driver or resourceclaims/binding",
        );
    }
    if is_new(Gate::SELinuxMount) && object["spec"]["seLinuxMount"] == true {
        return Some(
            "on nodes with SELinux, pods will share one of its volumes only with equal labels or seLinuxChangePolicy: Recursive",
        );
    }
    let mut verbs = items(&object["rules"]).iter().flat_map(|rule| items(&rule["verbs"]));
    if current.has(Gate::ConstrainedImpersonation)
        && !target.has(Gate::ConstrainedImpersonation)
        && verbs.any(|verb| text(verb).starts_with("impersonate:"))
    {
        return Some("its verbs of constrained impersonation will grant nothing");
    }
    let mut webhook_rules = items(&object["webhooks"])
        .iter()
        .flat_map(|webhook| items(&webhook["rules"]));
    let is_for_reviews = |rule| lists_any(rule, "apiGroups", &["authentication.k8s.io", "authorization.k8s.io"]);
    (is_new(Gate::ExcludeAdmissionWebhookVirtualResources) && webhook_rules.any(is_for_reviews))
        .then_some("its webhooks will no longer be called for token and access reviews")
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_upstream::KubernetesVersion;
    use serde_json::json;

    #[test]
    fn roles_and_webhooks_that_lose_their_effect_are_named() {
        let old = Features::new(KubernetesVersion::V1_35);
        let new = Features::new(KubernetesVersion::V1_37);
        let status = json!({"resources": ["resourceclaims/status"], "verbs": ["update"]});
        let driver = json!({"resources": ["resourceclaims/driver"], "verbs": ["associated-node:update"]});
        assert!(lost_effect(&json!({"rules": [{"verbs": ["impersonate:user-info"]}]}), &new, &old).is_some());
        for (object, is_named) in [
            (json!({"spec": {"seLinuxMount": true}}), true),
            (json!({"rules": [status]}), true),
            (json!({"rules": [status, driver]}), false),
            (
                json!({"webhooks": [{"rules": [{"apiGroups": ["authorization.k8s.io"]}]}]}),
                true,
            ),
            (json!({"webhooks": [{"rules": [{"apiGroups": ["apps"]}]}]}), false),
        ] {
            assert_eq!(lost_effect(&object, &old, &new).is_some(), is_named, "{object}");
            assert_eq!(lost_effect(&object, &new, &old), None);
        }
    }
}
