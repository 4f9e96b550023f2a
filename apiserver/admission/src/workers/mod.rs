//! What a worker of `keelson up` may write, beyond upstream's NodeRestriction.
//!
//! A worker is trusted with its own pods only. NodeRestriction keeps it to its own objects. This plugin limits the values
//! in them by which it could draw the pods, the volumes or the traffic of others to itself.
//!
//! Invariant: only a value that a request changes is judged, so what an administrator wrote never locks a node out.

mod addresses;
mod events;
mod node;
pub(crate) mod node_index;
mod pods;
mod removed;
mod volumes;

use super::{Operation, Plugin, Request};
use ipnet::IpNet;
use keelson_auth::node::{USER_PREFIX, name_of};
use keelson_kinds::objects::Objects;
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use keelson_machinery::well_known::COMMAND_RESULT;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) const NAME: &str = "WorkerRestriction";

/// What the plugin knows of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Workers {
    /// The node of this server's own machine. It has the cluster's keys, so nothing is kept from it.
    pub own_node: String,
    /// The nodes that a rotation of the CA leaves out. Their old certificates must not get them new ones.
    pub without_renewal: BTreeSet<String>,
    pub pod_ranges: Vec<IpNet>,
    /// Another CNI assigns pods' addresses, so any node may have any address of those ranges.
    pub has_foreign_cni: bool,
    /// The ranges of Services and of load balancers.
    pub service_ranges: Vec<IpNet>,
}

pub(super) struct Restriction {
    pub objects: Arc<dyn Objects>,
    pub cluster: Workers,
    pub nodes: Arc<node_index::NodeIndex>,
}

/// A worker's request.
struct Write<'a> {
    request: &'a Request<'a>,
    node: &'a str,
    /// `Null` on delete.
    new: &'a Value,
    /// `Null` on create.
    old: &'a Value,
}

impl Write<'_> {
    fn refuse(&self, what: impl std::fmt::Display) -> Result<(), ApiError> {
        let why = format!("node {:?} is not allowed to {what}", self.node);
        Err(self.request.forbidden(self.new, &why))
    }
}

impl Restriction {
    fn worker<'a>(&self, request: &Request<'a>) -> Option<&'a str> {
        name_of(request.user).filter(|node| *node != self.cluster.own_node)
    }

    /// Returns the worker that writes an Event, under its own name or under that of one of its components.
    fn event_writer<'a>(&self, request: &Request<'a>) -> Option<&'a str> {
        let is_event = request.is("", "events", "") || request.is("events.k8s.io", "events", "");
        let impersonator = request.user.impersonating_node.as_deref();
        let node = name_of(request.user).or_else(|| impersonator?.strip_prefix(USER_PREFIX))?;
        (is_event && request.operation != Operation::Delete && node != self.cluster.own_node).then_some(node)
    }
}

/// Refuses a command's result from anybody but its node. A forged one would let a rotation of the CA end without that node.
fn check_command_result(request: &Request<'_>, new: &Value, old: &Value) -> Result<(), ApiError> {
    let result = meta::annotation(new, COMMAND_RESULT);
    let is_reported = result.is_some() && result != meta::annotation(old, COMMAND_RESULT);
    if is_reported && name_of(request.user) != Some(meta::name(new)) {
        let reason = format!("only the node itself may set the annotation {COMMAND_RESULT}: leave it out");
        return Err(request.forbidden(new, &reason));
    }
    Ok(())
}

#[async_trait::async_trait]
impl Plugin for Restriction {
    fn name(&self) -> &'static str {
        NAME
    }

    async fn mutate(&self, r: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
        if let Some(node) = self.event_writer(r).filter(|_| r.operation == Operation::Create) {
            events::name_source(object, node);
        }
        match self.worker(r) {
            Some(node) if r.is("", "nodes", "") && r.operation == Operation::Create => {
                removed::restore(&self.objects, node, object).await
            }
            _ => Ok(()),
        }
    }

    async fn validate(&self, r: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        let (worker, old) = (self.worker(r), r.old.unwrap_or(&Value::Null));
        if r.is("", "nodes", "") && r.operation == Operation::Delete && !r.dry_run {
            return removed::record(&self.objects, old, worker.is_some()).await;
        }
        if r.is("", "nodes", r.subresource) {
            check_command_result(r, object, old)?;
        }
        if let Some(node) = worker.filter(|node| self.cluster.without_renewal.contains(*node))
            && r.is("certificates.k8s.io", "certificatesigningrequests", "")
        {
            let why =
                format!("node {node:?} was left out of the rotation of the CA: join it again when that has ended");
            return Err(r.forbidden(object, &why));
        }
        if let Some(node) = worker
            && r.is("certificates.k8s.io", "certificatesigningrequests", "")
            && r.operation == Operation::Create
            && !r.dry_run
        {
            return removed::prolong(&self.objects, node).await;
        }
        let Some(node) = worker.filter(|_| r.resource.group.is_empty()).or(self.event_writer(r)) else {
            return Ok(());
        };
        let write = Write {
            request: r,
            node,
            new: object,
            old,
        };
        match (&*r.resource.plural, r.subresource, r.operation) {
            ("events", _, Operation::Create | Operation::Update) => self.event(&write).await,
            ("persistentvolumes", ..) => self.volume(&write).await,
            ("nodes", _, Operation::Create | Operation::Update) => self.node(&write).await,
            ("pods", "", Operation::Create) => self.mirror_pod(&write).await,
            ("pods", "status", Operation::Update) => self.pod_addresses(&write).await,
            _ => Ok(()),
        }
    }
}
