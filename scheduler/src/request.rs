//! Writes to the API whose answers need no decoding.
use http::Method;
use keelson_client::{Client, Error, Result};
use serde_json::Value;
use std::time::Duration;

pub const JSON: &str = "application/json";
/// Longer than the API server works on a request, so that a write that is given up does not take effect later.
const TIMEOUT: Duration = Duration::from_secs(120);
const RETRIES_MAX: u32 = 8;

/// Sends one request. A PATCH is a strategic merge patch.
pub async fn send(client: &Client, method: Method, path: &str, body: &Value) -> Result<()> {
    let content_type = if method == Method::PATCH {
        "application/strategic-merge-patch+json"
    } else {
        JSON
    };
    let body = keelson_client::json::encode(path, body)?;
    match tokio::time::timeout(TIMEOUT, client.exchange(method, path, content_type, JSON, Some(body))).await {
        Ok(answer) => answer.map(drop),
        Err(_) => Err(Error::Transport(format!("no answer for {path}"))),
    }
}

/// Whether the same request may succeed later.
pub fn is_transient(error: &Error) -> bool {
    error.is_transport() || matches!(error.code(), 429 | 500..)
}

/// Sends an idempotent request, and repeats it after transient errors for about half a minute.
pub async fn send_patiently(client: &Client, method: Method, path: &str, body: &Value) -> Result<()> {
    for failures in 0..RETRIES_MAX {
        match send(client, method.clone(), path, body).await {
            Err(error) if is_transient(&error) => tokio::time::sleep(pause(failures)).await,
            result => return result,
        }
    }
    send(client, method, path, body).await
}

/// The pause before a retry. It doubles from 0.1 s to 13 s, with jitter.
pub fn pause(failures: u32) -> Duration {
    Duration::from_millis(rand::random_range(100..150) << failures.min(7))
}

/// The present time as the API writes it in conditions.
pub fn now() -> String {
    keelson_machinery::time::format(jiff::Timestamp::now())
}
