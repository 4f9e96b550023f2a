//! Cluster IPs. An address is taken by creating the IPAddress of that name (KEP-1880).
use super::{Allocation, ranges, services};
use crate::registry::{Current, Registry};
use ipnet::IpNet;
use keelson_api_common::DeleteOptions;
use keelson_kinds::service::{Family, is_headless, needs_cluster_ip};
use keelson_kinds::stored::{self, keys};
use keelson_kinds::{Kind, ip};
use keelson_machinery::meta;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::{self, items, text};
use keelson_storage::{Guarded, Revision};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;

const MANAGED_BY: &str = "ipaddress.kubernetes.io/managed-by";
const ALLOCATOR: &str = "ipallocator.k8s.io";

pub fn kind() -> Result<&'static Arc<Kind>, ApiError> {
    keelson_kinds::require("networking.k8s.io", "v1", "ipaddresses")
}

/// Whether an API server created this IPAddress.
pub fn is_managed(address: &Value) -> bool {
    meta::label(address, MANAGED_BY) == Some(ALLOCATOR)
}

/// The cluster IPs of a Service.
pub fn held(service: &Value) -> Vec<IpAddr> {
    let listed = match items(&service["spec"]["clusterIPs"]) {
        [] => std::slice::from_ref(&service["spec"]["clusterIP"]),
        listed => listed,
    };
    listed.iter().filter_map(|address| ip::parse(text(address))).collect()
}

/// The Service that holds a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub namespace: String,
    pub name: String,
}

impl Owner {
    fn named_in(object: &Value) -> Owner {
        Owner {
            namespace: text(&object["namespace"]).to_owned(),
            name: text(&object["name"]).to_owned(),
        }
    }

    pub fn of(service: &Value) -> Owner {
        Owner::named_in(&service["metadata"])
    }

    /// The parent of an IPAddress, if it is a Service.
    pub fn of_address(address: &Value) -> Option<Owner> {
        let parent = &address["spec"]["parentRef"];
        (text(&parent["group"]).is_empty() && parent["resource"] == "services").then(|| Owner::named_in(parent))
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// A range of a ServiceCIDR.
pub struct Range {
    pub network: IpNet,
    /// Whether new addresses may come from it.
    pub is_ready: bool,
}

/// The stored IPAddresses and ServiceCIDRs. All reads are linearizable.
#[derive(Clone, Copy)]
pub struct Addresses<'a>(pub &'a Arc<Registry>);

impl Addresses<'_> {
    /// The ranges of the default ServiceCIDR, then those of the others.
    pub async fn ranges(self) -> Result<Vec<Range>, ApiError> {
        let kind = keelson_kinds::require("networking.k8s.io", "v1", "servicecidrs")?;
        let prefix = keys::prefix(kind).into_bytes();
        let mut listed = self.0.storage.list(&prefix, &keys::prefix_end(&prefix), 0, 0).await?;
        listed.items.sort_by_key(|kv| !kv.key.ends_with(b"/kubernetes"));
        let mut ranges = Vec::new();
        for kv in listed.items {
            let cidr = stored::decode(kind, &kv.value, kv.mod_revision)?;
            // It is ready without the condition too, since the controller manager may be down.
            let mut conditions = items(&cidr["status"]["conditions"]).iter();
            let is_ready = meta::deletion_timestamp(&cidr).is_none()
                && conditions.all(|c| c["type"] != "Ready" || c["status"] == "True");
            let networks = items(&cidr["spec"]["cidrs"])
                .iter()
                .filter_map(|range| text(range).parse().ok());
            ranges.extend(networks.map(|network| Range { network, is_ready }));
        }
        Ok(ranges)
    }

    pub async fn get(self, ip: IpAddr) -> Result<Option<Current>, ApiError> {
        self.0.current(&Registry::internal(kind()?, "", &ip.to_string())).await
    }

    /// Whether the stored Service has `ip`.
    pub async fn is_held(self, ip: IpAddr, owner: &Owner) -> Result<bool, ApiError> {
        let service = self.0.objects().get(services()?, &owner.namespace, &owner.name).await?;
        Ok(service.is_some_and(|service| held(&service).contains(&ip)))
    }

    /// Returns the revision of the new IPAddress, or `None` if the address is taken.
    pub async fn create(self, ip: IpAddr, owner: &Owner) -> Result<Option<Revision>, ApiError> {
        let labels = json!({MANAGED_BY: ALLOCATOR, "ipaddress.kubernetes.io/ip-family": Family::of(ip).name()});
        let address = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "IPAddress",
            "metadata": {"name": ip, "labels": labels},
            "spec": {"parentRef": {"resource": "services", "namespace": owner.namespace, "name": owner.name}},
        });
        match self.0.objects().create(kind()?, "", address).await {
            Ok(created) => meta::resource_version(&created)
                .parse()
                .map(Some)
                .map_err(ApiError::internal),
            Err(error) if error.reason == "AlreadyExists" => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Takes over an IPAddress that an interrupted write of the same Service has left. Its new revision keeps that write
    /// and the repair from deleting it. The caller never rolls it back, since the other write may still succeed.
    async fn adopt(self, ip: IpAddr, owner: &Owner) -> Result<bool, ApiError> {
        let is_own = |found: &Current| Owner::of_address(&found.value).as_ref() == Some(owner);
        let Some(found) = self.get(ip).await?.filter(is_own) else {
            return Ok(false);
        };
        if self.is_held(ip, owner).await? {
            return Ok(false);
        }
        let key = keys::object(kind()?, "", &ip.to_string());
        let written = self
            .0
            .storage
            .put(key.as_bytes(), found.bytes, found.revision, 0)
            .await?;
        Ok(matches!(written, Guarded::Done(_)))
    }

    /// Deletes the IPAddress if it is still at `revision`.
    pub async fn delete(self, ip: IpAddr, revision: Revision) -> Result<(), ApiError> {
        let options = DeleteOptions {
            resource_version: Some(revision.to_string()),
            ..DeleteOptions::default()
        };
        match self
            .0
            .delete(&Registry::internal(kind()?, "", &ip.to_string()), &options)
            .await
        {
            Err(error) if !matches!(error.code, 404 | 409) => Err(error),
            _ => Ok(()),
        }
    }

    /// Deletes the IPAddress if it is `owner`'s and was not written after `revision`.
    pub async fn release(self, ip: IpAddr, owner: &Owner, revision: Revision) -> Result<(), ApiError> {
        match self.get(ip).await? {
            Some(found) if found.revision <= revision && Owner::of_address(&found.value).as_ref() == Some(owner) => {
                self.delete(ip, found.revision).await
            }
            _ => Ok(()),
        }
    }
}

impl Allocation<'_> {
    /// Takes an address for each family that has none yet. Validation refuses changes of the others.
    pub(super) async fn cluster_ips(&mut self, service: &mut Value) -> Result<(), ApiError> {
        let families = Family::listed(service);
        let kept = self.old.map_or(0, |old| held(old).len());
        if !needs_cluster_ip(service)
            || is_headless(service)
            || self.old.is_some_and(is_headless)
            || families.len() <= kept
        {
            return Ok(());
        }
        let all = Addresses(&self.registry).ranges().await?;
        let mut asked = items(&service["spec"]["clusterIPs"]).to_vec();
        asked.resize(families.len(), "".into());
        let mut given = asked.clone();
        for (slot, family) in given.iter_mut().zip(families).skip(kept) {
            let usable = all
                .iter()
                .filter(|range| range.is_ready && Family::of(range.network.addr()) == family);
            let networks: Vec<IpNet> = usable.map(|range| range.network).collect();
            let Some(ip) = ip::parse(text(slot)) else {
                *slot = self.take_any(&networks).await?.to_string().into();
                continue;
            };
            if let Err(why) = self.take_named(ip, &networks).await? {
                let why = format!("failed to allocate IP {}: {why}", text(slot));
                let error = FieldError::invalid("spec.clusterIPs", &asked.into(), &why);
                return Err(ApiError::invalid("", "Service", &self.owner.name, &[error]));
            }
        }
        tree::set(service, "spec", "clusterIP", given.first().cloned().unwrap_or_default());
        tree::set(service, "spec", "clusterIPs", given.into());
        Ok(())
    }

    /// The inner error says why the Service cannot have `ip`.
    async fn take_named(&mut self, ip: IpAddr, networks: &[IpNet]) -> Result<Result<(), String>, ApiError> {
        if !networks.iter().any(|network| ranges::covers(network, ip)) {
            return Ok(Err(match networks.first().filter(|_| self.dry_run) {
                Some(first) => {
                    format!("the provided IP ({ip}) is not in the valid range. The range of valid IPs is {first}")
                }
                None => "the provided network does not match the current range".into(),
            }));
        }
        // Upstream checks only the range of an address in a dry run.
        if self.dry_run || self.take(ip).await? || Addresses(&self.registry).adopt(ip, &self.owner).await? {
            return Ok(Ok(()));
        }
        Ok(Err("provided IP is already allocated".into()))
    }

    async fn take_any(&mut self, networks: &[IpNet]) -> Result<IpAddr, ApiError> {
        let known = self.registry.cacher(kind()?)?;
        for is_last_try in [false, true] {
            if is_last_try {
                // The cache may not have seen a release yet.
                known.caught_up().await?;
            }
            for network in networks {
                for ip in ranges::addresses(*network) {
                    if known.get("", &ip.to_string(), "0").await?.is_none() && self.take(ip).await? {
                        return Ok(ip);
                    }
                    tokio::task::coop::consume_budget().await;
                }
            }
        }
        Err(ApiError::internal("failed to allocate a serviceIP: range is full"))
    }

    async fn take(&mut self, ip: IpAddr) -> Result<bool, ApiError> {
        let addresses = Addresses(&self.registry);
        if self.dry_run {
            return Ok(addresses.get(ip).await?.is_none());
        }
        let Some(revision) = addresses.create(ip, &self.owner).await? else {
            return Ok(false);
        };
        self.took(vec![ip], Default::default(), revision);
        Ok(true)
    }
}
