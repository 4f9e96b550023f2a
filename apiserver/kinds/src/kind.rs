//! An API kind as a value: what the server knows of it, whether it is built in or comes of a definition.

use super::custom::Custom;
use super::{Strategy, dispatch, standard};
use keelson_api_common::opaque::Opaque;
use keelson_machinery::resources::{self, Resource};
use keelson_machinery::schema::TypeId;
use keelson_upstream::Features;
use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

/// A word of the built-in table, or of a definition.
pub type Name = Cow<'static, str>;

/// One kind in one version.
pub struct Kind {
    /// What is kept for a kind is found by it. Only a successor with the same names and schema gets the same one.
    pub id: u64,
    /// Empty for the core group.
    pub group: Name,
    pub version: Name,
    pub plural: Name,
    pub singular: Name,
    pub kind: Name,
    pub list_kind: Name,
    pub namespaced: bool,
    pub short_names: Vec<Name>,
    pub categories: Vec<Name>,
    pub verbs: &'static [&'static str],
    pub subresources: Vec<Subresource>,
    /// Under `/registry`; empty where nothing is stored.
    pub storage_prefix: Name,
    /// Group and version of what is stored.
    pub storage_version: (Name, Name),
    /// What every request about the kind is warned of.
    pub deprecation: Option<Name>,
    /// Whether a changed spec raises `metadata.generation`.
    pub counts_generations: bool,
    pub representation: Representation,
}

pub struct Subresource {
    /// `status`, `scale`, `binding`, `log`, …
    pub name: &'static str,
    /// Group, version and kind of the body.
    pub kind: (Name, Name, Name),
    pub verbs: &'static [&'static str],
}

/// How objects look, in memory and in the store.
pub enum Representation {
    /// Protobuf in the store, with the fields of the built-in table.
    BuiltIn {
        type_id: TypeId,
        /// The type that is stored, where another version is.
        stored: TypeId,
        strategy: &'static dyn Strategy,
    },
    /// JSON in the store, with the fields of a definition's schema.
    Custom(Opaque<Custom>),
}

impl fmt::Debug for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}/{}", self.plural, self.group, self.version)
    }
}

pub(super) fn next_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

fn names(list: &[&'static str]) -> Vec<Name> {
    list.iter().map(|n| Name::Borrowed(n)).collect()
}

impl Kind {
    fn built_in(r: &'static Resource) -> Kind {
        let word = |text: &'static str| Name::Borrowed(text);
        let (group, version) = r.storage_version;
        let subresource = |s: &resources::Subresource| Subresource {
            name: s.name,
            kind: (word(s.kind.0), word(s.kind.1), word(s.kind.2)),
            verbs: s.verbs,
        };
        Kind {
            id: next_id(),
            group: word(r.group),
            version: word(r.version),
            plural: word(r.plural),
            singular: word(r.singular),
            kind: word(r.kind),
            list_kind: word(r.list_kind),
            namespaced: r.namespaced,
            short_names: names(r.short_names),
            categories: names(r.categories),
            verbs: r.verbs,
            subresources: r.subresources.iter().map(subresource).collect(),
            storage_prefix: word(r.storage_prefix),
            storage_version: (word(group), word(version)),
            deprecation: dispatch::deprecation(r.group, r.plural).map(word),
            counts_generations: standard::counts_generations(r.group, r.plural),
            representation: Representation::BuiltIn {
                type_id: r.type_id,
                stored: resources::type_of(group, version, r.kind).unwrap_or(r.type_id),
                strategy: dispatch::strategy(r.group, r.plural),
            },
        }
    }

    /// `v1` or `apps/v1`.
    pub fn api_version(&self) -> String {
        if self.group.is_empty() {
            self.version.to_string()
        } else {
            format!("{}/{}", self.group, self.version)
        }
    }

    /// What discovery shows of `verbs`.
    pub fn shown_verbs(&self) -> &'static [&'static str] {
        self.custom().map_or(self.verbs, |c| c.definition.verbs())
    }

    pub fn is(&self, group: &str, plural: &str) -> bool {
        self.group == group && self.plural == plural
    }

    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|s| s.name == name)
    }

    pub fn is_stored(&self) -> bool {
        !self.storage_prefix.is_empty()
    }

    /// Whether the store has the objects in this very version.
    pub fn is_stored_version(&self) -> bool {
        self.storage_version.0 == self.group && self.storage_version.1 == self.version
    }

    /// The type of what is stored, where it can be served as it is.
    pub fn served_as_stored(&self) -> Option<TypeId> {
        match self.representation {
            Representation::BuiltIn { type_id, .. } => Some(type_id).filter(|_| self.is_stored_version()),
            Representation::Custom(_) => None,
        }
    }

    pub fn strategy(&self) -> &dyn Strategy {
        match &self.representation {
            Representation::BuiltIn { strategy, .. } => *strategy,
            Representation::Custom(custom) => &**custom,
        }
    }

    pub fn custom(&self) -> Option<&Custom> {
        match &self.representation {
            Representation::BuiltIn { .. } => None,
            Representation::Custom(custom) => Some(custom),
        }
    }

    /// The type of the objects in the built-in table.
    pub fn type_id(&self) -> Option<TypeId> {
        match self.representation {
            Representation::BuiltIn { type_id, .. } => Some(type_id),
            Representation::Custom(_) => None,
        }
    }
}

struct BuiltIn {
    kinds: Vec<Arc<Kind>>,
    index: HashMap<(&'static str, &'static str, &'static str), usize>,
}

static BUILT_IN: LazyLock<BuiltIn> = LazyLock::new(|| {
    let rows = resources::all();
    let names = rows
        .iter()
        .enumerate()
        .map(|(i, r)| ((r.group, r.version, r.plural), i));
    BuiltIn {
        index: names.collect(),
        kinds: rows.iter().map(|r| Arc::new(Kind::built_in(r))).collect(),
    }
});

/// The built-in kinds of all versions, and the beta forms in which some are stored.
pub fn built_in() -> &'static [Arc<Kind>] {
    &BUILT_IN.kinds
}

/// Returns the built-in kinds that a server with these features serves.
pub fn served(features: &Features) -> impl Iterator<Item = &'static Arc<Kind>> {
    let rows = resources::all().iter().zip(built_in());
    rows.filter(|(resource, _)| resource.is_served(features))
        .map(|(_, kind)| kind)
}

/// A built-in kind by its name, which is known to exist wherever the server itself asks.
pub fn find(group: &str, version: &str, plural: &str) -> Option<&'static Arc<Kind>> {
    BUILT_IN
        .index
        .get(&(group, version, plural))
        .and_then(|i| BUILT_IN.kinds.get(*i))
}
