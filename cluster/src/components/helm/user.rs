//! Chooses the user as which `helm` acts, and sends requests as that user.

use crate::operations::helm::writers::{ANNOTATION, TAKE_OVER, Writer};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response};
use keelson_client::transport::BoxError;
use keelson_client::{Body, Client, Transport, untyped};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::json;
use std::sync::Arc;

/// A writer whose rights all other writers have too.
pub struct ActingUser {
    pub name: String,
    pub is_administrator: bool,
    pub transport: Arc<dyn Transport>,
}

impl ActingUser {
    /// Returns the only writer that is no cluster administrator, or else the last one. The rights that two restricted
    /// users share are those of no user, so it then fails.
    pub async fn choose(admin: &Client, server: &Arc<dyn Transport>, writers: &[Writer]) -> Result<ActingUser> {
        let mut restricted = Vec::new();
        for writer in writers {
            if !is_administrator(admin, writer).await? {
                restricted.push(writer);
            }
        }
        if let [first, second, ..] = restricted[..] {
            return Err(Failure::new(format!(
                "both {:?} and {:?} have written the HelmChart or its values, and helm can act as only one: check \
                 these objects, and take each over with the annotation {ANNOTATION}={TAKE_OVER}",
                first.name, second.name
            )));
        }
        // A request that names no user would keep the rights of `server`.
        let writer = restricted.first().copied().or(writers.last());
        let writer = writer
            .filter(|writer| !writer.name.is_empty())
            .ok_or_else(|| Failure::new("the HelmChart has no writer"))?;
        let transport = Impersonating {
            server: server.clone(),
            headers: impersonation_headers(writer).context(|| format!("act as {:?}", writer.name))?,
        };
        Ok(ActingUser {
            name: writer.name.clone(),
            is_administrator: restricted.is_empty(),
            transport: Arc::new(transport),
        })
    }

    /// Returns a client with this user's rights.
    pub fn client(&self) -> Client {
        Client::new(self.transport.clone(), "keelson-helm")
    }
}

async fn is_administrator(admin: &Client, writer: &Writer) -> Result<bool> {
    let review = json!({"spec": {
        "user": writer.name, "uid": writer.uid, "groups": writer.groups, "extra": writer.extra,
        "resourceAttributes": {"verb": "*", "group": "*", "resource": "*"},
    }});
    let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
    let response = untyped::send(admin, Method::POST, path, Some(&review)).await;
    Ok(response.context(|| format!("check the rights of {:?}", writer.name))?["status"]["allowed"] == true)
}

fn impersonation_headers(writer: &Writer) -> Result<HeaderMap, BoxError> {
    let mut headers = HeaderMap::new();
    let mut append = |name: &str, value: &str| -> Result<(), BoxError> {
        let name = HeaderName::try_from(format!("impersonate-{name}"))?;
        headers.try_append(name, HeaderValue::from_bytes(value.as_bytes())?)?;
        Ok(())
    };
    append("user", &writer.name)?;
    if !writer.uid.is_empty() {
        append("uid", &writer.uid)?;
    }
    for group in &writer.groups {
        append("group", group)?;
    }
    for (key, values) in &writer.extra {
        for value in values {
            append(&format!("extra-{}", untyped::escape(key)), value)?;
        }
    }
    Ok(headers)
}

struct Impersonating {
    server: Arc<dyn Transport>,
    headers: HeaderMap,
}

#[async_trait::async_trait]
impl Transport for Impersonating {
    /// Only the listed headers pass, so that a request cannot name a further group.
    async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let given = std::mem::replace(request.headers_mut(), self.headers.clone());
        for name in ["accept", "content-type", "user-agent"] {
            if let Some(value) = given.get(name) {
                request.headers_mut().insert(name, value.clone());
            }
        }
        self.server.send(request).await
    }
}
