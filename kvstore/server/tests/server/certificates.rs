//! TLS with certificates on both sides.

use keelson_kvstore::Server;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// A CA, and certificates that it signed: the server's, and a client's with a common name.
pub struct Certificates {
    ca: rcgen::Certificate,
    issuer: rcgen::Issuer<'static, rcgen::KeyPair>,
}

impl Certificates {
    pub fn new() -> Self {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut ca = rcgen::CertificateParams::new(Vec::<String>::new()).unwrap();
        ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let certificate = ca.clone().self_signed(&key).unwrap();
        Certificates {
            ca: certificate,
            issuer: rcgen::Issuer::new(ca, key),
        }
    }

    fn issue(&self, common_name: &str) -> (rcgen::Certificate, rcgen::KeyPair) {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        if !common_name.is_empty() {
            params.distinguished_name.push(rcgen::DnType::CommonName, common_name);
        }
        (params.signed_by(&key, &self.issuer).unwrap(), key)
    }

    pub fn server(&self) -> rustls::ServerConfig {
        use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
        let (certificate, key) = self.issue("server");
        let provider = std::sync::Arc::new(rustls::crypto::ring::default_provider());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.ca.der().clone()).unwrap();
        let verifier = rustls::server::WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier.build().unwrap())
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der())),
            )
            .unwrap()
    }

    /// The way to a server, for a client that shows a certificate with this common name, or none.
    pub fn endpoint(&self, server: &Server, common_name: Option<&str>) -> Endpoint {
        let mut tls = ClientTlsConfig::new()
            .ca_certificate(Certificate::from_pem(self.ca.pem()))
            .domain_name("localhost");
        if let Some((certificate, key)) = common_name.map(|name| self.issue(name)) {
            tls = tls.identity(Identity::from_pem(certificate.pem(), key.serialize_pem()));
        }
        let url = format!("https://{}", server.client_addr().unwrap());
        Endpoint::from_shared(url).unwrap().tls_config(tls).unwrap()
    }

    pub async fn connect(&self, server: &Server, common_name: &str) -> Channel {
        self.endpoint(server, Some(common_name)).connect().await.unwrap()
    }
}
