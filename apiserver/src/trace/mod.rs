//! The spans of a request, under upstream's names.

pub mod causes;

use crate::flow_control::heavy;
use http::Request;
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_client::Body;
use keelson_trace::{Context, Kind, Span};

pub const SERVICE: &str = "apiserver";

/// The span of a whole request. Not every caller may choose to be sampled: for others, a new trace links to theirs.
pub fn request(request: &Request<Body>, info: &RequestInfo, user: &UserInfo, administrators: Option<&str>) -> Span {
    if !keelson_trace::is_enabled() {
        return Span::default();
    }
    let caller = Context::from_header(request.headers(), keelson_trace::HEADER);
    let is_trusted =
        |group: &String| matches!(&**group, "system:masters" | "system:monitoring") || Some(&**group) == administrators;
    let parent = caller.filter(|caller| {
        user.groups.iter().any(is_trusted) || (user.is_component() && keelson_trace::causes::has_trace(*caller))
    });
    let name = std::fmt::from_fn(|f| write!(f, "{} {}", request.method(), route(info)));
    // What the control plane does in a namespace counts for that namespace. A node or a user could name any namespace.
    let is_control_plane = user.is_component() && keelson_auth::node::name_of(user).is_none();
    let tenant = if is_control_plane && !info.namespace.is_empty() {
        &info.namespace
    } else {
        heavy::tenant(&user.name)
    };
    let mut span = Span::new(SERVICE, name, parent).kind(Kind::Server).charged_to(tenant);
    span.edit(|record| record.link = caller.filter(|_| parent.is_none()));
    span.with("http.request.method", request.method())
        .with("url.path", &info.path)
}

/// The path without the names in it.
fn route(info: &RequestInfo) -> String {
    if !info.is_resource {
        return info.path.clone();
    }
    let parts = [
        if info.group.is_empty() { "api" } else { "apis" },
        &info.group,
        &info.version,
        if info.is_below_namespace {
            "namespaces/{:namespace}"
        } else {
            ""
        },
        &info.resource,
        if info.has_name_in_path { "{:name}" } else { "" },
        &info.subresource,
    ];
    parts
        .into_iter()
        .filter(|part| !part.is_empty())
        .flat_map(|part| ["/", part])
        .collect()
}

/// The span of the handler of a verb.
pub fn handler(request: &Request<Body>, info: &RequestInfo) -> Span {
    if Context::current().is_none() || !info.is_resource {
        return Span::default();
    }
    let name = match &*info.verb {
        "create" => "Create",
        "get" => "Get",
        "list" | "watch" => "List",
        "update" => "Update",
        "patch" => "Patch",
        _ => "Delete",
    };
    let headers = ["accept", "audit-id", "user-agent"];
    let header = |name| {
        request
            .headers()
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    let span = headers
        .into_iter()
        .fold(Span::child(name), |span, name| span.with(name, header(name)));
    span.with("verb", request.method())
        .with("url", &info.path)
        .with("api-group", &info.group)
        .with("api-version", &info.version)
        .with("resource", &info.resource)
        .with("subresource", &info.subresource)
        .with("namespace", &info.namespace)
        .with("name", &info.name)
}
