//! A NetworkPolicy, parsed. The API server has validated it; a part that does not parse all the same allows nothing.

use crate::pod::Labels;
use ipnet::IpNet;
use k8s_openapi::api::networking::v1 as api;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use keelson_machinery::labels;
use keelson_nftables::Protocol;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A direction, as the selected pod sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    /// Both directions.
    pub const ALL: [Direction; 2] = [Direction::Ingress, Direction::Egress];
}

/// A label selector that can be a key. Cloning and hashing do not depend on its size, since each member of a set does both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    digest: u64,
    inner: Arc<labels::Selector>,
}

impl Hash for Selector {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.digest.hash(state);
    }
}

/// Selects everything.
impl Default for Selector {
    fn default() -> Self {
        Selector::new(labels::Selector::default())
    }
}

impl Selector {
    fn new(selector: labels::Selector) -> Selector {
        let mut hasher = DefaultHasher::new();
        for r in &selector.requirements {
            (&r.key, std::mem::discriminant(&r.operator), &r.values).hash(&mut hasher);
        }
        Selector {
            digest: hasher.finish(),
            inner: Arc::new(selector),
        }
    }

    fn parse(selector: Option<&LabelSelector>) -> Result<Selector, String> {
        selector.map_or_else(
            || Ok(Selector::default()),
            |s| labels::Selector::from_structured(s).map(Selector::new),
        )
    }

    /// The selector of the pods that a policy isolates. One that does not parse selects all.
    pub fn of_policy(policy: &api::NetworkPolicy) -> Selector {
        Selector::parse(policy.spec.as_ref().and_then(|spec| spec.pod_selector.as_ref())).unwrap_or_default()
    }

    /// Whether it selects an object with these labels.
    pub fn matches(&self, labels: &Labels) -> bool {
        self.inner.matches_map(Some(labels))
    }

    /// How many keys and values it has.
    pub fn terms(&self) -> usize {
        self.inner.requirements.iter().map(|r| 1 + r.values.len()).sum()
    }
}

/// The namespaces in which a peer's pods are selected.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Namespaces {
    Named(String),
    Selected(Selector),
}

/// An item of `from` or `to`.
#[derive(Debug, PartialEq, Eq)]
pub enum Peer {
    Any,
    Pods(Namespaces, Selector),
    Block { cidr: IpNet, except: Vec<IpNet> },
}

/// An item of `ports`.
#[derive(Debug, PartialEq, Eq)]
pub enum Port {
    Any,
    Numbers(Protocol, RangeInclusive<u16>),
    Named(Protocol, String),
}

/// Allows connections that match one of the peers and one of the ports.
#[derive(Debug, PartialEq, Eq)]
pub struct Allow {
    pub peers: Vec<Peer>,
    pub ports: Vec<Port>,
}

/// The pods that a policy isolates, and what it allows them.
#[derive(Debug, PartialEq, Eq)]
pub struct Policy {
    pub pods: Selector,
    /// Older policies come first in the namespace's limits.
    pub created_seconds: i64,
    /// It is past a limit: it isolates its pods and allows nothing.
    pub is_refused: bool,
    ingress: Option<Vec<Allow>>,
    egress: Option<Vec<Allow>>,
}

impl Policy {
    /// Stands for a policy that cannot be read. That may select any pod of its namespace, and allow nothing.
    pub fn deny_all() -> Policy {
        Policy {
            pods: Selector::default(),
            created_seconds: 0,
            is_refused: false,
            ingress: Some(Vec::new()),
            egress: Some(Vec::new()),
        }
    }

    /// Parses a policy whose `policyTypes` the API server has defaulted.
    pub fn parse(policy: &api::NetworkPolicy) -> Policy {
        let namespace = policy.metadata.namespace.as_deref().unwrap_or_default();
        let spec = policy.spec.clone().unwrap_or_default();
        // One line for the policy, however many parts are wrong.
        let has_warned = std::cell::Cell::new(false);
        let warn = |error: String| {
            if !has_warned.replace(true) {
                let name = &policy.metadata.name;
                tracing::warn!(namespace, name, error, "a part of a NetworkPolicy allows nothing");
            }
        };
        let allow = |peers: Option<Vec<api::NetworkPolicyPeer>>, ports: Option<Vec<api::NetworkPolicyPort>>| Allow {
            peers: match peers.as_deref() {
                None | Some([]) => vec![Peer::Any],
                Some(peers) => peers
                    .iter()
                    .filter_map(|p| peer(p, namespace).map_err(warn).ok())
                    .collect(),
            },
            ports: match ports.as_deref() {
                None | Some([]) => vec![Port::Any],
                Some(ports) => ports.iter().filter_map(|p| port(p).map_err(warn).ok()).collect(),
            },
        };
        let pods = Selector::parse(spec.pod_selector.as_ref()).map_err(warn).ok();
        let has = |kind: &str| spec.policy_types.iter().flatten().any(|t| t == kind);
        let ingress = spec.ingress.into_iter().flatten().filter(|_| pods.is_some());
        let egress = spec.egress.into_iter().flatten().filter(|_| pods.is_some());
        Policy {
            ingress: has("Ingress").then(|| ingress.map(|rule| allow(rule.from, rule.ports)).collect()),
            egress: has("Egress").then(|| egress.map(|rule| allow(rule.to, rule.ports)).collect()),
            pods: pods.unwrap_or_default(),
            created_seconds: policy
                .metadata
                .creation_timestamp
                .as_ref()
                .map_or(0, |t| t.0.as_second()),
            is_refused: false,
        }
    }

    /// What it allows in a direction; `None` if it does not isolate pods in that direction.
    pub fn allows(&self, direction: Direction) -> Option<&[Allow]> {
        self.written(direction)
            .map(|allows| if self.is_refused { &[] } else { allows })
    }

    /// As [`Policy::allows`], whether it is refused or not.
    pub fn written(&self, direction: Direction) -> Option<&[Allow]> {
        match direction {
            Direction::Ingress => self.ingress.as_deref(),
            Direction::Egress => self.egress.as_deref(),
        }
    }
}

fn peer(peer: &api::NetworkPolicyPeer, namespace: &str) -> Result<Peer, String> {
    if let Some(block) = &peer.ip_block {
        let range = |text: &String| {
            text.parse::<IpNet>()
                .map(|net| net.trunc())
                .map_err(|e| format!("{text:?}: {e}"))
        };
        let except = block.except.iter().flatten().map(range).collect::<Result<_, _>>()?;
        return Ok(Peer::Block {
            cidr: range(&block.cidr)?,
            except,
        });
    }
    let namespaces = match (&peer.namespace_selector, &peer.pod_selector) {
        (None, None) => return Err("a peer is empty".to_owned()),
        (None, Some(_)) => Namespaces::Named(namespace.to_owned()),
        (selector, _) => Namespaces::Selected(Selector::parse(selector.as_ref())?),
    };
    Ok(Peer::Pods(namespaces, Selector::parse(peer.pod_selector.as_ref())?))
}

fn port(port: &api::NetworkPolicyPort) -> Result<Port, String> {
    let protocol = Protocol::parse(port.protocol.as_deref()).ok_or("unknown protocol")?;
    match &port.port {
        None => Ok(Port::Numbers(protocol, 0..=u16::MAX)),
        Some(IntOrString::String(name)) => Ok(Port::Named(protocol, name.clone())),
        Some(IntOrString::Int(first)) => match [*first, port.end_port.unwrap_or(*first)].map(u16::try_from) {
            [Ok(first), Ok(last)] if first <= last => Ok(Port::Numbers(protocol, first..=last)),
            _ => Err(format!("the ports from {first} are no valid range")),
        },
    }
}

/// Whether an `ipBlock` contains `ip`.
pub fn block_contains(cidr: &IpNet, except: &[IpNet], ip: IpAddr) -> bool {
    cidr.contains(&ip) && !except.iter().any(|range| range.contains(&ip))
}
