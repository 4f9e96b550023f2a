//! Writes the facts as one table of Rust statics, which has the fields of all supported versions.

use crate::descriptions::Descriptions;
use crate::facts::{Fact, Minors, SUPPORTED, StatusLine};
use std::collections::BTreeMap;

/// The reader keeps one bit or slot a field in fixed arrays.
const FIELDS_MAX: usize = 64;

/// The attributes of which the table has one value for all versions.
const FIXED_ATTRIBUTES: [&str; 9] = [
    "tag", "type", "shape", "list", "keys", "map", "merge", "patch", "default",
];

/// The facts of one type or field, the oldest first. There is at least one.
type History<'a> = &'a [Fact<'a>];

#[derive(Default)]
struct TypeFacts<'a> {
    history: History<'a>,
    fields: Vec<History<'a>>,
}

struct Sources<'a> {
    types: BTreeMap<&'a str, TypeFacts<'a>>,
    descriptions: &'a Descriptions,
    gate_overrides: &'a [StatusLine<'a>],
}

fn minors(history: History) -> Minors {
    Minors {
        first: history[0].minors.first,
        last: history[history.len() - 1].minors.last.min(SUPPORTED.last),
    }
}

fn tag(field: &Fact) -> u32 {
    field.value("tag").and_then(|tag| tag.parse().ok()).unwrap_or_default()
}

fn json_name<'a>(field: &Fact<'a>) -> &'a str {
    let name = field.name.split_once('/').filter(|_| !field.is("inline"));
    name.map_or("", |(_, name)| name)
}

/// Returns the source text of the table.
pub fn table(facts: &[Fact], descriptions: &Descriptions, gate_overrides: &[StatusLine]) -> Result<String, String> {
    let mut types = BTreeMap::<&str, TypeFacts>::new();
    for history in facts.chunk_by(|a, b| a.name == b.name) {
        match history[0].name.split_once('/') {
            Some((type_name, _)) => types.entry(type_name).or_default().fields.push(history),
            None => types.entry(history[0].name).or_default().history = history,
        }
    }
    let sources = Sources {
        types,
        descriptions,
        gate_overrides,
    };
    let rows = sources.types.values().map(|facts| sources.type_row(facts));
    let rows = rows.collect::<Result<Vec<_>, _>>()?;
    Ok(format!(
        "pub const FIELDS_MAX: usize = {FIELDS_MAX};\n\
         pub static TYPES: [Type; {}] = [\n{}];\n\
         pub const JSON_SCHEMA_PROPS: TypeId = {};\n\
         pub const API_VERSION_DOC: &str = {:?};\n\
         pub const KIND_DOC: &str = {:?};\n",
        rows.len(),
        rows.concat(),
        sources.type_id("apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps")?,
        descriptions.get("api.core.v1.Pod/apiVersion", SUPPORTED.first),
        descriptions.get("api.core.v1.Pod/kind", SUPPORTED.first),
    ))
}

impl Sources<'_> {
    fn type_id(&self, name: &str) -> Result<String, String> {
        let index = self.types.keys().position(|known| *known == name);
        Ok(format!(
            "TypeId({})",
            index.ok_or_else(|| format!("unknown type {name}"))?
        ))
    }

    fn type_row(&self, facts: &TypeFacts) -> Result<String, String> {
        let head = facts.history[0];
        let name = head.name;
        let tags: Vec<u32> = facts
            .fields
            .iter()
            .map(|history| tag(&history[history.len() - 1]))
            .collect();
        let mut by_tag: Vec<usize> = (0..tags.len()).collect();
        by_tag.sort_by_key(|index| tags[*index]);
        if tags.len() > FIELDS_MAX || by_tag.windows(2).any(|pair| tags[pair[0]] == tags[pair[1]]) {
            return Err(format!(
                "{name} has more than {FIELDS_MAX} fields, or two with the same number"
            ));
        }
        let last_tag = tags.iter().copied().max().unwrap_or(0);
        let at_tag: Vec<_> = (0..=last_tag)
            .map(|wanted| tags.iter().position(|tag| *tag == wanted))
            .collect();
        let name_lengths: Vec<_> = facts
            .fields
            .iter()
            .map(|history| json_name(&history[0]).len())
            .collect();
        let fields = facts.fields.iter().map(|history| self.field_row(&head, history));
        Ok(format!(
            "Type {{ name: \"io.k8s.{name}\", doc: {:?}, atomic: {}, type_meta: {}, minors: {:?}, fields: &[\n{}], \
             by_tag: &{by_tag:?}, at_tag: &{at_tag:?}, name_lengths: &{name_lengths:?}, shown_absent: 0, \
             omitted_if_empty: 0, omitted_if_zero: 0, unwritten_if_absent: 0 }}.completed(),\n",
            self.descriptions.get(name, head.minors.first),
            head.value("map") == Some("atomic"),
            head.is("typemeta"),
            minors(facts.history),
            fields.collect::<Result<String, _>>()?,
        ))
    }

    fn field_row(&self, owner: &Fact, history: History) -> Result<String, String> {
        let field = &history[0];
        let name = field.name;
        let has_changed = |attribute: &&str| {
            history
                .iter()
                .any(|later| later.value(attribute) != field.value(attribute))
        };
        // Upstream reshapes alpha fields freely, and no write keeps one of those.
        let is_young = field.minors.first > SUPPORTED.first;
        if let Some(attribute) = FIXED_ATTRIBUTES.into_iter().find(has_changed).filter(|_| !is_young) {
            return Err(format!(
                "{name} has changed its {attribute}, which the table cannot express"
            ));
        }
        let is_added = field.minors.first > owner.minors.first;
        let gates = match self.gate_overrides.iter().find(|line| line.name == name) {
            Some(line) => line.status.split(',').filter(|gate| *gate != "-").collect(),
            None if is_added && owner.minors.first == SUPPORTED.first && field.value("gate").is_none() => {
                return Err(format!(
                    "{name} is new, and needs its gate in upstream/status/fields.txt"
                ));
            }
            None => field.list("gate"),
        };
        let field = if is_young { &history[history.len() - 1] } else { field };
        let shape = match field.value("shape") {
            Some("list") => "List",
            Some(_) => "Map",
            None => "Single",
        };
        let list_type = match field.value("list") {
            Some("atomic") => "Some(ListType::Atomic)",
            Some("set") => "Some(ListType::Set)",
            Some("map") => "Some(ListType::Map)",
            Some(other) => return Err(format!("{name} has the unknown list type {other:?}")),
            None => "None",
        };
        Ok(format!(
            "Field {{ json: {json:?}, tag: {tag}, kind: Kind::{kind}, shape: Shape::{shape}, required: {required}, \
             omit_empty: {omit_empty}, omit_zero: {omit_zero}, pointer: {pointer}, go_type: {go_type:?}, \
             list_type: {list_type}, list_map_keys: &{keys:?}, map_atomic: {map_atomic}, map_granular: {map_granular}, \
             patch_merge_key: {merge_key:?}, patch_strategy: &{strategy:?}, default: {default:?}, doc: {doc:?}, \
             minors: {minors:?}, gates: &[{gates}], revisions: &[{revisions}] }},\n",
            json = json_name(field),
            tag = tag(field),
            kind = self.kind(field.value("type").unwrap_or_default())?,
            required = history[0].is("required"),
            omit_empty = field.is("omitempty"),
            omit_zero = field.is("omitzero"),
            // Its zero value must appear neither in the responses nor in the stored objects of an earlier version.
            pointer = field.is("pointer") || (is_added && shape == "Single"),
            go_type = field.value("go").unwrap_or_default(),
            keys = field.list("keys"),
            map_atomic = field.value("map") == Some("atomic"),
            map_granular = field.value("map") == Some("granular"),
            merge_key = field.value("merge"),
            strategy = field.list("patch"),
            default = field.value("default"),
            doc = self.descriptions.get(name, history[0].minors.first),
            minors = minors(history),
            gates = gates
                .iter()
                .map(|gate| format!("Gate::{gate}"))
                .collect::<Vec<_>>()
                .join(", "),
            revisions = self.revisions(history).join(", "),
        ))
    }

    /// Returns an entry for each version in which OpenAPI says more or something else than the field's own row.
    fn revisions(&self, history: History) -> Vec<String> {
        let first = &history[0];
        let mut current = (
            first.is("required"),
            self.descriptions.get(first.name, first.minors.first),
            Vec::new(),
        );
        let mut revisions = Vec::new();
        for minor in SUPPORTED.first..=SUPPORTED.last {
            let Some(fact) = history.iter().find(|fact| fact.minors.contains(minor)) else {
                continue;
            };
            let values: Vec<String> = fact
                .list("enum")
                .iter()
                .map(|value| value.replace("%20", " "))
                .collect();
            let next = (fact.is("required"), self.descriptions.get(fact.name, minor), values);
            if next != current {
                let (required, doc, values) = &next;
                revisions.push(format!(
                    "({minor}, Documentation {{ required: {required}, description: {doc:?}, enum_values: &{values:?} }})"
                ));
                current = next;
            }
        }
        revisions
    }

    fn kind(&self, value_type: &str) -> Result<String, String> {
        let (package, name) = value_type.rsplit_once('.').unwrap_or(("", value_type));
        let module = package.split('.').next().unwrap_or_default();
        let kind = match (module, name) {
            ("", "string") => "String",
            ("", "bytes") => "Bytes",
            ("", "bool") => "Bool",
            ("", "int32") => "Int32",
            ("", "int64") => "Int64",
            ("", "double") => "Double",
            ("apimachinery", "Time" | "MicroTime" | "Duration" | "FieldsV1") => name,
            ("apimachinery", "Quantity" | "IntOrString" | "RawExtension") => name,
            (_, "Verbs" | "ExtraValue" | "AttestationValue") => "Strings",
            (_, "JSON") => "AnyJson",
            (_, "JSONSchemaPropsOrArray") => "SchemaOrArray",
            (_, "JSONSchemaPropsOrBool") => "SchemaOrBool",
            (_, "JSONSchemaPropsOrStringArray") => "SchemaOrStrings",
            _ => return Ok(format!("Message({})", self.type_id(value_type)?)),
        };
        Ok(kind.to_owned())
    }
}
