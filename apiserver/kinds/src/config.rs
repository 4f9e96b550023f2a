//! ConfigMaps and Secrets (upstream: ValidateConfigMap, ValidateSecret).
use super::field::{Errors, Field};
use super::{Context, Strategy, go_json, names, standard};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_machinery::tree::{self, entries, same, text};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeMap;

/// All values of a ConfigMap or a Secret together.
pub const DATA_BYTES_MAX: usize = 1024 * 1024;

/// Bytes that base64 text stands for.
fn decoded_len(v: &Value) -> usize {
    let s = text(v).trim_end_matches('=');
    s.len() * 3 / 4
}

fn keys(data: &Field, errors: &mut Errors) {
    for (key, value) in data.entries() {
        for why in names::config_key(key) {
            value.invalid_as(&key.into(), &why, errors);
        }
    }
}

fn immutable_when_set(root: &Field, old: &Value, fields: &[&str], errors: &mut Errors) {
    if old["immutable"].as_bool() != Some(true) {
        return;
    }
    let why = "field is immutable when `immutable` is set";
    if !root.at("immutable").is_true() {
        root.at("immutable").forbidden(why, errors);
    }
    for key in fields {
        if !same(root.at(key).value, &old[*key]) {
            root.at(key).forbidden(why, errors);
        }
    }
}

pub struct ConfigMap;

impl Strategy for ConfigMap {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let (data, binary) = (root.at("data"), root.at("binaryData"));
        keys(&data, e);
        for (key, value) in data.entries().filter(|(key, _)| binary.key(key).is_set()) {
            value.invalid_as(&key.into(), "duplicate of key present in binaryData", e);
        }
        keys(&binary, e);
        let plain: usize = entries(data.value).map(|(_, v)| text(v).len()).sum();
        let encoded: usize = entries(binary.value).map(|(_, v)| decoded_len(v)).sum();
        if plain + encoded > DATA_BYTES_MAX {
            // Upstream's path is one key without a name.
            root.key("").too_long(DATA_BYTES_MAX, e);
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        let fields = ["data", "binaryData"];
        immutable_when_set(root, old, &fields, errors);
        self.validate(c, root, errors);
    }
}

pub struct Secret;

/// `stringData` is a convenience of writers: it goes into `data` and is never stored.
fn merge_string_data(secret: &mut Value) {
    let Some(strings) = secret.as_object_mut().and_then(|o| o.remove("stringData")) else {
        return;
    };
    let Value::Object(strings) = strings else { return };
    if strings.is_empty() {
        return;
    }
    if let Some(data) = tree::child(secret, "data") {
        for (k, v) in strings {
            data.insert(k, STANDARD.encode(text(&v)).into());
        }
    }
}

impl Strategy for Secret {
    fn prepare_for_create(&self, c: &Context<'_>, object: &mut Value) {
        standard::prepare_for_create(c, object);
        merge_string_data(object);
    }

    fn prepare_for_update(&self, c: &Context<'_>, object: &mut Value, old: &Value) {
        standard::prepare_for_update(c, object, old);
        merge_string_data(object);
        // Upstream: an update may leave the type out.
        if text(&object["type"]).is_empty() {
            tree::keep(object, old, "type");
        }
    }

    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let data = root.at("data");
        keys(&data, e);
        if entries(data.value).map(|(_, v)| decoded_len(v)).sum::<usize>() > DATA_BYTES_MAX {
            data.too_long(DATA_BYTES_MAX, e);
        }
        let missing = |key: &str| !data.key(key).is_set();
        match root.at("type").text() {
            "kubernetes.io/service-account-token" => {
                let metadata = root.at("metadata");
                let annotations = metadata.at("annotations");
                let name = annotations.key("kubernetes.io/service-account.name");
                name.not_empty(e);
            }
            "kubernetes.io/dockercfg" => is_json(&data.key(".dockercfg"), e),
            "kubernetes.io/dockerconfigjson" => is_json(&data.key(".dockerconfigjson"), e),
            "kubernetes.io/basic-auth" if missing("username") && missing("password") => {
                data.key("username").required("", e);
                data.key("password").required("", e);
            }
            "kubernetes.io/ssh-auth" if data.key("ssh-privatekey").text().is_empty() => {
                data.key("ssh-privatekey").required("", e);
            }
            "kubernetes.io/tls" => {
                for key in ["tls.crt", "tls.key"].iter().filter(|key| missing(key)) {
                    data.key(key).required("", e);
                }
            }
            _ => {}
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        root.at("type").immutable_text(&old["type"], errors);
        immutable_when_set(root, old, &["data"], errors);
        self.validate(c, root, errors);
    }

    fn warnings(&self, _c: &Context<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        if object["type"] != "kubernetes.io/tls" {
            return Vec::new();
        }
        let pem = |key: &str| STANDARD.decode(text(&object["data"][key])).unwrap_or_default();
        let wrong = keelson_pki::KeyPair::from_pem(&pem("tls.crt"), &pem("tls.key"));
        Vec::from_iter(wrong.err())
    }

    fn selectable_fields(&self) -> &'static [&'static str] {
        &["type"]
    }
}

fn is_json(content: &Field, errors: &mut Errors) {
    if !content.is_set() {
        return content.required("", errors);
    }
    let Ok(bytes) = STANDARD.decode(content.text()) else {
        return;
    };
    if let Err(why) = serde_json::from_slice::<BTreeMap<String, IgnoredAny>>(&bytes) {
        let shown = "<secret contents redacted>".into();
        let why = match why.classify() {
            serde_json::error::Category::Data => why.to_string(),
            _ => go_json::explain(&bytes, &why),
        };
        content.invalid_as(&shown, &why, errors);
    }
}
