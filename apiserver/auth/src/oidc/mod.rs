//! Authenticates the ID tokens of OpenID Connect providers, by `--authentication-config` or the `--oidc-*` flags.
mod claims;
mod config;
mod flags;
mod key_metrics;
mod provider;
mod sign_in;
mod token_endpoint;

pub use config::Anonymous;
pub use flags::Flags;
pub use sign_in::SignIn;
pub use token_endpoint::Grant;

use super::Options;
use arc_swap::ArcSwap;
use claims::Mapper;
use config::{File, JwtAuthenticator};
use keelson_api_common::UserInfo;
use keelson_api_common::config_file::{self, ensure};
use keelson_api_common::reload::{Apply, Reloader};
use keelson_jwt::Jwt;
use keelson_webhooks::EgressSelector;
use key_metrics::KeyMetrics;
use provider::Provider;
use std::collections::HashMap;
use std::sync::Arc;

/// The algorithms that kube-apiserver accepts. All are asymmetric.
pub const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512",
];
const RELOADS: &str = "apiserver_authentication_config_controller_automatic_reloads_total";

type ByIssuer = HashMap<String, (Arc<Provider>, Mapper)>;

/// The issuers whose tokens are accepted.
pub(super) struct Issuers {
    current: ArcSwap<ByIssuer>,
    algorithms: Vec<String>,
    metrics: KeyMetrics,
    egress: EgressSelector,
    /// The issuers of ServiceAccount tokens.
    reserved: Vec<String>,
    /// What the file says about requests without credentials.
    pub anonymous: Option<Anonymous>,
}

impl Issuers {
    /// `None` if the options name neither a file nor an issuer. A provider that is down does not prevent the start.
    pub fn start(
        options: &Options,
        reserved: &[String],
        egress: &EgressSelector,
        reloader: &Reloader,
    ) -> Result<Option<Arc<Self>>, String> {
        let Some(path) = &options.authentication_config else {
            let Some(flags) = &options.oidc else { return Ok(None) };
            let file = File {
                jwt: vec![flags.authenticator()?],
                anonymous: None,
            };
            return Self::new(file, flags.signing_algs.clone(), reserved, egress, reloader)
                .map(Some)
                .map_err(|e| format!("--oidc-*: {e}"));
        };
        let bytes = config_file::contents(path)?;
        let issuers = File::parse(&bytes).and_then(|file| {
            let is_set_twice = file.anonymous.is_some() && options.has_anonymous_flag;
            ensure(
                !is_set_twice,
                "anonymous",
                "--anonymous-auth cannot be set together with this field",
            )?;
            Self::new(file, ALGORITHMS.map(str::to_owned).into(), reserved, egress, reloader)
        });
        let issuers = issuers.map_err(|e| format!("{}: {e}", path.display()))?;
        let followed = issuers.clone();
        let apply: Apply = Box::new(move |bytes| Box::pin(followed.clone().reload(bytes)));
        reloader.follow(path.clone(), bytes, RELOADS, apply);
        Ok(Some(issuers))
    }

    fn new(
        file: File,
        algorithms: Vec<String>,
        reserved: &[String],
        egress: &EgressSelector,
        reloader: &Reloader,
    ) -> Result<Arc<Self>, String> {
        let issuers = Issuers {
            current: ArcSwap::default(),
            algorithms,
            egress: egress.clone(),
            metrics: KeyMetrics::new(&reloader.metrics),
            reserved: reserved.to_vec(),
            anonymous: file.anonymous,
        };
        let (compiled, added) = issuers.compile(file.jwt)?;
        issuers.install(compiled, &added);
        Ok(Arc::new(issuers))
    }

    /// New providers have to answer, so that a typing error does not lock everybody out.
    async fn reload(self: Arc<Self>, bytes: Vec<u8>) -> Result<(), String> {
        let file = File::parse(&bytes)?;
        ensure(
            file.anonymous == self.anonymous,
            "anonymous",
            "changed from initial configuration file",
        )?;
        let (compiled, added) = self.compile(file.jwt)?;
        for provider in &added {
            provider.refresh().await?;
        }
        self.install(compiled, &added);
        Ok(())
    }

    /// Also returns the providers that are new. Unchanged ones keep their keys.
    fn compile(&self, configs: Vec<JwtAuthenticator>) -> Result<(ByIssuer, Vec<Arc<Provider>>), String> {
        let (mut compiled, mut added) = (ByIssuer::new(), Vec::new());
        for (i, config) in configs.into_iter().enumerate() {
            config
                .issuer
                .validate(&self.reserved)
                .map_err(|e| format!("jwt[{i}].issuer.{e}"))?;
            let egress = config
                .issuer
                .egress(&self.egress)
                .map_err(|error| format!("jwt[{i}].issuer.egressSelectorType: {error}"))?;
            let mapper = Mapper::compile(&config).map_err(|e| format!("jwt[{i}].{e}"))?;
            let provider = match self.current.load().get(&config.issuer.url) {
                Some((known, _)) if known.issuer == config.issuer => known.clone(),
                _ => {
                    let new = Arc::new(
                        Provider::new(config.issuer, egress, self.metrics.clone())
                            .map_err(|e| format!("jwt[{i}].issuer: {e}"))?,
                    );
                    added.push(new.clone());
                    new
                }
            };
            compiled.insert(provider.issuer.url.clone(), (provider, mapper));
        }
        Ok((compiled, added))
    }

    fn install(&self, compiled: ByIssuer, added: &[Arc<Provider>]) {
        self.metrics.retain(compiled.keys());
        self.current.store(Arc::new(compiled));
        for provider in added {
            tokio::spawn(Provider::keep_fresh(Arc::downgrade(provider)));
        }
    }

    /// `None` if the token names none of these issuers.
    pub async fn user(&self, token: &str) -> Result<Option<UserInfo>, String> {
        let Some(mut jwt) = Jwt::parse(token) else {
            return Ok(None);
        };
        let current = self.current.load_full();
        let Some((provider, mapper)) = current.get(provider::issuer_of(&jwt)) else {
            return Ok(None);
        };
        provider
            .verify(&jwt, &self.algorithms)
            .await
            .map_err(|e| format!("verify token: {e}"))?;
        if let Some(name) = mapper.groups_claim() {
            let fetched = provider.distributed_claim(&jwt.claims, name, &self.algorithms).await;
            if let Some(groups) = fetched.map_err(|e| format!("could not expand distributed claims: {e}"))? {
                jwt.claims[name] = groups;
            }
        }
        mapper.user(&jwt.claims).map(Some)
    }
}
