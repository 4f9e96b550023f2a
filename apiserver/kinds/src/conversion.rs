//! Conversion of objects between the versions of their kind, where that may need a webhook.
//!
//! Decoding and encoding cannot wait. So whoever reads the store first passes the bytes through [`to_served`], and
//! whoever writes passes the object through [`to_stored`]. Both return at once for a kind without a webhook. The watch
//! cache of a version holds converted objects: each change costs one call, however many lists and watches there are.
use crate::Kind;
use crate::custom::Custom;
use bytes::Bytes;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_machinery::{codec, convert, meta, strict};
use serde_json::Value;

/// A CustomResourceDefinition's conversion webhook.
#[async_trait::async_trait]
pub trait Converter: Send + Sync {
    /// Converts all objects in one call.
    async fn convert(&self, objects: &mut [Value], api_version: &str) -> Result<(), String>;
}

/// A call of the webhook is sent once it holds this much. Webhooks limit the size of requests.
const BATCH_BYTES: usize = 1 << 20;

/// The custom kind, if a webhook converts it.
pub fn by_webhook(kind: &Kind) -> Option<&Custom> {
    kind.custom().filter(|custom| custom.converter().is_some())
}

/// Upstream gives these errors no reason.
fn failed(message: String) -> ApiError {
    ApiError::new(500, "", message)
}

fn version_of(object: &Value) -> &str {
    text(&object["apiVersion"]).rsplit('/').next().unwrap_or_default()
}

/// Converts an object between two served versions of one resource.
pub async fn between(from: &Kind, to: &Kind, object: &mut Value) -> Result<(), ApiError> {
    match from.custom() {
        Some(custom) => to_version(custom, object, &to.version).await,
        None => {
            convert::convert(
                &from.kind,
                (&from.group, &from.version),
                (&to.group, &to.version),
                object,
            );
            Ok(())
        }
    }
}

/// Converts a custom object by its kind's webhook, if there is one. It neither prunes nor defaults.
pub async fn call_webhook(custom: &Custom, object: &mut Value, version: &str) -> Result<(), ApiError> {
    let Some(converter) = custom.converter() else {
        return Ok(());
    };
    let api_version = format!("{}/{version}", custom.definition.group);
    converter
        .convert(std::slice::from_mut(object), &api_version)
        .await
        .map_err(failed)
}

/// Converts a custom object from the version that it names, then prunes and defaults it.
pub async fn to_version(custom: &Custom, object: &mut Value, version: &str) -> Result<(), ApiError> {
    if version_of(object) == version {
        return Ok(());
    }
    let api_version = format!("{}/{version}", custom.definition.group);
    call_webhook(custom, object, version).await?;
    // Pruning treats the object as a stored one, which always has a generation.
    let is_new = meta::generation(object) == 0;
    custom.convert(object, &api_version, version).map_err(failed)?;
    if is_new {
        meta::unset(object, "generation");
    }
    Ok(())
}

/// Converts an object to the storage version, if that needs a webhook.
pub async fn to_stored(kind: &Kind, object: &mut Value) -> Result<(), ApiError> {
    match by_webhook(kind) {
        Some(custom) => to_version(custom, object, &kind.storage_version.1).await,
        None => Ok(()),
    }
}

/// Rewrites stored values to the version of `kind`, if that needs a webhook.
pub async fn to_served(kind: &Kind, values: &mut [&mut Bytes]) -> Result<(), ApiError> {
    let Some((custom, converter)) = kind.custom().and_then(|c| Some((c, c.converter()?))) else {
        return Ok(());
    };
    let api_version = kind.api_version();
    let served_start = format!("{{\"apiVersion\":\"{api_version}\"");
    let mut rest = values.iter_mut();
    loop {
        let (mut slots, mut objects, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(value) = rest.next()
        {
            if !value.starts_with(served_start.as_bytes())
                && let Some(object) = of_other_version(custom, value)
            {
                bytes += value.len();
                slots.push(value);
                objects.push(object);
            }
        }
        if objects.is_empty() {
            return Ok(());
        }
        converter.convert(&mut objects, &api_version).await.map_err(failed)?;
        for (slot, object) in slots.into_iter().zip(objects) {
            let mut json = Vec::new();
            codec::custom_to_json(&object, &mut json);
            **slot = json.into();
        }
    }
}

/// A stored object with the defaults of its own version. `None` if it needs no conversion, or is damaged: the decoder
/// reports that.
fn of_other_version(custom: &Custom, value: &[u8]) -> Option<Value> {
    let (mut object, _) = strict::parse_custom_json(value).ok()?;
    let version = version_of(&object).to_owned();
    (version != custom.definition.version && custom.read_as(&version, &mut object).is_ok()).then_some(object)
}
