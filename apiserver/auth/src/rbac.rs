//! The RBAC authorizer: an index in memory over the four kinds, fed by their watches
//! (upstream: plugin/pkg/auth/authorizer/rbac).
use super::rule::Rule;
use super::{Authorizer, Decision};
use crate::Verdict;
use keelson_api_common::{Attributes, UserInfo};

use keelson_kinds::objects::{Change, Objects};
use keelson_machinery::limits::MAPS_MAX;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_machinery::work;
use parking_lot::RwLock;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

const GROUP: &str = "rbac.authorization.k8s.io";
/// Bypasses every rule, so that a broken policy can be mended.
pub const MASTERS: &str = "system:masters";
/// Entries of rules that one request reads under the lock of the index. A writer that waits stops all other readers.
const LOCKED_ENTRIES_MAX: usize = 20_000;
/// Missing roles that one answer names.
const MISSING_ROLES_MAX: usize = 100;
/// Groups of one user among which duplicates are not looked for.
const FEW_GROUPS: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Kind {
    ClusterRole,
    Role,
    ClusterRoleBinding,
    RoleBinding,
}

const KINDS: [(Kind, &str); 4] = [
    (Kind::ClusterRole, "clusterroles"),
    (Kind::Role, "roles"),
    (Kind::ClusterRoleBinding, "clusterrolebindings"),
    (Kind::RoleBinding, "rolebindings"),
];

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Subject {
    User(String),
    Group(String),
}

#[derive(Debug)]
struct Binding {
    /// Empty for cluster bindings.
    namespace: String,
    name: String,
    /// The role's namespace; empty for a ClusterRole.
    role: (String, String),
    subjects: Vec<Subject>,
}

struct Role {
    rules: Arc<[Rule]>,
    /// Of all lists in the rules.
    entry_count: usize,
}

#[derive(Default)]
struct Index {
    /// By namespace (empty: ClusterRole) and name.
    roles: HashMap<(String, String), Role>,
    bindings: HashMap<(String, String), Arc<Binding>>,
    /// By the namespace in which they hold (empty: everywhere) and subject.
    by_subject: HashMap<(String, Subject), Vec<Arc<Binding>>>,
}

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Rbac {
    index: Arc<RwLock<Index>>,
}

impl Rbac {
    /// Loads the four kinds, then follows them until `stop`. Returns once all are loaded.
    pub async fn start(objects: Arc<dyn Objects>, stop: CancellationToken) -> Result<Self, ApiError> {
        let this = Rbac::default();
        for (kind, plural) in KINDS {
            let resource = keelson_kinds::require(GROUP, "v1", plural)?;
            let mut changes = objects.watch(resource).await?;
            match changes.recv().await {
                Some(c) => this.apply(kind, c),
                None => return Err(ApiError::internal(format!("watch of {plural} ended at its start"))),
            }
            tokio::spawn(this.clone().follow(kind, changes, stop.clone()));
        }
        Ok(this)
    }

    async fn follow(self, kind: Kind, mut changes: mpsc::Receiver<Change>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                c = changes.recv() => match c {
                    Some(c) => self.apply(kind, c),
                    None => return,
                },
            }
        }
    }

    fn apply(&self, kind: Kind, change: Change) {
        let mut index = self.index.write();
        match change {
            Change::Reset(objects) => {
                index.clear(kind);
                for o in &objects {
                    index.put(kind, o);
                }
            }
            Change::Put(o) => index.put(kind, &o),
            Change::Deleted(o) => index.remove(kind, &key(&o)),
        }
    }

    /// Calls `visit` with the rules of each role that applies to the user in the namespace, until it returns false.
    /// Answers with the roles that bindings name but that do not exist.
    fn visit(
        &self,
        user: &UserInfo,
        namespace: &str,
        mut visit: impl FnMut(&Arc<[Rule]>, &Binding, &Subject) -> bool,
    ) -> Vec<String> {
        let mut subjects = Vec::with_capacity(user.groups.len() + 1);
        subjects.push(Subject::User(user.name.clone()));
        subjects.extend(user.groups.iter().cloned().map(Subject::Group));
        if user.groups.len() > FEW_GROUPS {
            subjects = distinct(subjects);
        }
        let scopes: &[&str] = if namespace.is_empty() { &[""] } else { &["", namespace] };
        let (mut missing, mut unlocked, mut entries) = (Vec::new(), Vec::new(), 0);
        let index = self.index.read();
        for scope in scopes {
            for s in &subjects {
                let bindings = index.by_subject.get(&((*scope).to_owned(), s.clone()));
                for b in bindings.into_iter().flatten() {
                    let Some(role) = index.roles.get(&b.role) else {
                        if missing.len() < MISSING_ROLES_MAX {
                            let kind = if b.role.0.is_empty() { "clusterrole" } else { "role" };
                            missing.push(format!("{kind}.{GROUP} {:?} not found", b.role.1));
                        }
                        continue;
                    };
                    entries += role.entry_count;
                    if entries > LOCKED_ENTRIES_MAX {
                        unlocked.push((role.rules.clone(), role.entry_count, b.clone(), s));
                    } else if !visit(&role.rules, b, s) {
                        return missing;
                    }
                }
            }
        }
        drop(index);
        // Many bindings can name the same large role.
        let mut seen = HashSet::new();
        for (rules, entries, b, s) in unlocked.iter().filter(|(_, _, b, _)| seen.insert(&b.role)) {
            work::step(*entries);
            if !visit(rules, b, s) {
                break;
            }
        }
        missing
    }

    /// The rules of each role that the user holds in the namespace, for escalation checks.
    pub fn roles_of(&self, user: &UserInfo, namespace: &str) -> Vec<Arc<[Rule]>> {
        let mut roles = Vec::new();
        self.visit(user, namespace, |rules, _, _| {
            roles.push(rules.clone());
            true
        });
        roles
    }

    /// The rules of a role; `namespace` is empty for a ClusterRole.
    pub fn role(&self, namespace: &str, name: &str) -> Option<Arc<[Rule]>> {
        let key = (namespace.to_owned(), name.to_owned());
        self.index.read().roles.get(&key).map(|role| role.rules.clone())
    }
}

fn distinct(mut subjects: Vec<Subject>) -> Vec<Subject> {
    let mut seen = HashSet::new();
    subjects.retain(|subject| seen.insert(subject.clone()));
    subjects
}

fn key(o: &Value) -> (String, String) {
    (
        text(&o["metadata"]["namespace"]).to_owned(),
        text(&o["metadata"]["name"]).to_owned(),
    )
}

impl Index {
    fn clear(&mut self, kind: Kind) {
        match kind {
            Kind::ClusterRole => self.roles.retain(|(ns, _), _| !ns.is_empty()),
            Kind::Role => self.roles.retain(|(ns, _), _| ns.is_empty()),
            Kind::ClusterRoleBinding | Kind::RoleBinding => {
                let cluster = kind == Kind::ClusterRoleBinding;
                self.bindings.retain(|(ns, _), _| ns.is_empty() != cluster);
                self.by_subject.retain(|(ns, _), _| ns.is_empty() != cluster);
            }
        }
    }

    fn put(&mut self, kind: Kind, o: &Value) {
        let k = key(o);
        match kind {
            Kind::ClusterRole | Kind::Role => {
                let rules: Arc<[Rule]> = o["rules"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .map(Rule::from_json)
                    .collect();
                let entry_count = rules.iter().map(Rule::entry_count).sum();
                self.roles.insert(k, Role { rules, entry_count });
            }
            Kind::ClusterRoleBinding | Kind::RoleBinding => {
                self.remove(kind, &k);
                let b = Arc::new(binding(o));
                for s in &b.subjects {
                    let slot = self.by_subject.entry((b.namespace.clone(), s.clone())).or_default();
                    slot.push(b.clone());
                }
                self.bindings.insert(k, b);
            }
        }
    }

    fn remove(&mut self, kind: Kind, k: &(String, String)) {
        if matches!(kind, Kind::ClusterRole | Kind::Role) {
            self.roles.remove(k);
            return;
        }
        let Some(b) = self.bindings.remove(k) else { return };
        for s in &b.subjects {
            let slot = (b.namespace.clone(), s.clone());
            if let Some(list) = self.by_subject.get_mut(&slot) {
                list.retain(|x| x.name != b.name);
                if list.is_empty() {
                    self.by_subject.remove(&slot);
                }
            }
        }
    }
}

fn binding(o: &Value) -> Binding {
    let (namespace, name) = key(o);
    let role_namespace = match o["roleRef"]["kind"].as_str() {
        Some("Role") => namespace.clone(),
        _ => String::new(),
    };
    let subjects = o["subjects"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|s| match s["kind"].as_str()? {
            "User" => Some(Subject::User(text(&s["name"]).to_owned())),
            "Group" => Some(Subject::Group(text(&s["name"]).to_owned())),
            "ServiceAccount" => {
                let ns = match s["namespace"].as_str() {
                    Some(ns) if !ns.is_empty() => ns,
                    _ => &namespace,
                };
                Some(Subject::User(format!(
                    "system:serviceaccount:{ns}:{}",
                    s["name"].as_str()?
                )))
            }
            _ => None,
        })
        .collect();
    Binding {
        role: (role_namespace, text(&o["roleRef"]["name"]).to_owned()),
        namespace,
        name,
        subjects: distinct(subjects),
    }
}

impl Binding {
    /// The reason of a request that this binding allows.
    fn reason(&self, subject: &Subject) -> String {
        let (scope, slash) = if self.namespace.is_empty() {
            ("Cluster", "")
        } else {
            ("", "/")
        };
        let role = if self.role.0.is_empty() { "ClusterRole" } else { "Role" };
        let to = match subject {
            Subject::Group(name) => ["Group \"", name.as_str(), "", ""],
            Subject::User(name) => match name
                .strip_prefix("system:serviceaccount:")
                .and_then(|s| s.split_once(':'))
            {
                Some((namespace, account)) => ["ServiceAccount \"", account, "/", namespace],
                None => ["User \"", name.as_str(), "", ""],
            },
        };
        // Most requests pass here, so the text is put together in one allocation.
        let mut reason = String::with_capacity(192);
        reason.extend([
            "RBAC: allowed by ",
            scope,
            "RoleBinding \"",
            &self.name,
            slash,
            &self.namespace,
        ]);
        reason.extend(["\" of ", role, " \"", &self.role.1, "\" to "]);
        reason.extend(to);
        reason + "\""
    }
}

impl Rbac {
    /// Allows a request or has no opinion.
    pub fn decide(&self, a: &Attributes) -> Verdict {
        if a.user.groups.iter().any(|g| g == MASTERS) {
            return Verdict::new(Decision::Allow, "");
        }
        let mut allowed = None;
        let missing = self.visit(&a.user, &a.namespace, |rules, binding, subject| {
            allowed = rules.iter().any(|rule| rule.allows(a)).then(|| binding.reason(subject));
            allowed.is_none()
        });
        match (allowed, missing.as_slice()) {
            (Some(reason), _) => Verdict::new(Decision::Allow, reason),
            (None, []) => Verdict::new(Decision::NoOpinion, ""),
            (None, [one]) => Verdict::new(Decision::NoOpinion, format!("RBAC: {one}")),
            (None, many) => Verdict::new(Decision::NoOpinion, format!("RBAC: [{}]", many.join(", "))),
        }
    }
}

#[async_trait::async_trait]
impl Authorizer for Rbac {
    async fn authorize(&self, a: &Attributes) -> Verdict {
        self.decide(a)
    }

    fn rules_for(&self, user: &UserInfo, namespace: &str) -> Value {
        let (mut resource, mut other) = (Vec::new(), Vec::new());
        let mut entries = 0;
        let mut add = |r: &Rule| {
            entries += r.entry_count();
            if entries > MAPS_MAX {
                return false;
            }
            let list = if r.urls.is_empty() { &mut resource } else { &mut other };
            list.push(r.review());
            true
        };
        if user.groups.iter().any(|g| g == MASTERS) {
            add(&Rule::everything());
            add(&Rule::every_path());
        }
        let mut missing = self.visit(user, namespace, |rules, _, _| rules.iter().all(&mut add));
        if entries > MAPS_MAX {
            missing.push(format!("too many rules: limit is {MAPS_MAX} entries in one review"));
        }
        let mut status =
            json!({"resourceRules": resource, "nonResourceRules": other, "incomplete": !missing.is_empty()});
        if !missing.is_empty() {
            status["evaluationError"] = missing.join(", ").into();
        }
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fixture() -> Rbac {
        let r = Rbac::default();
        r.apply(
            Kind::ClusterRole,
            Change::Reset(vec![
                json!({"metadata": {"name": "view"}, "rules": [
                    {"verbs": ["get", "list"], "apiGroups": [""], "resources": ["pods", "pods/log", "*/scale"]}]}),
                json!({"metadata": {"name": "info"}, "rules": [{"verbs": ["get"], "nonResourceURLs": ["/healthz", "/api/*"]}]}),
            ]),
        );
        r.apply(
            Kind::Role,
            Change::Reset(vec![json!({"metadata": {"name": "one", "namespace": "a"}, "rules": [
                {"verbs": ["*"], "apiGroups": ["apps"], "resources": ["deployments"], "resourceNames": ["web"]}]})]),
        );
        r.apply(
            Kind::ClusterRoleBinding,
            Change::Reset(vec![
                json!({"metadata": {"name": "b"}, "roleRef": {"kind": "ClusterRole", "name": "info"},
                "subjects": [{"kind": "Group", "name": "system:authenticated"}]}),
            ]),
        );
        r.apply(
            Kind::RoleBinding,
            Change::Reset(vec![
                json!({"metadata": {"name": "v", "namespace": "a"}, "roleRef": {"kind": "ClusterRole", "name": "view"},
                    "subjects": [{"kind": "User", "name": "jane"}, {"kind": "ServiceAccount", "name": "bot", "namespace": "b"}]}),
                json!({"metadata": {"name": "o", "namespace": "a"}, "roleRef": {"kind": "Role", "name": "one"},
                    "subjects": [{"kind": "User", "name": "jane"}]}),
                json!({"metadata": {"name": "gone", "namespace": "c"}, "roleRef": {"kind": "Role", "name": "none"},
                    "subjects": [{"kind": "User", "name": "jane"}]}),
            ]),
        );
        r
    }

    fn ask(user: &str, verb: &str, namespace: &str, group: &str, resource: &str, name: &str) -> Attributes {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        Attributes {
            user: UserInfo {
                name: user.into(),
                groups: vec!["system:authenticated".into()],
                ..UserInfo::default()
            },
            verb: verb.into(),
            namespace: namespace.into(),
            group: group.into(),
            version: "v1".into(),
            resource: resource.into(),
            subresource: subresource.into(),
            name: name.into(),
            is_resource: true,
            ..Attributes::default()
        }
    }

    #[test]
    fn bindings_grant_within_their_namespace() {
        let r = fixture();
        let ok = |a: Attributes| r.decide(&a).decision == Decision::Allow;
        assert!(ok(ask("jane", "list", "a", "", "pods", "")));
        assert!(ok(ask("jane", "get", "a", "", "pods/log", "x")));
        assert!(!ok(ask("jane", "get", "a", "", "pods/exec", "x")));
        assert!(!ok(ask("jane", "list", "b", "", "pods", "")));
        assert!(!ok(ask("jane", "list", "", "", "pods", "")));
        assert!(ok(ask("system:serviceaccount:b:bot", "list", "a", "", "pods", "")));
        assert!(ok(ask("jane", "delete", "a", "apps", "deployments", "web")));
        assert!(!ok(ask("jane", "delete", "a", "apps", "deployments", "db")));
        assert!(!ok(ask("jane", "get", "a", "apps", "deployments/scale", "web")));
        let mut master = ask("root", "delete", "a", "x", "y", "");
        master.user.groups.push(MASTERS.into());
        assert!(ok(master));
    }

    #[test]
    fn paths() {
        let r = fixture();
        let path = |p: &str| {
            let mut a = ask("jane", "get", "", "", "", "");
            a.is_resource = false;
            a.path = p.into();
            r.decide(&a).decision
        };
        assert_eq!(path("/healthz"), Decision::Allow);
        assert_eq!(path("/api/v1"), Decision::Allow);
        assert_eq!(path("/metrics"), Decision::NoOpinion);
    }

    #[test]
    fn a_missing_role_is_told() {
        let r = fixture();
        assert_eq!(
            r.decide(&ask("jane", "list", "c", "", "pods", "")),
            Verdict::new(
                Decision::NoOpinion,
                "RBAC: role.rbac.authorization.k8s.io \"none\" not found"
            )
        );
    }

    #[test]
    fn a_deleted_binding_no_longer_grants() {
        let r = fixture();
        r.apply(
            Kind::RoleBinding,
            Change::Deleted(json!({"metadata": {"name": "v", "namespace": "a"}})),
        );
        assert_ne!(
            r.decide(&ask("jane", "list", "a", "", "pods", "")).decision,
            Decision::Allow
        );
        r.apply(
            Kind::ClusterRole,
            Change::Deleted(json!({"metadata": {"name": "info"}})),
        );
        let rules = r.rules_for(&ask("jane", "", "", "", "", "").user, "a");
        assert_eq!(rules["incomplete"], true);
        assert_eq!(rules["resourceRules"].as_array().unwrap().len(), 1);
    }

    #[test]
    fn the_words_of_a_refusal() {
        let e = super::super::forbidden(&ask("jane", "list", "default", "", "pods", ""), "");
        assert_eq!(
            e.message,
            "pods is forbidden: User \"jane\" cannot list resource \"pods\" in API group \"\" in the namespace \"default\""
        );
        let e = super::super::forbidden(&ask("jane", "get", "", "apps", "deployments/scale", "x"), "");
        assert_eq!(
            e.message,
            "deployments.apps \"x\" is forbidden: User \"jane\" cannot get resource \"deployments/scale\" in API group \"apps\" at the cluster scope"
        );
    }
}
