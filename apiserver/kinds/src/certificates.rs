//! CertificateSigningRequests (upstream: pkg/apis/certificates/validation). What was asked for never changes, and who
//! asked is set by admission.
use super::field::{Errors, Field};
use super::{Context, Strategy, names, standard};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_machinery::tree::{self, items, text};
use serde_json::Value;
use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];
const DECISIONS: [&str; 2] = ["Approved", "Denied"];
const EXPIRATION_SECONDS_MIN: i64 = 600;
/// `spec.signerName` of the version before.
const LEGACY_SIGNER: &str = "kubernetes.io/legacy-unknown";
const SIGNER_LENGTH_MAX: usize = 571;

pub struct CertificateSigningRequest;

impl Strategy for CertificateSigningRequest {
    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        tree::keep(object, old, "spec");
        match c.subresource {
            "approval" => keep_other_part(object, old, true),
            "status" => keep_other_part(object, old, false),
            _ => tree::keep(object, old, "status"),
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        spec(&root.at("spec"), e);
        conditions(&root.at("status").at("conditions"), e);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, e: &mut Errors) {
        let (status, before) = (root.at("status"), &old["status"]);
        let list = status.at("conditions");
        conditions(&list, e);
        for kind in ["Approved", "Denied", "Failed"] {
            let count = |v: &Value| items(v).iter().filter(|c| c["type"] == kind).count();
            let decides = DECISIONS.contains(&kind) && c.subresource != "approval";
            let how = match count(list.value).cmp(&count(&before["conditions"])) {
                Ordering::Less => "remove",
                Ordering::Greater if decides => "add",
                _ => continue,
            };
            let why = format!("updates may not {how} a condition of type {kind:?}");
            list.forbidden(&why, e);
        }
        let issued = status.at("certificate");
        if *issued.value == before["certificate"] {
            return;
        }
        if c.subresource != "status" {
            issued.forbidden("updates may not set certificate content", e);
        } else if !text(&before["certificate"]).is_empty() {
            issued.forbidden("updates may not modify existing certificate content", e);
        }
        if let Err(why) = certificate(issued.text()) {
            issued.invalid_as(&"<certificate data>".into(), &why, e);
        }
    }

    fn name_rule(&self) -> names::Rule {
        names::Rule::PathSegment
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &["spec.signerName"]
    }
}

fn spec(spec: &Field, errors: &mut Errors) {
    let (request_, usages, signer) = (spec.at("request"), spec.at("usages"), spec.at("signerName"));
    if let Err(why) = request(request_.text()) {
        request_.invalid(&why, errors);
    }
    usages.needs_items("", errors);
    usages.items().for_each(|usage| usage.one_of_if_set(&USAGES, errors));
    let mut seen = HashSet::new();
    for usage in usages.items().filter(|usage| !seen.insert(usage.text())) {
        usage.duplicate(errors);
    }
    if signer.text() == LEGACY_SIGNER {
        signer.invalid("the legacy signerName is not allowed via this API version", errors);
    } else {
        signer_name(&signer, errors);
    }
    let seconds = spec.at("expirationSeconds");
    let why = "may not specify a duration less than 600 seconds (10 minutes)";
    seconds.at_least(EXPIRATION_SECONDS_MIN, why, errors);
}

/// `example.com/name`
pub(crate) fn signer_name(signer: &Field, errors: &mut Errors) {
    let name = signer.text();
    if name.is_empty() {
        return signer.required("", errors);
    }
    let Some((domain, path)) = name.split_once('/').filter(|(_, path)| !path.contains('/')) else {
        let why = "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        return signer.invalid(why, errors);
    };
    let wrong = |part: &str, check: fn(&str) -> Vec<String>, errors: &mut Errors| {
        if let Some(label) = part.split('.').find(|label| !check(label).is_empty()) {
            for why in check(label) {
                signer.invalid_as(&part.into(), &format!("validating label {label:?}: {why}"), errors);
            }
        }
    };
    wrong(domain, names::dns_label, errors);
    if !domain.contains('.') {
        let why = "should be a domain with at least two segments separated by dots";
        signer.invalid_as(&domain.into(), why, errors);
    }
    wrong(path, names::dns_subdomain, errors);
    if name.len() > SIGNER_LENGTH_MAX {
        signer.too_long(SIGNER_LENGTH_MAX, errors);
    }
}

fn request(encoded: &str) -> Result<(), String> {
    let pem = STANDARD.decode(encoded).unwrap_or_default();
    keelson_pki::Request::from_pem(&pem)?.verified_key().map(drop)
}

fn certificate(encoded: &str) -> Result<(), String> {
    let pem = STANDARD.decode(encoded).unwrap_or_default();
    if pem.is_empty() {
        return Ok(());
    }
    let mut blocks = 0;
    for block in keelson_pki::pem::blocks(&pem) {
        if block.label != "CERTIFICATE" {
            let label = &block.label;
            return Err(format!("only CERTIFICATE PEM blocks are allowed, found {label:?}"));
        }
        keelson_pki::Certificate::from_der(&block.der)?;
        blocks += 1;
    }
    if blocks == 0 {
        return Err("must contain at least one CERTIFICATE PEM block".into());
    }
    Ok(())
}

fn conditions(list: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for c in list.items() {
        let (kind, status) = (c.at("type"), c.at("status"));
        kind.not_empty(errors);
        let decides = ["Approved", "Denied", "Failed"].contains(&kind.text());
        let allowed: &[&str] = if decides {
            &["True"]
        } else {
            &["False", "True", "Unknown"]
        };
        status.one_of(allowed, errors);
        let other = match kind.text() {
            "Approved" => "Denied",
            "Denied" => "Approved",
            _ => "",
        };
        if seen.contains(other) {
            let why = "Approved and Denied conditions are mutually exclusive";
            list.invalid_as(kind.value, why, errors);
        }
        kind.unique(&mut seen, errors);
    }
}

/// Approval changes conditions and nothing else; a status update leaves the decision as it is.
fn keep_other_part(object: &mut Value, old: &Value, approval: bool) {
    let mut conditions = items(&object["status"]["conditions"]).to_vec();
    let before = items(&old["status"]["conditions"]);
    if approval {
        tree::keep(object, old, "status");
    } else {
        for kind in DECISIONS {
            let is_kind = |c: &&Value| c["type"] == kind;
            let decided: Vec<&Value> = before.iter().filter(is_kind).collect();
            if conditions.iter().filter(is_kind).count() != decided.len() {
                continue;
            }
            for (c, was) in conditions.iter_mut().filter(|c| c["type"] == kind).zip(decided) {
                *c = was.clone();
            }
        }
    }
    let earlier = before
        .iter()
        .rev()
        .map(|c| ([&c["type"], &c["status"]], &c["lastTransitionTime"]));
    let since: HashMap<_, _> = earlier.collect();
    for c in &mut conditions {
        let since = since.get(&[&c["type"], &c["status"]]).map(|time| (*time).clone());
        set_times(c, since);
    }
    if conditions.is_empty() {
        tree::remove(object, "status", "conditions");
    } else {
        tree::set(object, "status", "conditions", conditions.into());
    }
}

fn set_times(condition: &mut Value, since: Option<Value>) {
    let since = since.filter(|time| !time.is_null()).unwrap_or_else(standard::now);
    let Some(condition) = condition.as_object_mut() else {
        return;
    };
    for (key, time) in [("lastUpdateTime", standard::now()), ("lastTransitionTime", since)] {
        let field = condition.entry(key).or_insert(Value::Null);
        if field.is_null() {
            *field = time;
        }
    }
}
