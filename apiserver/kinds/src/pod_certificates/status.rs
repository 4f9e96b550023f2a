//! The rules of a signer's response. It is written once, and must agree with the request and with its own certificate.

use super::{LIFETIME_SECONDS_MIN, requested_key};
use crate::conditions;
use crate::field::{Errors, Field};
use jiff::Timestamp;
use keelson_machinery::tree::{self, items};
use keelson_pki::{AltName, Certificate, pem};
use serde_json::Value;

const OUTCOMES: [&str; 3] = ["Issued", "Denied", "Failed"];
const CHAIN_BYTES_MAX: usize = 100 * 1024;
const CLOCK_SKEW_SECONDS_MAX: i64 = 300;
/// The least distance of `beginRefreshAt` from both ends of the certificate's life.
const REFRESH_MARGIN_SECONDS: i64 = 600;

fn outcome(status: &Value) -> Option<&str> {
    items(&status["conditions"]).first()?["type"].as_str()
}

pub(super) fn validate(root: &Field, old: &Value, errors: &mut Errors) {
    let status = root.at("status");
    validate_conditions(&status.at("conditions"), errors);
    if !errors.is_empty() || tree::same(status.value, old) {
        return;
    }
    let problem = match outcome(status.value) {
        _ if outcome(old).is_some() => "immutable after PodCertificateRequest is issued, denied, or failed",
        Some("Issued") => return validate_issued(&root.at("spec"), &status, errors),
        Some(_) if status.len() == 1 => return,
        Some(_) => "non-condition status fields must be empty when denying or failing the PodCertificateRequest",
        None => r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#,
    };
    status.wrong(problem, errors);
}

fn validate_conditions(list: &Field, errors: &mut Errors) {
    let mut has_outcome = false;
    for (index, condition) in items(list.value).iter().enumerate() {
        // Upstream's path has a dot before the index here.
        let step = format!("[{index}]");
        let condition = list.at(&step).with(condition);
        let kind = condition.at("type");
        if !OUTCOMES.contains(&kind.text()) {
            kind.not_supported(&OUTCOMES, errors);
            continue;
        }
        if std::mem::replace(&mut has_outcome, true) {
            kind.invalid(
                r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#,
                errors,
            );
        }
        condition.at("status").supported(&["True"], errors);
    }
    conditions::validate(list, errors);
}

/// Returns the first certificate of a chain in which all parse.
fn parse_chain(text: &str) -> Result<Certificate, &'static str> {
    let blocks = pem::blocks(text.as_bytes());
    let (leaf, intermediates) = blocks
        .split_first()
        .ok_or("issued certificate chain must contain at least one certificate")?;
    if blocks.iter().any(|block| block.label != "CERTIFICATE") {
        return Err("issued certificate chain must consist entirely of CERTIFICATE PEM blocks");
    }
    if intermediates
        .iter()
        .any(|block| Certificate::from_der(&block.der).is_err())
    {
        return Err("intermediate certificate does not parse as valid X.509");
    }
    Certificate::from_der(&leaf.der).map_err(|_| "leaf certificate does not parse as valid X.509")
}

fn validate_issued(spec: &Field, status: &Field, errors: &mut Errors) {
    let chain = status.at("certificateChain");
    if chain.text().len() > CHAIN_BYTES_MAX {
        return chain.too_long(CHAIN_BYTES_MAX, errors);
    }
    let leaf = match parse_chain(chain.text()) {
        Ok(leaf) => leaf,
        Err(problem) => return chain.invalid_as(&chain.text().into(), problem, errors),
    };
    for name in &leaf.alt_names {
        let (name, problem) = match name {
            AltName::Dns(name) if name.is_empty() => (name, " should not contain empty DNSName"),
            AltName::Dns(name) if name.contains("..") => (name, "'s DNSName should not contain '..'"),
            AltName::Dns(name) if name.trim_matches('.') != name => {
                (name, "'s DNSName should not start or end with '.'")
            }
            AltName::Email(name) if !name.trim_matches('@').contains('@') => {
                (name, " should not contain invalid EmailAddress")
            }
            _ => continue,
        };
        chain.invalid_as(&name.as_str().into(), &format!("leaf certificate{problem}"), errors);
    }
    if leaf.public_key != requested_key(spec, errors) {
        return chain.invalid("leaf certificate was not issued to the requested public key", errors);
    }
    for (key, rule) in [
        ("notBefore", "consistent with the issued certificate"),
        ("notAfter", "consistent with the issued certificate"),
        ("beginRefreshAt", "in the range [notbefore+10min, notafter-10min]"),
    ] {
        if !status.at(key).is_set() {
            status.at(key).required(&format!("must be present and {rule}"), errors);
        }
    }
    if errors.is_empty() {
        validate_times(
            status,
            &leaf,
            spec.at("maxExpirationSeconds").int().unwrap_or(0),
            errors,
        );
    }
}

fn validate_times(status: &Field, leaf: &Certificate, lifetime_max: i64, errors: &mut Errors) {
    let stated = |key| keelson_machinery::time::parse(status.at(key).text()).map_or(0, |time| time.as_second());
    let start = leaf.not_before.as_second();
    let end = leaf.not_after.as_second();
    let skew = (start - Timestamp::now().as_second()).abs();
    let too_long = format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({lifetime_max})");
    let rules = [
        (
            "notBefore",
            stated("notBefore") == start,
            "must be set to the NotBefore time encoded in the leaf certificate",
        ),
        (
            "notBefore",
            skew < CLOCK_SKEW_SECONDS_MAX,
            "must be set to within 5 minutes of kube-apiserver's current time",
        ),
        (
            "notAfter",
            stated("notAfter") == end,
            "must be set to the NotAfter time encoded in the leaf certificate",
        ),
        (
            "certificateChain",
            end - start >= LIFETIME_SECONDS_MIN,
            "leaf certificate lifetime must be >= 1 hour",
        ),
        ("certificateChain", end - start <= lifetime_max, &too_long),
        (
            "beginRefreshAt",
            stated("beginRefreshAt") >= start + REFRESH_MARGIN_SECONDS,
            "must be at least 10 minutes after status.notBefore",
        ),
        (
            "beginRefreshAt",
            stated("beginRefreshAt") <= end - REFRESH_MARGIN_SECONDS,
            "must be at least 10 minutes before status.notAfter",
        ),
    ];
    match rules.into_iter().find(|(_, holds, _)| !holds) {
        Some((key @ "certificateChain", _, problem)) => {
            let nanoseconds = (end - start).saturating_mul(1_000_000_000);
            status.at(key).invalid_as(&nanoseconds.into(), problem, errors);
        }
        Some((key, _, problem)) => status.at(key).invalid(problem, errors),
        None => {}
    }
}
