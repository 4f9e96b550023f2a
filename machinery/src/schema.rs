//! The field table: for every built-in type its fields, with JSON name, protobuf tag, kind, list type
//! and keys, patch strategy, default and documentation.
//!
//! It is generated at build (see `build/main.rs`) and lies in read-only memory. Types are ordered by
//! name, fields as in Go. It has the fields of all supported versions, so every stored object is read whole.

use keelson_upstream::facts::Minors;
use keelson_upstream::{Features, Gate, KubernetesVersion};
use std::sync::LazyLock;

/// Index of a type in [`types`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TypeId(pub u16);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    String,
    /// base64 in JSON
    Bytes,
    Bool,
    Int32,
    Int64,
    Double,
    /// RFC 3339 with seconds in JSON; a message of seconds and nanos in protobuf
    Time,
    MicroTime,
    /// Go's duration text (`1m0s`) in JSON; a message of nanoseconds in protobuf
    Duration,
    Quantity,
    IntOrString,
    /// A JSON object in JSON; a message holding its raw bytes in protobuf
    FieldsV1,
    RawExtension,
    /// apiextensions `JSON`: any JSON value
    AnyJson,
    /// A list of strings in JSON; a message around it in protobuf (`ExtraValue`, `Verbs`)
    Strings,
    /// apiextensions `JSONSchemaPropsOrArray`: a schema or a list of them
    SchemaOrArray,
    /// apiextensions `JSONSchemaPropsOrBool`
    SchemaOrBool,
    /// apiextensions `JSONSchemaPropsOrStringArray`
    SchemaOrStrings,
    Message(TypeId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Single,
    List,
    /// string-keyed map
    Map,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListType {
    Atomic,
    Set,
    Map,
}

#[derive(Debug)]
pub struct Field {
    /// Name in JSON, e.g. `clusterIP`; empty when the field is inlined into its parent's JSON.
    pub json: &'static str,
    pub tag: u32,
    pub kind: Kind,
    pub shape: Shape,
    pub required: bool,
    /// False where Go's type has no `omitempty`: the field is written even when it is zero or nil.
    pub omit_empty: bool,
    /// Go's `omitzero`: a struct is left out when it is zero (otherwise `omitempty` keeps structs).
    pub omit_zero: bool,
    /// Go's type is a pointer: absent differs from zero, and protobuf leaves it out when absent.
    pub pointer: bool,
    /// Go's type as error messages show it, where it is not the one that `kind` suggests; else empty.
    pub go_type: &'static str,
    pub list_type: Option<ListType>,
    pub list_map_keys: &'static [&'static str],
    /// `+mapType=atomic` or `+structType=atomic` on the field
    pub map_atomic: bool,
    /// `granular` in the same place, which overrules an atomic type
    pub map_granular: bool,
    pub patch_merge_key: Option<&'static str>,
    /// e.g. `["merge", "retainKeys"]`
    pub patch_strategy: &'static [&'static str],
    /// JSON text of the `+default` mark
    pub default: Option<&'static str>,
    pub doc: &'static str,
    /// The versions that have the field.
    minors: Minors,
    /// The gates without which a write loses the field.
    pub gates: &'static [Gate],
    /// The minor versions from which OpenAPI says more or something else than `required` and `doc`.
    revisions: &'static [(u8, Documentation)],
}

/// What OpenAPI says about a field in one version.
#[derive(Clone, Copy, Debug)]
pub struct Documentation {
    pub required: bool,
    pub description: &'static str,
    pub enum_values: &'static [&'static str],
}

impl Field {
    /// Returns whether a version knows the field.
    pub fn exists_in(&self, version: KubernetesVersion) -> bool {
        self.minors.contains(version.minor())
    }

    /// Returns whether a new object may have the field.
    pub fn is_enabled(&self, features: &Features) -> bool {
        self.exists_in(features.version()) && self.gates.iter().all(|gate| features.has(*gate))
    }

    /// Returns what OpenAPI says about the field in a version.
    pub fn documentation(&self, version: KubernetesVersion) -> Documentation {
        match self.revisions.iter().rfind(|(minor, _)| *minor <= version.minor()) {
            Some((_, revised)) => *revised,
            None => Documentation {
                required: self.required,
                description: self.doc,
                enum_values: &[],
            },
        }
    }

    /// The type of the field's value, of its items or of its map values, when that is a message.
    pub fn message(&self) -> Option<TypeId> {
        match self.kind {
            Kind::Message(id) => Some(id),
            _ => None,
        }
    }
    pub fn is_inlined(&self) -> bool {
        self.json.is_empty()
    }
}

/// No type has more fields.
pub(crate) const FIELDS_MAX: usize = table::FIELDS_MAX;
const _: () = assert!(FIELDS_MAX <= u64::BITS as usize);

#[derive(Debug)]
pub struct Type {
    /// OpenAPI name, e.g. `io.k8s.api.core.v1.Pod`
    pub name: &'static str,
    pub doc: &'static str,
    /// `+structType=atomic` on the type
    pub atomic: bool,
    /// Its JSON has `apiVersion` and `kind`, which protobuf leaves to the envelope (Go's `TypeMeta`).
    pub type_meta: bool,
    /// The versions that have the type.
    minors: Minors,
    pub fields: &'static [Field],
    /// Indices of `fields`, ordered by tag.
    pub(crate) by_tag: &'static [u8],
    /// The index in `fields` of each tag.
    pub(crate) at_tag: &'static [Option<u8>],
    /// The length of each field's JSON name. It leaves one or two names to compare.
    pub(crate) name_lengths: &'static [u8],
    /// A bit for each field that JSON may show although the message lacks it.
    pub(crate) shown_absent: u64,
    /// A bit for each string that JSON leaves out when it is empty.
    pub(crate) omitted_if_empty: u64,
    /// A bit for each integer and boolean that JSON leaves out when it is zero.
    pub(crate) omitted_if_zero: u64,
    /// A bit for each field that the message lacks when the tree does.
    pub(crate) unwritten_if_absent: u64,
}

impl Type {
    /// Returns whether a version knows the type.
    pub fn exists_in(&self, version: KubernetesVersion) -> bool {
        self.minors.contains(version.minor())
    }

    const fn completed(mut self) -> Type {
        let mut index = 0;
        while index < self.fields.len() {
            let field = &self.fields[index];
            let is_plain = !field.pointer && matches!(field.shape, Shape::Single);
            // A reader puts the revision in the place of the empty resourceVersion that is stored.
            let is_omitted = is_plain && field.omit_empty && !matches!(field.json.as_bytes(), b"resourceVersion");
            match field.kind {
                Kind::String if is_omitted => self.omitted_if_empty |= 1 << index,
                Kind::Bool | Kind::Int32 | Kind::Int64 if is_omitted => self.omitted_if_zero |= 1 << index,
                _ if is_plain || !field.omit_empty => self.shown_absent |= 1 << index,
                _ => {}
            }
            // An inlined message and the text of `fieldsV1` stand under other names.
            if !is_plain && !field.json.is_empty() && !matches!(field.kind, Kind::FieldsV1) {
                self.unwritten_if_absent |= 1 << index;
            }
            index += 1;
        }
        self
    }

    /// The field of that JSON name, in this type or in the types inlined into it (then its tag is that
    /// of the inlined message).
    pub fn field(&self, json: &str) -> Option<&'static Field> {
        if let Some(i) = self.own_index(json) {
            return self.fields.get(i);
        }
        if !self.name_lengths.contains(&0) || json.is_empty() {
            return None;
        }
        self.fields
            .iter()
            .filter(|f| f.is_inlined())
            .find_map(|f| get(f.message()?).field(json))
    }
    /// Index in `fields` of the field of that JSON name, inlined types apart.
    pub(crate) fn own_index(&self, json: &str) -> Option<usize> {
        let wanted = u8::try_from(json.len()).ok().filter(|length| *length > 0)?;
        let mut fields = self.name_lengths.iter().zip(self.fields);
        fields.position(|(length, field)| *length == wanted && field.json == json)
    }
    pub fn field_by_tag(&self, tag: u32) -> Option<&'static Field> {
        self.fields.get(self.tag_index(tag)?)
    }
    /// Index in `fields` of the field of that tag.
    pub(crate) fn tag_index(&self, tag: u32) -> Option<usize> {
        self.at_tag.get(tag as usize)?.map(usize::from)
    }
    /// All fields as JSON shows them: those of inlined types in place of the inlined field.
    pub fn flat_fields(&self) -> Vec<&'static Field> {
        let mut out = Vec::with_capacity(self.fields.len());
        for field in self.fields {
            match field.message() {
                Some(id) if field.is_inlined() => out.extend(get(id).flat_fields()),
                _ => out.push(field),
            }
        }
        out
    }
    /// `Pod` of `io.k8s.api.core.v1.Pod`.
    pub fn short_name(&self) -> &'static str {
        self.name.rsplit('.').next().unwrap_or(self.name)
    }
}

mod table {
    use super::{Documentation, Field, Gate, Kind, ListType, Minors, Shape, Type, TypeId};
    include!(concat!(env!("OUT_DIR"), "/table.rs"));
}
pub use table::{API_VERSION_DOC, JSON_SCHEMA_PROPS, KIND_DOC};

pub fn types() -> &'static [Type] {
    &table::TYPES
}
pub fn get(id: TypeId) -> &'static Type {
    static EMPTY: Type = Type {
        name: "",
        doc: "",
        atomic: false,
        type_meta: false,
        minors: Minors { first: 0, last: 0 },
        fields: &[],
        by_tag: &[],
        at_tag: &[],
        name_lengths: &[],
        shown_absent: 0,
        omitted_if_empty: 0,
        omitted_if_zero: 0,
        unwritten_if_absent: 0,
    };
    // Every TypeId comes from the table; a foreign one has no fields rather than a panic.
    table::TYPES.get(usize::from(id.0)).unwrap_or(&EMPTY)
}
/// By OpenAPI name.
pub fn by_name(name: &str) -> Option<TypeId> {
    let found = table::TYPES.binary_search_by(|t| t.name.cmp(name)).ok()?;
    u16::try_from(found).ok().map(TypeId)
}

/// Returns for each type, by its index, whether a field that `is_wanted` is anywhere in it.
pub fn holders(is_wanted: impl Fn(&Field) -> bool) -> Vec<bool> {
    let mut holds: Vec<bool> = types().iter().map(|own| own.fields.iter().any(&is_wanted)).collect();
    // Types refer to each other in circles, so this repeats until nothing changes.
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for (index, own) in types().iter().enumerate() {
            if !holds[index]
                && own
                    .fields
                    .iter()
                    .filter_map(Field::message)
                    .any(|id| holds[usize::from(id.0)])
            {
                holds[index] = true;
                has_changed = true;
            }
        }
    }
    holds
}

/// The type of every object's `metadata`.
pub fn object_meta() -> Option<TypeId> {
    static ID: LazyLock<Option<TypeId>> = LazyLock::new(|| by_name("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"));
    *ID
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_described_as_its_version_describes_it() {
        let deployment = get(by_name("io.k8s.api.apps.v1.Deployment").unwrap());
        let spec = deployment.field("spec").unwrap();
        assert!(!spec.documentation(KubernetesVersion::V1_35).required);
        assert!(spec.documentation(KubernetesVersion::V1_37).required);
        let pod = get(by_name("io.k8s.api.core.v1.PodSpec").unwrap());
        let policy = pod
            .field("restartPolicy")
            .unwrap()
            .documentation(KubernetesVersion::V1_35);
        assert_eq!(policy.enum_values, ["Always", "Never", "OnFailure"]);
        assert!(!pod.field("workloadRef").unwrap().exists_in(KubernetesVersion::V1_36));
        assert!(
            !pod.field("schedulingGroup")
                .unwrap()
                .exists_in(KubernetesVersion::V1_35)
        );
    }

    #[test]
    fn indices_agree_with_the_fields() {
        for t in types() {
            for f in t.fields {
                assert!(std::ptr::eq(t.field_by_tag(f.tag).unwrap(), f), "{} {}", t.name, f.tag);
                if !f.is_inlined() {
                    assert!(std::ptr::eq(t.field(f.json).unwrap(), f), "{} {}", t.name, f.json);
                } else {
                    assert!(f.message().is_some(), "{} {}", t.name, f.tag);
                }
            }
            assert!(t.field("").is_none() && t.field(&"x".repeat(260)).is_none());
            assert!(t.field_by_tag(0).is_none() && t.field_by_tag(u32::MAX).is_none());
            assert!(std::ptr::eq(get(by_name(t.name).unwrap()), t));
        }
    }

    #[test]
    fn names_that_no_rule_gives() {
        let field = |t: &str, f: &str| {
            get(by_name(&format!("io.k8s.api.core.v1.{t}")).unwrap())
                .field(f)
                .unwrap()
        };
        assert_eq!(field("ServiceSpec", "clusterIP").tag, 3);
        assert_eq!(field("PodStatus", "podIPs").patch_merge_key, Some("ip"));
        assert_eq!(field("PodSpec", "containers").patch_strategy, ["merge"]);
        assert_eq!(field("PodSpec", "volumes").patch_strategy, ["merge", "retainKeys"]);
        assert_eq!(field("Probe", "httpGet").tag, 2, "inlined from ProbeHandler");
        assert_eq!(field("Volume", "downwardAPI").tag, 16, "inlined from VolumeSource");
        assert_eq!(field("Container", "ports").list_map_keys, ["containerPort", "protocol"]);
        assert!(!field("ContainerStatus", "restartCount").omit_empty);
        assert!(field("ContainerStatus", "started").pointer);
        assert!(!field("PodSpec", "containers").omit_empty);
        assert!(!field("Pod", "metadata").required);
        assert_eq!(field("PodSpec", "restartPolicy").go_type, "v1.RestartPolicy");
    }
}
