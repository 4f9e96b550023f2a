//! Says what another Kubernetes version means for a stored object.
//!
//! It applies the rules of both versions to the object and compares the results, so a new rule needs no entry here.

use crate::{Context, Kind, gated};
use keelson_machinery::well_known::API_SERVING_SIGNER;
use keelson_upstream::Features;
use serde_json::Value;

/// Returns what the object has that is possible with the `current` features, and not with those of `target`.
pub fn conflicts(kind: &Kind, object: &Value, current: &Features, target: &Features) -> Vec<String> {
    if is_made_by_the_cluster(kind, object) {
        return Vec::new();
    }
    // Where the target has the kind only in another API version, that one has the same fields.
    let in_target = crate::served(target).filter(|other| other.is(&kind.group, &kind.plural));
    let in_target = in_target.max_by_key(|other| other.version == kind.version);
    let Some(id) = in_target.and_then(|other| other.type_id()) else {
        return vec![format!("Kubernetes {} does not have this kind", target.version())];
    };
    let mut found = Vec::new();
    for used in gated::disabled_fields(id, object, target) {
        let is_default = match used.field.json {
            "maxUnavailable" => object["spec"]["updateStrategy"]["rollingUpdate"][used.field.json] == 1,
            "preventPodSchedulingIfMissing" => object["spec"][used.field.json] == false,
            _ => false,
        };
        // A status is the cluster's own report, which it writes again. An allocation of devices is a decision.
        let is_allocation =
            used.path.starts_with("status.allocation.devices") || used.field.json == "extendedResourceClaimStatus";
        let is_report = used.path.starts_with("status.") && !is_allocation;
        if used.field.is_enabled(current) && !is_default && !is_report {
            found.push(format!("it sets {}", used.path));
        }
    }
    let errors = |features: &Features| {
        let context = Context {
            resource: kind,
            features: *features,
            subresource: "",
            dry_run: true,
            warnings: Default::default(),
        };
        let errors = crate::validate_create(&context, object);
        errors
            .iter()
            .map(|error| format!("{}: {}", error.field, error.message))
            .collect::<Vec<_>>()
    };
    let known = errors(current);
    found.extend(errors(target).into_iter().filter(|error| !known.contains(error)));
    found
}

/// Returns whether the cluster writes the object for itself. Such an object stands in nobody's way.
fn is_made_by_the_cluster(kind: &Kind, object: &Value) -> bool {
    match &*kind.plural {
        "clustertrustbundles" => object["spec"]["signerName"] == API_SERVING_SIGNER,
        "podcertificaterequests" => true,
        _ => false,
    }
}
