//! Requests by path, with plain JSON, for commands and other short tasks. Each request has a timeout.
//!
//! [`send`] returns the client's [`Error`], for a caller that branches on the status. The other functions return a
//! [`Failure`](keelson_stdx::failure::Failure) that names the request, for a person to read.

use crate::wait::await_condition;
use crate::{Client, Error, ListParams};
use http::Method;
use keelson_stdx::failure::{Context, Result};
use serde_json::Value;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long [`wait_for_field`] waits.
const FIELD_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends one request and returns the response's body. A PATCH is a JSON merge patch.
pub async fn send(client: &Client, method: Method, path: &str, body: Option<&Value>) -> Result<Value, Error> {
    let json = "application/json";
    let content_type = if method == Method::PATCH {
        "application/merge-patch+json"
    } else {
        json
    };
    let body = body.map(|body| body.to_string().into());
    let response = tokio::time::timeout(REQUEST_TIMEOUT, client.exchange(method, path, content_type, json, body)).await;
    let bytes = response.map_err(|_| Error::Config("the API server does not answer".into()))??;
    serde_json::from_slice(&bytes).map_err(|error| Error::Config(error.to_string()))
}

/// Sends one request, and returns `null` if the object does not exist.
async fn send_opt(client: &Client, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
    match send(client, method.clone(), path, body).await {
        Err(error) if error.is_not_found() => Ok(Value::Null),
        response => response.context(|| format!("{method} {path}")),
    }
}

/// Returns the object, or `null` if it does not exist.
pub async fn get(client: &Client, path: &str) -> Result<Value> {
    send_opt(client, Method::GET, path, None).await
}

/// Patches the object, if it exists.
pub async fn patch(client: &Client, path: &str, patch: &Value) -> Result<()> {
    send_opt(client, Method::PATCH, path, Some(patch)).await.map(drop)
}

/// Deletes the object, and returns whether it existed.
pub async fn delete(client: &Client, path: &str) -> Result<bool> {
    Ok(!send_opt(client, Method::DELETE, path, None).await?.is_null())
}

/// Escapes a text so that it can be one segment of a path.
pub fn escape(text: &str) -> impl std::fmt::Display {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC)
}

/// Waits until the object at `path` has a value at the JSON pointer `pointer`, and returns that value. Returns `None`
/// if it has none after a minute.
///
/// The client needs the right to get the object, and to list and watch it by its name.
pub async fn wait_for_field(client: &Client, path: &str, pointer: &str) -> Result<Option<Value>> {
    // A watch retries every error. The reads before and after it report a refusal or a server that is down.
    let read = || async { get(client, path).await.map(|object| object.pointer(pointer).cloned()) };
    if let Some(value) = read().await? {
        return Ok(Some(value));
    }
    let (collection, name) = path.rsplit_once('/').unwrap_or_default();
    let by_name = ListParams::fields(format!("metadata.name={name}"));
    let field = await_condition(client, collection, by_name, |objects| {
        objects.first()?.pointer(pointer).cloned()
    });
    match tokio::time::timeout(FIELD_TIMEOUT, field).await {
        Ok(value) => Ok(Some(value)),
        Err(_) => read().await,
    }
}

/// Reads a collection, a page at a time.
pub struct Pages<'a> {
    client: &'a Client,
    path: &'a str,
    /// The continue token of the next page. It is `None` after the last page.
    next: Option<String>,
}

impl<'a> Pages<'a> {
    /// Starts at the first page of the collection at `path`, which must have no query.
    pub fn new(client: &'a Client, path: &'a str) -> Self {
        Pages {
            client,
            path,
            next: Some(String::new()),
        }
    }

    /// Returns the objects of the next page, or `None` after the last page.
    pub async fn next(&mut self) -> Result<Option<Vec<Value>>> {
        let Some(token) = self.next.take() else { return Ok(None) };
        let mut page = get(self.client, &format!("{}?limit=100&continue={token}", self.path)).await?;
        self.next = page["metadata"]["continue"]
            .as_str()
            .filter(|token| !token.is_empty())
            .map(str::to_owned);
        Ok(page["items"].as_array_mut().map(std::mem::take))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::Fake;
    use serde_json::json;

    const NODE: &str = "/api/v1/nodes/a";

    #[tokio::test(start_paused = true)]
    async fn a_field_is_awaited_by_a_watch_of_one_object() {
        let fake = Fake::new();
        let client = fake.client();
        let server = async {
            fake.next().await.status(404, "NotFound");
            let request = fake.next().await;
            assert_eq!(request.path, "/api/v1/nodes");
            assert_eq!(request.param("fieldSelector"), Some("metadata.name%3Da"));
            let watch = request.stream();
            watch.bookmark("1", true);
            watch.send("ADDED", json!({"metadata": {"name": "a"}, "spec": {"podCIDR": "x"}}));
            watch
        };
        let (field, _watch) = tokio::join!(wait_for_field(&client, NODE, "/spec/podCIDR"), server);
        assert_eq!(field.unwrap(), Some(json!("x")));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_read_is_reported_at_once() {
        let fake = Fake::new();
        let client = fake.client();
        let server = async { fake.next().await.status(403, "Forbidden") };
        let (field, ()) = tokio::join!(wait_for_field(&client, NODE, "/spec"), server);
        assert_eq!(field.unwrap_err().to_string(), "GET /api/v1/nodes/a: Forbidden");
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_tells_a_missing_field_from_a_lost_server() {
        for is_up in [true, false] {
            let fake = Fake::new();
            let client = fake.client();
            let server = async {
                fake.next().await.answer(200, json!({}));
                let _silent_watch = fake.next().await.stream();
                let last_read = fake.next().await;
                if is_up {
                    last_read.answer(200, json!({}));
                } else {
                    last_read.fail("connection refused");
                }
            };
            let (field, ()) = tokio::join!(wait_for_field(&client, NODE, "/spec"), server);
            assert_eq!(field.ok(), is_up.then_some(None));
        }
    }

    #[tokio::test]
    async fn pages_follow_the_continue_token() {
        let fake = Fake::new();
        let client = fake.client();
        let mut pages = Pages::new(&client, "/api/v1/nodes");
        for (sent, returned) in [("", "second"), ("second", "")] {
            let server = async {
                let request = fake.next().await;
                assert_eq!(request.param("continue"), Some(sent));
                request.answer(200, json!({"metadata": {"continue": returned}, "items": [sent]}));
            };
            let (page, ()) = tokio::join!(pages.next(), server);
            assert_eq!(page.unwrap(), Some(vec![json!(sent)]));
        }
        assert_eq!(pages.next().await.unwrap(), None);
    }
}
