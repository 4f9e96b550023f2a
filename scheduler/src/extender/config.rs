//! The list `extenders` of a KubeSchedulerConfiguration.
use base64::Engine;
use keelson_client::config::{Auth, Config, Source};
use keelson_machinery::names::qualified_name;
use keelson_machinery::status::FieldError;
use serde::Deserialize;
use serde_json::json;
use std::collections::HashSet;
use std::time::Duration;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// One entry. An empty verb is not called.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Settings {
    pub url_prefix: String,
    pub filter_verb: String,
    pub prioritize_verb: String,
    pub preempt_verb: String,
    pub bind_verb: String,
    pub weight: i64,
    #[serde(rename = "enableHTTPS")]
    enable_https: bool,
    tls_config: Tls,
    http_timeout: Option<String>,
    pub node_cache_capable: bool,
    pub managed_resources: Vec<ManagedResource>,
    pub ignorable: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ManagedResource {
    pub name: String,
    pub ignored_by_scheduler: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Tls {
    insecure: bool,
    server_name: String,
    cert_file: String,
    key_file: String,
    ca_file: String,
    cert_data: String,
    key_data: String,
    ca_data: String,
}

fn source(data: &str, file: &str) -> Result<Option<Source>, String> {
    if data.is_empty() {
        return Ok((!file.is_empty()).then(|| Source::File(file.into())));
    }
    let bytes = base64::engine::general_purpose::STANDARD.decode(data.replace(['\r', '\n'], ""));
    Ok(Some(Source::Bytes(bytes.map_err(|e| format!("tlsConfig: {e}"))?)))
}

impl Settings {
    pub(super) fn timeout(&self) -> Result<Duration, String> {
        let text = self.http_timeout.as_deref().unwrap_or("0s");
        match keelson_stdx::duration::parse(text) {
            Ok(Duration::ZERO) => Ok(TIMEOUT_DEFAULT),
            Ok(timeout) => Ok(timeout),
            Err(_) => Err(format!("httpTimeout: invalid duration {text:?}")),
        }
    }

    pub(super) fn connection(&self) -> Result<Config, String> {
        let (tls, mut config) = (&self.tls_config, Config::new(self.url_prefix.trim_end_matches('/')));
        config.ca = source(&tls.ca_data, &tls.ca_file)?;
        if tls.insecure && config.ca.is_some() {
            return Err("specifying a root certificates file with the insecure flag is not allowed".into());
        }
        // As upstream: `enableHTTPS` without a CA verifies nothing.
        config.insecure_skip_tls_verify = tls.insecure || self.enable_https && config.ca.is_none();
        config.tls_server_name = Some(tls.server_name.clone()).filter(|name| !name.is_empty());
        config.auth = match (
            source(&tls.cert_data, &tls.cert_file)?,
            source(&tls.key_data, &tls.key_file)?,
        ) {
            (Some(certificate), Some(key)) => Auth::ClientCertificate { certificate, key },
            (None, None) => Auth::None,
            _ => return Err("tlsConfig: a client certificate and its key must be given together".into()),
        };
        Ok(config)
    }
}

pub(super) fn validate(all: &[Settings], errors: &mut Vec<FieldError>) {
    let mut managed = HashSet::new();
    for (n, settings) in all.iter().enumerate() {
        if !settings.prioritize_verb.is_empty() && settings.weight <= 0 {
            let why = "must have a positive weight applied to it";
            errors.push(FieldError::invalid(
                format!("extenders[{n}].weight"),
                &json!(settings.weight),
                why,
            ));
        }
        for (m, ManagedResource { name, .. }) in settings.managed_resources.iter().enumerate() {
            let is_native = !name.contains('/') || name.contains("kubernetes.io/") || name.starts_with("requests.");
            let why = if is_native || !qualified_name(name).is_empty() {
                "is an invalid extended resource name"
            } else if !managed.insert(name) {
                "duplicate extender managed resource name"
            } else {
                continue;
            };
            errors.push(FieldError::invalid(
                format!("extenders[{n}].managedResources[{m}].name"),
                &json!(name),
                why,
            ));
        }
    }
    if let binders @ 2.. = all.iter().filter(|settings| !settings.bind_verb.is_empty()).count() {
        let found = json!(format!("found {binders} extenders implementing bind"));
        errors.push(FieldError::invalid(
            "extenders",
            &found,
            "only one extender can implement bind",
        ));
    }
}
