//! Variables of containers, and what they can tell of their pod (upstream: ValidateEnv, ValidateEnvFrom).
use super::super::field::{Errors, Field};
use super::super::names;
use super::volumes::no_backsteps;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::by_key;
use std::cell::LazyCell;

/// What a variable can tell of its pod.
const OF_VARIABLES: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];
/// Fields of pods that have a label, though not each can be used everywhere.
const KNOWN: [&str; 5] = [
    "metadata.annotations",
    "metadata.labels",
    "spec.restartPolicy",
    "spec.schedulerName",
    "status.phase",
];
const OF_CONTAINERS: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];
const SOURCES: [&str; 5] = [
    "fieldRef",
    "resourceFieldRef",
    "configMapKeyRef",
    "secretKeyRef",
    "fileKeyRef",
];

pub fn variables(container: &Field, errors: &mut Errors) {
    for variable in container.at("env").items() {
        variable.at("name").required_and_valid(names::env_name, errors);
        let from = variable.at("valueFrom");
        if from.is_set() {
            value_from(&from, !variable.at("value").text().is_empty(), errors);
        }
    }
    for source in container.at("envFrom").items() {
        env_from(&source, &container.at("envFrom"), errors);
    }
}

fn value_from(from: &Field, has_value: bool, errors: &mut Errors) {
    if from.at("fieldRef").is_set() {
        field_ref(&from.at("fieldRef"), &OF_VARIABLES, errors);
    }
    if from.at("resourceFieldRef").is_set() {
        resource_field_ref(&from.at("resourceFieldRef"), false, errors);
    }
    for source in ["configMapKeyRef", "secretKeyRef"] {
        let source = from.at(source);
        if source.is_set() {
            let name = source.at("name");
            name.valid(names::dns_subdomain, errors);
            source.at("key").required_and_valid(names::config_key, errors);
        }
    }
    if from.at("fileKeyRef").is_set() {
        file_key_ref(&from.at("fileKeyRef"), errors);
    }
    let why = match SOURCES.iter().filter(|s| from.at(s).is_set()).count() {
        0 => "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`",
        _ if has_value => "may not be specified when `value` is not empty",
        1 => return,
        _ => "may not have more than one field specified at a time",
    };
    from.invalid_as(&"".into(), why, errors);
}

/// `metadata.labels['key']` and the like; `known` are those that can be used here.
pub fn field_ref(reference: &Field, known: &[&str], errors: &mut Errors) {
    let (version, path) = (reference.at("apiVersion"), reference.at("fieldPath"));
    if version.text().is_empty() {
        return version.required("", errors);
    }
    let wanted = path.text();
    if wanted.is_empty() {
        return path.required("", errors);
    }
    let subscripted = wanted.strip_suffix("']").and_then(|w| w.split_once("['"));
    let wrong = match subscripted {
        _ if version.text() != "v1" => Some(format!("unsupported pod version: {}", version.text())),
        Some(("metadata.annotations", key)) => {
            let complaints = names::qualified_name(&key.to_lowercase());
            return complaints
                .iter()
                .for_each(|why| reference.invalid_as(&key.to_lowercase().into(), why, errors));
        }
        Some(("metadata.labels", key)) => {
            let complaints = names::qualified_name(key);
            return complaints
                .iter()
                .for_each(|why| reference.invalid_as(&key.into(), why, errors));
        }
        Some(_) => Some(format!("field label does not support subscript: {wanted}")),
        // An older name of the same field.
        None if wanted == "spec.host" && known.contains(&"spec.nodeName") => return,
        None if !KNOWN.contains(&wanted) && !OF_VARIABLES.contains(&wanted) => {
            Some(format!("field label not supported: {wanted}"))
        }
        None => None,
    };
    match wrong {
        Some(why) => path.invalid(&format!("error converting fieldPath: {why}"), errors),
        None => path.one_of_if_set(known, errors),
    }
}

/// A request or limit of a container; a volume must say which container.
pub fn resource_field_ref(reference: &Field, of_volume: bool, errors: &mut Errors) {
    let resource = reference.at("resource");
    let name = resource.text();
    let of_huge_pages = name.starts_with("limits.hugepages-") || name.starts_with("requests.hugepages-");
    if of_volume && reference.at("containerName").text().is_empty() {
        reference.at("containerName").required("", errors);
    } else if name.is_empty() {
        resource.required("", errors);
    } else if !of_huge_pages {
        resource.one_of_if_set(&OF_CONTAINERS, errors);
    }
    let divisor = reference.at("divisor");
    if divisor.quantity() == Quantity::ZERO {
        return;
    }
    let text = divisor.quantity_text();
    let of_bytes = [
        "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei",
    ];
    let (allowed, what): (&[&str], &str) = match name {
        "limits.cpu" | "requests.cpu" => (&["1m", "1"], "cpu"),
        "limits.memory" | "requests.memory" => (&of_bytes, "memory"),
        "limits.ephemeral-storage" | "requests.ephemeral-storage" => (&of_bytes, "local ephemeral storage"),
        _ if of_huge_pages => (&of_bytes, "hugepages"),
        _ => return,
    };
    if !allowed.contains(&text.as_str()) {
        let values = if what == "cpu" {
            "1m and 1".to_owned()
        } else {
            allowed.join(", ")
        };
        let why = format!("only divisor's values {values} are supported with the {what} resource");
        divisor.invalid_as(&name.into(), &why, errors);
    }
}

fn file_key_ref(reference: &Field, errors: &mut Errors) {
    let (key, volume, path) = (reference.at("key"), reference.at("volumeName"), reference.at("path"));
    key.required_and_valid(names::env_name, errors);
    volume.required_and_valid(names::dns_label, errors);
    if path.not_empty(errors) {
        no_backsteps(&path, errors);
    }
}

fn env_from(source: &Field, list: &Field, errors: &mut Errors) {
    source.at("prefix").valid_or_empty(names::env_name, errors);
    let mut count = 0;
    for kind in ["configMapRef", "secretRef"] {
        let reference = source.at(kind);
        if !reference.is_set() {
            continue;
        }
        count += 1;
        let name = reference.at("name");
        if name.not_empty(errors) {
            name.each(names::Rule::DnsSubdomain.check(name.text(), true), errors);
        }
    }
    let why = match count {
        0 => "must specify one of: `configMapRef` or `secretRef`",
        1 => return,
        _ => "may not have more than one field specified at a time",
    };
    list.invalid_as(&"".into(), why, errors);
}

/// Files of variables lie in an emptyDir of the pod.
pub fn file_volumes(containers: &[Field], volumes: &Field, errors: &mut Errors) {
    let named = LazyCell::new(|| by_key(volumes.value, "name"));
    for container in containers {
        for variable in container.at("env").items() {
            let from = variable.at("valueFrom");
            let reference = from.at("fileKeyRef");
            if !reference.is_set() {
                continue;
            }
            let name = reference.at("volumeName");
            match named.get(name.text()) {
                None => name.not_found(errors),
                Some(v) if v["emptyDir"].is_null() => {
                    name.invalid("referenced volume must be of type emptyDir", errors);
                }
                Some(_) => {}
            }
        }
    }
}

/// A variable that is defined again without use of its first value.
pub fn warnings(container: &Field, found: &mut Vec<String>) {
    let mut seen = std::collections::HashSet::new();
    for variable in container.at("env").items() {
        let name = variable.at("name").text();
        if seen.insert(name) {
            continue;
        }
        let (value, before) = (variable.at("value").text(), format!("$({name})"));
        if variable.at("valueFrom").is_set() || value == before || !value.contains(&before) {
            found.push(format!(
                "{variable}: hides previous definition of {name:?}, which may be dropped when using apply"
            ));
        }
    }
}
