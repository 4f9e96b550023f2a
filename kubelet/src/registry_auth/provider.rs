//! Runs a credential provider, and caches its responses.
use super::provider_config::TokenAttributes;
use super::{CredentialProvider, Keyring, Owner, pattern};
use crate::agent::Agent;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::{Pod, ServiceAccount, ServiceAccountTokenProjection};
use keelson_client::Api;
use keelson_machinery::tree::{entries, text};
use keelson_proto::cri as pb;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

/// One call, with its wait for earlier ones.
const PROVIDER_TIMEOUT: Duration = Duration::from_secs(60);
/// What is kept of each output of the program.
const PROVIDER_OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The cached responses of one provider. The oldest goes first.
const PROVIDER_RESPONSES_MAX: usize = 1024;

/// For whom the program is called.
#[derive(Clone, PartialEq)]
struct Identity {
    owner: Owner,
    annotations: BTreeMap<String, String>,
    token: Option<String>,
}

struct Cached {
    identity: Identity,
    /// The repository, its registry, or empty for all images.
    scope: String,
    keyring: Keyring,
    since: Instant,
    lifetime: Duration,
}

/// One provider of a running agent.
pub struct Provider {
    config: CredentialProvider,
    cache: Mutex<VecDeque<Cached>>,
    /// One program runs at a time, so pods that start together share its response.
    turn: tokio::sync::Mutex<()>,
}

impl Provider {
    /// A provider with an empty cache.
    pub fn new(config: &CredentialProvider) -> Self {
        Provider {
            config: config.clone(),
            cache: Mutex::default(),
            turn: Default::default(),
        }
    }

    /// `None` if the provider is not for this pod and repository, or fails. The pull goes on without it.
    pub(super) async fn provide(&self, agent: &Agent, pod: &Pod, repository: &str) -> Option<(Keyring, Owner)> {
        self.config
            .match_images
            .iter()
            .find(|key| pattern::matches(key, repository))?;
        let call = async {
            let Some(identity) = identity(agent, pod, self.config.token_attributes.as_ref())
                .await
                .map_err(|e| e.to_string())?
            else {
                return Ok(None);
            };
            Ok(Some((self.keyring(&identity, repository).await?, identity.owner)))
        };
        let outcome = tokio::time::timeout(PROVIDER_TIMEOUT, call).await;
        outcome
            .unwrap_or_else(|_| Err("timed out".to_owned()))
            .unwrap_or_else(|error| {
                // The program's output is the node's, and not for the pod's owner.
                let provider = &self.config.name;
                tracing::warn!(provider, repository, error, "get a login from a credential provider");
                let message = format!("Image credential provider {provider:?} failed; see the node's log");
                agent.warning(pod, None, "FailedToRetrieveImageCredentials", message);
                None
            })
    }

    async fn keyring(&self, identity: &Identity, repository: &str) -> Result<Keyring, String> {
        let by_token = self
            .config
            .token_attributes
            .as_ref()
            .is_some_and(|t| t.cache_type == "Token");
        let key = Identity {
            token: identity.token.clone().filter(|_| by_token),
            ..identity.clone()
        };
        let registry = repository.split('/').next().unwrap_or_default();
        let cached = || {
            let mut cache = self.cache.lock();
            cache.retain(|entry| entry.since.elapsed() < entry.lifetime);
            let find = |scope: &str| cache.iter().find(|entry| entry.scope == scope && entry.identity == key);
            [repository, registry, ""]
                .into_iter()
                .find_map(find)
                .map(|entry| entry.keyring.clone())
        };
        if let Some(keyring) = cached() {
            return Ok(keyring);
        }
        let _turn = self.turn.lock().await;
        if let Some(keyring) = cached() {
            return Ok(keyring);
        }
        let response = self.call(identity, repository).await?;
        let keyring = Keyring::from_iter(entries(&response["auth"]).map(|(pattern, login)| {
            let [username, password] = ["username", "password"].map(|field| text(&login[field]).to_owned());
            (
                pattern.clone(),
                pb::AuthConfig {
                    username,
                    password,
                    ..Default::default()
                },
            )
        }));
        if !by_token
            && keyring
                .iter()
                .any(|(_, auth)| Some(&auth.password) == identity.token.as_ref())
        {
            return Err("the password is the pod's token, which needs cacheType: Token".into());
        }
        let scope = match text(&response["cacheKeyType"]) {
            "Image" => repository,
            "Registry" => registry,
            "Global" => "",
            other => return Err(format!("the plugin did not return a valid cacheKeyType: {other:?}")),
        };
        let lifetime = response["cacheDuration"]
            .as_str()
            .unwrap_or(&self.config.default_cache_duration);
        let lifetime = Duration::from_nanos(keelson_stdx::duration::parse_nanos(lifetime)?.try_into().unwrap_or(0));
        let mut cache = self.cache.lock();
        cache.push_front(Cached {
            identity: key.clone(),
            scope: scope.to_owned(),
            keyring: keyring.clone(),
            since: Instant::now(),
            lifetime,
        });
        cache.truncate(PROVIDER_RESPONSES_MAX);
        Ok(keyring)
    }

    async fn call(&self, identity: &Identity, repository: &str) -> Result<Value, String> {
        let version = &self.config.api_version;
        let mut request = json!({"kind": "CredentialProviderRequest", "apiVersion": version, "image": repository});
        if let Some(token) = &identity.token {
            request["serviceAccountToken"] = json!(token);
        }
        if !identity.annotations.is_empty() {
            request["serviceAccountAnnotations"] = json!(identity.annotations);
        }
        let output = self.run(format!("{request}\n")).await.map_err(|e| e.to_string())?;
        let response: Value = serde_json::from_slice(&output).map_err(|e| format!("decode the response: {e}"))?;
        match response["kind"] == "CredentialProviderResponse" && response["apiVersion"] == *version {
            true => Ok(response),
            false => Err(format!("expected a CredentialProviderResponse of {version}")),
        }
    }

    async fn run(&self, input: String) -> std::io::Result<Vec<u8>> {
        let mut child = tokio::process::Command::new(&self.config.program)
            .args(&self.config.args)
            .envs(self.config.env.iter().map(|variable| (&variable.name, &variable.value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let stdin = child.stdin.take();
        // A program need not read its request.
        let write = async { stdin?.write_all(input.as_bytes()).await.ok() };
        let (_, output, errors) = tokio::join!(write, read(child.stdout.take()), read(child.stderr.take()));
        match child.wait().await? {
            status if status.success() => output,
            status => Err(std::io::Error::other(format!(
                "{status}: {}",
                crate::probes::clipped(&errors?)
            ))),
        }
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(PROVIDER_OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}

/// `None` if the pod lacks the ServiceAccount or the annotations that the provider requires.
async fn identity(agent: &Agent, pod: &Pod, wanted: Option<&TokenAttributes>) -> crate::Result<Option<Identity>> {
    let name = pod
        .spec()
        .service_account_name
        .as_deref()
        .filter(|name| !name.is_empty());
    let (Some(wanted), Some(name)) = (wanted, name) else {
        let node = Identity {
            owner: Owner::Node,
            annotations: BTreeMap::new(),
            token: None,
        };
        return Ok(wanted
            .is_none_or(|wanted| wanted.require_service_account != Some(true))
            .then_some(node));
    };
    let account = Api::<ServiceAccount>::namespaced(agent.client.clone(), pod.namespace())
        .get(name)
        .await?;
    let mut annotations = account.metadata.annotations.clone().unwrap_or_default();
    let required = &wanted.required_service_account_annotation_keys;
    if !required.iter().all(|key| annotations.contains_key(key)) {
        return Ok(None);
    }
    annotations
        .retain(|key, _| required.contains(key) || wanted.optional_service_account_annotation_keys.contains(key));
    let projection = ServiceAccountTokenProjection {
        audience: Some(wanted.service_account_token_audience.clone()),
        ..Default::default()
    };
    Ok(Some(Identity {
        owner: Owner::ServiceAccount((&account.metadata).into()),
        annotations,
        token: Some(agent.tokens.get(pod, &projection).await?.text),
    }))
}
