//! What this server serves now: an unchanging map, which is replaced as a whole. A request keeps the one that it began
//! with.

mod sources;

pub use sources::{COMPUTED_PRIORITY, CUSTOM_PRIORITY, Priority, Sources, built_in_priority};

use crate::aggregation::Remote;
use keelson_api_common::computed;
use keelson_kinds::{Kind, Name};
use keelson_upstream::Features;
use std::collections::HashMap;
use std::sync::Arc;

pub struct Catalogue {
    pub features: Features,
    /// In the order of discovery.
    pub groups: Vec<Group>,
    by_name: HashMap<Name, usize>,
    /// Whether any version is another server's: most clusters have none, and each request asks.
    pub has_remotes: bool,
}

#[derive(Clone)]
pub struct Group {
    pub name: Name,
    /// The preferred one first.
    pub versions: Vec<Version>,
}

#[derive(Clone)]
pub struct Version {
    pub name: Name,
    pub kinds: Vec<Arc<Kind>>,
    /// The server that has this group version for itself, where it is another one; then there are no kinds.
    pub remote: Option<Arc<Remote>>,
    /// The resources of a group that the server computes, which has no kinds either.
    pub computed: Vec<&'static computed::Resource>,
}

impl Catalogue {
    pub fn new(features: Features, groups: Vec<Group>) -> Self {
        let by_name = groups.iter().enumerate().map(|(i, g)| (g.name.clone(), i));
        Catalogue {
            features,
            by_name: by_name.collect(),
            has_remotes: groups.iter().flat_map(|g| &g.versions).any(|v| v.remote.is_some()),
            groups,
        }
    }

    pub fn group(&self, name: &str) -> Option<&Group> {
        self.by_name.get(name).and_then(|i| self.groups.get(*i))
    }

    fn version(&self, group: &str, version: &str) -> Option<&Version> {
        self.group(group)?.versions.iter().find(|v| v.name == version)
    }

    /// The kinds of a group version; none when it is not served here.
    pub fn of(&self, group: &str, version: &str) -> &[Arc<Kind>] {
        self.version(group, version).map_or(&[], |v| &v.kinds)
    }

    /// The other server that serves a group version.
    pub fn remote(&self, group: &str, version: &str) -> Option<&Arc<Remote>> {
        self.version(group, version)?.remote.as_ref()
    }

    /// The computed resources of a group version.
    pub fn computed(&self, group: &str, version: &str) -> &[&'static computed::Resource] {
        self.version(group, version).map_or(&[], |v| &v.computed)
    }

    pub fn remotes(&self) -> impl Iterator<Item = &Arc<Remote>> {
        self.groups
            .iter()
            .flat_map(|g| &g.versions)
            .filter_map(|v| v.remote.as_ref())
    }

    pub fn kinds(&self) -> impl Iterator<Item = &Arc<Kind>> {
        self.groups.iter().flat_map(|g| &g.versions).flat_map(|v| &v.kinds)
    }

    pub fn find(&self, group: &str, version: &str, plural: &str) -> Option<&Arc<Kind>> {
        self.of(group, version).iter().find(|k| k.plural == plural)
    }
}

impl keelson_kinds::objects::Served for Catalogue {
    fn in_group(&self, group: &str) -> Vec<&Arc<Kind>> {
        self.group(group)
            .into_iter()
            .flat_map(|group| &group.versions)
            .flat_map(|version| &version.kinds)
            .collect()
    }
}
