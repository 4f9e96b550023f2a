//! An OpenID provider: discovers its keys, follows their rotation, and verifies its tokens.
use super::claims::string_or_list;
use super::config::Issuer;
use super::key_metrics::KeyMetrics;
use super::token_endpoint::SecretMethod;
use crate::key_fetches::KeyFetches;
use arc_swap::ArcSwap;
use bytes::Bytes;
use keelson_client::config::{Auth, Config, Connection, Source};
use keelson_jwt::{Jwt, jwk};
use keelson_machinery::tree::{items, text};
use keelson_net::client::Egress;
use keelson_webhooks::client::{WebhookClient, successful};
use serde_json::Value;
use std::sync::{Arc, Weak};
use std::time::Duration;

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// A key that the provider has withdrawn is trusted for this long at most, if the provider answers.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
const NOT_BEFORE_LEEWAY_SECONDS: f64 = 60.0;

pub(super) struct Provider {
    pub issuer: Issuer,
    /// Its last discovery document, or `null`.
    pub discovery: ArcSwap<Value>,
    /// The method to try first for the console's client secret, once the provider has refused the other.
    pub secret_method: parking_lot::Mutex<Option<SecretMethod>>,
    egress: Egress,
    metrics: KeyMetrics,
    keys: ArcSwap<Vec<jwk::Key>>,
    fetches: KeyFetches,
}

/// The issuer that a token claims. Google leaves out the scheme.
pub(super) fn issuer_of<'a>(jwt: &'a Jwt<'_>) -> &'a str {
    match text(&jwt.claims["iss"]) {
        "accounts.google.com" => "https://accounts.google.com",
        issuer => issuer,
    }
}

impl Provider {
    /// Checks the CA, and calls nobody yet.
    pub fn new(issuer: Issuer, egress: Egress, metrics: KeyMetrics) -> Result<Self, String> {
        let provider = Provider {
            issuer,
            egress,
            metrics,
            discovery: ArcSwap::default(),
            secret_method: Default::default(),
            keys: ArcSwap::default(),
            fetches: KeyFetches::default(),
        };
        provider.client(&provider.issuer.url, Auth::None)?;
        Ok(provider)
    }

    /// Refreshes the keys for as long as the provider exists.
    pub async fn keep_fresh(provider: Weak<Self>) {
        while let Some(provider) = provider.upgrade() {
            if let Err(error) = provider.refresh().await {
                tracing::warn!(
                    issuer = provider.issuer.url,
                    error,
                    "fetch the keys of an OpenID provider"
                );
            }
            drop(provider);
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    pub fn client(&self, url: &str, auth: Auth) -> Result<WebhookClient, String> {
        if !url.starts_with("https://") {
            return Err(format!("URL {url:?} is not https"));
        }
        let pem = &self.issuer.certificate_authority;
        let ca = (!pem.is_empty()).then(|| Source::Bytes(pem.clone().into()));
        let mut connection = Connection::from(Config {
            ca,
            auth,
            ..Config::new(url)
        })
        .with_environment_proxies();
        connection.proxies.egress = self.egress.clone();
        WebhookClient::new(connection)
    }

    async fn get(&self, url: &str, auth: Auth) -> Result<Bytes, String> {
        let response = self.client(url, auth)?.send(http::Method::GET, Bytes::new()).await;
        response.and_then(successful).map_err(|e| format!("get {url}: {e}"))
    }

    async fn document(&self, url: &str) -> Result<Value, String> {
        serde_json::from_slice(&self.get(url, Auth::None).await?).map_err(|e| format!("parse {url}: {e}"))
    }

    async fn fetch_keys(&self) -> Result<(), String> {
        let Issuer { url, discovery_url, .. } = &self.issuer;
        let standard = format!("{}/.well-known/openid-configuration", url.trim_end_matches('/'));
        let discovery = self
            .document(if discovery_url.is_empty() {
                &standard
            } else {
                discovery_url
            })
            .await?;
        let found = text(&discovery["issuer"]);
        if found != url {
            return Err(format!(
                "issuer did not match the issuer returned by provider, expected {url:?} got {found:?}"
            ));
        }
        let keys_url = text(&discovery["jwks_uri"]);
        let body = self.get(keys_url, Auth::None).await?;
        let set: Value = serde_json::from_slice(&body).map_err(|error| format!("parse {keys_url}: {error}"))?;
        self.discovery.store(Arc::new(discovery));

        let keys = items(set.get("keys").ok_or("the key set has no field `keys`")?);
        self.keys
            .store(Arc::new(keys.iter().filter_map(jwk::Key::from_json).collect()));
        self.metrics.record_key_set(url, &body);
        Ok(())
    }

    /// Waits for a fetch that begins after this call. After a failure the previous keys stay.
    pub async fn refresh(&self) -> Result<(), String> {
        let fetch = async {
            let outcome = tokio::time::timeout(FETCH_TIMEOUT, Box::pin(self.fetch_keys())).await;
            let outcome = outcome.unwrap_or_else(|_| Err("the provider did not answer".into()));
            self.metrics.record_fetch(&self.issuer.url, outcome.is_ok());
            outcome
        };
        self.fetches.join_or_run(fetch).await
    }

    /// Checks algorithm, audience, times and signature of a token that names this issuer.
    pub async fn verify(&self, jwt: &Jwt<'_>, algorithms: &[String]) -> Result<(), String> {
        if !algorithms.iter().any(|allowed| allowed == jwt.algorithm()) {
            return Err(format!(
                "id token signed with unsupported algorithm, expected {algorithms:?}"
            ));
        }
        let (expected, named) = (
            &self.issuer.audiences,
            string_or_list(&jwt.claims["aud"]).unwrap_or_default(),
        );
        if !expected.iter().any(|audience| named.contains(&audience.as_str())) {
            return Err(format!("expected audience in {expected:?} got {named:?}"));
        }
        let now = jiff::Timestamp::now().as_duration().as_secs_f64();
        if jwt.claims["exp"].as_f64().is_none_or(|expiry| expiry < now) {
            return Err("token is expired".into());
        }
        let not_before = &jwt.claims["nbf"];
        if !not_before.is_null()
            && not_before
                .as_f64()
                .is_none_or(|start| start > now + NOT_BEFORE_LEEWAY_SECONDS)
        {
            return Err("current time is before the nbf (not before) time".into());
        }
        let is_signed = || jwt.is_signed_by_any(&self.keys.load());
        if is_signed() {
            return Ok(());
        }
        self.refresh().await?;
        is_signed()
            .then_some(())
            .ok_or_else(|| "failed to verify id token signature".into())
    }

    /// Fetches a claim that a verified token only refers to (OpenID Connect Core, 5.6.2).
    pub async fn distributed_claim(
        &self,
        claims: &Value,
        name: &str,
        algorithms: &[String],
    ) -> Result<Option<Value>, String> {
        let Some(source) = claims["_claim_names"][name]
            .as_str()
            .filter(|_| claims.get(name).is_none())
        else {
            return Ok(None);
        };
        let source = claims["_claim_sources"]
            .get(source)
            .ok_or("its source is missing in _claim_sources")?;
        let Some(endpoint) = source["endpoint"].as_str() else {
            return Ok(None);
        };
        let auth = source["access_token"]
            .as_str()
            .map_or(Auth::None, |token| Auth::Token(Source::Bytes(token.into())));
        let body = self.get(endpoint, auth).await?;
        let jwt = std::str::from_utf8(body.trim_ascii())
            .ok()
            .and_then(Jwt::parse)
            .ok_or("the endpoint returned no JWT")?;
        let url = issuer_of(&jwt).to_owned();
        if url == self.issuer.url {
            self.verify(&jwt, algorithms).await?;
        } else {
            let other = Issuer {
                url,
                discovery_url: String::new(),
                ..self.issuer.clone()
            };
            // A token chose this issuer, so it gets no series.
            Provider::new(other, self.egress.clone(), KeyMetrics::new(&Default::default()))?
                .verify(&jwt, algorithms)
                .await?;
        }
        Ok(Some(
            jwt.claims
                .get(name)
                .ok_or("the endpoint's JWT lacks the claim")?
                .clone(),
        ))
    }
}
