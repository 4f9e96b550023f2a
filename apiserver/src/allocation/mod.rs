//! Cluster IPs and node ports of Services, recorded in the store in upstream's formats, so that all API servers agree.
//!
//! Invariant: a value is recorded before a Service holds it, and released only after the Service has let it go. A crash
//! or a write with an unknown outcome can therefore leak a value, which [`repair`] collects, but cannot give it twice.
mod addresses;
mod bitmap;
mod ports;
mod ranges;
pub(crate) mod repair;

use crate::registry::{Registry, WriteRequest};
use addresses::{Addresses, Owner};
use bitmap::Bitmap;
pub(crate) use bitmap::Ports;
use futures::future::BoxFuture;
use keelson_kinds::service::{Family, settle_families};
use keelson_kinds::{Kind, names};
use keelson_machinery::status::ApiError;
use keelson_storage::{Revision, Storage};
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;

/// The settings of allocation, and the stored node ports.
pub struct Allocators {
    /// The primary family comes first.
    families: Vec<Family>,
    pub(crate) ports: Bitmap,
}

impl Allocators {
    /// `storage` must not encrypt: upstream reads the node ports as plain text.
    pub fn new(options: &crate::Options, storage: Arc<dyn Storage>) -> Self {
        Allocators {
            families: options
                .service_cidrs
                .iter()
                .map(|range| Family::of(range.addr()))
                .collect(),
            ports: Bitmap::new(storage, options.node_port_range),
        }
    }
}

/// Values of one Service that are to be released together.
struct Values {
    registry: Arc<Registry>,
    owner: Owner,
    addresses: Vec<IpAddr>,
    ports: Ports,
    /// An IPAddress that was written after this revision belongs to a later write.
    revision: Revision,
}

impl Values {
    fn held_by(registry: Arc<Registry>, service: &Value) -> Self {
        Values {
            registry,
            owner: Owner::of(service),
            addresses: addresses::held(service),
            ports: ports::held(service),
            revision: 0,
        }
    }

    async fn try_release(&self) -> Result<(), ApiError> {
        for ip in &self.addresses {
            Addresses(&self.registry)
                .release(*ip, &self.owner, self.revision)
                .await?;
        }
        self.registry.allocators.ports.amend(&Ports::new(), &self.ports).await
    }

    /// Releases in a task of its own, which a client that leaves does not cancel. The future waits for that task.
    fn release(self) -> BoxFuture<'static, ()> {
        let task = tokio::spawn(async move {
            if let Err(error) = self.try_release().await {
                tracing::warn!(service = %self.owner, %error, "release cluster IPs and node ports; left to the next repair");
            }
        });
        Box::pin(async move { drop(task.await) })
    }
}

/// What one write has taken. Unless the write succeeds, [`Reservation::finish`] or a drop gives it back.
#[derive(Default)]
pub(crate) struct Reservation {
    /// What is released if the write ends now.
    unneeded: Vec<Values>,
    /// What the write has taken, while the store decides.
    in_doubt: Vec<Values>,
    /// What only the old object holds.
    obsolete: Vec<Values>,
}

impl Reservation {
    /// The object is being sent to the store. Nothing is released until the outcome is known.
    pub fn sending(&mut self) {
        self.in_doubt = std::mem::take(&mut self.unneeded);
    }

    /// The store has not taken the object.
    pub fn refused(&mut self) {
        self.unneeded = std::mem::take(&mut self.in_doubt);
    }

    /// The store has taken the object at `revision`.
    pub fn stored(&mut self, revision: Revision) {
        self.unneeded = self
            .obsolete
            .drain(..)
            .map(|values| Values { revision, ..values })
            .collect();
    }

    /// Waits for the release, so that the client's next request finds the values free.
    pub async fn finish(mut self) {
        while let Some(values) = self.unneeded.pop() {
            values.release().await;
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.unneeded.is_empty() && tokio::runtime::Handle::try_current().is_ok() {
            self.unneeded.drain(..).for_each(|values| drop(values.release()));
        }
    }
}

/// The allocation for one write of a Service.
struct Allocation<'a> {
    registry: Arc<Registry>,
    owner: Owner,
    old: Option<&'a Value>,
    dry_run: bool,
    reservation: &'a mut Reservation,
}

impl Allocation<'_> {
    async fn run(mut self, service: &mut Value) -> Result<(), ApiError> {
        settle_families(service, self.old, &self.registry.allocators.families)
            .map_err(|errors| ApiError::invalid("", "Service", &self.owner.name, &errors))?;
        self.cluster_ips(service).await?;
        self.node_ports(service).await?;
        if let Some(old) = self.old {
            let (mut obsolete, kept) = (Values::held_by(self.registry, old), addresses::held(service));
            obsolete.addresses.retain(|ip| !kept.contains(ip));
            obsolete.ports = &obsolete.ports - &ports::held(service);
            self.reservation.obsolete.push(obsolete);
        }
        Ok(())
    }

    fn took(&mut self, addresses: Vec<IpAddr>, ports: Ports, revision: Revision) {
        self.reservation.unneeded.push(Values {
            registry: self.registry.clone(),
            owner: self.owner.clone(),
            addresses,
            ports,
            revision,
        });
    }
}

fn is_service(kind: &Kind) -> bool {
    kind.is("", "services")
}

fn services() -> Result<&'static Arc<Kind>, ApiError> {
    keelson_kinds::require("", "v1", "services")
}

impl Registry {
    /// Takes what a Service needs and writes it into `object`. `None` for other writes.
    pub(crate) fn allocate<'a>(
        &self,
        ask: &WriteRequest,
        object: &'a mut Value,
        old: Option<&'a Value>,
        reservation: &'a mut Reservation,
    ) -> Option<BoxFuture<'a, Result<(), ApiError>>> {
        if !is_service(&ask.resource) || !ask.subresource.is_empty() {
            return None;
        }
        let allocation = Allocation {
            registry: self.this.upgrade()?,
            owner: Owner::of(object),
            old,
            // No IPAddress can refer to such a name. Validation refuses it next, in better words.
            dry_run: ask.dry_run || !names::path_segment(&ask.name, false).is_empty(),
            reservation,
        };
        Some(Box::pin(allocation.run(object)))
    }

    /// Releases what an object held that was deleted at `revision`.
    pub(crate) async fn release(&self, kind: &Kind, object: &Value, revision: Revision) {
        if is_service(kind)
            && let Some(registry) = self.this.upgrade()
        {
            let endpoints = tokio::spawn(registry.clone().delete_endpoints(Owner::of(object)));
            Values {
                revision,
                ..Values::held_by(registry, object)
            }
            .release()
            .await;
            // A task, because the client may leave. It reports its own failure.
            let _ = endpoints.await;
        }
    }

    /// A later Service of the same name would otherwise send its traffic to their addresses.
    fn delete_endpoints(self: Arc<Self>, service: Owner) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let deleted = async {
                let kind = keelson_kinds::require("", "v1", "endpoints")?;
                let request = Registry::internal(kind, &service.namespace, &service.name);
                self.delete(&request, &Default::default()).await
            };
            if let Err(error) = deleted.await
                && error.code != 404
            {
                tracing::warn!(%service, %error, "delete the Endpoints of a Service");
            }
        })
    }
}
