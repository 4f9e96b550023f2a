//! The addresses and pod ranges of all Nodes. Without it, each node that joins would decode all the others.

use super::addresses::parse;
use ipnet::IpNet;
use keelson_kinds::objects::{Caches, Follower};
use keelson_kinds::stored::Object;
use keelson_kinds::{Kind, require};
use keelson_machinery::codec::Projection;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::{items, text};
use parking_lot::RwLock;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

pub(crate) struct NodeIndex {
    /// They hold this index.
    caches: Weak<dyn Caches>,
    kind: &'static Arc<Kind>,
    fields: Projection,
    table: RwLock<Table>,
}

#[derive(Default)]
struct Table {
    by_name: HashMap<String, (Vec<IpAddr>, Vec<IpNet>)>,
    by_address: BTreeSet<(IpAddr, String)>,
}

impl Table {
    fn remove(&mut self, name: &str) {
        for ip in self.by_name.remove(name).unwrap_or_default().0 {
            self.by_address.remove(&(ip, name.to_owned()));
        }
    }
}

impl NodeIndex {
    pub fn follow(caches: &Arc<dyn Caches>) -> Result<Arc<NodeIndex>, ApiError> {
        let kind = require("", "v1", "nodes")?;
        let id = kind
            .type_id()
            .ok_or_else(|| ApiError::internal("Nodes are not built in"))?;
        let fields = Projection::parse(id, "spec(podCIDRs),status(addresses)").map_err(ApiError::internal)?;
        let index = Arc::new(NodeIndex {
            caches: Arc::downgrade(caches),
            kind,
            fields,
            table: RwLock::default(),
        });
        caches.follow(kind, index.clone()).map(|()| index)
    }

    /// Whether `ip` was in a pod range of the node a moment ago.
    pub fn is_in_range(&self, ip: IpAddr, node: &str) -> bool {
        let table = self.table.read();
        table
            .by_name
            .get(node)
            .is_some_and(|(_, ranges)| ranges.iter().any(|range| range.contains(&ip)))
    }

    /// The first of `ips` that a node other than `own` has now, with that node's name.
    pub async fn of_another_node(&self, ips: &[IpAddr], own: &str) -> Result<Option<(IpAddr, String)>, ApiError> {
        if ips.is_empty() {
            return Ok(None);
        }
        let caches = self
            .caches
            .upgrade()
            .ok_or_else(|| ApiError::internal("the server has stopped"))?;
        caches.caught_up(self.kind).await?;
        let table = self.table.read();
        let mut holders = ips.iter().flat_map(|ip| {
            table
                .by_address
                .range((*ip, String::new())..)
                .take_while(move |(held, _)| held == ip)
        });
        Ok(holders.find(|(_, name)| name != own).cloned())
    }

    fn put_into(&self, table: &mut Table, object: &Object) {
        let name = object.meta.name.to_string();
        // The cache has checked that it can be read.
        let node = object.project(self.kind, &self.fields).unwrap_or_default();
        let ips = Vec::from_iter(
            items(&node["status"]["addresses"])
                .iter()
                .filter_map(|entry| parse(&entry["address"])),
        );
        let ranges = items(&node["spec"]["podCIDRs"])
            .iter()
            .filter_map(|range| text(range).parse().ok());
        table.remove(&name);
        table.by_address.extend(ips.iter().map(|ip| (*ip, name.clone())));
        table.by_name.insert(name, (ips, ranges.collect()));
    }
}

impl Follower for NodeIndex {
    fn reset(&self, objects: &mut dyn Iterator<Item = &Arc<Object>>) {
        let mut table = Table::default();
        objects.for_each(|object| self.put_into(&mut table, object));
        *self.table.write() = table;
    }

    fn put(&self, object: &Object) {
        self.put_into(&mut self.table.write(), object);
    }

    fn remove(&self, _: &str, name: &str) {
        self.table.write().remove(name);
    }
}
