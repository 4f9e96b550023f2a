//! Jobs.
use super::super::field::{Errors, Field};
use super::super::workloads::{is_news, name_warning, selects, selects_others};
use super::super::{Context, Strategy, meta, names, pod, standard};
use super::{spec, status};
use keelson_machinery::tree;
use keelson_upstream::Gate;
use serde_json::{Value, json};

const NAME_LABELS: [&str; 2] = ["job-name", "batch.kubernetes.io/job-name"];
const UID_LABELS: [&str; 2] = ["controller-uid", "batch.kubernetes.io/controller-uid"];
const POD_SPEC: [&str; 3] = ["spec", "template", "spec"];

pub struct Job;

/// Gives the template the labels by which the job finds its pods, and the selector over them. Needs
/// `metadata.uid`, which the registry sets before.
fn generate_selector(job: &mut Value) {
    if job["spec"]["manualSelector"].as_bool() == Some(true) {
        return;
    }
    let (name, uid) = (job["metadata"]["name"].clone(), job["metadata"]["uid"].clone());
    let Some(t) = tree::child(job, "spec").map(|s| s.entry("template").or_insert_with(|| json!({}))) else {
        return;
    };
    if tree::child(t, "metadata").is_none() {
        return;
    }
    if let Some(labels) = t.get_mut("metadata").and_then(|m| tree::child(m, "labels")) {
        for (keys, value) in [(NAME_LABELS, &name), (UID_LABELS, &uid)] {
            for key in keys {
                labels.entry(key).or_insert_with(|| value.clone());
            }
        }
    }
    let Some(spec) = job.get_mut("spec") else { return };
    if tree::child(spec, "selector").is_some()
        && let Some(labels) = spec.get_mut("selector").and_then(|s| tree::child(s, "matchLabels"))
    {
        labels.entry(UID_LABELS[1]).or_insert(uid);
    }
}

/// What [`generate_selector`] gave is still there. Jobs of earlier versions have the labels without a prefix only.
fn generated(root: &Field, with_prefix: bool, errors: &mut Errors) {
    let (metadata, spec) = (root.at("metadata"), root.at("spec"));
    let selector = spec.at("selector");
    if spec.at("manualSelector").is_true() || !selector.is_set() {
        return;
    }
    metadata.at("uid").not_empty(errors);
    let (template, mut expected) = (spec.at("template"), json!({}));
    let of_template = template.at("metadata");
    let labels = of_template.at("labels");
    for i in 0..=usize::from(with_prefix) {
        for (key, value) in [
            (UID_LABELS[i], metadata.at("uid").text()),
            (NAME_LABELS[i], metadata.at("name").text()),
        ] {
            let why = format!("must be '{value}'");
            let label = labels.key(key);
            if !label.is_set() {
                label.required(&why, errors);
            } else if label.text() != value {
                label.invalid_as(labels.value, &why, errors);
            }
            expected[key] = value.into();
        }
    }
    if selects(selector.value, &expected) == Some(false) {
        selector.invalid("`selector` not auto-generated", errors);
    }
}

fn validate(root: &Field, with_prefix: bool, e: &mut Errors) {
    generated(root, with_prefix, e);
    let spec = root.at("spec");
    spec::validate(&spec, e);
    let selector = spec.at("selector");
    if selector.is_set() {
        meta::label_selector(&selector, e);
    } else {
        selector.required("", e);
    }
    let template = spec.at("template");
    if selects(selector.value, &template.value["metadata"]["labels"]) == Some(false) {
        selects_others(&template, e);
    }
    let completions = spec.at("completions").int().unwrap_or(0);
    if spec::is_indexed(spec.value) && completions > 0 {
        let metadata = root.at("metadata");
        let name = metadata.at("name");
        let last = format!("{}-{}", name.text(), completions - 1);
        if !names::dns_label(&last).is_empty() {
            let why = format!("will not able to create pod with invalid DNS label: {last}");
            name.invalid(&why, e);
        }
    }
}

/// Returns whether a Job is suspended, and has no pod that a changed template would not match.
fn is_at_rest(job: &Value) -> bool {
    let status = &job["status"];
    let has_stopped = tree::items(&status["conditions"])
        .iter()
        .any(|condition| condition["type"] == "Suspended" && condition["status"] == "True");
    job["spec"]["suspend"] == true
        && (status["startTime"].is_null() || has_stopped)
        && status["active"].as_i64().unwrap_or(0) == 0
}

/// Gives the containers of a pod spec the resources that they have in `old`.
fn keep_resources(pod: &mut Value, old: &Value) {
    for list in ["containers", "initContainers"] {
        let containers = pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for (container, old) in containers.zip(tree::items(&old[list])) {
            tree::keep(container, old, "resources");
        }
    }
}

fn immutable(spec: &Field, old: &Value, errors: &mut Errors) {
    let before = &old["spec"];
    let completions = spec.at("completions");
    if !spec::is_indexed(spec.value) {
        completions.immutable(&before["completions"], errors);
    } else if completions.is_set()
        && *completions.value != before["completions"]
        && *completions.value != spec.value["parallelism"]
    {
        let why = "can only be modified in tandem with spec.parallelism";
        completions.invalid(why, errors);
    }
    spec.at("selector").immutable(&before["selector"], errors);
    let template = spec.at("template");
    let mut compared = template.value.clone();
    let may_move = if spec.has_gate(Gate::MutableSchedulingDirectivesForSuspendedJobs) {
        is_at_rest(old)
    } else {
        before["suspend"] == true && old["status"]["startTime"].is_null()
    };
    if may_move {
        for key in ["nodeSelector", "tolerations", "schedulingGates"] {
            tree::keep_in(&mut compared, &before["template"], "spec", key);
        }
        for key in ["labels", "annotations"] {
            tree::keep_in(&mut compared, &before["template"], "metadata", key);
        }
        if let Some(pod) = compared.get_mut("spec") {
            tree::keep_in(pod, &before["template"]["spec"], "affinity", "nodeAffinity");
            // Node affinity may be all that came or went.
            if tree::is_empty(&pod["affinity"]) && tree::is_empty(&before["template"]["spec"]["affinity"]) {
                tree::keep(pod, &before["template"]["spec"], "affinity");
            }
        }
    }
    if spec.has_gate(Gate::MutablePodResourcesForSuspendedJobs) && is_at_rest(old) {
        let old_pod = &before["template"]["spec"];
        let mut pod = compared["spec"].take();
        keep_resources(&mut pod, old_pod);
        if !tree::same_typed(crate::internal::type_id("core.v1.PodSpec"), &pod, old_pod) {
            template
                .at("spec")
                .invalid_type("core.v1.PodSpec", "field is immutable", errors);
        }
    } else if !tree::same_typed(
        crate::internal::type_id("core.v1.PodTemplateSpec"),
        &compared,
        &before["template"],
    ) {
        template.invalid_type("core.v1.PodTemplateSpec", "field is immutable", errors);
    }
    for key in ["completionMode", "backoffLimitPerIndex", "managedBy"] {
        spec.at(key).immutable(&before[key], errors);
    }
    for (key, kind) in [
        ("podFailurePolicy", "batch.v1.PodFailurePolicy"),
        ("successPolicy", "batch.v1.SuccessPolicy"),
    ] {
        spec.at(key).immutable_type(kind, &before[key], errors);
    }
}

impl Strategy for Job {
    fn default_orphan(&self) -> bool {
        true
    }

    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        pod::prepare::align_account_names(object, None, &POD_SPEC);
        generate_selector(object);
        // Upstream finds them there whenever it reads a Job. A name that is no label is refused for its own sake.
        let is_label = names::label_value(tree::text(&object["metadata"]["name"])).is_empty();
        if is_label && tree::is_empty(&object["metadata"]["labels"]) {
            let labels = object["spec"]["template"]["metadata"]["labels"].clone();
            tree::set(object, "metadata", "labels", labels);
        }
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        if c.subresource.is_empty() {
            pod::prepare::align_account_names(object, Some(old), &POD_SPEC);
        }
        standard::prepare_for_update(c, object, old);
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        validate(root, true, errors);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        match c.subresource {
            "status" => return status::validate(root, old, errors),
            "" => {}
            _ => return,
        }
        let labels = &old["spec"]["template"]["metadata"]["labels"];
        let with_prefix = !labels[NAME_LABELS[1]].is_null() && !labels[UID_LABELS[1]].is_null();
        validate(root, with_prefix, errors);
        immutable(&root.at("spec"), old, errors);
    }

    fn warnings(&self, c: &Context<'_>, object: &Value, old: Option<&Value>) -> Vec<String> {
        let mut found = Vec::new();
        if old.is_none() {
            name_warning(object, &mut found);
        }
        if is_news(c, object, old) {
            spec::warnings(&Field::root(object).at("spec"), &mut found);
        }
        found
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &["status.successful"]
    }

    fn selectable_field(&self, object: &Value, path: &str) -> String {
        match path {
            "status.successful" => object["status"]["succeeded"].as_i64().unwrap_or(0).to_string(),
            _ => standard::scalar_at(object, path),
        }
    }
}
