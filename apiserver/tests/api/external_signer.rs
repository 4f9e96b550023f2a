//! ServiceAccount tokens that another program signs.

use super::harness::Cluster;
use super::identity_mocks::admin_of;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use keelson_jwt::jwk;
use keelson_pki::PrivateKey;
use keelson_proto_token_signer::external_jwt_signer_server::{ExternalJwtSigner, ExternalJwtSignerServer};
use keelson_proto_token_signer::{Empty, Key, KeysResponse, MetadataResponse, SignRequest, SignResponse};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use tonic::{Request, Response, Result};

/// A signer whose first key signs. Each key is in PEM, and comes with whether it is published.
struct Signer(Mutex<Vec<(String, bool)>>);

fn public_half(key: &str) -> jwk::Key {
    jwk::Key::new(PrivateKey::from_pem(key.as_bytes()).unwrap().public().clone())
}

#[tonic::async_trait]
impl ExternalJwtSigner for Signer {
    async fn sign(&self, request: Request<SignRequest>) -> Result<Response<SignResponse>> {
        let (key, _) = &self.0.lock()[0];
        let header = BASE64_URL_SAFE_NO_PAD
            .encode(json!({"alg": "ES256", "kid": public_half(key).id, "typ": "JWT"}).to_string());
        let message = format!("{header}.{}", request.get_ref().claims);
        let key = jsonwebtoken::EncodingKey::from_ec_pem(key.as_bytes()).unwrap();
        let signature = jsonwebtoken::crypto::sign(message.as_bytes(), &key, jsonwebtoken::Algorithm::ES256).unwrap();
        Ok(SignResponse { header, signature }.into())
    }

    async fn fetch_keys(&self, _: Request<Empty>) -> Result<Response<KeysResponse>> {
        let describe = |(key, is_published): &(String, bool)| Key {
            key_id: public_half(key).id,
            key: public_half(key).public.to_der(),
            exclude_from_oidc_discovery: !is_published,
        };
        Ok(KeysResponse {
            keys: self.0.lock().iter().map(describe).collect(),
            refresh_hint_seconds: i64::MAX,
        }
        .into())
    }

    async fn metadata(&self, _: Request<Empty>) -> Result<Response<MetadataResponse>> {
        Ok(MetadataResponse {
            max_token_expiration_seconds: 7200,
        }
        .into())
    }
}

fn new_key() -> String {
    PrivateKey::generate_pkcs8().unwrap()
}

#[tokio::test]
async fn tokens_follow_the_keys_and_the_limit_of_the_signer() {
    let cluster = Cluster::start().await;
    let socket = cluster.dir.path().join("signer.sock");
    let signer = Arc::new(Signer(Mutex::new(vec![(new_key(), true)])));
    let connections = tokio_stream::wrappers::UnixListenerStream::new(tokio::net::UnixListener::bind(&socket).unwrap());
    tokio::spawn(
        tonic::transport::Server::builder()
            .add_service(ExternalJwtSignerServer::from_arc(signer.clone()))
            .serve_with_incoming(connections),
    );
    let server = cluster
        .second_server_with(|options| options.access.token_signer_socket = Some(socket.display().to_string()))
        .await;
    let admin = admin_of(&server);
    admin
        .create(
            "/api/v1/namespaces/default/serviceaccounts",
            json!({"metadata": {"name": "app"}}),
        )
        .await;
    let request_token = || {
        admin.post(
            "/api/v1/namespaces/default/serviceaccounts/app/token",
            json!({"spec": {"expirationSeconds": 86_400}}),
        )
    };
    let is_accepted = async |request: &Value| {
        let review = json!({"spec": {"token": request["status"]["token"]}});
        admin
            .create("/apis/authentication.k8s.io/v1/tokenreviews", review)
            .await["status"]["authenticated"]
            == true
    };
    let first = request_token().await.ok();
    assert_eq!(first["spec"]["expirationSeconds"], 7200);

    signer.0.lock()[0].1 = false;
    signer.0.lock().insert(0, (new_key(), true));
    assert!(is_accepted(&request_token().await.ok()).await);
    assert!(is_accepted(&first).await);
    assert_eq!(
        admin.get("/openid/v1/jwks").await.ok()["keys"]
            .as_array()
            .unwrap()
            .len(),
        1
    );

    *signer.0.lock() = vec![(new_key(), false)];
    request_token()
        .await
        .assert_refused(500, "one of the keys that it publishes");
    assert!(!is_accepted(&first).await);
}
