//! The record of who has written an input of `helm`: a HelmChart, a HelmChartConfig, or a Secret with values.
//!
//! The record is an annotation, which [admission](super::admission) maintains. Its MAC covers the writers and the
//! object's content, so a record counts for nothing if it came from a backup of another cluster, or through an API
//! server that does not maintain it.

use super::SECRETS;
use crate::state::pki::Pki;
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, text};
use keelson_stdx::failure::Result;
use ring::hmac;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const ANNOTATION: &str = "keelson.io/written-by";
/// The value of the annotation with which a user accepts an object's whole content as their own.
pub const TAKE_OVER: &str = "me";
/// The user as which the controller writes. Admission leaves the records in its requests as they are.
pub const CONTROLLER: &str = "system:keelson-helm";
/// The size of a record, in bytes. An object whose writers need more gets none.
const RECORD_BYTES_MAX: usize = 32 << 10;

/// A user, as the API server authenticated them at the time of their write.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Writer {
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub uid: String,
    pub groups: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub extra: BTreeMap<String, Vec<String>>,
}

impl Writer {
    /// Returns whether both are one user. The other fields differ between the user's tokens.
    pub fn is(&self, other: &Writer) -> bool {
        self.name == other.name && self.groups == other.groups
    }
}

/// Adds those of `further` that `writers` lacks.
pub fn add(writers: &mut Vec<Writer>, further: impl IntoIterator<Item = Writer>) {
    for writer in further {
        if !writers.iter().any(|known| known.is(&writer)) {
            writers.push(writer);
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Record {
    writers: Vec<Writer>,
    mac: String,
}

/// Returns the part of an object that reaches `helm`.
pub fn content(plural: &str, object: &Value) -> Value {
    if plural != SECRETS {
        return object["spec"].clone();
    }
    // Admission sees `stringData` before it is merged into `data`.
    let encoded = entries(&object["data"]).map(|(key, value)| (key.clone(), json!(text(value))));
    let plain =
        entries(&object["stringData"]).map(|(key, value)| (key.clone(), json!(BASE64_STANDARD.encode(text(value)))));
    Value::Object(encoded.chain(plain).collect())
}

/// The key of the records. It is derived from the CA's, so all control-plane nodes have it, and a new CA revokes it.
pub struct RecordKey(hmac::Key);

impl RecordKey {
    /// Fails on a machine that lacks the CA's key.
    pub fn load(keys: &Pki) -> Result<RecordKey> {
        let secret = format!("{ANNOTATION}\n{}", keys.pair("ca").read()?.key.to_pem());
        Ok(RecordKey(hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes())))
    }

    /// Returns a digest from which nobody without the key can guess the value.
    pub fn digest(&self, value: Value) -> String {
        hex::encode(hmac::sign(&self.0, &canonical(json!(["digest", value]))))
    }

    /// Returns the annotation's value for these writers of an object, unless it would be too large.
    pub fn record(&self, plural: &str, namespace: &str, object: &Value, writers: Vec<Writer>) -> Option<String> {
        let mac = hex::encode(hmac::sign(&self.0, &message(plural, namespace, object, &writers)));
        let record = serde_json::to_string(&Record { writers, mac }).ok()?;
        (record.len() <= RECORD_BYTES_MAX).then_some(record)
    }

    /// Returns the writers of a stored object, if it has a valid record.
    pub fn writers(&self, plural: &str, object: &Value) -> Option<Vec<Writer>> {
        let record: Record = serde_json::from_str(meta::annotation(object, ANNOTATION)?).ok()?;
        let message = message(plural, meta::namespace(object), object, &record.writers);
        hmac::verify(&self.0, &message, &hex::decode(record.mac).ok()?).ok()?;
        Some(record.writers)
    }
}

/// The name is left out, because admission runs before a name is generated.
fn message(plural: &str, namespace: &str, object: &Value, writers: &[Writer]) -> Vec<u8> {
    canonical(json!([plural, namespace, content(plural, object), writers]))
}

fn canonical(mut value: Value) -> Vec<u8> {
    value.sort_all_objects();
    value.to_string().into_bytes()
}
