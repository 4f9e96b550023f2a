//! What a catalogue is made of: the built-in kinds, those of definitions, and the group versions of other servers.

use super::{Catalogue, Group, Version};
use crate::aggregation::Remote;
use crate::test_group;
use keelson_api_common::computed;
use keelson_kinds::{Kind, Name, crd};
use keelson_upstream::Features;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Where a group version stands in discovery: the higher, the earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Priority {
    pub group: i64,
    pub version: i64,
}

/// Group versions of definitions (upstream: controller/crdregistration).
pub const CUSTOM_PRIORITY: Priority = Priority {
    group: 1000,
    version: 100,
};

/// That of metrics-server. So a definition with the same plural comes first.
pub const COMPUTED_PRIORITY: Priority = Priority {
    group: 100,
    version: 100,
};

/// Upstream: cmd/kube-apiserver/app/aggregator.go and pkg/controlplane/apiserver/aggregator.go.
const BUILT_IN: [(&str, &str, i64, i64); 24] = [
    // Before all others: an APIService may not have this priority.
    ("apiregistration.k8s.io", "v1", 20_001, 0),
    ("", "v1", 18_000, 1),
    ("apps", "v1", 17_800, 15),
    ("events.k8s.io", "v1", 17_750, 15),
    ("authentication.k8s.io", "v1", 17_700, 15),
    ("authorization.k8s.io", "v1", 17_600, 15),
    ("autoscaling", "v2", 17_500, 30),
    ("autoscaling", "v1", 17_500, 15),
    ("batch", "v1", 17_400, 15),
    ("certificates.k8s.io", "v1", 17_300, 15),
    ("networking.k8s.io", "v1", 17_200, 15),
    ("policy", "v1", 17_100, 15),
    ("rbac.authorization.k8s.io", "v1", 17_000, 15),
    ("storage.k8s.io", "v1", 16_800, 15),
    ("admissionregistration.k8s.io", "v1", 16_700, 15),
    ("admissionregistration.k8s.io", "v1beta1", 16_700, 12),
    ("apiextensions.k8s.io", "v1", 16_700, 15),
    ("scheduling.k8s.io", "v1", 16_600, 15),
    ("coordination.k8s.io", "v1", 16_500, 15),
    ("node.k8s.io", "v1", 16_300, 15),
    ("discovery.k8s.io", "v1", 16_200, 15),
    ("resource.k8s.io", "v1", 16_200, 21),
    ("flowcontrol.apiserver.k8s.io", "v1", 16_100, 21),
    ("storagemigration.k8s.io", "v1", 15_800, 15),
];

/// `None` for what is not built in.
pub fn built_in_priority(group: &str, version: &str) -> Option<Priority> {
    let found = BUILT_IN.iter().find(|(g, v, ..)| *g == group && *v == version);
    found.map(|(_, _, group, version)| Priority {
        group: *group,
        version: *version,
    })
}

fn priority_of_kind(kind: &Kind) -> Priority {
    if kind.group == test_group::GROUP {
        return COMPUTED_PRIORITY;
    }
    built_in_priority(&kind.group, &kind.version).unwrap_or(CUSTOM_PRIORITY)
}

#[derive(Default)]
pub struct Sources {
    /// They select the built-in kinds.
    pub features: Features,
    /// Of definitions.
    pub custom: Vec<Arc<Kind>>,
    /// The kinds of `test.keelson.io`, which no other source can serve.
    pub test_kinds: Vec<Arc<Kind>>,
    /// Of APIServices with a Service.
    pub remote: Vec<Arc<Remote>>,
    /// The groups and versions that the server computes, where no other source has them.
    pub computed: Vec<([&'static str; 2], Vec<&'static computed::Resource>)>,
}

impl Sources {
    /// Everything in the order of discovery (upstream: apiregistration/v1/helper, SortedByGroupAndVersion).
    pub fn catalogue(&self) -> Catalogue {
        let mut groups: BTreeMap<Name, Vec<(Priority, Version)>> = BTreeMap::new();
        let built_in: Vec<&Arc<Kind>> = keelson_kinds::served(&self.features).collect();
        let custom = self.custom.iter().filter(|kind| kind.group != test_group::GROUP);
        for kind in built_in.into_iter().chain(custom).chain(&self.test_kinds) {
            let versions = groups.entry(kind.group.clone()).or_default();
            match versions.iter_mut().find(|(_, v)| v.name == kind.version) {
                // A definition cannot replace what is built in.
                Some((_, v)) if v.kinds.iter().any(|k| k.plural == kind.plural) => {}
                Some((_, v)) => v.kinds.push(kind.clone()),
                None => versions.push((
                    priority_of_kind(kind),
                    Version {
                        name: kind.version.clone(),
                        kinds: vec![kind.clone()],
                        remote: None,
                        computed: Vec::new(),
                    },
                )),
            }
        }
        for remote in self.remote.iter().filter(|remote| remote.group != test_group::GROUP) {
            let versions = groups.entry(remote.group.clone().into()).or_default();
            // An APIService decides, whatever is served here under the same name.
            versions.retain(|(_, v)| v.name != remote.version);
            let version = Version {
                name: remote.version.clone().into(),
                kinds: Vec::new(),
                remote: Some(remote.clone()),
                computed: Vec::new(),
            };
            versions.push((remote.priority, version));
        }
        for ([group, name], resources) in self
            .computed
            .iter()
            .filter(|(_, resources)| !resources.is_empty())
            .cloned()
        {
            let versions = groups.entry(group.into()).or_default();
            // Another server's group is its alone, or clients that prefer the newest version would bypass it.
            if versions
                .iter()
                .all(|(_, version)| version.name != name && (version.remote.is_none() || name != "v1"))
            {
                let version = Version {
                    name: name.into(),
                    kinds: Vec::new(),
                    remote: None,
                    computed: resources,
                };
                versions.push((COMPUTED_PRIORITY, version));
            }
        }
        let mut ranked: Vec<(i64, Group)> = groups
            .into_iter()
            .map(|(name, versions)| rank(name, versions))
            .collect();
        ranked.sort_by(|(a, x), (b, y)| {
            let key = |priority: i64, group: &Group| (!group.name.is_empty(), Reverse(priority));
            key(*a, x).cmp(&key(*b, y)).then_with(|| x.name.cmp(&y.name))
        });
        Catalogue::new(self.features, ranked.into_iter().map(|(_, group)| group).collect())
    }
}

/// A group with its versions in order, and its place among the groups: that of its highest version.
fn rank(name: Name, mut versions: Vec<(Priority, Version)>) -> (i64, Group) {
    versions.sort_by(|(a, x), (b, y)| {
        let by_priority = b.version.cmp(&a.version);
        by_priority.then_with(|| crd::by_priority(&x.name, &y.name))
    });
    let highest = versions.iter().map(|(p, _)| p.group).max().unwrap_or_default();
    let versions = versions.into_iter().map(|(_, v)| v).collect();
    (highest, Group { name, versions })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn remote(name: &str, group_priority: i64) -> Arc<Remote> {
        let (version, group) = name.split_once('.').unwrap();
        let object = json!({"metadata": {"name": name}, "spec": {
            "group": group, "version": version, "groupPriorityMinimum": group_priority, "versionPriority": 20,
            "service": {"namespace": "n", "name": "s", "port": 443}}});
        Arc::new(Remote::read(&object).unwrap())
    }

    #[test]
    fn priorities_order_groups_and_versions() {
        let names = |c: &Catalogue| -> Vec<String> {
            let versions = |g: &Group| {
                g.versions
                    .iter()
                    .map(|v| v.name.to_string())
                    .collect::<Vec<_>>()
                    .join(",")
            };
            c.groups.iter().map(|g| format!("{} {}", g.name, versions(g))).collect()
        };
        let built_in = names(&Sources::default().catalogue());
        assert!(built_in[1].contains("apiregistration") && built_in[2].contains("apps"));

        let sources = Sources {
            remote: vec![
                remote("v1beta1.low.example.com", 100),
                remote("v1.high.example.com", 17_850),
                remote("v2.apps", 1),
                remote("v1.batch", 1),
            ],
            ..Sources::default()
        };
        let catalogue = sources.catalogue();
        let all = names(&catalogue);
        assert_eq!(all[2..4], ["high.example.com v1", "apps v2,v1"]);
        assert_eq!(all[all.len() - 2..], ["low.example.com v1beta1", "batch v1"]);
        // The other server has the group version for itself.
        assert!(catalogue.of("batch", "v1").is_empty());
        assert_eq!(catalogue.remote("batch", "v1").unwrap().name, "v1.batch");
        assert!(catalogue.remote("apps", "v1").is_none() && !catalogue.of("apps", "v1").is_empty());
    }
}
