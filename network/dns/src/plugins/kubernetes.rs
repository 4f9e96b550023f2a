//! `kubernetes`: the names of Services and pods.

use super::{Request, authoritative, failure, text_of};
use crate::corefile::{Directive, Problem, Zones};
use crate::index::{Found, Index, Stores};
use crate::names;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::SOA;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};

/// Short, as endpoints come and go.
const DEFAULT_TTL_SECONDS: u32 = 5;
const SOA_TTL_SECONDS_MAX: u32 = 300;

/// The settings of the plugin.
pub struct Kubernetes {
    zones: Zones,
    /// The domain that PTR records point into.
    primary: Name,
    pods: bool,
    ttl: u32,
    fallthrough: Zones,
}

fn is_reverse(name: &Name) -> bool {
    let text = text_of(name);
    text.ends_with("in-addr.arpa.") || text.ends_with("ip6.arpa.")
}

impl Kubernetes {
    /// Without zones of its own, the plugin serves those of its `server` block.
    pub fn parse(plugin: &Directive, server: &Zones) -> Result<Kubernetes, Problem> {
        let args = plugin.args();
        let zones = if args.is_empty() {
            server.clone()
        } else {
            Zones::parse(plugin, &args)?
        };
        let primary = zones
            .0
            .iter()
            .find(|zone| !is_reverse(zone) && !zone.is_root())
            .cloned();
        let primary = primary.ok_or_else(|| plugin.problem("name the cluster's domain: kubernetes cluster.local"))?;
        let mut this = Kubernetes {
            zones,
            primary,
            pods: false,
            ttl: DEFAULT_TTL_SECONDS,
            fallthrough: Zones::default(),
        };
        for option in plugin.children() {
            match &option.words()[..] {
                ["pods", mode @ ("insecure" | "disabled")] => this.pods = *mode == "insecure",
                ["ttl", seconds] => this.ttl = option.parse::<u16>(seconds, "a number of seconds")?.into(),
                ["fallthrough", zones @ ..] => this.fallthrough = Zones::parse_or_all(option, zones)?,
                _ => return Err(option.unsupported("pods insecure|disabled, ttl SECONDS, fallthrough [ZONES]")),
            }
        }
        Ok(this)
    }

    /// `None` leaves the request to the next plugin.
    pub fn answer(&self, stores: &Stores, request: &Request) -> Option<Message> {
        let zone = self
            .zones
            .find(&request.name)
            .filter(|_| request.class == DNSClass::IN)?;
        if matches!(request.kind, RecordType::AXFR | RecordType::IXFR) {
            return Some(failure(ResponseCode::Refused));
        }
        let mut found = self.find(stores, zone, request);
        if request.kind == RecordType::ANY {
            found.answers.clear();
        }
        if !found.exists && self.fallthrough.contains(&request.name) {
            return None;
        }
        let code = if found.exists {
            ResponseCode::NoError
        } else {
            ResponseCode::NXDomain
        };
        let mut reply = authoritative(code, found.answers);
        reply.additionals = found.additionals;
        if request.kind == RecordType::SOA && request.name == *zone {
            reply.add_answer(self.soa(zone));
        } else if reply.answers.is_empty() {
            reply.add_authority(self.soa(zone));
        }
        Some(reply)
    }

    /// Completes the reply for a Service that is an alias, after it was followed. The Service exists, whatever became of its
    /// target, so that a client does not go on to its next search domain.
    pub fn finish_alias(&self, name: &Name, kind: RecordType, reply: &mut Message) {
        let Some(zone) = self.zones.find(name) else {
            return;
        };
        reply.metadata.response_code = ResponseCode::NoError;
        reply.authorities.clear();
        reply.additionals.clear();
        if let Some(RData::CNAME(end)) = reply.answers.last().map(|record| &record.data)
            && (zone.zone_of(end) || !kind.is_ip_addr())
        {
            reply.answers.clear();
            reply.add_authority(self.soa(zone));
        }
    }

    fn find(&self, stores: &Stores, zone: &Name, request: &Request) -> Found {
        let Request { name, kind, .. } = request;
        let index = |domain| Index {
            stores,
            domain,
            ttl: self.ttl,
        };
        if name == zone && *kind == RecordType::NS {
            return index(if is_reverse(zone) { &self.primary } else { zone }).name_server(name);
        }
        if is_reverse(name) {
            return match names::reverse(&text_of(name)).and_then(|ip| index(&self.primary).reverse(name, ip)) {
                Some(records) if *kind == RecordType::PTR => Found::with(records),
                records => Found::empty(records.is_some() || name == zone),
            };
        }
        let own = name.iter().take(name.iter().len().saturating_sub(zone.iter().len()));
        let labels: Vec<String> = own.map(|label| String::from_utf8_lossy(label).to_lowercase()).collect();
        match names::parse(&labels.iter().map(String::as_str).collect::<Vec<_>>()) {
            _ if !self.pods && labels.len() > 1 && labels.last().is_some_and(|label| label == "pod") => {
                Found::empty(false)
            }
            question => index(zone).find(name, *kind, &question),
        }
    }

    fn soa(&self, zone: &Name) -> Record {
        let below = |label: &str| Name::from_ascii(format!("{label}.{zone}")).unwrap_or_else(|_| zone.clone());
        let soa = SOA::new(below("ns.dns"), below("hostmaster"), 1, 7200, 1800, 86_400, self.ttl);
        Record::from_rdata(zone.clone(), self.ttl.min(SOA_TTL_SECONDS_MAX), RData::SOA(soa))
    }
}
