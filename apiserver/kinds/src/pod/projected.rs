//! Files that a pod is given about itself and from several sources at once (upstream: validateProjectionSources).
use super::super::field::{Errors, Field};
use super::env::{field_ref, resource_field_ref};
use super::volumes::{key_to_path, mode, own_path};
use crate::{certificates, pod_certificates};
use std::collections::HashSet;

const SOURCES: [&str; 6] = [
    "secret",
    "configMap",
    "downwardAPI",
    "serviceAccountToken",
    "clusterTrustBundle",
    "podCertificate",
];
const KEY_TYPES: [&str; 6] = ["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"];
/// What a volume can tell of its pod's metadata; labels and annotations as a whole among it.
const OF_VOLUMES: [&str; 5] = [
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
];

/// One file of the downward API.
pub fn downward_file(file: &Field, errors: &mut Errors) {
    let path = file.at("path");
    path.not_empty(errors);
    own_path(&path, errors);
    let (of_pod, of_container) = (file.at("fieldRef"), file.at("resourceFieldRef"));
    match (of_pod.is_set(), of_container.is_set()) {
        (true, both) => {
            field_ref(&of_pod, &OF_VOLUMES, errors);
            if both {
                let why = "fieldRef and resourceFieldRef can not be specified simultaneously";
                file.invalid_as(&"resource".into(), why, errors);
            }
        }
        (false, true) => resource_field_ref(&of_container, true, errors),
        (false, false) => file.required("one of fieldRef and resourceFieldRef is required", errors),
    }
    mode(&file.at("mode"), errors);
}

pub fn sources(volume: &Field, errors: &mut Errors) {
    mode(&volume.at("defaultMode"), errors);
    let mut paths = HashSet::new();
    // Each path once; `shown` is what the complaint names.
    let mut claim = |path: &Field, shown: &str, errors: &mut Errors| {
        if !path.text().is_empty() && !paths.insert(path.text().to_owned()) {
            volume.invalid_as(&shown.into(), "conflicting duplicate paths", errors);
        }
    };
    for source in volume.at("sources").items() {
        for kind in ["secret", "configMap"] {
            let s = source.at(kind);
            if !s.is_set() {
                continue;
            }
            let name = s.at("name");
            name.not_empty(errors);
            for item in s.at("items").items() {
                key_to_path(&item, errors);
                claim(&item.at("path"), name.text(), errors);
            }
        }
        let downward = source.at("downwardAPI");
        for file in downward.at("items").items() {
            downward_file(&downward.with(file.value), errors);
            claim(&file.at("path"), file.at("path").text(), errors);
        }
        token(&source.at("serviceAccountToken"), volume, errors);
        let bundle = source.at("clusterTrustBundle");
        if bundle.is_set() {
            trust_bundle(&bundle, errors);
            claim(&bundle.at("path"), bundle.at("path").text(), errors);
        }
        let certificate = source.at("podCertificate");
        if certificate.is_set() {
            pod_certificate(&certificate, errors);
            for path in CERTIFICATE_PATHS {
                claim(&certificate.at(path), certificate.at(path).text(), errors);
            }
        }
        if SOURCES.iter().filter(|kind| source.at(kind).is_set()).count() > 1 {
            source.forbidden("may not specify more than 1 volume type per source", errors);
        }
    }
}

fn token(token: &Field, volume: &Field, errors: &mut Errors) {
    if !token.is_set() {
        return;
    }
    let seconds = token.at("expirationSeconds");
    match seconds.int().unwrap_or(0) {
        n if n < 600 => seconds.invalid_as(&n.into(), "may not specify a duration less than 10 minutes", errors),
        n if n > 1 << 32 => seconds.invalid("may not specify a duration larger than 2^32 seconds", errors),
        _ => {}
    }
    // Upstream says the volume's path here, not the token's.
    let path = volume.at("path").with(&token.value["path"]);
    if path.not_empty(errors) {
        own_path(&path, errors);
    }
}

fn trust_bundle(bundle: &Field, errors: &mut Errors) {
    crate::trust_bundles::selection(bundle, errors);
    let path = bundle.at("path");
    path.not_empty(errors);
    own_path(&path, errors);
}

const CERTIFICATE_PATHS: [&str; 3] = ["credentialBundlePath", "keyPath", "certificateChainPath"];

fn pod_certificate(certificate: &Field, errors: &mut Errors) {
    certificates::signer_name(&certificate.at("signerName"), errors);
    pod_certificates::user_annotations(&certificate.at("userAnnotations"), errors);
    certificate.at("keyType").supported(&KEY_TYPES, errors);
    let seconds = certificate.at("maxExpirationSeconds");
    seconds.at_least(3600, "if provided, maxExpirationSeconds must be >= 3600", errors);
    let longest = pod_certificates::lifetime_seconds_max(certificate.at("signerName").text());
    if seconds.int() > Some(longest) {
        seconds.invalid(
            &format!("if provided, maxExpirationSeconds must be <= {longest}"),
            errors,
        );
    }
    for path in CERTIFICATE_PATHS {
        own_path(&certificate.at(path), errors);
    }
    if CERTIFICATE_PATHS.iter().all(|p| certificate.at(p).text().is_empty()) {
        let why = "specify at least one of credentialBundlePath, keyPath, and certificateChainPath";
        certificate.required(why, errors);
    }
}
