//! What a request is about, from its method and path (upstream: apiserver/pkg/endpoints/request/requestinfo.go).

use crate::{Attributes, UserInfo};
use http::Method;
use keelson_machinery::labels::{FieldSelector, Selector};
use std::borrow::Cow;

/// Query parameters, decoded; the first value of a name counts, but for those that repeat.
#[derive(Clone, Debug, Default)]
pub struct Query(pub Vec<(String, String)>);

impl Query {
    pub fn parse(text: &str) -> Self {
        Query(
            text.split('&')
                .filter(|p| !p.is_empty())
                .map(|p| {
                    let (k, v) = p.split_once('=').unwrap_or((p, ""));
                    (unescape(k, true), unescape(v, true))
                })
                .collect(),
        )
    }
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(k, _)| k == name).map(|(_, v)| v.as_str())
    }
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or("")
    }
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(k, _)| k == name).map(|(_, v)| v.as_str())
    }
    /// Go's idea of a true boolean parameter: present and neither `false` nor `0`.
    pub fn flag(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|v| !matches!(v.to_ascii_lowercase().as_str(), "false" | "0"))
    }
}

/// Percent-decoding; `+` is a space in queries only.
pub fn unescape(text: &str, plus: bool) -> String {
    if !text.contains(['%', '+']) {
        return text.to_owned();
    }
    let b = text.as_bytes();
    let mut out = Vec::with_capacity(b.len());
    let mut i = 0;
    while let Some(&c) = b.get(i) {
        let code = b
            .get(i + 1..i + 3)
            .and_then(|h| std::str::from_utf8(h).ok())
            .and_then(|h| u8::from_str_radix(h, 16).ok());
        match (c, code) {
            (b'%', Some(v)) => {
                out.push(v);
                i += 3;
                continue;
            }
            (b'+', _) if plus => out.push(b' '),
            _ => out.push(c),
        }
        i += 1;
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// A parsed request line.
#[derive(Clone, Debug, Default)]
pub struct RequestInfo {
    pub path: String,
    pub query: Query,
    pub is_resource: bool,
    /// There is more in the path than a subresource. Nothing that is served here goes so deep, other servers may.
    pub is_deeper: bool,
    pub group: String,
    pub version: String,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    /// Of a list or watch, it may come from the field selector.
    pub name: String,
    pub has_name_in_path: bool,
    /// The resource stands after `namespaces/NAME` in the path.
    pub is_below_namespace: bool,
    /// The path has the old form `/api/v1/watch/…`.
    pub is_below_watch: bool,
    /// get, list, watch, create, update, patch, delete, deletecollection, or the method in lower case.
    pub verb: String,
    /// The tenant whose credentials the request has, whomever it impersonates. It is set once the request is authorized.
    pub authorized_tenant: std::sync::OnceLock<String>,
}

/// Subresources that swallow the rest of the path.
const WITH_PATH: [&str; 1] = ["proxy"];

impl RequestInfo {
    pub fn parse(method: &Method, uri: &http::Uri) -> Self {
        let path = uri.path().to_owned();
        let mut info = RequestInfo {
            query: Query::parse(uri.query().unwrap_or("")),
            verb: method.as_str().to_ascii_lowercase(),
            path,
            ..RequestInfo::default()
        };
        let path = info.path.clone();
        let mut parts: Vec<Cow<'_, str>> = path
            .split('/')
            .filter(|p| !p.is_empty())
            .map(|p| unescape(p, false).into())
            .collect();
        let prefix = match parts.first().map(AsRef::as_ref) {
            Some("api") if parts.len() >= 3 => 1,
            Some("apis") if parts.len() >= 4 => 2,
            _ => return info,
        };
        info.group = if prefix == 2 {
            parts[1].to_string()
        } else {
            String::new()
        };
        info.version = parts[prefix].to_string();
        parts.drain(..=prefix);
        info.is_resource = true;
        let mut watch = false;
        if parts.first().is_some_and(|p| p == "watch") && parts.len() > 1 {
            watch = true;
            parts.remove(0);
        }
        // `/namespaces/x` is the object itself; `/namespaces/x/pods` is in it.
        if parts.first().is_some_and(|p| p == "namespaces") && parts.len() >= 2 {
            info.namespace = parts[1].to_string();
            let own = parts.len() == 2 || (parts.len() == 3 && matches!(parts[2].as_ref(), "status" | "finalize"));
            if !own {
                parts.drain(..2);
                info.is_below_namespace = true;
            }
        }
        let mut rest = parts.into_iter().map(Cow::into_owned);
        info.resource = rest.next().unwrap_or_default();
        info.name = rest.next().unwrap_or_default();
        info.subresource = rest.next().unwrap_or_default();
        (info.has_name_in_path, info.is_below_watch) = (!info.name.is_empty(), watch);
        info.is_deeper = !WITH_PATH.contains(&info.subresource.as_str()) && rest.next().is_some();
        info.verb = match *method {
            Method::GET | Method::HEAD => {
                let watched = watch || (info.query.flag("watch") && info.subresource.is_empty());
                match (watched, info.name.is_empty()) {
                    (true, true) => "watch",
                    (true, false) if watch => "watch",
                    (_, true) => "list",
                    _ => "get",
                }
            }
            Method::POST => "create",
            Method::PUT => "update",
            Method::PATCH => "patch",
            Method::DELETE if info.name.is_empty() => "deletecollection",
            Method::DELETE => "delete",
            _ => "",
        }
        .to_owned();
        // A list or watch of one name is authorized as that object's.
        if matches!(info.verb.as_str(), "list" | "watch")
            && info.name.is_empty()
            && let Some(name) = info.query.get("fieldSelector").and_then(single_name)
        {
            info.name = name;
        }
        info
    }

    /// Whether the path's namespace is the object itself and not where it is.
    pub fn is_of_namespace(&self) -> bool {
        self.group.is_empty() && self.resource == "namespaces" && !self.is_below_namespace
    }

    /// Returns whether the request only reads.
    pub fn is_read(&self) -> bool {
        matches!(&*self.verb, "get" | "list" | "watch" | "head" | "options")
    }

    /// Returns whether the request is a watch or a stream, to which the server's timeout does not apply.
    pub fn is_long_running(&self) -> bool {
        // The subresources of aggregated APIs count too.
        let is_stream = matches!(&*self.subresource, "log" | "exec" | "attach" | "portforward" | "proxy");
        is_stream || self.verb == "watch"
    }

    pub fn attributes(&self, user: UserInfo) -> Attributes {
        Attributes {
            user,
            verb: self.verb.clone(),
            namespace: self.namespace.clone(),
            group: self.group.clone(),
            version: self.version.clone(),
            resource: self.resource.clone(),
            subresource: self.subresource.clone(),
            name: self.name.clone(),
            is_resource: self.is_resource,
            path: self.path.clone(),
            fields: self
                .selector("fieldSelector")
                .and_then(|s| FieldSelector::parse(s).ok())
                .unwrap_or_default(),
            labels: self
                .selector("labelSelector")
                .and_then(|s| Selector::parse(s).ok())
                .unwrap_or_default(),
        }
    }

    /// What a collection is limited to. A selector that does not parse limits nothing, and is refused later.
    fn selector(&self, parameter: &str) -> Option<&str> {
        let collection = matches!(self.verb.as_str(), "list" | "watch" | "deletecollection");
        self.query.get(parameter).filter(|_| collection)
    }
}

fn single_name(selector: &str) -> Option<String> {
    let parsed = FieldSelector::parse(selector).ok()?;
    parsed
        .terms
        .iter()
        .find(|(path, equal, v)| path == "metadata.name" && *equal && !v.is_empty())
        .map(|(_, _, v)| v.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_methods_become_verbs_and_resources() {
        let cases = [
            ("GET", "/api/v1/pods", "list pods ns= name= sub="),
            ("GET", "/api/v1/namespaces/a/pods/b", "get pods ns=a name=b sub="),
            ("GET", "/api/v1/namespaces/a", "get namespaces ns=a name=a sub="),
            ("GET", "/api/v1/namespaces", "list namespaces ns= name= sub="),
            (
                "PUT",
                "/api/v1/namespaces/a/finalize",
                "update namespaces ns=a name=a sub=finalize",
            ),
            (
                "GET",
                "/apis/apps/v1/namespaces/a/deployments/b/scale",
                "get deployments ns=a name=b sub=scale",
            ),
            ("GET", "/api/v1/pods?watch=true", "watch pods ns= name= sub="),
            ("GET", "/api/v1/pods?watch=false", "list pods ns= name= sub="),
            ("GET", "/api/v1/watch/namespaces/a/pods", "watch pods ns=a name= sub="),
            (
                "GET",
                "/api/v1/namespaces/a/pods?watch=1&fieldSelector=metadata.name%3Db",
                "watch pods ns=a name=b sub=",
            ),
            (
                "DELETE",
                "/api/v1/namespaces/a/pods",
                "deletecollection pods ns=a name= sub=",
            ),
            (
                "POST",
                "/api/v1/namespaces/a/pods/b/binding",
                "create pods ns=a name=b sub=binding",
            ),
            ("GET", "/healthz", "get  ns= name= sub="),
            ("GET", "/apis/apps/v1", "get  ns= name= sub="),
        ];
        for (method, uri, expected) in cases {
            let i = RequestInfo::parse(&method.parse().unwrap(), &uri.parse().unwrap());
            let text = format!(
                "{} {} ns={} name={} sub={}",
                i.verb, i.resource, i.namespace, i.name, i.subresource
            );
            assert_eq!(text, expected, "{method} {uri}");
        }
        let i = RequestInfo::parse(
            &Method::GET,
            &"/api/v1/namespaces/a/services/http:b:80/proxy/x/%20y?z=1"
                .parse()
                .unwrap(),
        );
        assert_eq!((i.subresource.as_str(), i.is_resource), ("proxy", true));
    }
}
