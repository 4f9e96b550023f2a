//! The keys that both sides are started with.

use crate::client::Target;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::{ClientConfig, RootCertStore};
use serde_json::json;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Files of an authority, a server's certificate on loopback, and the key of ServiceAccounts' tokens.
pub struct Keys {
    dir: PathBuf,
    pub client: Arc<ClientConfig>,
}

fn named(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}

impl Keys {
    pub fn make(dir: &Path) -> io::Result<Keys> {
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let mut authority = CertificateParams::default();
        authority.distinguished_name = named("bench");
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        let certificate = authority.self_signed(&key).map_err(io::Error::other)?;
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der().clone()).map_err(io::Error::other)?;
        let key_pem = key.serialize_pem();
        let issuer = Issuer::new(authority, key);

        let server_key = KeyPair::generate().map_err(io::Error::other)?;
        let mut server = CertificateParams::new(vec!["localhost".to_owned()]).map_err(io::Error::other)?;
        server.distinguished_name = named("kube-apiserver");
        let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
        server.subject_alt_names.push(rcgen::SanType::IpAddress(loopback));
        let signed = server.signed_by(&server_key, &issuer).map_err(io::Error::other)?;
        let accounts = KeyPair::generate().map_err(io::Error::other)?;
        for (file, text) in [
            ("ca.crt", certificate.pem()),
            ("ca.key", key_pem),
            ("server.crt", signed.pem()),
            ("server.key", server_key.serialize_pem()),
            ("accounts.key", accounts.serialize_pem()),
            ("accounts.pub", accounts.public_key_pem()),
        ] {
            std::fs::write(dir.join(file), text)?;
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let mut client = client
            .map_err(io::Error::other)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        client.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Keys {
            dir: dir.to_owned(),
            client: Arc::new(client),
        })
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// A kubeconfig for a server that has these keys.
    pub fn kubeconfig(&self, server: &Target) -> String {
        let cluster =
            json!({"server": format!("https://{}", server.address), "certificate-authority": self.file("ca.crt")});
        let content = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "bench",
            "clusters": [{"name": "bench", "cluster": cluster}],
            "users": [{"name": "bench", "user": {"token": server.token}}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}],
        });
        content.to_string()
    }
}
