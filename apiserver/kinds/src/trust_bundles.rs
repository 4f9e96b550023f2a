//! The rules of ClusterTrustBundles, and of the volume sources that select them (KEP-3257).

use crate::certificates::signer_name;
use crate::field::{Errors, Field};
use crate::names::Rule;
use crate::{Context, Strategy, meta};
use keelson_pki::{Certificate, pem};
use serde_json::Value;
use std::collections::BTreeMap;

const BUNDLE_BYTES_MAX: usize = 1 << 20;

/// The strategy of a set of CA certificates.
pub struct ClusterTrustBundle;

impl Strategy for ClusterTrustBundle {
    fn validate(&self, _context: &Context<'_>, root: &Field, errors: &mut Errors) {
        let metadata = root.at("metadata");
        let spec = root.at("spec");
        let signer = spec.at("signerName");
        for (key, is_prefix) in [("generateName", true), ("name", false)] {
            let name = metadata.at(key);
            if !name.text().is_empty() {
                name.each(check_name(name.text(), signer.text(), is_prefix), errors);
            }
        }
        if !signer.text().is_empty() {
            signer_name(&signer, errors);
        }
        anchors(&spec.at("trustBundle"), errors);
    }

    fn validate_update(&self, _context: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        let spec = root.at("spec");
        let metadata = root.at("metadata");
        let name = metadata.at("name");
        name.each(check_name(name.text(), spec.at("signerName").text(), false), errors);
        if spec.value["trustBundle"] != old["spec"]["trustBundle"] {
            anchors(&spec.at("trustBundle"), errors);
        }
        spec.at("signerName").immutable_text(&old["spec"]["signerName"], errors);
    }

    /// The real rule depends on the signer.
    fn name_rule(&self) -> Rule {
        Rule::PathSegment
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &["spec.signerName"]
    }

    fn allow_unconditional_update(&self) -> bool {
        false
    }
}

fn check_name(name: &str, signer: &str, is_prefix: bool) -> Vec<String> {
    if signer.is_empty() && name.contains(':') {
        return vec!["ClusterTrustBundle without signer name must not have \":\" in its name".into()];
    }
    let prefix = if signer.is_empty() {
        String::new()
    } else {
        signer.replace('/', ":") + ":"
    };
    match name.strip_prefix(&prefix) {
        Some(rest) => Rule::DnsSubdomain.check(rest, is_prefix),
        None => vec![format!(
            "ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"
        )],
    }
}

fn anchors(bundle: &Field, errors: &mut Errors) {
    if bundle.text().len() > BUNDLE_BYTES_MAX {
        return bundle.too_long(BUNDLE_BYTES_MAX, errors);
    }
    let mut problems = Vec::new();
    let mut positions = BTreeMap::<Vec<u8>, Vec<String>>::new();
    for (index, block) in pem::blocks(bundle.text().as_bytes()).into_iter().enumerate() {
        match Certificate::from_der(&block.der) {
            _ if block.label != "CERTIFICATE" => {
                problems.push(format!("entry {index} has bad block type: {}", block.label))
            }
            _ if block.has_headers => problems.push(format!("entry {index} has PEM block headers")),
            Err(_) => problems.push(format!("entry {index} does not parse as X.509")),
            Ok(certificate) if !certificate.is_ca() => {
                problems.push(format!("entry {index} does not have the CA bit set"))
            }
            Ok(_) => positions.entry(block.der).or_default().push(index.to_string()),
        }
    }
    if problems.is_empty() {
        if positions.is_empty() {
            problems.push("at least one trust anchor must be provided".into());
        }
        for indices in positions.values().filter(|indices| indices.len() > 1) {
            problems.push(format!("duplicate trust anchor (indices [{}])", indices.join(" ")));
        }
    }
    // A mistaken bundle may hold a private key.
    for problem in problems {
        bundle.invalid_as(&"<value omitted>".into(), &problem, errors);
    }
}

/// Checks how a projected volume selects its bundles.
pub(crate) fn selection(source: &Field, errors: &mut Errors) {
    let name = source.at("name");
    let signer = source.at("signerName");
    let selector = source.at("labelSelector");
    match (name.is_set(), signer.is_set()) {
        (true, true) => source.invalid_type(
            "core.v1.ClusterTrustBundleProjection",
            "only one of name and signerName may be used",
            errors,
        ),
        (true, false) => {
            if name.text().is_empty() {
                name.required("must be a valid object name", errors);
            }
            let own_signer = name.text().rsplit_once(':').map(|(signer, _)| signer.replace(':', "/"));
            for problem in check_name(name.text(), &own_signer.unwrap_or_default(), false) {
                name.invalid(&format!("not a valid clustertrustbundlename: {problem}"), errors);
            }
            if selector.is_set() {
                selector.invalid("labelSelector must be unset if name is specified", errors);
            }
        }
        (false, true) => {
            if signer.text().is_empty() {
                signer.required("must be a valid signer name", errors);
            }
            signer_name(&signer, errors);
            meta::label_selector(&selector, errors);
        }
        (false, false) => source.required("either name or signerName must be specified", errors),
    }
}
