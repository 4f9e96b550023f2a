//! Admission of exec, attach, port-forward and proxy requests, as the operation CONNECT.

use super::{Api, resources, respond};
use crate::registry::{Registry, WriteRequest};
use http::{Request, Response};
use keelson_api_common::{Query, RequestInfo, UserInfo, unescape};
use keelson_client::Body;
use keelson_kinds::Kind;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{entries, text};
use serde_json::{Value, json};
use std::sync::Arc;

/// Admits a streaming request, then serves it. Reading logs needs no admission.
pub async fn serve(
    api: &Api,
    kind: &Arc<Kind>,
    info: &RequestInfo,
    user: UserInfo,
    request: Request<Body>,
) -> Result<Response<Body>, ApiError> {
    if info.subresource == "log" {
        return api.streaming.serve(info, request).await;
    }
    let ask = WriteRequest {
        subresource: info.subresource.clone(),
        user,
        internal: false,
        ..Registry::internal(kind, &info.namespace, &info.name)
    };
    let encoding = resources::error_encoding(request.headers());
    let answer = match admit(api, &ask, info).await {
        Ok(admitted) => api.streaming.serve(&admitted, request).await,
        Err(e) => Err(e),
    };
    let mut response = answer.unwrap_or_else(|e| respond::error(&e, encoding));
    respond::warn(&mut response, &ask.warnings.take());
    Ok(response)
}

/// The request with the options that admission has left it.
async fn admit(api: &Api, ask: &WriteRequest, info: &RequestInfo) -> Result<RequestInfo, ApiError> {
    let sent = options(info);
    let (mut options, mut info) = (sent.clone(), info.clone());
    api.registry.admit_connect(ask, &mut options).await?;
    if text(&options["path"]) != text(&sent["path"]) {
        return Err(ApiError::internal(
            "admission cannot change the path of a proxy request",
        ));
    }
    if options != sent {
        info.query = query(&options);
    }
    Ok(info)
}

/// The PodExecOptions, or its like, that the URL stands for.
fn options(info: &RequestInfo) -> Value {
    let query = &info.query;
    match info.subresource.as_str() {
        "proxy" => {
            let (_, rest) = crate::streaming::proxy::split(&info.path, !info.namespace.is_empty());
            json!({"path": unescape(rest, false)})
        }
        "portforward" => {
            let ports = query.all("ports").flat_map(|list| list.split(','));
            json!({"ports": ports.filter_map(|port| port.trim().parse().ok()).collect::<Vec<u16>>()})
        }
        _ => json!({
            "stdin": query.flag("stdin"), "stdout": query.flag("stdout"), "stderr": query.flag("stderr"),
            "tty": query.flag("tty"), "container": query.text("container"),
            "command": query.all("command").collect::<Vec<_>>(),
        }),
    }
}

fn query(options: &Value) -> Query {
    let mut pairs = Vec::new();
    for (name, field) in entries(options) {
        for value in field.as_array().map_or(std::slice::from_ref(field), Vec::as_slice) {
            pairs.push((
                name.clone(),
                value.as_str().map_or_else(|| value.to_string(), str::to_owned),
            ));
        }
    }
    Query(pairs)
}
