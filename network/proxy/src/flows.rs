//! Deletes flows that the kernel keeps sending to a pod that is gone, or past a Service that is new. UDP has no closing
//! packet, so such a flow would last as long as its client sends.

use crate::rules::{Backends, Entrance, Frontend};
use keelson_metrics::Counter;
use keelson_nftables::Family;
use keelson_nftables::conntrack::{self, Flow};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use tokio::sync::Notify;

/// Who serves each frontend; nobody if it was deleted.
pub type Servers = BTreeMap<Frontend, Backends>;

/// Frontends whose flows are to be checked. That reads the kernel's whole table, so changes to rules do not wait for it.
#[derive(Default)]
pub struct Flows {
    pending: Mutex<Servers>,
    wake: Notify,
}

impl Flows {
    pub fn check(&self, servers: Servers) {
        if !servers.is_empty() {
            self.pending.lock().extend(servers);
            self.wake.notify_one();
        }
    }

    /// Works through the frontends, and counts deleted flows by family.
    pub async fn run(&self, deleted: &keelson_metrics::Family<Counter>) -> Infallible {
        loop {
            self.wake.notified().await;
            let servers = Arc::new(std::mem::take(&mut *self.pending.lock()));
            for family in Family::ALL {
                if !servers.keys().any(|f| Family::of(f.ip) == family) {
                    continue;
                }
                let servers = servers.clone();
                let outcome = tokio::task::spawn_blocking(move || delete_stale(family, &servers)).await;
                match outcome.unwrap_or_else(|e| Err(io::Error::other(e))) {
                    Ok(count) => deleted.with(&[crate::metrics::label(family)]).add(count as u64),
                    Err(error) => tracing::warn!(%error, "delete flows to endpoints that are gone"),
                }
            }
        }
    }
}

fn is_stale(flow: &Flow, servers: &Servers, mut is_own: impl FnMut(IpAddr) -> bool) -> bool {
    let (ip, port) = (flow.destination.ip(), flow.destination.port());
    let found = Entrance::ALL.into_iter().find_map(|entrance| {
        let serving = servers.get(&Frontend::new(entrance, ip, flow.protocol, port));
        serving.filter(|_| entrance == Entrance::Address || is_own(ip))
    });
    found.is_some_and(|serving| match serving.is_empty() {
        true => flow.server != flow.destination,
        false => serving.binary_search(&flow.server).is_err(),
    })
}

fn delete_stale(family: Family, servers: &Servers) -> io::Result<usize> {
    let mut known = HashMap::new();
    // Only the node's own addresses can be bound.
    let mut is_own = |ip| *known.entry(ip).or_insert_with(|| UdpSocket::bind((ip, 0)).is_ok());
    conntrack::delete_where(family, None, |flow| is_stale(flow, servers, &mut is_own))
}
