//! The audit policy: how much of which request is recorded.

use keelson_api_common::{RequestInfo, UserInfo, config_file};
use keelson_machinery::names;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::path::Path;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Level {
    #[default]
    None,
    Metadata,
    Request,
    RequestResponse,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Stage {
    RequestReceived,
    ResponseStarted,
    ResponseComplete,
    Panic,
}

/// What the policy says about one request.
#[derive(Debug, Default)]
pub struct Verdict {
    pub level: Level,
    pub omitted_stages: Vec<Stage>,
    pub omits_managed_fields: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Policy {
    #[serde(rename = "metadata")]
    _metadata: IgnoredAny,
    rules: Vec<Rule>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Rule {
    level: Option<Level>,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<GroupResources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    paths: Vec<String>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct GroupResources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

/// An empty list matches everything.
fn any<T>(list: &[T], matches: impl Fn(&T) -> bool) -> bool {
    list.is_empty() || list.iter().any(matches)
}

impl GroupResources {
    fn matches(&self, info: &RequestInfo) -> bool {
        let is_resource = |pattern: &String| match pattern.split_once('/') {
            None => pattern == "*" || (*pattern == info.resource && info.subresource.is_empty()),
            Some((resource, "*")) => resource == info.resource,
            Some((resource, sub)) => {
                !sub.is_empty() && sub == info.subresource && (resource == "*" || resource == info.resource)
            }
        };
        (self.group == info.group || self.group == "*")
            && any(&self.resources, is_resource)
            && any(&self.resource_names, |name| *name == info.name)
    }
}

impl Rule {
    fn names_resources(&self) -> bool {
        !self.resources.is_empty() || !self.namespaces.is_empty()
    }

    fn matches(&self, user: &UserInfo, info: &RequestInfo) -> bool {
        let is_target = if info.is_resource {
            self.paths.is_empty()
                && any(&self.namespaces, |name| *name == info.namespace)
                && any(&self.resources, |r| r.matches(info))
        } else {
            let is_path = |path: &String| {
                path.strip_suffix('*')
                    .map_or(*path == info.path, |prefix| info.path.starts_with(prefix))
            };
            !self.names_resources() && any(&self.paths, is_path)
        };
        is_target
            && any(&self.verbs, |verb| *verb == info.verb)
            && any(&self.users, |name| *name == user.name)
            && any(&self.user_groups, |group| user.groups.contains(group))
    }

    fn validate(&self) -> Result<(), String> {
        self.level.ok_or("level: Required value")?;
        for (index, path) in self.paths.iter().enumerate() {
            let why = if self.names_resources() {
                "rules cannot apply to both regular resources and non-resource URLs"
            } else if path != "*" && !path.starts_with('/') {
                "non-resource URL rules must begin with a '/' character"
            } else if path.strip_suffix('*').unwrap_or(path).contains('*') {
                "non-resource URL wildcards '*' must be the final character of the rule"
            } else {
                continue;
            };
            return Err(format!("nonResourceURLs[{index}]: Invalid value: {path:?}: {why}"));
        }
        for GroupResources {
            group,
            resources,
            resource_names,
        } in &self.resources
        {
            if !group.is_empty()
                && group != "*"
                && let Some(why) = names::dns_subdomain(group).first()
            {
                return Err(format!("resources.group: Invalid value: {group:?}: {why}"));
            }
            if resources.is_empty() && !resource_names.is_empty() {
                return Err("resources.resourceNames: using resourceNames requires at least one resource".into());
            }
        }
        Ok(())
    }
}

impl Policy {
    pub fn read(path: &Path) -> Result<Policy, String> {
        let policy: Policy = config_file::read(path, "Policy", &[super::API_VERSION])?;
        if policy.rules.is_empty() {
            return Err(format!("{}: loaded illegal policy with 0 rules", path.display()));
        }
        for (index, rule) in policy.rules.iter().enumerate() {
            rule.validate()
                .map_err(|why| format!("{}: rules[{index}].{why}", path.display()))?;
        }
        Ok(policy)
    }

    /// The first rule that matches decides.
    pub fn evaluate(&self, user: &UserInfo, info: &RequestInfo) -> Verdict {
        let rule = self.rules.iter().find(|rule| rule.matches(user, info));
        rule.map_or_else(Verdict::default, |rule| Verdict {
            level: rule.level.unwrap_or_default(),
            omitted_stages: [&self.omit_stages[..], &rule.omit_stages].concat(),
            omits_managed_fields: rule.omit_managed_fields.unwrap_or(self.omit_managed_fields),
        })
    }
}
