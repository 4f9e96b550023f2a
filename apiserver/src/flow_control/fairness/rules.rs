//! Which requests a FlowSchema matches.

use keelson_api_common::{RequestInfo, UserInfo};
use keelson_machinery::tree::{items, text};
use serde_json::Value;

/// A list of names. `None` stands for `*`.
struct Names(Option<Vec<String>>);

impl Names {
    fn parse(list: &Value) -> Names {
        let names = items(list).iter().map(text);
        Names(names.map(|name| (name != "*").then(|| name.to_owned())).collect())
    }

    fn any(&self, matches: impl Fn(&str) -> bool) -> bool {
        self.0
            .as_ref()
            .is_none_or(|names| names.iter().any(|name| matches(name)))
    }

    fn contains(&self, wanted: &str) -> bool {
        self.any(|name| name == wanted)
    }
}

enum Subject {
    User(String),
    UserPrefix(String),
    Group(String),
}

impl Subject {
    fn parse(subject: &Value) -> Subject {
        let account = &subject["serviceAccount"];
        let (prefix, name) = match text(&subject["kind"]) {
            "Group" => return Subject::Group(text(&subject["group"]["name"]).to_owned()),
            "User" => (String::new(), &subject["user"]["name"]),
            _ => (
                format!("system:serviceaccount:{}:", text(&account["namespace"])),
                &account["name"],
            ),
        };
        match text(name) {
            "*" => Subject::UserPrefix(prefix),
            name => Subject::User(prefix + name),
        }
    }

    fn matches(&self, user: &UserInfo) -> bool {
        match self {
            Subject::User(name) => user.name == *name,
            Subject::UserPrefix(prefix) => user.name.starts_with(prefix),
            Subject::Group(name) => name == "*" || user.groups.contains(name),
        }
    }
}

struct ResourceRule {
    verbs: Names,
    groups: Names,
    resources: Names,
    namespaces: Names,
    cluster_scope: bool,
}

impl ResourceRule {
    fn matches(&self, info: &RequestInfo) -> bool {
        let is_resource =
            |name: &str| name.split_once('/').unwrap_or((name, "")) == (&info.resource, &info.subresource);
        let in_scope = if info.namespace.is_empty() {
            self.cluster_scope
        } else {
            self.namespaces.contains(&info.namespace)
        };
        in_scope
            && self.verbs.contains(&info.verb)
            && self.groups.contains(&info.group)
            && self.resources.any(is_resource)
    }
}

/// A pattern matches its own path and all paths below it.
fn matches_path(pattern: &str, path: &str) -> bool {
    let below = path.strip_prefix(pattern.trim_end_matches(['*', '/']));
    pattern == path || below.is_some_and(|rest| rest.starts_with('/'))
}

/// One entry of `spec.rules`.
pub struct Rule {
    subjects: Vec<Subject>,
    resources: Vec<ResourceRule>,
    /// Verbs and paths.
    non_resources: Vec<(Names, Names)>,
}

impl Rule {
    pub fn parse(rule: &Value) -> Rule {
        let resource = |rule: &Value| ResourceRule {
            verbs: Names::parse(&rule["verbs"]),
            groups: Names::parse(&rule["apiGroups"]),
            resources: Names::parse(&rule["resources"]),
            namespaces: Names::parse(&rule["namespaces"]),
            cluster_scope: rule["clusterScope"] == true,
        };
        let non_resource = |rule: &Value| (Names::parse(&rule["verbs"]), Names::parse(&rule["nonResourceURLs"]));
        Rule {
            subjects: items(&rule["subjects"]).iter().map(Subject::parse).collect(),
            resources: items(&rule["resourceRules"]).iter().map(resource).collect(),
            non_resources: items(&rule["nonResourceRules"]).iter().map(non_resource).collect(),
        }
    }

    pub fn matches(&self, user: &UserInfo, info: &RequestInfo) -> bool {
        if !self.subjects.iter().any(|subject| subject.matches(user)) {
            return false;
        }
        if info.is_resource {
            return self.resources.iter().any(|rule| rule.matches(info));
        }
        let mut rules = self.non_resources.iter();
        rules.any(|(verbs, paths)| verbs.contains(&info.verb) && paths.any(|path| matches_path(path, &info.path)))
    }
}
