//! Chooses the server in use, and another one when it fails.

use super::servers::{self, Servers};
use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{Api, Client, Config};
use keelson_stdx::failure::{Context, Failure, Result};
use parking_lot::Mutex;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// A silent server is abandoned after one interval and two timeouts.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_millis(1250);
/// In a search a slow server is better than none.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const SEARCH_RETRY: Duration = Duration::from_millis(400);
/// The head start of each server over the next. Without it all machines would choose the fastest.
const STAGGER: Duration = Duration::from_millis(100);

/// The server in use.
#[derive(Clone)]
pub struct Chosen {
    pub server: String,
    /// Cancelled when another server has taken its place.
    pub abandoned: CancellationToken,
}

/// Asks a server whether it can serve.
#[async_trait]
pub trait Probe: Send + Sync {
    /// Succeeds if the server is ready and its list of servers is at `version_min` or later.
    async fn ready(&self, server: &str, version_min: u64) -> Result<()>;
}

/// Probes `/readyz`, which reads from the datastore and therefore fails without a quorum.
pub struct Https {
    credentials: Config,
    /// The connection of the last probe that succeeded.
    kept: Mutex<Option<(String, Client)>>,
}

impl Https {
    pub fn new(credentials: Config) -> Self {
        let kept = Mutex::default();
        Https { credentials, kept }
    }
}

#[async_trait]
impl Probe for Https {
    async fn ready(&self, server: &str, version_min: u64) -> Result<()> {
        let kept = self.kept.lock().take_if(|(to, _)| to == server);
        let client = match kept {
            Some((_, client)) => client,
            None => super::client_of(server, &self.credentials)?,
        };
        match client.exchange(http::Method::GET, "/readyz", "", "*/*", None).await {
            // A machine whose certificate has expired needs a server to get a new one.
            Err(error) if error.code() == 401 => {}
            answer => drop(answer.context(|| "get /readyz")?),
        }
        if version_min > 0 {
            let slices = Api::<EndpointSlice>::namespaced(client.clone(), "default");
            let slice = slices.get("kubernetes").await.context(|| "get its list of servers")?;
            if servers::version(&slice) < version_min {
                return Err(Failure::new("its data is older than what this machine has seen"));
            }
        }
        *self.kept.lock() = Some((server.to_owned(), client));
        Ok(())
    }
}

/// Keeps `chosen` at a server that works. `refused` asks for a probe at once.
pub async fn run(
    mut servers: watch::Receiver<Servers>,
    probe: &dyn Probe,
    chosen: &watch::Sender<Option<Chosen>>,
    refused: &Notify,
) {
    loop {
        let candidates = servers.borrow_and_update().candidates();
        let current = chosen.borrow().as_ref().map(|c| c.server.clone());
        let next = match &candidates[..] {
            [(only, _)] => Some(only.clone()),
            _ => replacement(current.as_deref(), candidates.clone(), probe).await,
        };
        if let Some(server) = next.filter(|next| Some(next) != current.as_ref()) {
            tracing::info!(server, previous = current, "using this API server");
            let abandoned = CancellationToken::new();
            if let Some(previous) = chosen.send_replace(Some(Chosen { server, abandoned })) {
                previous.abandoned.cancel();
            }
        }
        tokio::select! {
            changed = servers.changed() => if changed.is_err() { return },
            () = refused.notified() => {}
            () = sleep(PROBE_INTERVAL), if candidates.len() > 1 => {}
        }
    }
}

/// `None` if the current server works. Otherwise waits for one that does.
async fn replacement(current: Option<&str>, mut candidates: Vec<(String, u64)>, probe: &dyn Probe) -> Option<String> {
    if works(current, probe).await {
        return None;
    }
    let chance = RandomState::new();
    candidates.sort_by_key(|(server, version_min)| (*version_min, chance.hash_one(server)));
    let mut searches = FuturesUnordered::new();
    for (place, (server, version_min)) in (0..).zip(candidates) {
        searches.push(async move {
            sleep(STAGGER * place).await;
            loop {
                match timeout(SEARCH_TIMEOUT, probe.ready(&server, version_min)).await {
                    Ok(Ok(())) => return server,
                    outcome => tracing::debug!(server, ?outcome, "the API server is not ready"),
                }
                sleep(SEARCH_RETRY).await;
            }
        });
    }
    let found = searches.next().await?;
    // All servers stall while the datastore elects a leader. That is no reason to cut anybody's connection.
    (!works(current, probe).await).then_some(found)
}

async fn works(server: Option<&str>, probe: &dyn Probe) -> bool {
    let Some(server) = server else { return false };
    let outcome = timeout(PROBE_TIMEOUT, probe.ready(server, 0)).await;
    let outcome = outcome.unwrap_or_else(|_| Err(Failure::new("no answer")));
    outcome
        .inspect_err(|error| tracing::warn!(server, %error, "probe the API server"))
        .is_ok()
}
