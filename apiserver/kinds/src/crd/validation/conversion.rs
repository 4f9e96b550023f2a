//! Between the versions of a definition.
use super::validation_options::Asked;
use crate::field::{Errors, Field};
use crate::webhooks;
use keelson_machinery::tree;

pub fn validate(conversion: &Field, asked: &Asked, errors: &mut Errors) {
    if !conversion.is_set() {
        return;
    }
    let (strategy, webhook) = (conversion.at("strategy"), &conversion.value["webhook"]);
    strategy.one_of(&["None", "Webhook"], errors);
    let client = conversion.at("webhookClientConfig").with(&webhook["clientConfig"]);
    let versions = conversion
        .at("conversionReviewVersions")
        .with(&webhook["conversionReviewVersions"]);
    if strategy.text() != "Webhook" {
        let why = "should not be set when strategy is not set to Webhook";
        for field in [&client, &versions]
            .into_iter()
            .filter(|f| f.value.is_object() || !tree::is_empty(f.value))
        {
            field.forbidden(why, errors);
        }
        return;
    }
    if client.is_set() {
        webhooks::client(&client, errors);
        let bundle = client.at("caBundle");
        if asked.certificates
            && !bundle.text().is_empty()
            && let Err(why) = certificates(bundle.text())
        {
            bundle.invalid(&format!("unable to load root certificates: {why}"), errors);
        }
    } else {
        client.required("required when strategy is set to Webhook", errors);
    }
    if versions.len() == 0 {
        versions.required("", errors);
    } else {
        webhooks::review_versions(&versions, asked.review_version, errors);
    }
}

/// Whether there are certificates in a bundle: PEM in base64.
pub fn certificates(bundle: &str) -> Result<(), String> {
    use base64::Engine;
    let bytes = base64::engine::general_purpose::STANDARD
        .decode(bundle)
        .unwrap_or_default();
    match keelson_pki::Certificate::all_from_pem(&bytes) {
        Ok(_) => Ok(()),
        Err(wrong) if wrong.starts_with("x509") => Err(format!("failed to parse certificate: {wrong}")),
        Err(_) => Err("unable to parse bytes as PEM block".into()),
    }
}
