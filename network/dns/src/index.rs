//! Lookups over the informers' copies: nothing is held twice.

use crate::names::Question;
use hickory_proto::rr::rdata::{CNAME, PTR, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use k8s_openapi::api::core::v1::{Namespace, Service};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use keelson_client::Store;
use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The records of one answer. Each takes 16 bytes or more, so these fill the largest message and it is marked as
/// truncated. More are never built: ports times endpoints can be billions.
pub const RECORDS_MAX: usize = 4096;

/// Index names.
pub const BY_CLUSTER_IP: &str = "clusterIP";
pub const BY_SERVICE: &str = "service";
pub const BY_ADDRESS: &str = "address";

/// What is known of a name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// False: NXDOMAIN.
    pub exists: bool,
    pub answers: Vec<Record>,
    pub additionals: Vec<Record>,
}

impl Found {
    /// The name exists and has these records.
    pub fn with(answers: Vec<Record>) -> Self {
        Found {
            exists: true,
            answers,
            additionals: Vec::new(),
        }
    }

    /// The name has no record of the type.
    pub fn empty(exists: bool) -> Self {
        Found {
            exists,
            ..Found::default()
        }
    }
}

/// The informers' copies.
pub struct Stores {
    pub namespaces: Store<Namespace>,
    pub services: Store<Service>,
    pub slices: Store<EndpointSlice>,
}

/// The cluster's objects as the records of one domain.
pub struct Index<'a> {
    pub stores: &'a Stores,
    pub domain: &'a Name,
    pub ttl: u32,
}

/// The A or AAAA data of `ip`, if a query for `kind` asks for its family.
pub fn address_data(ip: IpAddr, kind: RecordType) -> Option<RData> {
    match (ip, kind) {
        (IpAddr::V4(ip), RecordType::A | RecordType::ANY) => Some(RData::A(ip.into())),
        (IpAddr::V6(ip), RecordType::AAAA | RecordType::ANY) => Some(RData::AAAA(ip.into())),
        _ => None,
    }
}

/// `namespace/service` that a slice belongs to.
pub fn service_of(s: &EndpointSlice) -> Option<String> {
    let name = s.metadata.labels.as_ref()?.get("kubernetes.io/service-name")?;
    Some(format!("{}/{name}", s.metadata.namespace.as_deref().unwrap_or("")))
}

pub fn cluster_ips(s: &Service) -> Vec<IpAddr> {
    let Some(spec) = &s.spec else { return Vec::new() };
    let all = spec.cluster_ips.iter().flatten().chain(&spec.cluster_ip);
    let mut ips: Vec<IpAddr> = all.filter_map(|i| i.parse().ok()).collect();
    ips.sort_unstable();
    ips.dedup();
    ips
}

/// The label under which a headless Service's endpoint is found.
fn endpoint_label(e: &Endpoint, address: &str) -> String {
    match e.hostname.as_deref() {
        Some(h) if !h.is_empty() => h.to_lowercase(),
        // A label must not end with a hyphen.
        _ if address.ends_with(':') => address.replace(':', "-") + "0",
        _ => address.replace(['.', ':'], "-"),
    }
}

fn is_headless(s: &Service) -> bool {
    s.spec.as_ref().and_then(|s| s.cluster_ip.as_deref()) == Some("None")
}

/// The addresses in a slice of a headless Service; those not ready too when the Service publishes them.
fn addresses<'a>(slice: &'a EndpointSlice, service: &Service) -> impl Iterator<Item = Address<'a>> + use<'a> {
    let all = service.spec.as_ref().and_then(|s| s.publish_not_ready_addresses) == Some(true);
    let listed = slice.endpoints.iter().filter(|_| slice.address_type != "FQDN");
    let ready = listed.filter(move |e| all || e.conditions.as_ref().and_then(|c| c.ready).unwrap_or(true));
    ready.flat_map(|endpoint| {
        let texts = endpoint.addresses.iter();
        texts.filter_map(move |text| {
            Some(Address {
                endpoint,
                text,
                ip: text.parse().ok()?,
            })
        })
    })
}

struct Address<'a> {
    endpoint: &'a Endpoint,
    text: &'a str,
    ip: IpAddr,
}

impl Address<'_> {
    fn label(&self) -> String {
        endpoint_label(self.endpoint, self.text)
    }
}

/// The first [`RECORDS_MAX`] distinct items, sorted.
fn distinct<T: Ord>(mut items: impl Iterator<Item = T>) -> BTreeSet<T> {
    let mut found = BTreeSet::new();
    while found.len() < RECORDS_MAX
        && let Some(item) = items.next()
    {
        found.insert(item);
    }
    found
}

impl Index<'_> {
    fn record(&self, name: &Name, data: RData) -> Record {
        Record::from_rdata(name.clone(), self.ttl, data)
    }

    fn address_records(&self, name: &Name, kind: RecordType, ips: impl IntoIterator<Item = IpAddr>) -> Vec<Record> {
        let data = ips.into_iter().filter_map(|ip| address_data(ip, kind));
        data.map(|data| self.record(name, data)).collect()
    }

    fn below_service(&self, labels: &[&str], namespace: &str, service: &str) -> Option<Name> {
        let mut text = labels.join(".");
        if !text.is_empty() {
            text.push('.');
        }
        Name::from_ascii(format!("{text}{service}.{namespace}.svc.{}", self.domain)).ok()
    }

    /// The address records of a headless Service, or of its endpoints with the `label`.
    fn headless(&self, name: &Name, kind: RecordType, key: &str, service: &Service, label: Option<&str>) -> Found {
        let slices = self.stores.slices.by_index(BY_SERVICE, key);
        let all = slices.iter().flat_map(|slice| addresses(slice, service));
        let mut ips = all
            .filter(|a| label.is_none_or(|label| a.label() == label))
            .map(|a| a.ip)
            .peekable();
        // CoreDNS has a headless Service without endpoints not exist.
        if ips.peek().is_none() {
            return Found::empty(false);
        }
        let ips = distinct(ips.filter(|ip| address_data(*ip, kind).is_some()));
        Found::with(self.address_records(name, kind, ips))
    }

    /// Answers a parsed question about `name`.
    pub fn find(&self, name: &Name, kind: RecordType, question: &Question) -> Found {
        match question {
            Question::Branch => Found::empty(true),
            Question::Nothing => Found::empty(false),
            Question::Version => match kind {
                RecordType::TXT | RecordType::ANY => {
                    Found::with(vec![self.record(name, RData::TXT(TXT::new(vec!["1.1.0".to_owned()])))])
                }
                _ => Found::empty(true),
            },
            Question::Namespace(ns) => Found::empty(self.stores.namespaces.contains(ns)),
            Question::Pod { namespace, address } if self.stores.namespaces.contains(namespace) => {
                Found::with(self.address_records(name, kind, [*address]))
            }
            Question::Pod { .. } => Found::empty(false),
            Question::Service { namespace, service } => self.service(name, kind, namespace, service),
            Question::Port {
                namespace,
                service,
                port,
                protocol,
            } => self.ports(name, kind, namespace, service, Some((port, protocol))),
            Question::Endpoint {
                namespace,
                service,
                endpoint,
            } => {
                let key = format!("{namespace}/{service}");
                let Some(s) = self.stores.services.get(&key).filter(|s| is_headless(s)) else {
                    return Found::empty(false);
                };
                self.headless(name, kind, &key, &s, Some(endpoint))
            }
        }
    }

    fn service(&self, name: &Name, kind: RecordType, namespace: &str, service: &str) -> Found {
        let key = format!("{namespace}/{service}");
        let Some(s) = self.stores.services.get(&key) else {
            return Found::empty(false);
        };
        let Some(spec) = &s.spec else {
            return Found::empty(false);
        };
        if spec.type_.as_deref() == Some("ExternalName") {
            let target = spec.external_name.as_deref().unwrap_or("");
            if target.parse::<IpAddr>().is_ok() {
                // An alias names a name. CoreDNS has such a Service not exist either.
                return Found::empty(false);
            }
            let target = Name::from_ascii(format!("{}.", target.trim_end_matches('.')));
            return match target {
                Ok(t) => Found::with(vec![self.record(name, RData::CNAME(CNAME(t)))]),
                Err(_) => Found::empty(false),
            };
        }
        if kind == RecordType::SRV {
            return self.ports(name, kind, namespace, service, None);
        }
        if is_headless(&s) {
            return self.headless(name, kind, &key, &s, None);
        }
        Found::with(self.address_records(name, kind, cluster_ips(&s)))
    }

    /// SRV records: of one named port, or of all.
    fn ports(
        &self,
        name: &Name,
        kind: RecordType,
        namespace: &str,
        service: &str,
        only: Option<(&str, &str)>,
    ) -> Found {
        let key = format!("{namespace}/{service}");
        let Some(s) = self.stores.services.get(&key) else {
            return Found::empty(false);
        };
        let wanted = |port: &Option<String>, protocol: &Option<String>| {
            let (port, protocol) = (port.as_deref().unwrap_or(""), protocol.as_deref().unwrap_or("TCP"));
            only.is_none_or(|(p, q)| p == port && q.eq_ignore_ascii_case(protocol))
        };
        // By the label of the target, which is empty for the Service itself. A target with an address in each family has
        // one SRV record.
        let (mut ports, mut ips) = (
            BTreeSet::<(Arc<str>, u16)>::new(),
            BTreeSet::<(Arc<str>, IpAddr)>::new(),
        );
        let mut add = |numbers: BTreeSet<u16>, targets: &mut dyn Iterator<Item = (String, IpAddr)>| {
            let mut labels = HashSet::new();
            while !numbers.is_empty()
                && ports.len() < RECORDS_MAX
                && let Some((label, ip)) = targets.next()
            {
                let label = Arc::<str>::from(label);
                if labels.insert(label.clone()) {
                    ports.extend(numbers.iter().map(|number| (label.clone(), *number)));
                }
                ips.extend((ips.len() < RECORDS_MAX).then_some((label, ip)));
            }
        };
        if is_headless(&s) {
            for slice in self.stores.slices.by_index(BY_SERVICE, &key) {
                let listed = slice.ports.iter().flatten().filter(|p| wanted(&p.name, &p.protocol));
                let numbers = distinct(listed.filter_map(|p| u16::try_from(p.port?).ok()));
                add(numbers, &mut addresses(&slice, &s).map(|a| (a.label(), a.ip)));
            }
        } else {
            let listed = s.spec.iter().flat_map(|s| s.ports.iter().flatten());
            let listed = listed.filter(|p| wanted(&p.name, &p.protocol));
            let numbers = distinct(listed.filter_map(|p| u16::try_from(p.port).ok()));
            add(numbers, &mut cluster_ips(&s).into_iter().map(|ip| (String::new(), ip)));
        }
        let mut found = Found::empty(!ports.is_empty());
        if matches!(kind, RecordType::SRV | RecordType::ANY) {
            let target = |label: &str| self.below_service(&[label], namespace, service);
            for (label, port) in ports.into_iter().take(RECORDS_MAX) {
                let data = target(&label).map(|target| RData::SRV(SRV::new(0, 100, port, target)));
                found.answers.extend(data.map(|data| self.record(name, data)));
            }
            for (target, ip) in ips.into_iter().filter_map(|(label, ip)| Some((target(&label)?, ip))) {
                found
                    .additionals
                    .extend(self.address_records(&target, RecordType::ANY, [ip]));
            }
        }
        found
    }

    /// The names of an address of the cluster, if it has any.
    pub fn reverse(&self, name: &Name, ip: IpAddr) -> Option<Vec<Record>> {
        let text = ip.to_string();
        let mut targets: Vec<Name> = Vec::new();
        for s in self.stores.services.by_index(BY_CLUSTER_IP, &text) {
            let m = &s.metadata;
            targets.extend(self.below_service(&[], m.namespace.as_deref()?, m.name.as_deref()?));
        }
        if targets.is_empty() {
            for slice in self.stores.slices.by_index(BY_ADDRESS, &text) {
                let Some(key) = service_of(&slice) else { continue };
                if !self.stores.services.get(&key).is_some_and(|s| is_headless(&s)) {
                    continue;
                }
                let Some((namespace, service)) = key.split_once('/') else {
                    continue;
                };
                let room = RECORDS_MAX.saturating_sub(targets.len());
                for e in slice
                    .endpoints
                    .iter()
                    .filter(|e| e.addresses.contains(&text))
                    .take(room)
                {
                    targets.extend(self.below_service(&[&endpoint_label(e, &text)], namespace, service));
                }
            }
        }
        targets.sort();
        targets.dedup();
        let records: Vec<Record> = targets
            .into_iter()
            .map(|t| self.record(name, RData::PTR(PTR(t))))
            .collect();
        (!records.is_empty()).then_some(records)
    }
}
