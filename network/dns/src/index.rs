//! Lookups over the informers' copies: nothing is held twice.

use crate::corefile::fqdn;
use crate::names::{Question, ServiceName};
use hickory_proto::rr::rdata::{CNAME, NS, PTR, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use k8s_openapi::api::core::v1::{Namespace, Service};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use keelson_client::{ObjectExt, Store};
use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The records of one answer. Each takes 16 bytes or more, so these fill the largest message and it is marked as
/// truncated. More are never built: ports times endpoints can be billions.
pub const RECORDS_MAX: usize = 4096;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";
const VERSION_TTL_SECONDS: u32 = 28_800;
/// The namespace and name of the Service of cluster DNS.
const OWN_SERVICE: (&str, &str) = ("kube-system", "kube-dns");

/// Index names.
pub const BY_CLUSTER_IP: &str = "clusterIP";
pub const BY_SERVICE: &str = "dns/service";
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
    let name = s.label(SERVICE_LABEL)?;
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

/// The label under which an endpoint is found.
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

/// The ready addresses of a slice, each with its endpoint. The slice already reflects `publishNotReadyAddresses`.
fn ready_addresses(slice: &EndpointSlice) -> impl Iterator<Item = (&Endpoint, &str)> {
    let ready = slice
        .endpoints
        .iter()
        .filter(|e| e.conditions.as_ref().and_then(|c| c.ready) != Some(false));
    ready.flat_map(|endpoint| endpoint.addresses.iter().map(move |text| (endpoint, text.as_str())))
}

/// Addresses that share their ports: those of one slice, or the cluster IPs.
struct Group<'a> {
    /// The selected ports. A port need not have a number.
    ports: Vec<Option<u16>>,
    addresses: Vec<(Option<&'a Endpoint>, &'a str)>,
}

impl<'a> Group<'a> {
    fn of_service(service: &'a Service, query: &ServiceName) -> Option<Self> {
        let spec = service.spec.as_ref()?;
        let ips = spec.cluster_ips.as_deref().unwrap_or(spec.cluster_ip.as_slice());
        let ports = spec
            .ports
            .iter()
            .flatten()
            .map(|p| (&p.name, &p.protocol, Some(p.port)));
        Group::select(query, ports, ips.iter().map(|ip| (None, ip.as_str())).collect())
    }

    fn of_slice(slice: &'a EndpointSlice, query: &ServiceName) -> Option<Self> {
        let named = ready_addresses(slice)
            .filter(|(e, text)| query.endpoint.is_empty() || endpoint_label(e, text) == query.endpoint);
        let ports = slice.ports.iter().flatten().map(|p| (&p.name, &p.protocol, p.port));
        Group::select(query, ports, named.map(|(e, text)| (Some(e), text)).collect())
    }

    /// `None` if the name selects nothing here. `ports` are names, protocols and numbers.
    fn select(
        query: &ServiceName,
        ports: impl Iterator<Item = (&'a Option<String>, &'a Option<String>, Option<i32>)>,
        addresses: Vec<(Option<&'a Endpoint>, &'a str)>,
    ) -> Option<Self> {
        let fits = |wanted: &str, actual: &str| wanted.is_empty() || wanted.eq_ignore_ascii_case(actual);
        let selected = ports.filter(|(name, protocol, _)| {
            fits(query.port, name.as_deref().unwrap_or(""))
                && fits(query.protocol, protocol.as_deref().unwrap_or("TCP"))
        });
        let mut ports: Vec<_> = selected
            .take(RECORDS_MAX)
            .map(|(.., number)| u16::try_from(number?).ok())
            .collect();
        if ports.is_empty() && query.port.is_empty() && query.protocol.is_empty() {
            ports.push(None);
        }
        (!ports.is_empty() && !addresses.is_empty()).then_some(Group { ports, addresses })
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

    /// The name of a Service, or of its endpoint if there is a `label`.
    fn below_service(&self, label: &str, namespace: &str, service: &str) -> Option<Name> {
        let dot = if label.is_empty() { "" } else { "." };
        Name::from_ascii(format!("{label}{dot}{service}.{namespace}.svc.{}", self.domain)).ok()
    }

    /// Answers a parsed question about `name`.
    pub fn find(&self, name: &Name, kind: RecordType, question: &Question) -> Found {
        match question {
            Question::Version if kind == RecordType::TXT => {
                let data = RData::TXT(TXT::new(vec!["1.1.0".to_owned()]));
                Found::with(vec![Record::from_rdata(name.clone(), VERSION_TTL_SECONDS, data)])
            }
            Question::Branch | Question::Version => Found::empty(true),
            Question::NameServer => Found::with(self.address_records(name, kind, self.own_ips())),
            Question::Namespace(ns) => Found::empty(self.stores.namespaces.contains(ns)),
            Question::Pod { namespace, address } if self.stores.namespaces.contains(namespace) => {
                Found::with(self.address_records(name, kind, [address.to_canonical()]))
            }
            Question::Pod { .. } | Question::Nothing => Found::empty(false),
            Question::Service(query) => self.service(name, kind, query).unwrap_or_default(),
        }
    }

    fn own_ips(&self) -> Vec<IpAddr> {
        let (namespace, service) = OWN_SERVICE;
        let service = self.stores.services.get(&format!("{namespace}/{service}"));
        service.map(|service| cluster_ips(&service)).unwrap_or_default()
    }

    /// The NS record of `zone`, which names the Service of cluster DNS.
    pub fn name_server(&self, zone: &Name) -> Found {
        let (ips, mut found) = (self.own_ips(), Found::empty(true));
        if let Some(target) = self
            .below_service("", OWN_SERVICE.0, OWN_SERVICE.1)
            .filter(|_| !ips.is_empty())
        {
            found.additionals = self.address_records(&target, RecordType::ANY, ips);
            found.answers.push(self.record(zone, RData::NS(NS(target))));
        }
        found
    }

    fn service(&self, name: &Name, kind: RecordType, query: &ServiceName) -> Option<Found> {
        let key = format!("{}/{}", query.namespace, query.service);
        let service = self.stores.services.get(&key)?;
        let spec = service.spec.as_ref()?;
        if spec.type_.as_deref() == Some("ExternalName") {
            let is_whole = [query.endpoint, query.port, query.protocol] == [""; 3];
            return self.alias(name, spec.external_name.as_deref().filter(|_| is_whole)?);
        }
        let slices;
        let groups: Vec<Group> = if is_headless(&service) || !query.endpoint.is_empty() {
            slices = self.stores.slices.by_index(BY_SERVICE, &key);
            slices
                .iter()
                .filter_map(|slice| Group::of_slice(slice, query))
                .collect()
        } else {
            Vec::from_iter(Group::of_service(&service, query))
        };
        let texts = || groups.iter().flat_map(|group| &group.addresses).map(|(_, text)| *text);
        let mut ips = texts().filter_map(|text| text.parse::<IpAddr>().ok()).peekable();
        if ips.peek().is_none() {
            // Slices of the address type FQDN. A name can have only one alias.
            return self.alias(name, texts().min()?);
        }
        if kind == RecordType::SRV {
            return Some(self.ports(name, query, &groups));
        }
        let ips = distinct(ips.filter(|ip| address_data(*ip, kind).is_some()));
        Some(Found::with(self.address_records(name, kind, ips)))
    }

    /// `None` if `target` is an address, or no name at all.
    fn alias(&self, name: &Name, target: &str) -> Option<Found> {
        let target = fqdn(target).filter(|_| target.parse::<IpAddr>().is_err())?;
        Some(Found::with(vec![self.record(name, RData::CNAME(CNAME(target)))]))
    }

    /// SRV records, and the addresses of their targets. A target with an address in each family has one record.
    fn ports(&self, name: &Name, query: &ServiceName, groups: &[Group]) -> Found {
        // By the label of the target, which is empty for the Service itself.
        let (mut ports, mut ips) = (
            BTreeSet::<(Arc<str>, u16)>::new(),
            BTreeSet::<(Arc<str>, IpAddr)>::new(),
        );
        for group in groups.iter().filter(|group| group.ports.iter().any(Option::is_some)) {
            let (numbers, mut labels) = (distinct(group.ports.iter().flatten()), HashSet::new());
            for (endpoint, text) in &group.addresses {
                if ports.len() >= RECORDS_MAX {
                    break;
                }
                let Ok(ip) = text.parse() else { continue };
                let label = Arc::<str>::from(endpoint.map(|e| endpoint_label(e, text)).unwrap_or_default());
                if labels.insert(label.clone()) {
                    ports.extend(numbers.iter().map(|number| (label.clone(), **number)));
                }
                ips.extend((ips.len() < RECORDS_MAX).then_some((label, ip)));
            }
        }
        // CoreDNS divides a weight of 100 among all pairs of address and port.
        let pairs: usize = groups
            .iter()
            .map(|group| group.ports.len() * group.addresses.len())
            .sum();
        let weight = 100 / u16::try_from(pairs).unwrap_or(u16::MAX).clamp(1, 100);
        let target = |label: &str| self.below_service(label, query.namespace, query.service);
        let mut found = Found::empty(true);
        for (label, port) in ports.into_iter().take(RECORDS_MAX) {
            let data = target(&label).map(|target| RData::SRV(SRV::new(0, weight, port, target)));
            found.answers.extend(data.map(|data| self.record(name, data)));
        }
        for (target, ip) in ips.into_iter().filter_map(|(label, ip)| Some((target(&label)?, ip))) {
            found
                .additionals
                .extend(self.address_records(&target, RecordType::ANY, [ip]));
        }
        found
    }

    /// The names of an address of the cluster, if it has any: of its Service, or else of each endpoint that has it.
    pub fn reverse(&self, name: &Name, ip: IpAddr) -> Option<Vec<Record>> {
        let text = &ip.to_string();
        let services = self.stores.services.by_index(BY_CLUSTER_IP, text);
        let mut targets = distinct(
            services
                .iter()
                .filter_map(|s| self.below_service("", s.namespace(), s.name())),
        );
        if targets.is_empty() {
            let slices = self.stores.slices.by_index(BY_ADDRESS, text);
            targets = distinct(slices.iter().flat_map(|slice| {
                let own = ready_addresses(slice).filter(move |(_, address)| address == text);
                own.filter_map(move |(e, _)| {
                    self.below_service(&endpoint_label(e, text), slice.namespace(), slice.label(SERVICE_LABEL)?)
                })
            }));
        }
        let records: Vec<Record> = targets
            .into_iter()
            .map(|t| self.record(name, RData::PTR(PTR(t))))
            .collect();
        (!records.is_empty()).then_some(records)
    }
}
