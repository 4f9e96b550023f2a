//! Envelope encryption with a KMS v2 plugin. The plugin wraps one random seed per key ID, and each value derives its own
//! AES-GCM key from the seed. So a write never calls the plugin, and a read does so once per seed.
use super::cipher::{self, Keyed};
use bytes::Bytes;
use keelson_api_common::expiring::Cache;
use keelson_machinery::names;
use keelson_proto_kms::key_management_service_client::KeyManagementServiceClient;
use keelson_proto_kms::{Empty, Envelope, Message, Plain, SecretKind, Unwrap, Wrapped};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tonic::transport::Channel;

const PROBE_INTERVAL: Duration = Duration::from_secs(60);
const PROBE_INTERVAL_UNHEALTHY: Duration = Duration::from_secs(10);
/// Health checks are open to everybody, so they reach the plugin at most this often.
const HEALTH_LIFETIME: Duration = Duration::from_secs(1);
/// Writes stop when the plugin has not confirmed the seed's key for this long.
const SEED_LIFETIME: Duration = Duration::from_secs(180);
const UNWRAPPED_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Of seeds, of derived keys, and of the random input of a derivation.
const SECRET_BYTES: usize = 32;
const FIELD_BYTES_MAX: usize = 1 << 10;
const ANNOTATION_BYTES_MAX: usize = 32 << 10;

#[derive(Clone)]
struct Seed {
    secret: Bytes,
    wrapped: Wrapped,
    confirmed: Instant,
}

pub(super) struct Kms {
    client: KeyManagementServiceClient<Channel>,
    timeout: Duration,
    seed: Mutex<Option<Seed>>,
    health: Cache<Result<(), String>>,
    unwrapped: Cache<Result<Bytes, String>>,
}

impl Kms {
    /// Connects at the first call, and probes the plugin for as long as the provider exists.
    pub fn start(socket: &str, timeout: Duration) -> Arc<Self> {
        let socket = socket
            .strip_prefix("/@")
            .map_or(socket.to_owned(), |abstract_name| format!("\0{abstract_name}"));
        let kms = Arc::new(Kms {
            client: KeyManagementServiceClient::new(keelson_grpc::unix_channel(socket)),
            timeout,
            seed: Mutex::default(),
            health: Cache::default(),
            unwrapped: Cache::default(),
        });
        tokio::spawn(keep_probing(Arc::downgrade(&kms)));
        kms
    }

    async fn call<T>(&self, call: impl Future<Output = tonic::Result<tonic::Response<T>>>) -> Result<T, String> {
        match tokio::time::timeout(self.timeout, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(format!("KMS plugin: {:?}: {}", status.code(), status.message())),
            Err(_) => Err(format!("KMS plugin: no answer in {:?}", self.timeout)),
        }
    }

    /// Asks for the plugin's health, and makes a new seed if its key has changed.
    pub async fn check(&self) -> Result<(), String> {
        self.health
            .get_or(b"", async { (Box::pin(self.probe()).await, HEALTH_LIFETIME) })
            .await
    }

    async fn probe(&self) -> Result<(), String> {
        let mut client = self.client.clone();
        let status = self.call(client.status(Empty {})).await?;
        if status.healthz != "ok" {
            return Err(format!("got unexpected healthz status: {}", status.healthz));
        }
        if !matches!(status.version.as_str(), "v2" | "v2beta1") {
            return Err(format!("expected KMSv2 API version v2, got {}", status.version));
        }
        let confirmed = Instant::now();
        if let Some(seed) = self
            .seed
            .lock()
            .as_mut()
            .filter(|seed| seed.wrapped.key_id == status.key_id)
        {
            seed.confirmed = confirmed;
            return Ok(());
        }
        let secret = Bytes::copy_from_slice(&rand::random::<[u8; SECRET_BYTES]>());
        let wrapped = self
            .call(client.encrypt(Plain {
                plaintext: secret.to_vec(),
                uid: uuid::Uuid::new_v4().to_string(),
            }))
            .await?;
        validate(&wrapped)?;
        if wrapped.key_id != status.key_id {
            return Err("the KMS plugin encrypted with another key than its status names".into());
        }
        *self.seed.lock() = Some(Seed {
            secret,
            wrapped,
            confirmed,
        });
        Ok(())
    }

    pub async fn seal(&self, plain: &[u8], context: &[u8]) -> Result<Vec<u8>, String> {
        let usable = || {
            self.seed
                .lock()
                .clone()
                .filter(|seed| seed.confirmed.elapsed() < SEED_LIFETIME)
        };
        if usable().is_none() {
            self.check().await?;
        }
        let Seed { secret, wrapped, .. } = usable().ok_or("the KMS plugin has no usable key")?;
        let info: [u8; SECRET_BYTES] = rand::random();
        let sealed = derive(&secret, &info)?
            .seal(plain, context)
            .ok_or("the value is too long")?;
        let envelope = Envelope {
            data: [&info[..], &sealed].concat(),
            key_id: wrapped.key_id,
            wrapped_secret: wrapped.ciphertext,
            annotations: wrapped.annotations,
            secret_kind: SecretKind::Seed.into(),
        };
        Ok(envelope.encode_to_vec())
    }

    /// Returns the plaintext, and whether a write would now use another key.
    pub async fn open(&self, stored: &[u8], context: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let envelope = Envelope::decode(stored).map_err(|e| e.to_string())?;
        let kind = SecretKind::try_from(envelope.secret_kind).map_err(|e| e.to_string())?;
        let wrapped = Wrapped {
            ciphertext: envelope.wrapped_secret,
            key_id: envelope.key_id,
            annotations: envelope.annotations,
        };
        validate(&wrapped)?;
        let current = self.seed.lock().clone();
        let is_stale = kind != SecretKind::Seed
            || current
                .as_ref()
                .is_none_or(|seed| seed.wrapped.key_id != wrapped.key_id);
        let secret = match current.filter(|seed| seed.wrapped == wrapped) {
            Some(seed) => seed.secret,
            None => Box::pin(self.unwrap_secret(wrapped)).await?,
        };
        let plain = match kind {
            SecretKind::Key => cipher::aes_gcm(&secret)?.open(&envelope.data, context),
            SecretKind::Seed => {
                let (info, sealed) = envelope
                    .data
                    .split_at_checked(SECRET_BYTES)
                    .ok_or("the value is too short")?;
                derive(&secret, info)?.open(sealed, context)
            }
        };
        Ok((plain.ok_or("message authentication failed")?, is_stale))
    }

    async fn unwrap_secret(&self, wrapped: Wrapped) -> Result<Bytes, String> {
        let key = wrapped.encode_to_vec();
        let fetch = async {
            let Wrapped {
                ciphertext,
                key_id,
                annotations,
            } = wrapped;
            let request = Unwrap {
                ciphertext,
                uid: uuid::Uuid::new_v4().to_string(),
                key_id,
                annotations,
            };
            match self.call(self.client.clone().decrypt(request)).await {
                Ok(answer) => (Ok(answer.plaintext.into()), UNWRAPPED_LIFETIME),
                Err(error) => (Err(error), Duration::ZERO),
            }
        };
        self.unwrapped.get_or(&key, fetch).await
    }
}

async fn keep_probing(kms: Weak<Kms>) {
    while let Some(kms) = kms.upgrade() {
        let health = kms
            .check()
            .await
            .inspect_err(|error| tracing::warn!(error, "probe a KMS plugin"));
        drop(kms);
        tokio::time::sleep(health.map_or(PROBE_INTERVAL_UNHEALTHY, |()| PROBE_INTERVAL)).await;
    }
}

/// HKDF-SHA256 without the extraction step.
fn derive(seed: &[u8], info: &[u8]) -> Keyed {
    let mut key = [0; SECRET_BYTES];
    let hkdf = hkdf::Hkdf::<sha2::Sha256>::from_prk(seed).map_err(|e| e.to_string())?;
    hkdf.expand(info, &mut key).map_err(|e| e.to_string())?;
    cipher::aes_gcm(&key)
}

/// kube-apiserver refuses to read values that break these limits.
fn validate(wrapped: &Wrapped) -> Result<(), String> {
    for (what, length) in [
        ("key ID", wrapped.key_id.len()),
        ("encrypted seed", wrapped.ciphertext.len()),
    ] {
        if !(1..=FIELD_BYTES_MAX).contains(&length) {
            return Err(format!(
                "the {what} has {length} bytes, expected 1 to {FIELD_BYTES_MAX}"
            ));
        }
    }
    if wrapped
        .annotations
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum::<usize>()
        > ANNOTATION_BYTES_MAX
    {
        return Err(format!("the annotations have more than {ANNOTATION_BYTES_MAX} bytes"));
    }
    let mut keys = wrapped
        .annotations
        .keys()
        .map(|key| key.strip_suffix('.').unwrap_or(key));
    let invalid = keys.find(|key| !key.contains('.') || !names::dns_subdomain(key).is_empty());
    invalid.map_or(Ok(()), |key| {
        Err(format!("annotation {key:?} is not a fully qualified domain name"))
    })
}
