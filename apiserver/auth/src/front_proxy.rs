//! Requests that a proxy passes on for users whom it has authenticated itself
//! (upstream: apiserver/pkg/authentication/request/headerrequest).
//!
//! The proxy shows a certificate of an authority of its own, and names the user in headers. What it names is believed
//! for that reason alone: the TLS layer has to say so.
use http::{HeaderMap, HeaderName};
use keelson_api_common::UserInfo;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Whose word is taken, and where it stands.
#[derive(Clone, Debug, Default)]
pub struct FrontProxy {
    /// Signs the proxies' certificates.
    pub ca: PathBuf,
    /// Common names of those certificates; empty: any.
    pub allowed_names: Vec<String>,
    /// Headers, of which the first that is there counts.
    pub username_headers: Vec<String>,
    pub uid_headers: Vec<String>,
    /// All values of all of them.
    pub group_headers: Vec<String>,
    /// What comes after the prefix is the key.
    pub extra_prefixes: Vec<String>,
}

impl FrontProxy {
    pub fn trusts(&self, common_name: &str) -> bool {
        self.allowed_names.is_empty() || self.allowed_names.iter().any(|n| n == common_name)
    }

    /// The user that the proxy names, if it names one. Its headers are taken out: they are for nobody else.
    pub fn take_user(&self, headers: &mut HeaderMap) -> Option<UserInfo> {
        let all = |headers: &HeaderMap, names: &[String]| -> Vec<String> {
            let values = names.iter().flat_map(|n| headers.get_all(n.as_str()));
            values
                .filter(|v| !v.is_empty())
                .map(|v| String::from_utf8_lossy(v.as_bytes()).into_owned())
                .collect()
        };
        let first = |headers: &HeaderMap, names: &[String]| all(headers, names).into_iter().next().unwrap_or_default();
        let mut extra: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, value) in headers.iter() {
            let prefixes = self.extra_prefixes.iter();
            let key = prefixes
                .filter_map(|p| name.as_str().strip_prefix(&p.to_ascii_lowercase()))
                .next();
            if let (Some(key), Ok(value)) = (key, std::str::from_utf8(value.as_bytes())) {
                let key = keelson_api_common::unescape(key, false);
                extra.entry(key).or_default().push(value.to_owned());
            }
        }
        let user = UserInfo {
            name: first(headers, &self.username_headers),
            uid: first(headers, &self.uid_headers),
            groups: all(headers, &self.group_headers),
            extra,
            impersonating_node: None,
        };
        if user.name.is_empty() {
            return None;
        }
        let lists = [&self.username_headers, &self.uid_headers, &self.group_headers];
        for name in lists.into_iter().flatten() {
            headers.remove(name.as_str());
        }
        let of_extra = |name: &HeaderName| {
            let mut prefixes = self.extra_prefixes.iter();
            prefixes.any(|p| name.as_str().starts_with(&p.to_ascii_lowercase()))
        };
        let names: Vec<HeaderName> = headers.keys().filter(|n| of_extra(n)).cloned().collect();
        for name in names {
            headers.remove(name);
        }
        Some(user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_user_stands_in_the_headers() {
        let list = |s: &str| vec![s.to_owned()];
        let proxy = FrontProxy {
            allowed_names: list("front"),
            username_headers: list("X-Remote-User"),
            group_headers: list("X-Remote-Group"),
            extra_prefixes: list("X-Remote-Extra-"),
            ..FrontProxy::default()
        };
        assert!(proxy.trusts("front") && !proxy.trusts("other"));
        let mut h = HeaderMap::new();
        h.insert("x-remote-group", "nobody".parse().unwrap());
        assert_eq!(proxy.take_user(&mut h), None);
        h.insert("x-remote-user", "jane".parse().unwrap());
        h.append("x-remote-group", "dev".parse().unwrap());
        h.insert("x-remote-extra-example.com%2fkey", "v".parse().unwrap());
        h.insert("accept", "x".parse().unwrap());
        let user = proxy.take_user(&mut h).unwrap();
        assert_eq!((user.name.as_str(), user.groups.len()), ("jane", 2));
        assert_eq!(user.extra["example.com/key"], ["v"]);
        assert_eq!(h.len(), 1, "{h:?}");
    }
}
