//! Reads the values and credentials that a HelmChart refers to, with the rights of its writers.

use super::spec::{Reference, Spec};
use crate::operations::helm::writers::{self, ANNOTATION, RecordKey, TAKE_OVER, Writer};
use crate::operations::helm::{self, SECRETS};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, text};
use keelson_stdx::failure::{Failure, Result};
use serde_json::{Value, json};

/// The size up to which Secrets may add to the values of one chart, in bytes.
const VALUES_BYTES_MAX: usize = 4 << 20;
/// Shorter texts in a Secret, such as `true`, are not hidden in messages, which would become unreadable.
const HIDDEN_CHARACTERS_MIN: usize = 5;

/// Returns the writers of an input, or tells the user how to get them recorded.
pub fn writers_of(key: &RecordKey, plural: &str, object: &Value) -> Result<Vec<Writer>> {
    key.writers(plural, object).ok_or_else(|| {
        let name = format!("{plural}/{}", meta::name(object));
        Failure::new(format!(
            "it is unknown who has written {name}: check its content, and take it over with \
             `kubectl -n {} annotate --overwrite {name} {ANNOTATION}={TAKE_OVER}`",
            meta::namespace(object)
        ))
    })
}

/// Returns the value of a key in a Secret.
pub fn secret_value(secret: &Value, key: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(secret["data"][key].as_str()?).ok()
}

/// The values of a HelmChart and its HelmChartConfig.
#[derive(Default)]
pub struct Values {
    /// YAML documents, of which the later ones override the earlier ones.
    pub files: Vec<Vec<u8>>,
    /// The writers of the Secrets.
    pub writers: Vec<Writer>,
    /// The data of those Secrets whose changes start an upgrade.
    pub watched: Vec<Value>,
    /// The texts that no message may show.
    pub secrets: Vec<String>,
}

impl Values {
    /// Adds the values of one spec.
    pub async fn read(&mut self, client: &Client, key: &RecordKey, namespace: &str, spec: &Spec) -> Result<()> {
        if !spec.values_content.is_empty() {
            self.files.push(spec.values_content.clone().into());
        }
        if !spec.values.is_null() {
            self.files.push(spec.values.to_string().into());
        }
        for reference in spec.values_secrets.iter().filter(|secret| !secret.keys.is_empty()) {
            let name = &reference.name;
            let secret = untyped::get(client, &helm::path(SECRETS, namespace, name)).await?;
            for field in &reference.keys {
                let file = match secret_value(&secret, field) {
                    Some(file) => file,
                    None if reference.ignore_updates => continue,
                    None => {
                        return Err(
                            format!("valuesSecrets: there is no Secret {name:?} with the key {field:?}").into(),
                        );
                    }
                };
                if self.files.iter().chain([&file]).map(Vec::len).sum::<usize>() > VALUES_BYTES_MAX {
                    return Err(format!("valuesSecrets: the values exceed {} MiB", VALUES_BYTES_MAX >> 20).into());
                }
                // The parser's own message may quote the text.
                let document = keelson_yaml::parse(&file).ok();
                let document = document
                    .filter(|document| document.is_object() || document.is_null())
                    .ok_or_else(|| format!("valuesSecrets: the key {field:?} of Secret {name:?} holds no YAML map"))?;
                collect_texts(&document, &mut self.secrets);
                writers::add(&mut self.writers, writers_of(key, SECRETS, &secret)?);
                self.files.push(file);
                if !reference.ignore_updates {
                    self.watched.push(secret["data"][field].clone());
                }
            }
        }
        Ok(())
    }
}

/// Adds each scalar of a document to `texts`, also line by line and in base64, as charts often write it.
fn collect_texts(value: &Value, texts: &mut Vec<String>) {
    let scalar = match value {
        Value::Object(fields) => return fields.values().for_each(|field| collect_texts(field, texts)),
        Value::Array(items) => return items.iter().for_each(|item| collect_texts(item, texts)),
        Value::Null | Value::Bool(_) => return,
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
    };
    if scalar.len() >= HIDDEN_CHARACTERS_MIN {
        texts.push(BASE64_STANDARD.encode(&scalar));
    }
    let lines = scalar.lines().map(str::trim);
    texts.extend(
        lines
            .filter(|line| line.len() >= HIDDEN_CHARACTERS_MIN)
            .map(str::to_owned),
    );
}

/// What a download needs.
#[derive(Default)]
pub struct Credentials {
    /// The Secret of `authSecret`, or null.
    pub login: Value,
    /// The field `auths` of `dockerRegistrySecret`. Its other fields would name programs to run.
    pub registry_logins: Value,
    /// Further CAs in PEM.
    pub authorities: String,
    /// The texts that no message may show.
    pub secrets: Vec<String>,
}

impl Credentials {
    pub async fn read(client: &Client, namespace: &str, spec: &Spec) -> Result<Credentials> {
        let login = read_object(client, SECRETS, namespace, spec.auth_secret.as_ref()).await?;
        let registry = read_object(client, SECRETS, namespace, spec.docker_registry_secret.as_ref()).await?;
        let authorities = read_object(client, "configmaps", namespace, spec.repo_ca_config_map.as_ref()).await?;
        let mut credentials = Credentials {
            registry_logins: json!({}),
            authorities: spec.repo_ca.clone(),
            ..Credentials::default()
        };
        for (_, authority) in entries(&authorities["data"]) {
            credentials.authorities += &format!("\n{}", text(authority));
        }
        if !registry.is_null() {
            let file = secret_value(&registry, ".dockerconfigjson").unwrap_or_default();
            credentials.registry_logins = serde_json::from_slice::<Value>(&file)
                .ok()
                .map(|configuration| configuration["auths"].clone())
                .filter(Value::is_object)
                .ok_or_else(|| Failure::new("spec.dockerRegistrySecret: the Secret has no valid .dockerconfigjson"))?;
            collect_texts(&credentials.registry_logins, &mut credentials.secrets);
        }
        if let Some(password) = secret_value(&login, "password") {
            credentials
                .secrets
                .push(String::from_utf8_lossy(&password).into_owned());
        } else if !login.is_null() && secret_value(&login, "tls.key").is_none() {
            return Err(Failure::new(
                "spec.authSecret: the Secret has neither the key password nor tls.key",
            ));
        }
        credentials.login = login;
        Ok(credentials)
    }
}

/// Returns the object that must exist if there is a reference, or else null.
async fn read_object(client: &Client, plural: &str, namespace: &str, reference: Option<&Reference>) -> Result<Value> {
    let Some(Reference { name }) = reference else {
        return Ok(Value::Null);
    };
    let object = untyped::get(client, &helm::path(plural, namespace, name)).await?;
    if meta::name(&object).is_empty() {
        return Err(format!("{plural} {name:?} not found").into());
    }
    Ok(object)
}
