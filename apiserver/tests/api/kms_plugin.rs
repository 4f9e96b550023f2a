//! A KMS v2 plugin on a socket in the test's folder. Its cipher reverses the bytes.
use keelson_proto_kms::key_management_service_server::{KeyManagementService, KeyManagementServiceServer};
use keelson_proto_kms::{Empty, Health, Plain, Unwrap, Wrapped};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use tonic::{Request, Response, Result};

const ANNOTATION: &str = "key.example.com";

pub struct Plugin {
    pub health: Mutex<Health>,
    /// Its entry among the providers of a configuration.
    pub provider: Value,
}

impl Plugin {
    pub fn start(dir: &Path) -> Arc<Self> {
        let socket = dir.join("kms.sock");
        let endpoint = format!("unix://{}", socket.display());
        let plugin = Arc::new(Plugin {
            health: Mutex::new(Health {
                version: "v2".into(),
                healthz: "ok".into(),
                key_id: "first-key".into(),
            }),
            provider: json!({"kms": {"apiVersion": "v2", "name": "k", "endpoint": endpoint, "timeout": "20s"}}),
        });
        let incoming = tokio_stream::wrappers::UnixListenerStream::new(tokio::net::UnixListener::bind(socket).unwrap());
        let service = KeyManagementServiceServer::from_arc(plugin.clone());
        tokio::spawn(
            tonic::transport::Server::builder()
                .add_service(service)
                .serve_with_incoming(incoming),
        );
        plugin
    }
}

#[tonic::async_trait]
impl KeyManagementService for Plugin {
    async fn status(&self, _: Request<Empty>) -> Result<Response<Health>> {
        Ok(Response::new(self.health.lock().clone()))
    }

    async fn encrypt(&self, request: Request<Plain>) -> Result<Response<Wrapped>> {
        let key_id = self.health.lock().key_id.clone();
        Ok(Response::new(Wrapped {
            ciphertext: request.into_inner().plaintext.into_iter().rev().collect(),
            annotations: [(ANNOTATION.into(), key_id.clone().into())].into(),
            key_id,
        }))
    }

    async fn decrypt(&self, request: Request<Unwrap>) -> Result<Response<Plain>> {
        let request = request.into_inner();
        assert_eq!(request.annotations[ANNOTATION], request.key_id.as_bytes());
        Ok(Response::new(Plain {
            plaintext: request.ciphertext.into_iter().rev().collect(),
            uid: String::new(),
        }))
    }
}
