//! Nobody grants by RBAC what they do not hold, unless they may `escalate` or `bind`
//! (upstream: pkg/registry/rbac, escalation_check.go and policybased storages).
use super::{Operation, Plugin, Request};
use keelson_api_common::Attributes;
use keelson_auth::Authorizer;
use keelson_auth::coverage::Coverage;
use keelson_auth::rbac::{MASTERS, Rbac};
use keelson_auth::rule::Rule;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, same, text};
use serde_json::Value;
use std::sync::Arc;

const GROUP: &str = "rbac.authorization.k8s.io";

pub struct Escalation {
    rbac: Rbac,
    authorizer: Arc<dyn Authorizer>,
}

impl Escalation {
    pub fn new(rbac: Rbac, authorizer: Arc<dyn Authorizer>) -> Self {
        Escalation { rbac, authorizer }
    }

    async fn may(&self, r: &Request<'_>, verb: &str, resource: &str, name: &str) -> bool {
        let asked = Attributes {
            user: r.user.clone(),
            verb: verb.into(),
            namespace: r.namespace.into(),
            group: GROUP.into(),
            version: "*".into(),
            resource: resource.into(),
            name: name.into(),
            is_resource: true,
            ..Attributes::default()
        };
        self.authorizer.authorize(&asked).await.is_allowed()
    }

    /// The rules among `wanted` that the user does not hold, each with the verbs that are lacking.
    fn missing(&self, r: &Request<'_>, wanted: &[Rule]) -> Result<Vec<Rule>, ApiError> {
        let roles = self.rbac.roles_of(r.user, r.namespace);
        let mut held = Coverage::new(roles.iter().flat_map(|rules| rules.iter()))?;
        let mut missing = Vec::new();
        for rule in wanted {
            let verbs = held.missing_verbs(rule)?;
            if !verbs.is_empty() {
                missing.push(Rule { verbs, ..rule.clone() });
            }
        }
        Ok(missing)
    }

    fn confirm(&self, r: &Request<'_>, object: &Value, wanted: &[Rule]) -> Result<(), ApiError> {
        let missing = self.missing(r, wanted)?;
        if missing.is_empty() {
            return Ok(());
        }
        let list: Vec<String> = missing.iter().map(shown).collect();
        let why = format!(
            "user {:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
            r.user.name,
            quoted(&r.user.groups),
            list.join("\n")
        );
        Err(r.forbidden(object, &why))
    }
}

/// `["get" "list"]`
fn quoted(list: &[String]) -> String {
    let items: Vec<String> = list.iter().map(|item| format!("{item:?}")).collect();
    format!("[{}]", items.join(" "))
}

/// Whether an update changes no more than owners and finalizers, as the garbage collector's do. Labels count as a grant:
/// they make a ClusterRole a part of an aggregated one.
fn grants_nothing(old: &Value, new: &Value) -> bool {
    let in_metadata = ["labels", "annotations"];
    let at_the_top = ["rules", "aggregationRule", "roleRef", "subjects"];
    in_metadata
        .iter()
        .all(|f| same(&old["metadata"][f], &new["metadata"][f]))
        && at_the_top.iter().all(|f| same(&old[f], &new[f]))
}

/// `{APIGroups:[""], Resources:["pods"], Verbs:["get"]}`
fn shown(rule: &Rule) -> String {
    let mut parts = Vec::new();
    for (name, list) in [
        ("APIGroups", &rule.groups),
        ("Resources", &rule.resources),
        ("ResourceNames", &rule.names),
        ("NonResourceURLs", &rule.urls),
        ("Verbs", &rule.verbs),
    ] {
        if !list.is_empty() {
            parts.push(format!("{name}:{}", quoted(list)));
        }
    }
    format!("{{{}}}", parts.join(", "))
}

#[async_trait::async_trait]
impl Plugin for Escalation {
    fn name(&self) -> &'static str {
        "RBACEscalation"
    }

    async fn validate(&self, r: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        let writes = matches!(r.operation, Operation::Create | Operation::Update);
        if r.resource.group != GROUP || !writes || r.user.groups.iter().any(|g| g == MASTERS) {
            return Ok(());
        }
        if r.old.is_some_and(|old| grants_nothing(old, object)) {
            return Ok(());
        }
        let plural = &*r.resource.plural;
        if matches!(plural, "roles" | "clusterroles") {
            if self.may(r, "escalate", plural, r.name).await {
                return Ok(());
            }
            let wanted: Vec<Rule> = items(&object["rules"]).iter().map(Rule::from_json).collect();
            self.confirm(r, object, &wanted)?;
            let aggregates = |role: &Value| role["aggregationRule"].is_object();
            if (aggregates(object) || r.old.is_some_and(aggregates))
                && !self.missing(r, &[Rule::everything(), Rule::every_path()])?.is_empty()
            {
                return Err(r.forbidden(object, "must have cluster-admin privileges to use the aggregationRule"));
            }
            return Ok(());
        }
        let reference = &object["roleRef"];
        let name = text(&reference["name"]);
        let (referred, namespace) = match text(&reference["kind"]) {
            "Role" => ("roles", r.namespace),
            _ => ("clusterroles", ""),
        };
        if self.may(r, "bind", referred, name).await {
            return Ok(());
        }
        match self.rbac.role(namespace, name) {
            Some(rules) => self.confirm(r, object, &rules),
            None => Err(ApiError::not_found(GROUP, referred, name)),
        }
    }
}
