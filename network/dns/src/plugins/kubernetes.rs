//! `kubernetes`: the names of Services and pods.

use super::{Request, authoritative, text_of};
use crate::corefile::{Directive, Problem, Zones};
use crate::index::{Found, Index, Stores};
use crate::names::{self, Question};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::SOA;
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};

/// Short, as endpoints come and go.
const DEFAULT_TTL_SECONDS: u32 = 5;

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
        let found = self.find(stores, zone, request);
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

    fn find(&self, stores: &Stores, zone: &Name, request: &Request) -> Found {
        let Request { name, kind, .. } = request;
        let index = |domain| Index {
            stores,
            domain,
            ttl: self.ttl,
        };
        if is_reverse(name) {
            return match names::reverse(&text_of(name)).and_then(|ip| index(&self.primary).reverse(name, ip)) {
                Some(records) if matches!(kind, RecordType::PTR | RecordType::ANY) => Found::with(records),
                records => Found::empty(records.is_some() || name == zone),
            };
        }
        let own = name.iter().take(name.iter().len().saturating_sub(zone.iter().len()));
        let labels: Vec<String> = own.map(|label| String::from_utf8_lossy(label).to_lowercase()).collect();
        match names::parse(&labels.iter().map(String::as_str).collect::<Vec<_>>()) {
            Question::Pod { .. } if !self.pods => Found::empty(false),
            question => index(zone).find(name, *kind, &question),
        }
    }

    fn soa(&self, zone: &Name) -> Record {
        let below = |label: &str| Name::from_ascii(format!("{label}.{zone}")).unwrap_or_else(|_| zone.clone());
        let soa = SOA::new(below("ns.dns"), below("hostmaster"), 1, 7200, 1800, 86_400, self.ttl);
        Record::from_rdata(zone.clone(), self.ttl, RData::SOA(soa))
    }
}
