//! Which ReplicaSet serves a Deployment's pod template (upstream: `EqualIgnoreHash`).
use super::plan::spec;
use super::revision::{HASH_LABEL, REVISION};
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use keelson_client::ObjectExt;
use keelson_machinery::quantity::{Format, Quantity};
use keelson_machinery::schema::{self, Kind, Shape, TypeId};
use keelson_machinery::{resources, tree};
use serde_json::{Value, json};

/// The type of what [`comparable`] returns.
fn holder_type() -> Option<TypeId> {
    resources::type_of("", "v1", "PodTemplate")
}

/// A PodTemplate that holds `template` without the hash label.
fn comparable(template: Option<&PodTemplateSpec>) -> Value {
    let value = template.and_then(|template| keelson_client::json::to_value(template).ok());
    let mut value = value.unwrap_or_default();
    tree::remove(&mut value, "metadata", "creationTimestamp");
    if let Some(metadata) = value.get_mut("metadata") {
        tree::remove(metadata, "labels", HASH_LABEL);
    }
    json!({"template": value})
}

fn template_of(rs: &ReplicaSet) -> Value {
    comparable(rs.spec.as_ref().and_then(|s| s.template.as_ref()))
}

/// Writes all quantities in one notation, so that `1Ki` equals `1024`.
fn normalize_quantities(kind: Kind, value: &mut Value) {
    match (kind, value) {
        (Kind::Quantity, Value::String(text)) => {
            if let Ok(quantity) = Quantity::parse(text) {
                *text = quantity.to_text(Format::DecimalSi);
            }
        }
        (Kind::Message(id), Value::Object(members)) => {
            for (name, member) in members {
                let Some(field) = schema::get(id).field(name) else {
                    continue;
                };
                let normalize = |value: &mut Value| normalize_quantities(field.kind, value);
                match (field.shape, member) {
                    (Shape::List, Value::Array(items)) => items.iter_mut().for_each(normalize),
                    (Shape::Map, Value::Object(items)) => items.values_mut().for_each(normalize),
                    (_, member) => normalize(member),
                }
            }
        }
        _ => {}
    }
}

/// What most rollouts change: images, and the values of labels and annotations.
fn landmarks(template: &PodTemplateSpec) -> impl Iterator<Item = &String> {
    let pairs = template
        .metadata
        .iter()
        .flat_map(|meta| [&meta.labels, &meta.annotations])
        .flatten()
        .flatten();
    let values = pairs.filter(|(key, _)| *key != HASH_LABEL).map(|(_, value)| value);
    let images = template
        .spec
        .iter()
        .flat_map(|spec| &spec.containers)
        .flat_map(|container| &container.image);
    images.chain(values).filter(|text| !text.is_empty())
}

/// Whether the set makes the pods that the Deployment asks for. An empty list or map equals an absent one. An empty
/// optional structure does not: an empty selector selects everything.
pub fn has_template(rs: &ReplicaSet, d: &Deployment) -> bool {
    // Nearly always the two plainly differ or are equal as they stand, which is found much sooner.
    let own = rs.spec.as_ref().and_then(|spec| spec.template.as_ref());
    if own.is_some_and(|own| landmarks(own).ne(landmarks(&spec(d).template))) {
        return false;
    }
    let mut own = own.cloned();
    own.iter_mut()
        .filter_map(|template| template.metadata.as_mut()?.labels.as_mut())
        .for_each(|labels| drop(labels.remove(HASH_LABEL)));
    if own.as_ref() == Some(&spec(d).template) {
        return true;
    }
    let [own, wanted] = [template_of(rs), comparable(Some(&spec(d).template))].map(|mut holder| {
        if let Some(id) = holder_type() {
            normalize_quantities(Kind::Message(id), &mut holder);
        }
        holder
    });
    tree::same_typed(holder_type(), &own, &wanted)
}

/// The position of the set that serves the Deployment's template. `sets` are sorted by age.
///
/// Earlier releases compared templates by other rules. The set that they chose comes first, so that an upgrade starts no
/// rollout.
pub fn find_new(d: &Deployment, sets: &[ReplicaSet]) -> Option<usize> {
    let is_served = d
        .status
        .as_ref()
        .is_some_and(|status| status.observed_generation == d.metadata.generation && status.updated_replicas > Some(0));
    let is_close = |rs| tree::same(&template_of(rs), &comparable(Some(&spec(d).template)));
    let is_chosen = |rs: &ReplicaSet| {
        d.annotation(REVISION)
            .is_some_and(|r| rs.annotation(REVISION) == Some(r))
    };
    let chosen = sets
        .iter()
        .position(|rs| is_chosen(rs) && (has_template(rs, d) || (is_served && is_close(rs))));
    chosen.or_else(|| sets.iter().position(|rs| has_template(rs, d)))
}
