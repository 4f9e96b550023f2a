//! StatefulSets.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, claims, names, pod, warnings};
use super::{always_restarts, at_most_100_percent, collisions, count_or_percent, parts_of};
use keelson_machinery::tree;
use keelson_upstream::{Features, Gate};
use serde_json::{Value, json};

/// Parts of the spec that an update may change.
const MUTABLE: [&str; 7] = [
    "replicas",
    "template",
    "updateStrategy",
    "minReadySeconds",
    "ordinals",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
];
const COUNTS: [&str; 7] = [
    "replicas",
    "readyReplicas",
    "currentReplicas",
    "updatedReplicas",
    "availableReplicas",
    "observedGeneration",
    "collisionCount",
];

pub struct StatefulSet;

/// A stored claim template is read back with its kind. An update that leaves the kind out would seem to change the
/// templates, which is forbidden.
fn set_kind_of_claims(object: &mut Value) {
    let claims = object
        .pointer_mut("/spec/volumeClaimTemplates")
        .and_then(Value::as_array_mut);
    for claim in claims.into_iter().flatten().filter_map(Value::as_object_mut) {
        claim.insert("apiVersion".into(), "v1".into());
        claim.insert("kind".into(), "PersistentVolumeClaim".into());
    }
}

fn default_max_unavailable(set: &mut Value) {
    if set["spec"]["updateStrategy"]["type"] == "RollingUpdate"
        && let Some(Value::Object(rolling)) = set.pointer_mut("/spec/updateStrategy/rollingUpdate")
    {
        rolling.entry("maxUnavailable").or_insert(1.into());
    }
}

impl Strategy for StatefulSet {
    fn default_gated(&self, features: &Features, set: &mut Value) {
        if features.has(Gate::MaxUnavailableStatefulSet) {
            default_max_unavailable(set);
        }
    }

    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        super::prepare_for_create(c, object);
        set_kind_of_claims(object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        set_kind_of_claims(object);
        super::prepare_for_update(c, object, old);
        // The default comes and goes with the Kubernetes version. That changes nothing, and is no new generation.
        if object["spec"]["updateStrategy"] != old["spec"]["updateStrategy"] {
            let mut defaulted = [object.clone(), old.clone()];
            defaulted.iter_mut().for_each(default_max_unavailable);
            let [new, old] = &mut defaulted;
            crate::standard::set_generation(c.resource, new, old);
            keelson_machinery::tree::keep_in(object, new, "metadata", "generation");
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        let spec = root.at("spec");
        before_claims(&spec, errors);
        for claim in spec.at("volumeClaimTemplates").items() {
            claims::spec(&claim.at("spec"), errors);
        }
        after_claims(&spec, true, errors);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, e: &mut Errors) {
        if c.subresource == "status" {
            status(&root.at("status"), old, e);
        }
        if !c.subresource.is_empty() {
            return;
        }
        let spec = root.at("spec");
        // What cannot change is not looked at again.
        before_claims(&spec, e);
        after_claims(&spec, false, e);
        let mut compared = spec.value.clone();
        for key in MUTABLE {
            tree::keep(&mut compared, &old["spec"], key);
        }
        if !tree::same_typed(
            crate::internal::type_id("apps.v1.StatefulSetSpec"),
            &compared,
            &old["spec"],
        ) {
            let why = "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', 'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds' are forbidden";
            spec.forbidden(why, e);
        }
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let mut found = super::template_warnings(c, object, old);
        if !c.subresource.is_empty() {
            return found;
        }
        let root = Field::root(object);
        let spec = root.at("spec");
        for claim in spec.at("volumeClaimTemplates").items() {
            // Upstream leaves the claim's `spec` out of the path.
            warnings::of_claim_spec(&claim.with(&claim.value["spec"]), &mut found);
        }
        if spec.at("revisionHistoryLimit").int().is_some_and(|n| n < 0) {
            found.push("spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended".into());
        }
        found
    }

    fn name_rule(&self) -> names::Rule {
        names::Rule::DnsLabel
    }
}

fn before_claims(spec: &Field, errors: &mut Errors) {
    let policy = spec.at("podManagementPolicy");
    match policy.text() {
        "OrderedReady" | "Parallel" => {}
        "" => policy.required("", errors),
        _ => policy.invalid("must be 'OrderedReady' or 'Parallel'", errors),
    }
    let update = spec.at("updateStrategy");
    let rolling = update.at("rollingUpdate");
    match update.at("type").text() {
        "RollingUpdate" => {
            rolling.at("partition").not_negative(errors);
            let unavailable = rolling.at("maxUnavailable");
            if unavailable.is_set() {
                if count_or_percent(&unavailable, errors) == 0 {
                    unavailable.invalid("cannot be 0", errors);
                }
                at_most_100_percent(&unavailable, errors);
            }
        }
        "OnDelete" if rolling.is_set() => {
            let why = "only allowed for updateStrategy 'RollingUpdate'";
            rolling.invalid_type("apps.v1.RollingUpdateStatefulSetStrategy", why, errors);
        }
        "OnDelete" => {}
        "" => update.required("", errors),
        _ => {
            let why = "must be 'RollingUpdate' or 'OnDelete'";
            update.invalid_type("apps.v1.StatefulSetUpdateStrategy", why, errors);
        }
    }
    let retention = spec.at("persistentVolumeClaimRetentionPolicy");
    for when in ["whenDeleted", "whenScaled"] {
        if retention.is_set() && !matches!(retention.at(when).text(), "Retain" | "Delete") {
            retention.at(when).not_supported(&["Retain", "Delete"], errors);
        }
    }
}

fn after_claims(spec: &Field, is_new: bool, errors: &mut Errors) {
    spec.not_negative_fields(&["replicas", "minReadySeconds"], errors);
    spec.at("ordinals").at("start").not_negative(errors);
    let service = spec.at("serviceName");
    if is_new && !service.text().is_empty() {
        service.valid(names::dns_label, errors);
    }
    super::selector(spec, "statefulset", errors);
    let template = spec.at("template");
    let completed = with_claims(spec);
    pod::spec::template(&template.with(completed.as_ref().unwrap_or(template.value)), errors);
    always_restarts(&template, "StatefulSet", errors);
}

/// The template as its pods will be: claims become volumes of the same name, and hostnames are given.
fn with_claims(spec: &Field) -> Option<Value> {
    let (mut template, claims) = (spec.value["template"].clone(), spec.at("volumeClaimTemplates"));
    let pod = template.get_mut("spec")?.as_object_mut()?;
    pod.remove("hostname");
    pod.remove("subdomain");
    let names: Vec<&Value> = claims.items().map(|c| &c.value["metadata"]["name"]).collect();
    if names.is_empty() {
        return Some(template);
    }
    let volume = |name: &&Value| json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
    let mut claimed = std::collections::HashSet::new();
    let mut volumes: Vec<Value> = names.iter().filter(|name| claimed.insert(**name)).map(volume).collect();
    if let Some(Value::Array(others)) = pod.remove("volumes") {
        volumes.extend(others.into_iter().filter(|v| !claimed.contains(&v["name"])));
    }
    pod.insert("volumes".into(), volumes.into());
    Some(template)
}

fn status(status: &Field, old: &Value, errors: &mut Errors) {
    status.not_negative_fields(&COUNTS, errors);
    let parts = [
        "readyReplicas",
        "currentReplicas",
        "updatedReplicas",
        "availableReplicas",
    ];
    parts_of(status, "replicas", "status.replicas", &parts, errors);
    parts_of(
        status,
        "readyReplicas",
        "status.readyReplicas",
        &["availableReplicas"],
        errors,
    );
    collisions(status, old, errors);
}
