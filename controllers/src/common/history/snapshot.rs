//! A pod template as the `data` of a ControllerRevision, in the bytes that upstream's controllers write.
//!
//! Upstream compares these bytes and names revisions by their hash. If one byte differed, handing a cluster over to
//! kube-controller-manager would restart its pods.
use crate::common::Error;
use crate::common::hash::{fnv1_32, safe_encode};
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::PodTemplateSpec;
use keelson_client::{ObjectExt, json};
use keelson_machinery::schema::TypeId;
use keelson_machinery::{codec, defaults, go_text, resources};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Display;

/// One version of a pod template.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) data: Value,
    pub(super) labels: BTreeMap<String, String>,
}

impl Snapshot {
    /// Takes the snapshot of `template`.
    pub fn of(template: &PodTemplateSpec) -> Result<Self, Error> {
        Ok(Snapshot {
            data: data_of(&json!({"template": json::to_value(template).map_err(invalid)?}))?,
            labels: template
                .metadata
                .as_ref()
                .and_then(|m| m.labels.clone())
                .unwrap_or_default(),
        })
    }

    /// The hash in the name of its revision, after `collisions` other revisions were in the way.
    pub fn hash(&self, collisions: i32) -> String {
        let text = format!("{}{collisions}", go_text::json(&self.data));
        safe_encode(&fnv1_32(text.as_bytes()).to_string())
    }

    /// Whether `revision` holds this snapshot.
    pub fn matches(&self, revision: &ControllerRevision) -> bool {
        revision.data.as_ref().is_some_and(|data| data.0 == self.data)
    }

    /// Whether `revision` holds the same template, as an older release with fewer defaults may have written it.
    pub fn matches_defaulted(&self, revision: &ControllerRevision) -> bool {
        let defaulted = || {
            let mut holder = json!({"template": json::to_value(&template_of(revision)?).map_err(invalid)?});
            defaults::apply_type(holder_type()?, &mut holder);
            data_of(&holder)
        };
        defaulted().is_ok_and(|data| data == self.data)
    }
}

/// The pod template that `revision` holds.
pub fn template_of(revision: &ControllerRevision) -> Result<PodTemplateSpec, Error> {
    let name = revision.name();
    let template = revision.data.as_ref().and_then(|data| data.0.pointer("/spec/template"));
    json::from_value(template.cloned().unwrap_or_default())
        .map_err(|e| Error::Other(format!("ControllerRevision {name} holds no pod template: {e}")))
}

fn invalid(error: impl Display) -> Error {
    Error::Other(format!("encode the pod template: {error}"))
}

/// The kind that holds nothing but a pod template.
fn holder_type() -> Result<TypeId, Error> {
    resources::type_of("", "v1", "PodTemplate").ok_or_else(|| invalid("the kind PodTemplate is unknown"))
}

/// The patch that restores the template of a PodTemplate. The codec knows which empty fields Go writes.
fn data_of(holder: &Value) -> Result<Value, Error> {
    let (id, mut message, mut text) = (holder_type()?, Vec::new(), Vec::new());
    codec::value_to_proto(id, holder, &mut message).map_err(invalid)?;
    codec::proto_to_json(id, &message, None, None, &mut text).map_err(invalid)?;
    let mut holder: Value = json::from_slice(&text).map_err(invalid)?;
    let mut template = holder["template"].take();
    round_numbers(&mut template);
    template["$patch"] = "replace".into();
    Ok(json!({"spec": {"template": template}}))
}

/// Upstream passes the template through `float64`, which rounds integers above 2^53.
fn round_numbers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(round_numbers),
        Value::Object(fields) => fields.values_mut().for_each(round_numbers),
        Value::Number(number) => {
            if let Some(rounded) = number.as_f64().and_then(|n| n.to_string().parse().ok()) {
                *number = rounded;
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(template: Value) -> Snapshot {
        Snapshot::of(&json::from_value(template).unwrap()).unwrap()
    }

    fn defaulted() -> Value {
        json!({"metadata": {"annotations": {"test": "value"}, "labels": {"app": "foo"}}, "spec": {
            "containers": [{"name": "test", "image": "test", "imagePullPolicy": "Always",
                "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File"}],
            "dnsPolicy": "ClusterFirst", "restartPolicy": "Always", "schedulerName": "default-scheduler",
            "securityContext": {}, "terminationGracePeriodSeconds": 30}})
    }

    #[test]
    fn the_hash_is_the_one_that_upstream_computes() {
        assert_eq!(snapshot(defaulted()).hash(0), "776999688b");
        assert_ne!(snapshot(defaulted()).hash(1), "776999688b");
    }

    #[test]
    fn escapes_empty_fields_and_large_numbers_are_written_as_by_go() {
        let template = json!({"spec": {"hostNetwork": false, "terminationGracePeriodSeconds": i64::MAX,
            "containers": [{"name": "c", "args": ["a && b <c>\u{2028}é"]}],
            "imagePullSecrets": [{}], "volumes": [{"name": "v", "projected": {}}]}});
        let expected = concat!(
            r#"{"spec":{"template":{"$patch":"replace","metadata":{},"spec":{"containers":[{"#,
            r#""args":["a \u0026\u0026 b \u003cc\u003e\u2028é"],"name":"c","resources":{}}],"imagePullSecrets":[{}],"#,
            r#""terminationGracePeriodSeconds":9223372036854776000,"#,
            r#""volumes":[{"name":"v","projected":{"sources":null}}]}}}}"#,
        );
        assert_eq!(go_text::json(&snapshot(template).data), expected);
    }

    #[test]
    fn a_revision_of_an_older_release_matches_after_defaulting() {
        let revision = |template: &Value| json::from_value(json!({"data": {"spec": {"template": template}}})).unwrap();
        let (today, mut old) = (snapshot(defaulted()), defaulted());
        old["metadata"]["creationTimestamp"] = Value::Null;
        old["spec"]["dnsPolicy"].take();
        assert!(!today.matches(&revision(&old)));
        assert!(today.matches_defaulted(&revision(&old)));
        old["spec"]["dnsPolicy"] = "Default".into();
        assert!(!today.matches_defaulted(&revision(&old)));
        assert!(!today.matches_defaulted(&revision(&json!(7))));
    }
}
