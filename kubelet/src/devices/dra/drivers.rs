//! The DRA drivers of this node. The ResourceSlices of a driver that stays away are deleted, so that the scheduler
//! sends no more pods for it.
use super::driver::{Device, Driver};
use super::health::HealthWatch;
use crate::Options;
use crate::devices::checkpoint::Checkpoint;
use crate::devices::health::Health;
use crate::plugins::{Handler, Plugin};
use futures::future::BoxFuture;
use keelson_client::Client;
use keelson_upstream::Gate;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

const PROBE_PERIOD: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 5000 });
/// Thirty seconds from the first miss: time for a driver's pod to be replaced.
const MISSES_MAX: u32 = 7;

/// Only a driver's name survives a restart, so that its slices are deleted if it does not return.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Instances {
    /// Oldest first. There are two during a rolling update.
    #[serde(skip)]
    all: Vec<Driver>,
}

/// Cheap to clone. Each name has one task that monitors it.
#[derive(Clone)]
pub struct Drivers {
    by_name: Arc<Checkpoint<BTreeMap<String, Instances>>>,
    node_name: String,
    /// It is `None` while the health of devices is not reported.
    health_changed: Option<Arc<Notify>>,
    client: Client,
    stop: CancellationToken,
}

impl Drivers {
    pub fn open(
        options: &Options,
        client: Client,
        health_changed: Arc<Notify>,
        stop: CancellationToken,
    ) -> crate::Result<Self> {
        let by_name = Arc::new(Checkpoint::open(options.root_dir.join("dra-drivers.json"))?);
        let drivers = Drivers {
            by_name,
            health_changed: options
                .features
                .has(Gate::ResourceHealthStatus)
                .then_some(health_changed),
            node_name: options.node_name.clone(),
            client,
            stop,
        };
        drivers
            .by_name
            .lock()
            .keys()
            .for_each(|name| drivers.spawn_monitor(name));
        Ok(drivers)
    }

    /// The newest instance that listens. One that was killed leaves its sockets, and so its registration, behind.
    pub async fn get(&self, name: &str) -> Result<Driver, String> {
        let instances = self.by_name.lock().get(name).cloned().unwrap_or_default();
        for driver in instances.all.into_iter().rev() {
            if UnixStream::connect(&driver.socket).await.is_ok() {
                return Ok(driver);
            }
        }
        Err(format!("DRA driver {name} is not registered"))
    }

    /// Returns what the newest instance of its driver reports of a device.
    pub fn health(&self, device: &Device) -> Option<Health> {
        self.by_name
            .lock()
            .get(&device.driver)?
            .all
            .iter()
            .rev()
            .find_map(|driver| driver.health.as_ref()?.get(device))
    }

    fn spawn_monitor(&self, name: &str) {
        let monitor = self.clone().monitor(name.to_owned());
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(monitor));
    }

    async fn monitor(self, name: String) {
        let (mut misses, mut wiped) = (0u32, false);
        loop {
            tokio::time::sleep(PROBE_PERIOD).await;
            if self.get(&name).await.is_ok() {
                (misses, wiped) = (0, false);
                continue;
            }
            misses = misses.saturating_add(1);
            if misses >= MISSES_MAX && !wiped {
                match self.wipe(&name).await.and_then(|()| self.forget(&name)) {
                    Ok(true) => return,
                    Ok(false) => wiped = true,
                    Err(error) => tracing::warn!(driver = name, error, "delete the ResourceSlices of an absent driver"),
                }
            }
        }
    }

    async fn wipe(&self, name: &str) -> Result<(), String> {
        const JSON: &str = "application/json";
        let selector = format!("spec.nodeName%3D{},spec.driver%3D{name}", self.node_name);
        let path = format!("/apis/resource.k8s.io/v1/resourceslices?fieldSelector={selector}");
        match self
            .client
            .exchange(http::Method::DELETE, &path, JSON, JSON, None)
            .await
        {
            Err(e) if !e.is_not_found() => Err(e.to_string()),
            _ => Ok(()),
        }
    }

    /// Returns `false` if an instance is registered.
    fn forget(&self, name: &str) -> Result<bool, String> {
        self.by_name.commit(|by_name| {
            by_name.retain(|other, instances| other != name || !instances.all.is_empty());
            !by_name.contains_key(name)
        })
    }

    fn add(&self, plugin: &Plugin) -> Result<(), String> {
        let name = &plugin.name;
        let allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
        if !(1..=253).contains(&name.len()) || !name.chars().all(allowed) {
            return Err(format!("DRA driver name {name:?} is not a DNS subdomain"));
        }
        let mut driver = Driver::new(plugin)?;
        driver.health = self
            .health_changed
            .clone()
            .map(|changed| Arc::new(HealthWatch::start(&plugin.endpoint, changed, &self.stop)));
        let known = self.by_name.commit(|by_name| {
            let known = by_name.contains_key(name);
            by_name.entry(name.clone()).or_default().all.push(driver);
            known
        })?;
        if !known {
            self.spawn_monitor(name);
        }
        Ok(())
    }
}

impl Handler for Drivers {
    fn plugin_type(&self) -> &'static str {
        "DRAPlugin"
    }

    fn register<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { self.add(plugin) })
    }

    fn deregister<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, ()> {
        if let Some(instances) = self.by_name.lock().get_mut(&plugin.name)
            && let Some(index) = instances.all.iter().position(|driver| driver.socket == plugin.endpoint)
        {
            instances.all.remove(index);
        }
        Box::pin(async {})
    }
}
