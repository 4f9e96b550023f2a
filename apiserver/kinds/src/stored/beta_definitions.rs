//! kube-apiserver stores CustomResourceDefinitions as JSON of `v1beta1`, which it no longer serves.

use serde_json::{Map, Value, json};

type Fields = Map<String, Value>;

/// What `v1beta1` has in the spec if it is equal for all versions, and its name in a version.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

/// Converts such a definition to `v1`. Any other tree stays as it is.
pub(super) fn to_v1(mut tree: Value) -> Value {
    if tree["apiVersion"] == "apiextensions.k8s.io/v1beta1" && tree["kind"] == "CustomResourceDefinition" {
        tree["apiVersion"] = "apiextensions.k8s.io/v1".into();
        if let Some(spec) = tree.get_mut("spec").and_then(Value::as_object_mut) {
            convert_spec(spec);
        }
    }
    tree
}

fn convert_spec(spec: &mut Fields) {
    spec.remove("version");
    if spec.remove("preserveUnknownFields") != Some(false.into()) {
        spec.insert("preserveUnknownFields".into(), true.into());
    }
    let shared = SHARED.map(|(old, new)| Some((new.into(), spec.remove(old)?)));
    for version in objects(spec, "versions") {
        version.extend(shared.iter().flatten().cloned());
        for column in objects(version, "additionalPrinterColumns") {
            let path = column.remove("JSONPath");
            column.extend(path.map(|path| ("jsonPath".into(), path)));
        }
    }
    if let Some(conversion) = spec.get_mut("conversion").and_then(Value::as_object_mut) {
        let versions = conversion.remove("conversionReviewVersions");
        if let Some(config) = conversion.remove("webhookClientConfig") {
            let versions = versions.unwrap_or_else(|| json!(["v1beta1"]));
            conversion.insert(
                "webhook".into(),
                json!({"clientConfig": config, "conversionReviewVersions": versions}),
            );
        }
    }
}

fn objects<'a>(parent: &'a mut Fields, list: &str) -> impl Iterator<Item = &'a mut Fields> {
    parent
        .get_mut(list)
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
}
