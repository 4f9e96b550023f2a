//! Bootstrap tokens. The signer lets a joining node verify `kube-public/cluster-info` with nothing but its token; the
//! cleaner deletes tokens that have expired.
use super::data;
use crate::common::keyed::{Reconcile, done, enqueue, enqueue_own, serve};
use crate::common::{Context, Error, Outcome};
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Api, Informer, ListParams, ObjectExt, Store, WorkQueue};
use std::sync::Arc;
use std::time::Duration;

const TYPE: &str = "bootstrap.kubernetes.io/token";
const CLUSTER_INFO: &str = "kube-public/cluster-info";
const SIGNATURE_PREFIX: &str = "jws-kubeconfig-";
const ID_LEN: usize = 6;

/// How long the token is still valid; `None` is for ever. A time that does not parse has passed.
fn time_left(token: &Secret, now: Timestamp) -> Option<Duration> {
    let expiration = Some(data(token, "expiration")).filter(|text| !text.is_empty())?;
    let end = keelson_machinery::time::parse_deadline(&String::from_utf8_lossy(expiration)).unwrap_or(now);
    Some(now.duration_until(end).try_into().unwrap_or_default())
}

/// The id and secret of a token that may sign.
fn signing_key(token: &Secret, now: Timestamp) -> Option<(&str, &[u8])> {
    let (id, secret) = (
        token.name().strip_prefix("bootstrap-token-")?,
        data(token, "token-secret"),
    );
    let usable = id.len() == ID_LEN
        && id.bytes().all(|b| b.is_ascii_alphanumeric())
        && data(token, "token-id") == id.as_bytes()
        && !secret.is_empty()
        && data(token, "usage-bootstrap-signing") == b"true"
        && time_left(token, now) != Some(Duration::ZERO);
    usable.then_some((id, secret))
}

/// `map` with exactly the signatures of `tokens`.
fn signed(map: &ConfigMap, tokens: &[Arc<Secret>], now: Timestamp) -> Result<ConfigMap, String> {
    let mut map = map.clone();
    if let Some(data) = &mut map.data
        && let Some(kubeconfig) = data.get("kubeconfig").cloned()
    {
        data.retain(|key, _| !key.starts_with(SIGNATURE_PREFIX));
        for (id, secret) in tokens.iter().filter_map(|token| signing_key(token, now)) {
            data.insert(
                format!("{SIGNATURE_PREFIX}{id}"),
                keelson_jwt::detached(secret, id, kubeconfig.as_bytes())?,
            );
        }
    }
    Ok(map)
}

/// Runs the signer until it is dropped.
pub async fn run_signer(ctx: Context) {
    let api = Api::<ConfigMap>::namespaced(ctx.client.clone(), "kube-public");
    let maps =
        Informer::new(api.clone(), ListParams::fields("metadata.name=cluster-info")).run(ctx.factory.stop.clone());
    let tokens = super::secrets(&ctx, Api::namespaced(ctx.client.clone(), "kube-system"), TYPE).await;
    let queue = WorkQueue::new("bootstrap_signer_queue");
    enqueue_own(&maps, &queue);
    enqueue(&tokens, &queue, |_| [CLUSTER_INFO.to_owned()]);
    let (maps, tokens) = (maps.store(), tokens.store());
    serve(&ctx, &queue, Signer { api, maps, tokens }).await;
}

struct Signer {
    api: Api<ConfigMap>,
    maps: Store<ConfigMap>,
    tokens: Store<Secret>,
}

impl Reconcile for Signer {
    async fn reconcile(&self, key: &str) -> Outcome {
        let Some(map) = self.maps.get(key) else {
            return Ok(None);
        };
        let (tokens, now) = (self.tokens.list(), Timestamp::now());
        let signed = signed(&map, &tokens, now).map_err(Error::Other)?;
        if signed != *map {
            done(self.api.replace(map.name(), &signed).await)?;
        }
        Ok(tokens
            .iter()
            .filter_map(|t| time_left(t, now))
            .filter(|left| !left.is_zero())
            .min())
    }
}

/// Runs the cleaner until it is dropped.
pub async fn run_cleaner(ctx: Context) {
    let api = Api::namespaced(ctx.client.clone(), "kube-system");
    let tokens = super::secrets(&ctx, api.clone(), TYPE).await;
    let queue = WorkQueue::new("token_cleaner");
    enqueue_own(&tokens, &queue);
    let tokens = tokens.store();
    serve(&ctx, &queue, Cleaner { api, tokens }).await;
}

struct Cleaner {
    api: Api<Secret>,
    tokens: Store<Secret>,
}

impl Reconcile for Cleaner {
    async fn reconcile(&self, key: &str) -> Outcome {
        let Some(token) = self.tokens.get(key).filter(|token| !token.is_deleting()) else {
            return Ok(None);
        };
        match time_left(&token, Timestamp::now()) {
            Some(Duration::ZERO) => done(self.api.delete(token.name(), &token.if_unchanged()).await),
            left => Ok(left),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::untyped::patched;
    use k8s_openapi::ByteString;
    use serde_json::json;

    /// Computed with Python's `hmac`.
    const SIGNATURE: &str = "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..bTeHbksnlLJBm7Vi0Ei2oppeiyS8yaqjp8xiz72--Bs";

    #[test]
    fn only_valid_signing_tokens_sign() {
        let bytes = |text: &str| ByteString(text.into());
        let token = json!({"metadata": {"name": "bootstrap-token-abcdef"}, "data": {"token-id": bytes("abcdef"),
            "token-secret": bytes("0123456789abcdef"), "usage-bootstrap-signing": bytes("true")}});
        let map = patched(
            json!({"data": {"kubeconfig": "config", "jws-kubeconfig-abcdef": "old"}}),
            &json!({}),
        );
        for (key, value, signs) in [
            ("expiration", "", true),
            ("expiration", "2026-01-01T00:00:01Z", true),
            ("expiration", "2025-12-31T00:00:00Z", false),
            ("expiration", "soon", false),
            ("token-id", "ghijkl", false),
            ("token-secret", "", false),
            ("usage-bootstrap-signing", "false", false),
        ] {
            let token = Arc::new(patched(token.clone(), &json!({"data": {key: bytes(value)}})));
            let signed = signed(&map, &[token], "2026-01-01T00:00:00Z".parse().unwrap()).unwrap();
            let signature = signed.data.unwrap().remove("jws-kubeconfig-abcdef");
            assert_eq!(signature.as_deref(), signs.then_some(SIGNATURE), "{key}={value}");
        }
    }
}
