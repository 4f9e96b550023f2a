//! A node's heartbeat, without a tree: two times are replaced in the stored bytes of its Lease.
//!
//! Invariant: it stores what the ordinary way would. Whatever is in doubt goes that way, and so does a lost race.
mod splice;

use super::{Registry, WriteRequest, Written, put_bytes};
use keelson_api_common::RequestInfo;
use keelson_machinery::status::ApiError;
pub use splice::Sent;

/// The namespace of the nodes' Leases.
pub const NAMESPACE: &str = "kube-node-lease";
/// What the path of a node's Lease begins with.
pub const PATH_PREFIX: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/";
/// A larger Lease or request has to be measured first.
const BYTES_MAX: usize = keelson_api_common::limits::LIGHT_BYTES_MAX;

/// Returns whether the request updates or patches the Lease of a node.
pub fn is_lease_write(info: &RequestInfo) -> bool {
    info.namespace == NAMESPACE && info.resource == "leases" && matches!(&*info.verb, "update" | "patch")
}

impl Registry {
    /// Writes the Lease if `body` changes nothing but its `renewTime`. `None` if nothing was written.
    pub async fn renew(&self, ask: &WriteRequest, sent: Sent, body: &[u8]) -> Result<Option<Written>, ApiError> {
        if body.len() > BYTES_MAX || !self.admits_renewal(ask) {
            return Ok(None);
        }
        let old = match self.cached(ask) {
            None => self.stored(ask).await?,
            cached => cached,
        };
        let Some(mut old) = old.filter(|kv| kv.value.len() <= BYTES_MAX) else {
            return Ok(None);
        };
        let Some(new) = splice::renewed(ask, &old, sent, body) else {
            return Ok(None);
        };
        if seeded!(RenewalUnguarded) {
            old = self.stored(ask).await?.unwrap_or(old);
        }
        let base = super::Base {
            revision: old.mod_revision,
            bytes: old.value,
        };
        put_bytes(self, ask, new, base, &mut Default::default()).await
    }
}
