//! Who is asking, for servers that take our word for it (upstream: client-go/transport, SetAuthProxyHeaders).

use crate::streaming::target::percent_encode;
use http::{HeaderMap, HeaderName, HeaderValue};
use keelson_api_common::UserInfo;

/// The headers that name the user; an error where a part of the name cannot stand in a header.
pub(super) fn headers(user: &UserInfo) -> Result<HeaderMap, http::Error> {
    let mut all = HeaderMap::new();
    let value = |text: &str| HeaderValue::from_bytes(text.as_bytes());
    all.insert("x-remote-user", value(&user.name)?);
    if !user.uid.is_empty() {
        all.insert("x-remote-uid", value(&user.uid)?);
    }
    for group in &user.groups {
        all.append("x-remote-group", value(group)?);
    }
    for (key, values) in &user.extra {
        let name = HeaderName::try_from(format!("x-remote-extra-{}", percent_encode(key, PLAIN)))?;
        for v in values {
            all.append(&name, value(v)?);
        }
    }
    Ok(all)
}

/// What stands in the name of a header as it is, beside letters and digits (RFC 9110, token), but for the percent sign.
const PLAIN: &[u8] = b"!#$&'*+-.^_`|~";

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_auth::front_proxy::FrontProxy;

    #[test]
    fn a_front_proxy_of_ours_reads_the_same_user() {
        let list = |all: &[&str]| all.iter().map(|s| (*s).to_owned()).collect::<Vec<_>>();
        let user = UserInfo {
            name: "jane@example.com".into(),
            uid: "u-1".into(),
            groups: list(&["dev", "system:authenticated"]),
            extra: [("example.com/a b%".to_owned(), list(&["1", "2"]))].into(),
            impersonating_node: None,
        };
        let mut headers = headers(&user).unwrap();
        assert_eq!(headers["x-remote-extra-example.com%2fa%20b%25"], "1");
        let proxy = FrontProxy {
            username_headers: list(&["X-Remote-User"]),
            uid_headers: list(&["X-Remote-Uid"]),
            group_headers: list(&["X-Remote-Group"]),
            extra_prefixes: list(&["X-Remote-Extra-"]),
            ..FrontProxy::default()
        };
        assert_eq!(proxy.take_user(&mut headers), Some(user));
        let broken = UserInfo {
            name: "a\nb".into(),
            ..UserInfo::default()
        };
        assert!(super::headers(&broken).is_err());
    }
}
