//! Keeps the kernel's entries equal to what the Nodes ask for.

use crate::links::{self, Link};
use crate::monitor::{Change, Monitor};
use crate::plan::{self, Entry, Peer};
use crate::{Error, Options, kernel, tool, tunnel};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use keelson_client::Store;
use keelson_nftables::{Table, Watch};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::time::Duration;

/// A link that is reconfigured causes a burst of events; one repair answers them all.
const SETTLE: Duration = Duration::from_millis(100);

pub struct Routes {
    options: Options,
    nodes: Store<Node>,
    table: Table,
    own: Peer,
    uplinks: Vec<Link>,
    tunnel_index: Option<u32>,
    by_node: HashMap<String, Vec<Entry>>,
    /// Each entry with the number of its uses: a machine that joins under a new name has two Nodes for a while.
    wanted: BTreeMap<Entry, usize>,
    /// Whether the kernel is known to hold `wanted`.
    is_intact: bool,
    /// Open only while there are peers.
    monitor: Option<Monitor>,
    /// Open only while the table is needed.
    table_watch: Option<Watch>,
}

impl Routes {
    pub fn new(options: Options, nodes: Store<Node>) -> Routes {
        Routes {
            table: Table::new(&options.table),
            options,
            nodes,
            own: Peer::default(),
            uplinks: Vec::new(),
            tunnel_index: None,
            by_node: HashMap::new(),
            wanted: BTreeMap::new(),
            is_intact: false,
            monitor: None,
            table_watch: None,
        }
    }

    /// Writes the entries of the `changed` Nodes, or compares everything if the kernel's state is in doubt.
    pub async fn sync(&mut self, changed: &BTreeSet<String>) -> Result<(), Error> {
        let was_intact = std::mem::take(&mut self.is_intact);
        let is_alone = self.nodes.len() <= 1;
        if !was_intact || is_alone != self.monitor.is_none() {
            self.sync_all().await?;
        } else if !is_alone {
            self.sync_some(changed).await?;
        }
        self.is_intact = true;
        Ok(())
    }

    fn needs_tunnel(&self) -> bool {
        matches!(self.wanted.first_key_value(), Some((Entry::Trusted(_), _)))
    }

    fn plan(&self, name: &str) -> Vec<Entry> {
        let Some(node) = self.nodes.get(name).filter(|_| name != self.options.node_name) else {
            return Vec::new();
        };
        plan::entries(&self.options, &self.own, &self.uplinks, &Peer::of(&node)).unwrap_or_else(|why| {
            tracing::warn!("the pods of node {name} cannot be reached: {why}");
            Vec::new()
        })
    }

    /// Plans the Nodes again. Returns the entries that lost their last use, and those that then got their first.
    fn replan(&mut self, names: &BTreeSet<String>) -> (BTreeSet<Entry>, BTreeSet<Entry>) {
        let (mut old, mut new) = (BTreeSet::new(), BTreeSet::new());
        for entry in names.iter().filter_map(|name| self.by_node.remove(name)).flatten() {
            match self.wanted.get_mut(&entry) {
                Some(uses) if *uses > 1 => *uses -= 1,
                _ => {
                    self.wanted.remove(&entry);
                    old.insert(entry);
                }
            }
        }
        for name in names {
            let entries = self.plan(name);
            for entry in &entries {
                let uses = self.wanted.entry(entry.clone()).or_default();
                *uses += 1;
                if *uses == 1 {
                    new.insert(entry.clone());
                }
            }
            if !entries.is_empty() {
                self.by_node.insert(name.clone(), entries);
            }
        }
        (old, new)
    }

    fn trust<'a>(&self, verb: &str, entries: impl Iterator<Item = &'a Entry>) -> String {
        let command = |entry: &Entry| match entry {
            Entry::Trusted(node) => Some(tunnel::trust(&self.options, verb, *node)),
            _ => None,
        };
        entries.filter_map(command).collect()
    }

    async fn sync_some(&mut self, names: &BTreeSet<String>) -> Result<(), Error> {
        let had_tunnel = self.needs_tunnel();
        let (old, new) = self.replan(names);
        if had_tunnel != self.needs_tunnel() || names.contains(&self.options.node_name) {
            return self.sync_all().await;
        }
        let script = self.trust("delete", old.difference(&new)) + &self.trust("add", new.difference(&old));
        if !script.is_empty() {
            self.table.apply(&script).await?;
        }
        let tunnel = self.options.tunnel.clone();
        tool::unblock(move || kernel::change(&tunnel, &old, &new)).await
    }

    async fn sync_all(&mut self) -> Result<(), Error> {
        let names: BTreeSet<String> = self.nodes.keys().iter().map(ToString::to_string).collect();
        // A new socket, opened before the kernel is read, has exactly the events that this pass may miss.
        self.monitor = (names.len() > 1).then(Monitor::of_routes).transpose()?;
        self.own = self
            .nodes
            .get(&self.options.node_name)
            .map(|node| Peer::of(&node))
            .unwrap_or_default();
        self.uplinks = links::all()?;
        self.uplinks
            .retain(|link| self.own.addresses.iter().any(|ip| link.has(*ip)));
        self.by_node.clear();
        self.wanted.clear();
        let (_, wanted) = self.replan(&names);

        // The guard is written before the tunnel opens, and removed after it has closed.
        let needs_tunnel = self.needs_tunnel();
        let needs_table = needs_tunnel || self.options.masquerade;
        let has_table = self.table_watch.is_some() || links::index(&self.options.tunnel).is_some();
        if needs_table {
            if self.table_watch.is_none() {
                self.table_watch = Some(self.table.watch()?);
            }
            let table = tunnel::table(&self.options) + &self.trust("add", wanted.iter());
            self.table.apply(&(self.table.replace_script() + &table)).await?;
        }
        let (options, own) = (self.options.clone(), self.own.clone());
        let outcome = tool::unblock(move || {
            let link = if needs_tunnel {
                tunnel::ensure(&options, &own)
            } else {
                tunnel::remove(&options.tunnel)
            };
            // Direct routes are written even on a kernel without VXLAN.
            link.and(kernel::change(&options.tunnel, &kernel::read(&options)?, &wanted))
        })
        .await;
        self.tunnel_index = links::index(&self.options.tunnel);
        outcome?;
        if has_table && !needs_table {
            self.table.remove().await?;
            self.table_watch = None;
        }
        Ok(())
    }

    /// The first wanted entry that is not less than `least`.
    fn wanted_from(&self, least: Entry) -> Option<&Entry> {
        self.wanted.range(least..).next().map(|(entry, _)| entry)
    }

    fn wants_route(&self, range: IpNet) -> bool {
        let least = Entry::Route {
            range,
            via: Ipv4Addr::UNSPECIFIED.into(),
            link: String::new(),
        };
        matches!(self.wanted_from(least), Some(Entry::Route { range: found, .. }) if *found == range)
    }

    /// Pods' links come and go all the time, and must not cause a repair.
    fn is_damage(&self, change: Change) -> bool {
        let is_tunnel = |link| self.tunnel_index == Some(link);
        let is_ours = |link| is_tunnel(link) || self.uplinks.iter().any(|uplink| uplink.index == link);
        match change {
            Change::Link(link) => is_ours(link),
            Change::AddressDeleted(link, ip) => is_tunnel(link) || self.own.addresses.contains(&ip),
            Change::AddressAdded(ip) => self.own.addresses.contains(&ip),
            Change::RouteDeleted(range) => self.wants_route(range),
            Change::NeighbourDeleted(link, ip) => {
                let next = self.wanted_from(Entry::Neighbour { ip, mac: String::new() });
                let is_hop = matches!(next, Some(Entry::Neighbour { ip: found, .. }) if *found == ip);
                is_tunnel(link) && (is_hop || self.wanted.contains_key(&Entry::Trusted(ip)))
            }
            Change::Unknown => true,
        }
    }

    /// Returns once something else has changed what we wrote; the next [`Routes::sync`] repairs it. May be cancelled.
    pub async fn damaged(&mut self) -> Result<(), Error> {
        let is_damage = |change| self.is_damage(change);
        tokio::select! {
            Some(seen) = async { Some(self.monitor.as_ref()?.wait_for(&is_damage).await) } => seen?,
            Some(seen) = async { Some(self.table_watch.as_ref()?.changed_by_others().await) } => seen?,
            else => std::future::pending().await,
        }
        self.is_intact = false;
        tokio::time::sleep(SETTLE).await;
        Ok(())
    }
}
