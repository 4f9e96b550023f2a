//! `--runtime-config`, which selects the API versions that are served.

use crate::features::parse_switch;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_upstream::{Features, Gate};
use std::collections::BTreeMap;

const BETA_POLICIES: &str = "admissionregistration.k8s.io/v1beta1";

/// Enables the beta form of mutating policies if that is requested. Any other setting must ask for what is already so.
pub fn apply(settings: &[String], features: &mut Features, warnings: &mut Vec<String>) -> Result<()> {
    let settings = settings.iter().filter(|setting| !setting.is_empty());
    let settings: Result<BTreeMap<_, _>, _> = settings.map(|setting| parse_switch(setting)).collect();
    let settings = settings.context(|| "--runtime-config")?;
    let wants_beta = [BETA_POLICIES, "api/beta", "api/all"]
        .into_iter()
        .find_map(|name| settings.get(name));
    features.serves_beta_policies = wants_beta == Some(&true);
    let has_gate = features.has(Gate::MutatingAdmissionPolicy);
    if has_gate && !keelson_kinds::served(features).any(|kind| kind.plural == "mutatingadmissionpolicies") {
        return Err(Failure::new(format!(
            "--feature-gates MutatingAdmissionPolicy needs --runtime-config={BETA_POLICIES}=true"
        )));
    }
    for (name, wanted) in settings {
        let refusal = match (name.as_str(), wanted) {
            ("api/all" | "api/beta" | "api/alpha", true) => {
                warnings.push(format!(
                    "--runtime-config {name} enables no API other than {BETA_POLICIES}"
                ));
                continue;
            }
            (BETA_POLICIES, true) if !has_gate => {
                warnings.push(format!(
                    "--runtime-config {name} has no effect without the gate MutatingAdmissionPolicy"
                ));
                continue;
            }
            // The gate alone decides whether these are served, and released builds start with this setting.
            (_, false) if name.starts_with(BETA_POLICIES) && is_served(&name, features) => {
                warnings.push(format!(
                    "--runtime-config {name} has no effect: policies and bindings are served together"
                ));
                continue;
            }
            _ if wanted == is_served(&name, features) => continue,
            (_, true) => format!(
                "Keelson serves only the APIs that Kubernetes {} has by default",
                features.version()
            ),
            (_, false) => "a stable API cannot be turned off".to_owned(),
        };
        return Err(Failure::new(format!(
            "--runtime-config {name}: {refusal}; remove that setting"
        )));
    }
    Ok(())
}

fn is_served(name: &str, features: &Features) -> bool {
    let name = name.trim_start_matches("api/").trim_start_matches('/');
    matches!(name, "all" | "ga")
        || keelson_kinds::served(features).any(|kind| {
            let version = kind.api_version();
            name == version || name == format!("{version}/{}", kind.plural)
        })
}
