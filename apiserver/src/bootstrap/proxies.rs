//! Whose word servers that authenticate by ours may take for who is asking: keys of the ConfigMap
//! `extension-apiserver-authentication` (upstream: pkg/controlplane/controller/clusterauthenticationtrust).

use super::keep::united;
use keelson_auth::front_proxy::FrontProxy;
use serde_json::{Map, Value};

const CA: &str = "requestheader-client-ca-file";

/// Adds what holds here to what other servers have written. `pem` has the authorities of the proxies.
pub(super) fn add(data: &mut Map<String, Value>, proxy: &FrontProxy, pem: &[u8]) {
    let told = |data: &Map<String, Value>, key: &str| data.get(key).and_then(Value::as_str).unwrap_or("").to_owned();
    let authorities = united(told(data, CA).as_bytes(), pem);
    if authorities.is_empty() {
        return;
    }
    data.insert(CA.into(), authorities.into());
    for (key, own) in [
        ("requestheader-username-headers", &proxy.username_headers),
        ("requestheader-uid-headers", &proxy.uid_headers),
        ("requestheader-group-headers", &proxy.group_headers),
        ("requestheader-extra-headers-prefix", &proxy.extra_prefixes),
        ("requestheader-allowed-names", &proxy.allowed_names),
    ] {
        let mut all: Vec<String> = serde_json::from_str(&told(data, key)).unwrap_or_default();
        for name in own {
            if !all.contains(name) {
                all.push(name.clone());
            }
        }
        // Servers from before 1.32 do not know of this one.
        if key != "requestheader-uid-headers" || !all.is_empty() {
            data.insert(key.into(), Value::from(all).to_string().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair};

    #[test]
    fn servers_add_to_what_is_there() {
        let ca = || {
            let params = CertificateParams::default();
            params.self_signed(&KeyPair::generate().unwrap()).unwrap().pem()
        };
        let proxy = |name: &str| FrontProxy {
            allowed_names: vec![name.into()],
            username_headers: vec!["X-Remote-User".into()],
            ..FrontProxy::default()
        };
        let mut data = Map::new();
        add(&mut data, &proxy("a"), b"none");
        assert_eq!(data.len(), 0);
        add(&mut data, &proxy("a"), ca().as_bytes());
        add(&mut data, &proxy("b"), ca().as_bytes());
        assert_eq!(data["requestheader-allowed-names"], r#"["a","b"]"#);
        assert_eq!(data["requestheader-username-headers"], r#"["X-Remote-User"]"#);
        assert_eq!(data["requestheader-group-headers"], "[]");
        assert_eq!(data[CA].as_str().unwrap().matches("BEGIN").count(), 2);
        assert_eq!(data.len(), 5);
    }
}
