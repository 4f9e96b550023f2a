//! The client of a program that holds the keys of ServiceAccount tokens: `--service-account-signing-endpoint`.

use crate::key_fetches::KeyFetches;
use crate::keys::Error;
use arc_swap::ArcSwap;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use keelson_grpc::Dialer;
use keelson_jwt::{Jwt, jwk};
use keelson_pki::PublicKey;
use keelson_proto_token_signer::external_jwt_signer_client::ExternalJwtSignerClient;
use keelson_proto_token_signer::{Empty, SignRequest};
use serde::Deserialize;
use serde_json::Value;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const KEY_ID_BYTES_MAX: usize = 1024;

#[derive(Default)]
struct KeySet {
    published: Vec<jwk::Key>,
    /// These keys verify old tokens. They may not sign, and discovery does not list them.
    unpublished: Vec<jwk::Key>,
    refresh_interval: Duration,
}

/// The only header that a signer may give a token.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    alg: String,
    kid: String,
    typ: String,
}

/// A connection to the signer, and its current public keys.
pub struct ExternalSigner {
    client: ExternalJwtSignerClient<Channel>,
    keys: ArcSwap<KeySet>,
    fetches: KeyFetches,
    /// The longest lifetime of a token that it signs.
    pub lifetime_max: Duration,
}

impl ExternalSigner {
    /// Reads the signer's keys, and follows them from then on. A `socket` that starts with `@` is an abstract one.
    pub async fn connect(socket: &str) -> Result<Arc<Self>, Error> {
        let path = socket
            .strip_prefix('@')
            .map_or_else(|| socket.to_owned(), |name| format!("\0{name}"));
        let endpoint = Endpoint::from_static("http://localhost").timeout(CALL_TIMEOUT);
        let mut client = ExternalJwtSignerClient::new(Dialer::unix(path.into()).lazy(&endpoint));
        let seconds = client.metadata(Empty {}).await?.get_ref().max_token_expiration_seconds;
        if seconds < crate::tokens::LIFETIME_SECONDS_MIN {
            return Err(format!("the signer's tokens live for {seconds} seconds at most; 600 are needed").into());
        }
        let signer = Arc::new(ExternalSigner {
            client,
            keys: ArcSwap::default(),
            fetches: KeyFetches::default(),
            lifetime_max: Duration::from_secs(seconds.unsigned_abs()),
        });
        signer.fetch_keys().await?;
        tokio::spawn(Self::keep_fresh(
            Arc::downgrade(&signer),
            signer.keys.load().refresh_interval,
        ));
        Ok(signer)
    }

    async fn keep_fresh(signer: Weak<Self>, mut interval: Duration) {
        loop {
            tokio::time::sleep(interval).await;
            let Some(signer) = signer.upgrade() else { return };
            interval = if signer.refresh().await {
                signer.keys.load().refresh_interval
            } else {
                RETRY_INTERVAL
            };
        }
    }

    async fn fetch_keys(&self) -> Result<(), Error> {
        let response = self.client.clone().fetch_keys(Empty {}).await?.into_inner();
        if response.refresh_hint_seconds <= 0 || response.keys.is_empty() {
            return Err("the signer must return a key and a positive refresh hint".into());
        }
        let mut keys = KeySet {
            refresh_interval: Duration::from_secs(response.refresh_hint_seconds.unsigned_abs()),
            ..KeySet::default()
        };
        for key in response.keys {
            if !(1..=KEY_ID_BYTES_MAX).contains(&key.key_id.len()) {
                return Err(format!("the id of a key must have 1 to {KEY_ID_BYTES_MAX} bytes").into());
            }
            let public =
                PublicKey::from_der(&key.key).ok_or_else(|| format!("{:?} is not a public key", key.key_id))?;
            let list = if key.exclude_from_oidc_discovery {
                &mut keys.unpublished
            } else {
                &mut keys.published
            };
            list.push(jwk::Key { id: key.key_id, public });
        }
        self.keys.store(Arc::new(keys));
        Ok(())
    }

    /// Waits for a fetch that begins after this call, and returns whether it succeeded.
    async fn refresh(&self) -> bool {
        let fetch = async {
            Box::pin(self.fetch_keys()).await.map_err(|error| {
                tracing::warn!(%error, "fetch the keys of the token signer");
                error.to_string()
            })
        };
        self.fetches.join_or_run(fetch).await.is_ok()
    }

    pub(crate) fn published_keys(&self) -> Vec<jwk::Key> {
        self.keys.load().published.clone()
    }

    /// Returns whether one of the signer's keys has signed the token. It may be a key that was just added.
    pub(crate) async fn has_signed(&self, token: &Jwt<'_>) -> bool {
        let is_signed = || {
            let keys = self.keys.load();
            token.is_signed_by_any(&keys.published) || token.is_signed_by_any(&keys.unpublished)
        };
        if is_signed() {
            return true;
        }
        self.refresh().await;
        is_signed()
    }

    pub(crate) async fn sign(&self, claims: &Value) -> Result<String, Error> {
        let claims = BASE64_URL_SAFE_NO_PAD.encode(claims.to_string());
        let response = self
            .client
            .clone()
            .sign(SignRequest { claims: claims.clone() })
            .await?
            .into_inner();
        let header: Header = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(&response.header)?)?;
        if header.typ != "JWT" || !["RS256", "ES256", "ES384", "ES512"].contains(&header.alg.as_str()) {
            return Err("the signer must use the type JWT, and RS256, ES256, ES384 or ES512".into());
        }
        let token = format!("{}.{claims}.{}", response.header, response.signature);
        let parsed = Jwt::parse(&token).ok_or("the signer's response makes no token")?;
        if !self.has_signed(&parsed).await || self.keys.load().published.iter().all(|key| key.id != header.kid) {
            return Err("the signer did not use one of the keys that it publishes".into());
        }
        Ok(token)
    }
}
