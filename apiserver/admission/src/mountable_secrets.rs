//! A ServiceAccount can limit its pods to the Secrets that it lists.
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::collections::HashSet;

const ENFORCE: &str = "kubernetes.io/enforce-mountable-secrets";
const CONTAINERS: [(&str, &str); 2] = [("initContainers", "init container"), ("containers", "container")];
const EPHEMERAL_CONTAINERS: [(&str, &str); 1] = [("ephemeralContainers", "ephemeral container")];

/// One use of a Secret by a pod.
pub struct Reference<'a> {
    secret: &'a str,
    /// The place, as a refusal names it.
    place: String,
    is_for_images: bool,
}

/// The references of a new pod, or only those of its ephemeral containers.
pub fn references(spec: &Value, only_ephemeral: bool) -> Vec<Reference<'_>> {
    let mut all = Vec::new();
    let mut add = |secret, place, is_for_images| {
        all.push(Reference {
            secret,
            place,
            is_for_images,
        })
    };
    let of_pod = |list| items(&spec[list]).iter().filter(|_| !only_ephemeral);
    for secret in of_pod("volumes").filter_map(|volume| volume["secret"]["secretName"].as_str()) {
        add(secret, "volume with secret.secretName".to_owned(), false);
    }
    let lists: &[_] = if only_ephemeral {
        &EPHEMERAL_CONTAINERS
    } else {
        &CONTAINERS
    };
    for (list, kind) in lists {
        for container in items(&spec[list]) {
            let name = text(&container["name"]);
            let place = |how: &str| format!("{kind} {name} with {how} referencing secret.secretName");
            for variable in items(&container["env"]) {
                if let Some(secret) = variable["valueFrom"]["secretKeyRef"]["name"].as_str() {
                    add(secret, place(&format!("envVar {}", text(&variable["name"]))), false);
                }
            }
            for secret in items(&container["envFrom"])
                .iter()
                .filter_map(|s| s["secretRef"]["name"].as_str())
            {
                add(secret, place("envFrom"), false);
            }
        }
    }
    for (i, secret) in of_pod("imagePullSecrets").enumerate() {
        add(text(&secret["name"]), format!("imagePullSecrets[{i}].name"), true);
    }
    all
}

/// Why the account forbids one of the references, if it does.
pub fn refusal(account: &Value, references: &[Reference]) -> Option<String> {
    let metadata = &account["metadata"];
    if !matches!(
        text(&metadata["annotations"][ENFORCE]),
        "1" | "t" | "T" | "true" | "True" | "TRUE"
    ) {
        return None;
    }
    let names = |list| {
        items(&account[list])
            .iter()
            .map(|s| text(&s["name"]))
            .collect::<HashSet<_>>()
    };
    let (mountable, for_images) = (names("secrets"), names("imagePullSecrets"));
    references.iter().find_map(
        |Reference {
             secret,
             place,
             is_for_images,
         }| {
            let (allowed, what) = if *is_for_images {
                (&for_images, "imagePullSecret")
            } else {
                (&mountable, "secret")
            };
            let name = text(&metadata["name"]);
            (!allowed.contains(secret)).then(|| {
                format!(
                    "{place}={secret:?} is not allowed because service account {name} does not reference that {what}"
                )
            })
        },
    )
}
