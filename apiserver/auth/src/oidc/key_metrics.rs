//! The metrics of fetches of an OpenID provider's keys.

use keelson_metrics::{Family, Gauge, Owner, Registry};
use sha2::{Digest, Sha256};
use std::sync::Arc;

fn hash(content: impl AsRef<[u8]>) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(content)))
}

/// The series of all providers. They name a provider only by the hash of its URL.
#[derive(Clone)]
pub(super) struct KeyMetrics {
    last_fetch: Arc<Family<Gauge>>,
    last_key_set: Arc<Family<Gauge>>,
}

impl KeyMetrics {
    pub fn new(registry: &Registry) -> Self {
        KeyMetrics {
            last_fetch: registry.gauges(
                "apiserver_authentication_jwt_authenticator_jwks_fetch_last_timestamp_seconds",
                "When a provider's keys were last fetched with this result.",
                &["jwt_issuer_hash", "result"],
            ),
            last_key_set: registry.gauges(
                "apiserver_authentication_jwt_authenticator_jwks_fetch_last_key_set_info",
                "Always 1; the labels give the hash of a provider's current keys.",
                &["jwt_issuer_hash", "hash"],
            ),
        }
    }

    pub fn record_fetch(&self, issuer: &str, has_succeeded: bool) {
        let result = if has_succeeded { "success" } else { "failure" };
        self.last_fetch
            .with_owner(Owner::CLUSTER, &[&hash(issuer), result])
            .set(jiff::Timestamp::now().as_second());
    }

    pub fn record_key_set(&self, issuer: &str, key_set: &[u8]) {
        let issuer = hash(issuer);
        self.last_key_set.retain(&|labels| *labels[0] != issuer);
        self.last_key_set
            .with_owner(Owner::CLUSTER, &[&issuer, &hash(key_set)])
            .set(1);
    }

    /// Drops the series of all other providers.
    pub fn retain<'a>(&self, issuers: impl Iterator<Item = &'a String>) {
        let hashes: Vec<String> = issuers.map(hash).collect();
        for family in [&self.last_fetch, &self.last_key_set] {
            family.retain(&|labels| hashes.iter().any(|issuer| *labels[0] == *issuer));
        }
    }
}
