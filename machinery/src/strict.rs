//! Strict decoding: unknown and duplicate fields, with upstream's wording
//! (`unknown field "spec.foo"`, `duplicate field "spec.replicas"`; upstream: sigs.k8s.io/json).
mod check;
mod parse;

pub use crate::go_text::quote;
pub use check::is_forgotten;

use crate::schema::TypeId;
use keelson_upstream::KubernetesVersion;
use serde_json::Value;

/// How many strict errors one body can produce, as upstream.
pub const STRICT_ERRORS_MAX: usize = 100;

/// Parses the JSON of an object of type `id`, reporting duplicate keys by full path. The last of several values
/// stays. Fields that hold JSON keep their text (see `codec::raw_json`).
pub fn parse_json(id: TypeId, bytes: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    parse::parse(id, bytes)
}
/// As [`parse_json`] for an object of a custom kind, whose fields no table knows. The sets of its `managedFields` stay
/// text, as in built-in kinds.
pub fn parse_custom_json(bytes: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    parse::parse_custom(bytes)
}
/// As [`parse_json`] for JSON of no kind, such as a merge patch: every duplicate key is reported.
pub fn parse_any_json(bytes: &[u8]) -> Result<(Value, Vec<String>), serde_json::Error> {
    parse::parse_any(bytes)
}
/// Errors of strict validation in a JSON patch: unknown and duplicate members of its operations.
pub fn check_json_patch(bytes: &[u8]) -> Result<Vec<String>, serde_json::Error> {
    let (patch, mut problems) = parse::parse_any(bytes)?;
    let operations = patch.as_array().into_iter().flatten().enumerate();
    for (i, operation) in operations {
        let keys = operation.as_object().into_iter().flat_map(|o| o.keys());
        let unknown = keys.filter(|k| !matches!(k.as_str(), "op" | "path" | "from" | "value"));
        problems.extend(
            unknown
                .take(STRICT_ERRORS_MAX.saturating_sub(problems.len()))
                .map(|k| format!("unknown field {}", quote(&format!("[{i}].{k}")))),
        );
    }
    problems.truncate(STRICT_ERRORS_MAX);
    Ok(problems.into_iter().map(|p| format!("json patch {p}")).collect())
}
/// Checks `value` against the table: unknown fields are removed from the tree and reported; a value of
/// the wrong JSON type is an error in Go's wording (`json: cannot unmarshal string into Go struct field …`). What
/// Go's types take for absent (null, and zero in fields that are left out when zero) is removed as well. A null in
/// a list or map becomes the zero value.
pub fn prune_unknown(id: TypeId, value: &mut Value) -> Result<Vec<String>, String> {
    prune_unknown_in(None, id, value)
}

/// Does what [`prune_unknown`] does. With a version, the fields of other versions are unknown too.
pub fn prune_unknown_in(
    version: Option<KubernetesVersion>,
    id: TypeId,
    value: &mut Value,
) -> Result<Vec<String>, String> {
    check::check(id, value, version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::type_of;
    use serde_json::json;

    /// Both at once: the object, and what strict validation has to say about it.
    fn decode(id: TypeId, bytes: &[u8]) -> Result<(Value, Vec<String>), String> {
        let (mut value, duplicates) = parse_json(id, bytes).map_err(|e| e.to_string())?;
        let mut errors = prune_unknown(id, &mut value)?;
        errors.extend(duplicates);
        Ok((value, errors))
    }
    fn strict(api_version: &str, kind: &str, text: &str) -> Result<Vec<String>, String> {
        let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
        decode(type_of(group, version, kind).unwrap(), text.as_bytes()).map(|d| d.1)
    }

    #[test]
    fn unknown_fields_are_found_and_removed() {
        let text = r#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","bad":1},"nope":{},
            "spec":{"containers":[{"name":"c"},{"foo":1,"livenessProbe":{"httpGet":{"port":1,"x":2}}}],
                    "volumes":[{"name":"v","emptyDir":{"y":1},"emptydir":{}}]}}"#;
        let id = type_of("", "v1", "Pod").unwrap();
        let (value, errors) = decode(id, text.as_bytes()).unwrap();
        let mut sorted = errors.clone();
        sorted.sort();
        assert_eq!(
            sorted,
            [
                r#"unknown field "metadata.bad""#,
                r#"unknown field "nope""#,
                r#"unknown field "spec.containers[1].foo""#,
                r#"unknown field "spec.containers[1].livenessProbe.httpGet.x""#,
                r#"unknown field "spec.volumes[0].emptyDir.y""#,
                r#"unknown field "spec.volumes[0].emptydir""#,
            ]
        );
        assert_eq!(
            value,
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": {
                "containers": [{"name": "c"}, {"livenessProbe": {"httpGet": {"port": 1}}}],
                "volumes": [{"name": "v", "emptyDir": {}}]}})
        );
    }

    #[test]
    fn names_are_case_sensitive_and_maps_and_raw_values_open() {
        let text = r#"{"spec":{"versions":[{"schema":{"openAPIV3Schema":{"properties":{"any":{"Type":"x","default":{"free":1}}},
            "additionalProperties":{"zzz":1},"items":[{"qqq":1}]}}}]}}"#;
        let mut errors = strict("apiextensions.k8s.io/v1", "CustomResourceDefinition", text).unwrap();
        errors.sort();
        // Upstream decodes unions of schemas by themselves, so that strictness ends there.
        assert_eq!(
            errors,
            [r#"unknown field "spec.versions[0].schema.openAPIV3Schema.properties.any.Type""#]
        );
        assert!(
            strict("v1", "ConfigMap", r#"{"data":{"anything":"x"}}"#)
                .unwrap()
                .is_empty()
        );
    }

    #[test]
    fn what_go_takes_for_absent_is_absent() {
        let text = r#"{"spec":{"hostNetwork":false,"hostUsers":false,"nodeName":"","priority":0,"volumes":null,
            "runtimeClassName":"","containers":[{"name":"","ports":[{"containerPort":0,"hostPort":0}],"tty":false}]},
            "metadata":{"labels":{"a":""},"creationTimestamp":null}}"#;
        let (value, errors) = decode(type_of("", "v1", "Pod").unwrap(), text.as_bytes()).unwrap();
        assert_eq!(errors, Vec::<String>::new());
        assert_eq!(
            value,
            json!({"spec": {"hostUsers": false, "priority": 0, "runtimeClassName": "",
                "containers": [{"name": "", "ports": [{"containerPort": 0}]}]}, "metadata": {"labels": {"a": ""}}})
        );
    }

    #[test]
    fn nested_kinds_may_say_what_they_are() {
        let text = r#"{"spec":{"volumeClaimTemplates":[{"apiVersion":"v1","kind":"PersistentVolumeClaim"}],
            "template":{"kind":"x"}}}"#;
        assert_eq!(
            strict("apps/v1", "StatefulSet", text).unwrap(),
            [r#"unknown field "spec.template.kind""#]
        );
    }

    #[test]
    fn duplicates() {
        let text = r#"{"metadata":{"labels":{"a":"1","a":"2"}},"spec":{"replicas":1,"replicas":2,"nope":{"x":1,"x":2},
            "template":{"spec":{"containers":[{"name":"a"},{"name":"b","name":"c"}]}}}}"#;
        let mut errors = strict("apps/v1", "Deployment", text).unwrap();
        errors.sort();
        assert_eq!(
            errors,
            [
                r#"duplicate field "metadata.labels.a""#,
                r#"duplicate field "spec.replicas""#,
                r#"duplicate field "spec.template.spec.containers[1].name""#,
                r#"unknown field "spec.nope""#,
            ]
        );
        let deployment = type_of("apps", "v1", "Deployment").unwrap();
        let (value, _) = parse_json(deployment, text.as_bytes()).unwrap();
        assert_eq!(value["spec"]["replicas"], 2);
    }

    #[test]
    fn wrong_types_in_the_words_of_go() {
        for (kind, text, message) in [
            (
                "Deployment",
                r#"{"spec":{"replicas":"3"}}"#,
                "json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32",
            ),
            (
                "Deployment",
                r#"{"spec":{"replicas":1.5}}"#,
                "json: cannot unmarshal number 1.5 into Go struct field DeploymentSpec.spec.replicas of type int32",
            ),
            (
                "Deployment",
                r#"{"spec":{"replicas":3000000000}}"#,
                "json: cannot unmarshal number 3000000000 into Go struct field DeploymentSpec.spec.replicas of type int32",
            ),
            (
                "Deployment",
                r#"{"spec":"x"}"#,
                "json: cannot unmarshal string into Go struct field Deployment.spec of type v1.DeploymentSpec",
            ),
            (
                "Deployment",
                r#"{"metadata":{"labels":{"a":1}}}"#,
                "json: cannot unmarshal number into Go struct field ObjectMeta.metadata.labels of type string",
            ),
            (
                "Deployment",
                r#"{"metadata":{"labels":[]}}"#,
                "json: cannot unmarshal array into Go struct field ObjectMeta.metadata.labels of type map[string]string",
            ),
            (
                "Deployment",
                r#"{"spec":{"template":{"spec":{"containers":{}}}}}"#,
                "json: cannot unmarshal object into Go struct field PodSpec.spec.template.spec.containers of type []v1.Container",
            ),
            (
                "Deployment",
                r#"{"spec":{"template":{"spec":{"restartPolicy":1}}}}"#,
                "json: cannot unmarshal number into Go struct field PodSpec.spec.template.spec.restartPolicy of type v1.RestartPolicy",
            ),
            (
                "Deployment",
                r#"{"spec":{"template":{"spec":{"containers":[{"readinessProbe":{"httpGet":{"path":1}}}]}}}}"#,
                "json: cannot unmarshal number into Go struct field HTTPGetAction.spec.template.spec.containers.readinessProbe.ProbeHandler.httpGet.path of type string",
            ),
            (
                "Deployment",
                r#"{"spec":{"strategy":{"rollingUpdate":{"maxSurge":true}}}}"#,
                "json: cannot unmarshal bool into Go struct field RollingUpdateDeployment.spec.strategy.rollingUpdate.maxSurge of type int32",
            ),
            (
                "Deployment",
                r#"{"metadata":{"creationTimestamp":5}}"#,
                "json: cannot unmarshal number into Go struct field ObjectMeta.metadata.creationTimestamp of type string",
            ),
            (
                "Deployment",
                r#"[]"#,
                "json: cannot unmarshal array into Go value of type v1.Deployment",
            ),
        ] {
            assert_eq!(strict("apps/v1", kind, text).unwrap_err(), message);
        }
        assert!(
            strict("apps/v1", "Deployment", r#"{"spec":null,"metadata":{"labels":null}}"#)
                .unwrap()
                .is_empty()
        );
    }
}
