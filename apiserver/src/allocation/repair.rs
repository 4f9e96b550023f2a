//! Keeps the records of addresses and node ports in step with the Services: it adds missing ones and collects leaked
//! ones. The first pass runs before the server allocates anything, and so also migrates a store without records.
use super::addresses::{self, Addresses, Owner};
use super::bitmap::Ports;
use super::{ports, ranges, services};
use crate::cacher::ListOptions;
use crate::registry::Registry;
use crate::test_group::exclude_resets;
use futures::{StreamExt, TryStreamExt, stream};
use keelson_kinds::objects::Change;
use keelson_kinds::service::Family;
use keelson_machinery::status::ApiError;
use keelson_machinery::{meta, time};
use keelson_storage::Revision;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::Receiver;

const CONCURRENT_WRITES_MAX: usize = 32;
/// A port has no revision, so only repetition tells a leak from several writes in flight.
const PASSES_UNTIL_PORT_LEAKED: u8 = 3;

/// What the Services hold at one revision.
#[derive(Default)]
struct Held {
    addresses: Vec<(IpAddr, Owner)>,
    ports: Vec<(u16, Owner)>,
    revision: Revision,
}

pub struct Repair {
    registry: Arc<Registry>,
    changes: Receiver<Change>,
    /// IPAddresses that no Service held in the last pass. Their writes may have been in flight.
    unused_addresses: HashMap<IpAddr, Revision>,
    /// For how many passes in a row no Service has held each port.
    unused_ports: HashMap<u16, u8>,
    /// In the first pass, missing records are expected and get no Event.
    has_migrated: bool,
}

impl Repair {
    /// Makes the first pass.
    pub async fn start(registry: Arc<Registry>) -> Result<Repair, ApiError> {
        let mut repair = Repair {
            changes: registry.objects().watch(addresses::kind()?).await?,
            registry,
            unused_addresses: HashMap::new(),
            unused_ports: HashMap::new(),
            has_migrated: false,
        };
        repair.pass().await?;
        repair.has_migrated = true;
        Ok(repair)
    }

    /// Makes a pass after each `interval`, and at once restores a deleted IPAddress that is still in use.
    pub async fn run(mut self, interval: Duration) {
        let mut pause = Box::pin(tokio::time::sleep(interval));
        loop {
            let repaired = tokio::select! {
                () = &mut pause => {
                    let passed = self.pass().await;
                    pause.set(tokio::time::sleep(interval));
                    passed
                }
                change = self.changes.recv() => match change {
                    Some(Change::Deleted(address)) => self.restore(&address).await,
                    Some(_) => Ok(()),
                    None => return,
                },
            };
            if let Err(error) = repaired {
                tracing::warn!(%error, "repair the records of cluster IPs and node ports");
            }
        }
    }

    async fn restore(&self, address: &Value) -> Result<(), ApiError> {
        let _no_reset = exclude_resets(&self.registry).await;
        match meta::name(address).parse().ok().zip(Owner::of_address(address)) {
            Some((ip, owner)) => self.record(ip, owner).await,
            None => Ok(()),
        }
    }

    async fn pass(&mut self) -> Result<(), ApiError> {
        let registry = self.registry.clone();
        let _no_reset = exclude_resets(&registry).await;
        let page = self.registry.cacher(services()?)?.list(&ListOptions::default()).await?;
        let mut held = Held {
            revision: page.revision,
            ..Held::default()
        };
        for stored in page.items {
            let service = stored.tree(services()?)?;
            held.addresses.extend(
                addresses::held(&service)
                    .into_iter()
                    .map(|ip| (ip, Owner::of(&service))),
            );
            held.ports.extend(
                ports::held(&service)
                    .into_iter()
                    .map(|port| (port, Owner::of(&service))),
            );
            tokio::task::coop::consume_budget().await;
        }
        self.repair_ports(held.ports, held.revision).await?;
        self.repair_addresses(held.addresses).await
    }

    async fn repair_addresses(&mut self, held: Vec<(IpAddr, Owner)>) -> Result<(), ApiError> {
        let (kind, addresses) = (addresses::kind()?, Addresses(&self.registry));
        let mut unused = HashMap::new();
        for stored in self.registry.cacher(kind)?.list(&ListOptions::default()).await?.items {
            let address = stored.tree(kind)?;
            if let (true, Ok(ip)) = (addresses::is_managed(&address), stored.meta.name.parse::<IpAddr>()) {
                unused.insert(ip, (Owner::of_address(&address), stored.revision));
            }
            tokio::task::coop::consume_budget().await;
        }
        let (all, mut missing) = (addresses.ranges().await?, Vec::new());
        for (ip, owner) in held {
            if self.has_migrated && !all.iter().any(|range| ranges::covers(&range.network, ip)) {
                let why = format!(
                    "{} is not within any configured Service CIDR; please recreate service",
                    describe(ip)
                );
                self.warn(&owner, "ClusterIPOutOfRange", why).await;
            }
            match unused.get(&ip) {
                Some((Some(parent), _)) if *parent == owner => drop(unused.remove(&ip)),
                _ => missing.push((ip, owner)),
            }
        }
        for (ip, (_, revision)) in &unused {
            if self.unused_addresses.get(ip) == Some(revision) {
                tracing::info!(%ip, "release a leaked cluster IP");
                addresses.delete(*ip, *revision).await?;
            }
        }
        self.unused_addresses = unused.into_iter().map(|(ip, (_, revision))| (ip, revision)).collect();
        let writes = stream::iter(missing).map(|(ip, owner)| self.record(ip, owner));
        writes.buffer_unordered(CONCURRENT_WRITES_MAX).try_collect().await
    }

    /// Creates the IPAddress if the Service still holds `ip`. One with a wrong parent is first collected as a leak.
    async fn record(&self, ip: IpAddr, owner: Owner) -> Result<(), ApiError> {
        let addresses = Addresses(&self.registry);
        let found = addresses.get(ip).await?;
        if !addresses.is_held(ip, &owner).await? {
            return Ok(());
        }
        let Some(found) = found else {
            if addresses.create(ip, &owner).await?.is_some() && self.has_migrated {
                self.warn(
                    &owner,
                    "ClusterIPNotAllocated",
                    format!("{} is not allocated; repairing", describe(ip)),
                )
                .await;
            }
            return Ok(());
        };
        if let Some(other) = Owner::of_address(&found.value).filter(|parent| *parent != owner)
            && addresses.is_held(ip, &other).await?
        {
            let why = format!(
                "{} was assigned to multiple services; please recreate service",
                describe(ip)
            );
            self.warn(&owner, "ClusterIPAlreadyAllocated", why).await;
        }
        Ok(())
    }

    async fn repair_ports(&mut self, held: Vec<(u16, Owner)>, revision: Revision) -> Result<(), ApiError> {
        let bitmap = &self.registry.allocators.ports;
        // At the Services' revision, so that no write in flight makes a record look missing.
        let ((recorded, _), (first, last)) = (bitmap.read(revision).await?, bitmap.range);
        let mut used = Ports::new();
        for (port, owner) in held {
            let (reason, why) = if !(first..=last).contains(&port) {
                (
                    "PortOutOfRange",
                    format!("is not within the port range {first}-{last}; please recreate service"),
                )
            } else if !used.insert(port) {
                (
                    "PortAlreadyAllocated",
                    "was assigned to multiple services; please recreate service".into(),
                )
            } else if self.has_migrated && !recorded.contains(&port) {
                ("PortNotAllocated", "is not allocated; repairing".into())
            } else {
                continue;
            };
            self.warn(&owner, reason, format!("Port {port} {why}")).await;
        }
        let (before, mut leaked) = (std::mem::take(&mut self.unused_ports), Ports::new());
        for port in &recorded - &used {
            let passes = before.get(&port).unwrap_or(&0) + 1;
            if passes < PASSES_UNTIL_PORT_LEAKED {
                self.unused_ports.insert(port, passes);
            } else {
                tracing::info!(port, "release a leaked node port");
                leaked.insert(port);
            }
        }
        bitmap.amend(&(&used - &recorded), &leaked).await
    }

    async fn warn(&self, owner: &Owner, reason: &str, message: String) {
        match self.create_event(owner, reason, &message).await {
            Ok(()) => tracing::warn!(service = %owner, "{message}"),
            Err(error) if error.reason == "AlreadyExists" => {}
            Err(error) => tracing::warn!(service = %owner, %error, "record the event: {message}"),
        }
    }

    /// The Event's name follows from Service and reason, so that passes and servers do not repeat it.
    async fn create_event(&self, owner: &Owner, reason: &str, message: &str) -> Result<(), ApiError> {
        let Some(service) = self
            .registry
            .objects()
            .get(services()?, &owner.namespace, &owner.name)
            .await?
        else {
            return Ok(());
        };
        let (uid, now) = (meta::uid(&service), time::format(jiff::Timestamp::now()));
        let component = match reason.starts_with("Port") {
            true => "portallocator-repair-controller",
            false => "ipallocator-repair-controller",
        };
        let event = json!({
            "apiVersion": "v1", "kind": "Event",
            "metadata": {"name": format!("{}.{uid}.{reason}", owner.name).to_lowercase()},
            "involvedObject": {"apiVersion": "v1", "kind": "Service", "namespace": owner.namespace,
                "name": owner.name, "uid": uid},
            "type": "Warning", "reason": reason, "message": message, "source": {"component": component},
            "count": 1, "firstTimestamp": now, "lastTimestamp": now,
        });
        self.registry
            .objects()
            .create(keelson_kinds::require("", "v1", "events")?, &owner.namespace, event)
            .await
            .map(drop)
    }
}

fn describe(ip: IpAddr) -> String {
    format!("Cluster IP [{}]: {ip}", Family::of(ip).name())
}
