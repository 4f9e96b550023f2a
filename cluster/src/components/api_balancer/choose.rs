//! Chooses the server in use, and another one when it fails.

use super::servers::{self, Servers};
use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::{Api, Client, Config};
use keelson_stdx::failure::{Context, Failure, Result};
use parking_lot::Mutex;
use rand::seq::IteratorRandom;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// A silent server is abandoned after one interval and two timeouts. Both are longer if it has many connections.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_millis(1250);
/// In a search a slow server is better than none.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const SEARCH_RETRY: Duration = Duration::from_millis(400);
/// The head start of each server over the next. Without it all machines would choose the fastest.
const STAGGER: Duration = Duration::from_millis(100);

/// Interval and timeout grow by their own length for so many connections, which bounds the rate of a server's probes.
const CONNECTIONS_PER_STEP: f64 = 500.0;
/// With this, a machine has left a silent server after 28 s, well before its Node counts as lost.
const STEPS_MAX: f64 = 8.0;
/// The mean time between a machine's looks at another server's load.
const SPREAD_PERIOD: Duration = Duration::from_secs(120);
/// A machine moves only if its server has this many connections more than the other, and a tenth more.
const SURPLUS_MIN: usize = 20;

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
    /// Succeeds if the server is ready and its list of servers is at `version_min` or later. Returns the number of
    /// its connections, or 0 if it does not say.
    async fn ready(&self, server: &str, version_min: u64) -> Result<usize>;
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
    async fn ready(&self, server: &str, version_min: u64) -> Result<usize> {
        let kept = self.kept.lock().take_if(|(to, _)| to == server);
        let client = match kept {
            Some((_, client)) => client,
            None => crate::host::api::probe_client_of(server, &self.credentials)?,
        };
        let request = http::Request::get("/readyz?connections").body(keelson_client::transport::empty());
        let connections = match client.request(request.context(|| "build a request")?).await {
            // A machine whose certificate has expired needs a server to get a new one.
            Err(error) if error.code() == 401 => None,
            response => {
                let (head, body) = response.context(|| "get /readyz")?.into_parts();
                // Left unread, it would close the connection.
                http_body_util::BodyExt::collect(body)
                    .await
                    .context(|| "read /readyz")?;
                head.headers
                    .get(keelson_apiserver::CONNECTIONS_HEADER)
                    .and_then(|value| value.to_str().ok()?.parse().ok())
            }
        };
        if version_min > 0 {
            let slices = Api::<EndpointSlice>::namespaced(client.clone(), "default");
            let slice = slices.get("kubernetes").await.context(|| "get its list of servers")?;
            if servers::version(&slice) < version_min {
                return Err(Failure::new("its data is older than what this machine has seen"));
            }
        }
        *self.kept.lock() = Some((server.to_owned(), client));
        Ok(connections.unwrap_or_default())
    }
}

/// Keeps `chosen` at a server that works. `refused` asks for a probe at once.
pub async fn run(
    mut servers: watch::Receiver<Servers>,
    probe: &dyn Probe,
    chosen: &watch::Sender<Option<Chosen>>,
    refused: &Notify,
) {
    let mut prober = Prober {
        probe,
        connections: 0,
        patience: rand::random(),
    };
    loop {
        let candidates = servers.borrow_and_update().candidates();
        let current = chosen.borrow().as_ref().map(|c| c.server.clone());
        let next = match &candidates[..] {
            [(only, _)] => Some(only.clone()),
            _ => prober.replacement(current.as_deref(), candidates.clone()).await,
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
            () = sleep(prober.interval()), if candidates.len() > 1 => {}
        }
    }
}

/// What a machine knows of the server in use.
struct Prober<'a> {
    probe: &'a dyn Probe,
    /// As of the last probe that succeeded.
    connections: usize,
    /// From 0 to 1. Machines differ in it, so a slow server loses only as many of them as make it slow.
    patience: f64,
}

impl Prober<'_> {
    fn steps(&self) -> f64 {
        (self.connections as f64 / CONNECTIONS_PER_STEP).clamp(1.0, STEPS_MAX)
    }

    fn interval(&self) -> Duration {
        PROBE_INTERVAL.mul_f64(self.steps())
    }

    /// Now and then, a listed server with fewer connections. So many machines move that both have about the same.
    async fn lighter(&self, candidates: &[(String, u64)], current: &str) -> Option<String> {
        if self.connections < SURPLUS_MIN || !rand::random_bool(self.interval().div_duration_f64(SPREAD_PERIOD)) {
            return None;
        }
        let others = candidates
            .iter()
            .filter(|(server, version_min)| *version_min == 0 && server != current);
        let (other, _) = others.choose(&mut rand::rng())?;
        let theirs = timeout(PROBE_TIMEOUT, self.probe.ready(other, 0))
            .await
            .ok()?
            .ok()
            .filter(|count| *count > 0)?;
        let surplus = self
            .connections
            .checked_sub(theirs)
            .filter(|surplus| *surplus >= SURPLUS_MIN.max(theirs / 10))?;
        rand::random_bool(surplus as f64 / self.connections as f64).then(|| other.clone())
    }

    /// `None` if the current server is to stay. If that does not work, waits for one that does.
    async fn replacement(&mut self, current: Option<&str>, mut candidates: Vec<(String, u64)>) -> Option<String> {
        if self.works(current).await {
            return self.lighter(&candidates, current?).await;
        }
        let probe = self.probe;
        let chance = RandomState::new();
        candidates.sort_by_key(|(server, version_min)| (*version_min, chance.hash_one(server)));
        let mut searches = FuturesUnordered::new();
        for (place, (server, version_min)) in (0..).zip(candidates) {
            searches.push(async move {
                sleep(STAGGER * place).await;
                loop {
                    match timeout(SEARCH_TIMEOUT, probe.ready(&server, version_min)).await {
                        Ok(Ok(_)) => return server,
                        outcome => tracing::debug!(server, ?outcome, "the API server is not ready"),
                    }
                    sleep(SEARCH_RETRY).await;
                }
            });
        }
        let found = searches.next().await?;
        // All servers stall while the datastore elects a leader. That is no reason to cut anybody's connection.
        (!self.works(current).await).then_some(found)
    }

    async fn works(&mut self, server: Option<&str>) -> bool {
        let Some(server) = server else { return false };
        let limit = PROBE_TIMEOUT.mul_f64(1.0 + (self.steps() - 1.0) * self.patience);
        let outcome = timeout(limit, self.probe.ready(server, 0)).await;
        let outcome = outcome.unwrap_or_else(|_| Err(Failure::new("no answer")));
        outcome
            .inspect_err(|error| tracing::warn!(server, %error, "probe the API server"))
            .map(|connections| self.connections = connections)
            .is_ok()
    }
}
