//! The rules of PodCertificateRequests, by which a kubelet gets a certificate for a pod from a signer (KEP-4317).

mod status;

use crate::certificates::signer_name;
use crate::field::{Errors, Field};
use crate::{Context, Strategy, meta, names};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_pki::{PublicKey, Request};
use serde_json::Value;

const UID_BYTES_MAX: usize = 128;
const REQUEST_BYTES_MAX: usize = 10 * 1024;
const LIFETIME_SECONDS_MIN: i64 = 3600;
const DAY_SECONDS: i64 = 24 * 3600;

/// The strategy of a request for one certificate.
pub struct PodCertificateRequest;

impl Strategy for PodCertificateRequest {
    fn validate(&self, _context: &Context<'_>, root: &Field, errors: &mut Errors) {
        let spec = root.at("spec");
        signer_name(&spec.at("signerName"), errors);
        user_annotations(&spec.at("unverifiedUserAnnotations"), errors);
        for (name, uid) in [
            ("podName", "podUID"),
            ("serviceAccountName", "serviceAccountUID"),
            ("nodeName", "nodeUID"),
        ] {
            spec.at(name).valid(names::dns_subdomain, errors);
            if spec.at(uid).text().is_empty() {
                spec.at(uid).invalid_as(&"".into(), "must not be empty", errors);
            }
            spec.at(uid).at_most_bytes(UID_BYTES_MAX, errors);
        }
        let seconds = spec.at("maxExpirationSeconds");
        let longest = lifetime_seconds_max(spec.at("signerName").text());
        if !(LIFETIME_SECONDS_MIN..=longest).contains(&seconds.int().unwrap_or(0)) {
            seconds.invalid(
                &format!("must be in the range [{LIFETIME_SECONDS_MIN}, {longest}]"),
                errors,
            );
        }
        requested_key(&spec, errors);
    }

    fn validate_update(&self, context: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        if context.subresource == "status" {
            status::validate(root, &old["status"], errors);
        } else {
            root.at("spec").immutable(&old["spec"], errors);
        }
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &["spec.signerName", "spec.podName", "spec.nodeName"]
    }

    fn indexed_field(&self) -> Option<&'static str> {
        Some("spec.nodeName")
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

/// Returns the longest lifetime that may be requested from a signer.
pub(crate) fn lifetime_seconds_max(signer: &str) -> i64 {
    let domain = signer.split('/').next().unwrap_or_default();
    if domain == "kubernetes.io" || domain.ends_with(".kubernetes.io") {
        DAY_SECONDS
    } else {
        91 * DAY_SECONDS
    }
}

/// Checks the annotations that a pod's author passes to the signer.
pub(crate) fn user_annotations(annotations: &Field, errors: &mut Errors) {
    let mut bytes = 0;
    for (key, value) in annotations.entries() {
        bytes += key.len() + value.text().len();
        let key = Value::from(key.to_lowercase());
        let key = annotations.with(&key);
        let known = errors.len();
        if key.not_empty(errors) {
            meta::label_key(&key, errors);
        }
        if errors.len() == known && !key.text().contains('/') {
            key.invalid("must be a domain-prefixed key (such as \"acme.io/foo\")", errors);
        }
    }
    if bytes > meta::ANNOTATIONS_BYTES_MAX {
        annotations.too_long(meta::ANNOTATIONS_BYTES_MAX, errors);
    }
}

/// Returns the key that has signed the request, or adds why there is none.
fn requested_key(spec: &Field, errors: &mut Errors) -> Option<PublicKey> {
    let stub = spec.at("stubPKCS10Request");
    let der = BASE64_STANDARD.decode(stub.text()).unwrap_or_default();
    if der.is_empty() {
        spec.wrong(
            "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set",
            errors,
        );
        return None;
    }
    if der.len() > REQUEST_BYTES_MAX {
        stub.too_long(REQUEST_BYTES_MAX, errors);
        return None;
    }
    let request = Request::from_der(&der).map_err(|_| "must be a valid PKCS#10 CSR");
    let key = request.and_then(|request| request.verified_key().cloned().map_err(|_| "invalid signature"));
    let key = key.inspect_err(|problem| stub.wrong(problem, errors)).ok()?;
    if let Some([modulus, _]) = key.rsa_components() {
        let bits = 8 * modulus.iter().skip_while(|byte| **byte == 0).count();
        if ![3072, 4096].contains(&bits) {
            stub.invalid_as(
                &format!("{bits}-bit modulus").into(),
                "RSA keys must have modulus size 3072 or 4096",
                errors,
            );
        }
    }
    Some(key)
}
