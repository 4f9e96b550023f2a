//! RBAC roles and bindings (upstream: pkg/apis/rbac/validation), and service accounts. That nobody grants more than
//! they hold is checked by an admission plugin, which knows the user.
use super::field::{Errors, Field};
use super::{Context, Strategy, meta, names, standard};
use serde_json::{Value, json};

const GROUP: &str = "rbac.authorization.k8s.io";
const MOUNTABLE_SECRETS: &str = "kubernetes.io/enforce-mountable-secrets";

pub struct Role;

impl Strategy for Role {
    fn validate(&self, c: &Context<'_>, root: &Field, e: &mut Errors) {
        for r in root.at("rules").items() {
            rule(&r, c.resource.namespaced, e);
        }
        let aggregation = root.at("aggregationRule");
        let selectors = aggregation.at("clusterRoleSelectors");
        if aggregation.is_set() && selectors.len() == 0 {
            let why = "at least one clusterRoleSelector required if aggregationRule is non-nil";
            selectors.required(why, e);
        }
        for selector in selectors.items() {
            let before = e.len();
            meta::label_selector(&selector, e);
            if e.len() > before {
                selector.invalid_as(&Value::Null, "invalid label selector.", e);
            }
        }
    }

    fn name_rule(&self) -> names::Rule {
        names::Rule::PathSegment
    }

    fn allow_create_on_update(&self) -> bool {
        true
    }
}

fn rule(r: &Field, namespaced: bool, errors: &mut Errors) {
    r.at("verbs")
        .needs_items("verbs must contain at least one value", errors);
    let urls = r.at("nonResourceURLs");
    if urls.len() > 0 {
        if namespaced {
            urls.invalid("namespaced rules cannot apply to non-resource URLs", errors);
        }
        let of_resources = ["apiGroups", "resources", "resourceNames"];
        if of_resources.iter().any(|key| r.at(key).len() > 0) {
            let why = "rules cannot apply to both regular resources and non-resource URLs";
            urls.invalid(why, errors);
        }
        return;
    }
    let why = "resource rules must supply at least one api group";
    r.at("apiGroups").needs_items(why, errors);
    let why = "resource rules must supply at least one resource";
    r.at("resources").needs_items(why, errors);
}

pub struct Binding;

impl Strategy for Binding {
    fn validate(&self, c: &Context<'_>, root: &Field, e: &mut Errors) {
        let role = root.at("roleRef");
        let (group, kind, name) = (role.at("apiGroup"), role.at("kind"), role.at("name"));
        if group.text() != GROUP {
            group.not_supported(&[GROUP], e);
        }
        let kinds: &[&str] = if c.resource.namespaced {
            &["Role", "ClusterRole"]
        } else {
            &["ClusterRole"]
        };
        kind.supported(kinds, e);
        if name.not_empty(e) {
            name.each(names::path_segment(name.text(), false), e);
        }
        for s in root.at("subjects").items() {
            subject(&s, c.resource.namespaced, e);
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        self.validate(c, root, errors);
        if root.value["roleRef"] != old["roleRef"] {
            let why = "cannot change roleRef";
            root.at("roleRef").invalid_type("rbac.v1.RoleRef", why, errors);
        }
    }

    fn name_rule(&self) -> names::Rule {
        names::Rule::PathSegment
    }

    fn allow_create_on_update(&self) -> bool {
        true
    }
}

fn subject(s: &Field, namespaced: bool, errors: &mut Errors) {
    let (name, group, namespace) = (s.at("name"), s.at("apiGroup"), s.at("namespace"));
    name.not_empty(errors);
    match s.at("kind").text() {
        "ServiceAccount" => {
            name.valid_or_empty(names::dns_subdomain, errors);
            if !group.text().is_empty() {
                group.not_supported(&[""], errors);
            }
            if !namespaced && namespace.text().is_empty() {
                namespace.required("", errors);
            }
        }
        "User" | "Group" if group.text() != GROUP => group.not_supported(&[GROUP], errors),
        "User" | "Group" => {}
        _ => s.at("kind").not_supported(&["ServiceAccount", "User", "Group"], errors),
    }
}

pub struct ServiceAccount;

/// Of a Secret only the name counts: it is one of the same namespace.
fn clean_references(object: &mut Value) {
    let secrets = object.get_mut("secrets").and_then(Value::as_array_mut);
    for secret in secrets.into_iter().flatten() {
        *secret = match secret.get("name") {
            Some(name) => json!({ "name": name }),
            None => json!({}),
        };
    }
}

impl Strategy for ServiceAccount {
    fn returns_deleted(&self) -> bool {
        true
    }
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        clean_references(object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(c, object, old);
        clean_references(object);
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let has = |v: &Value| !v["metadata"]["annotations"][MOUNTABLE_SECRETS].is_null();
        if !has(object) || old.is_some_and(has) {
            return Vec::new();
        }
        vec![format!(
            "metadata.annotations[{MOUNTABLE_SECRETS}]: deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets"
        )]
    }
}
