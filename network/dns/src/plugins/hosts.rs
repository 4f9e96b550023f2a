//! `hosts`: fixed addresses in the format of /etc/hosts.

use super::{Request, authoritative, failure, text_of};
use crate::corefile::{Directive, Files, Problem, Zones, files, fqdn, syntax};
use crate::index::address_data;
use crate::names;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::PTR;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::collections::HashMap;
use std::net::IpAddr;

/// The entries and settings of the plugin.
#[derive(Default)]
pub struct Hosts {
    zones: Zones,
    addresses: HashMap<Name, Vec<IpAddr>>,
    names: HashMap<IpAddr, Vec<Name>>,
    no_reverse: bool,
    ttl: u32,
    fallthrough: Zones,
}

impl Hosts {
    /// Reads the entries of the block, and those of a file among `files`.
    pub fn parse(plugin: &Directive, files: &Files) -> Result<Hosts, Problem> {
        let args = plugin.args();
        let zones = Zones::parse_or_all(plugin, args.get(1..).unwrap_or_default())?;
        let mut this = Hosts {
            zones,
            ttl: 3600,
            ..Hosts::default()
        };
        for option in plugin.children() {
            match &option.words()[..] {
                ["ttl", seconds] => this.ttl = option.parse::<u16>(seconds, "a number of seconds")?.into(),
                ["no_reverse"] => this.no_reverse = true,
                // A change applies at once, which is within any interval.
                ["reload", _] => {}
                ["fallthrough", zones @ ..] => this.fallthrough = Zones::parse_or_all(option, zones)?,
                _ => this.add(option)?,
            }
        }
        if let Some(path) = args.first() {
            match files.get_key_value(files::key(path)) {
                Some((name, text)) => syntax::parse(name, text)?
                    .iter()
                    .try_for_each(|entry| this.add(entry))?,
                // Zones can only follow a file, so blocks with entries of their own often name a placeholder.
                None if !this.addresses.is_empty() => {}
                None => return Err(files::missing(plugin, path)),
            }
        }
        Ok(this)
    }

    fn add(&mut self, entry: &Directive) -> Result<(), Problem> {
        let names: Option<Vec<Name>> = entry.args().into_iter().map(fqdn).collect();
        let (Ok(ip), Some(names)) = (entry.name().parse(), names.filter(|names| !names.is_empty())) else {
            return Err(entry.unsupported("ADDRESS NAME…, ttl SECONDS, no_reverse, fallthrough [ZONES]"));
        };
        for name in names.into_iter().filter(|name| self.zones.contains(name)) {
            self.addresses.entry(name.clone()).or_default().push(ip);
            self.names.entry(ip).or_default().push(name);
        }
        Ok(())
    }

    /// `None` leaves the request to the next plugin.
    pub fn answer(&self, request: &Request) -> Option<Message> {
        let name = &request.name;
        let record = |data| Record::from_rdata(name.clone(), self.ttl, data);
        let answers = if request.kind == RecordType::PTR {
            let ip = names::reverse(&text_of(name)).filter(|_| !self.no_reverse)?;
            self.names
                .get(&ip)?
                .iter()
                .map(|host| record(RData::PTR(PTR(host.clone()))))
                .collect()
        } else if let Some(ips) = self.addresses.get(name) {
            ips.iter()
                .filter_map(|ip| address_data(*ip, request.kind))
                .map(record)
                .collect()
        } else {
            // There is no SOA record to deny the name with.
            let ours = self.zones.contains(name) && !self.fallthrough.contains(name);
            return ours.then(|| failure(ResponseCode::ServFail));
        };
        Some(authoritative(ResponseCode::NoError, answers))
    }
}
