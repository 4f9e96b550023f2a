//! Master leases, in upstream's format: each API server keeps the key `/registry/masterleases/ADDRESS` alive, and each
//! publishes all such addresses as the endpoints of Service `kubernetes`.
//!
//! The key is written once and then kept by keep-alives of its lease, so an idle server writes nothing.
use super::{RACES_MAX, endpoints, resource};
use crate::registry::Registry;
use keelson_kinds::stored;
use keelson_kinds::stored::keys;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_storage::{Error, Revision, Storage};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const PREFIX: &[u8] = b"/registry/masterleases/";
/// Edits of the endpoints are undone after this time. Changes of the leases are published at once.
const RESYNC: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_secs(1);
const RENEWALS_PER_TTL: u32 = 3;

/// This server's place among the API servers.
pub struct MasterLease {
    registry: Arc<Registry>,
    storage: Arc<dyn Storage>,
    address: SocketAddr,
    ttl: Duration,
    /// The store's lease; 0 until there is one.
    id: AtomicI64,
    /// All servers share one port. Each writes its own only once, so that two that disagree do not fight.
    has_set_port: AtomicBool,
}

impl MasterLease {
    /// `None` if the server is not to be an endpoint. `storage` must not encrypt.
    pub fn new(options: &crate::Options, registry: Arc<Registry>, storage: Arc<dyn Storage>) -> Option<Self> {
        // Endpoints may not have a loopback address: from a pod it leads elsewhere.
        let ttl = options
            .master_lease_ttl
            .filter(|_| !options.advertise.ip().is_loopback())?;
        Some(MasterLease {
            registry,
            storage,
            address: options.advertise,
            ttl: ttl.max(Duration::from_secs(1)),
            id: AtomicI64::new(0),
            has_set_port: AtomicBool::new(false),
        })
    }

    fn key(&self) -> Vec<u8> {
        [PREFIX, self.address.ip().to_string().as_bytes()].concat()
    }

    /// Acquires the lease if it is missing, and publishes all. Returns a revision up to which nothing is left to do.
    pub async fn sync(&self) -> Result<Revision, ApiError> {
        let (own, revision) = self.storage.get(&self.key()).await?;
        if own.is_none() || self.id.load(Ordering::Relaxed) == 0 {
            let object = json!({"metadata": {}, "subsets": [{"addresses": [{"ip": self.address.ip()}]}]});
            let bytes = stored::encode(resource("", "v1", "endpoints")?, object).await?;
            let id = self
                .storage
                .put_leased(&self.key(), bytes.into(), self.ttl.as_secs())
                .await?;
            self.id.store(id, Ordering::Relaxed);
        }
        self.publish().await?;
        Ok(revision)
    }

    /// The addresses of this server's family that have a lease, in the order of their keys.
    async fn addresses(&self) -> Result<Vec<IpAddr>, ApiError> {
        let mut addresses = Vec::new();
        for kv in self.storage.list(PREFIX, &keys::prefix_end(PREFIX), 0, 0).await?.items {
            let lease = stored::decode(resource("", "v1", "endpoints")?, &kv.value, kv.mod_revision)?;
            let ip = text(&lease["subsets"][0]["addresses"][0]["ip"]).parse::<IpAddr>();
            addresses.extend(ip.ok().filter(|ip| ip.is_ipv4() == self.address.is_ipv4()));
        }
        Ok(addresses)
    }

    async fn publish(&self) -> Result<(), ApiError> {
        for attempt in 1.. {
            // Read before the leases, so that an older list cannot replace a newer one.
            let published = endpoints::Published::read(&self.registry).await?;
            let port = published.port().filter(|_| self.has_set_port.load(Ordering::Relaxed));
            match published
                .replace(&self.addresses().await?, port.unwrap_or(self.address.port()))
                .await
            {
                Err(error) if matches!(error.code, 404 | 409) && attempt < RACES_MAX => {}
                Err(error) => return Err(error),
                Ok(()) => break,
            }
        }
        self.has_set_port.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Keeps the lease and the endpoints until it is dropped.
    pub async fn run(self: Arc<Self>) {
        let follow = async {
            loop {
                if let Err(error) = self.follow().await {
                    tracing::warn!(%error, "publish the endpoints of Service kubernetes");
                }
                sleep(RETRY).await;
            }
        };
        tokio::join!(follow, self.renew());
    }

    async fn follow(&self) -> Result<(), ApiError> {
        let mut changes = self.storage.watch(PREFIX, self.sync().await?, false).await?;
        loop {
            match timeout(RESYNC, changes.recv()).await {
                Ok(None | Some(Err(Error::Compacted))) => return Ok(()),
                Ok(Some(Err(error))) => return Err(error.into()),
                Ok(Some(Ok(_))) | Err(_) => self.sync().await?,
            };
        }
    }

    /// An expired lease needs no care here: its key goes, which `follow` sees.
    async fn renew(&self) {
        let (interval, mut failures) = (self.ttl / RENEWALS_PER_TTL, 0_u32);
        let mut due = Instant::now() + interval;
        loop {
            tokio::time::sleep_until(due).await;
            due = Instant::now() + interval;
            failures = match timeout(interval, self.storage.keep_alive(self.id.load(Ordering::Relaxed))).await {
                Ok(Ok(())) => 0,
                _ => failures.saturating_add(1),
            };
            if failures > 0 && failures % RENEWALS_PER_TTL == 0 {
                // The watches of a server that is cut off would stay silent for ever, while others have news.
                tracing::warn!("the datastore does not renew the master lease; ending the watches of clients");
                self.registry.end_watches();
            }
        }
    }

    /// Removes this server from the endpoints, unless it is the last one. `run` must have ended.
    pub async fn release(&self) -> Result<(), ApiError> {
        if let (Some(own), _) = self.storage.get(&self.key()).await? {
            self.storage.delete(&own.key, own.mod_revision).await?;
        }
        self.publish().await
    }
}
