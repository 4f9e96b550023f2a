//! Turns API objects into a routing table, statuses and warnings. It does no I/O and reads no clock.

mod annotations;
mod conditions;
mod gateway;
mod http_route;
mod http_rule;
mod ingress;
mod listener;
mod values;

use crate::Options;
use crate::json::{Fields, Parts};
use crate::routing::Table;
use crate::routing::rule::{Backend, Protocol};
use crate::secrets::Secrets;
use k8s_openapi::api::core::v1::Service;
use keelson_client::DynamicObject;
use keelson_machinery::labels::{dns1123_label, dns1123_subdomain};
use regex::{Regex, RegexBuilder};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

/// The API group of Gateway API.
pub const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";
/// Takes a Service away from the Service proxy.
pub const PROXY_NAME_LABEL: &str = "service.kubernetes.io/service-proxy-name";
const REGEX_BYTES_MAX: usize = 1 << 20;

/// An object from an informer.
pub type Object = Arc<DynamicObject>;
/// Compiled expressions, which one translation hands to the next.
pub type Regexes = HashMap<String, Result<Regex, String>>;

/// The objects that configure the ingress, the oldest of each kind first.
#[derive(Default)]
pub struct Objects {
    pub ingress_classes: Vec<Object>,
    pub ingresses: Vec<Object>,
    pub gateway_classes: Vec<Object>,
    pub gateways: Vec<Object>,
    pub http_routes: Vec<Object>,
    pub grants: Vec<Object>,
}

/// Everything that a translation reads.
pub struct Input<'a> {
    pub options: &'a Options,
    pub objects: &'a Objects,
    /// Finds a Service by `namespace/name`.
    pub service: &'a dyn Fn(&str) -> Option<Arc<Service>>,
    pub namespace: &'a dyn Fn(&str) -> Option<Object>,
    pub secrets: &'a Secrets,
    pub node_addresses: &'a [IpAddr],
    pub regexes: &'a Regexes,
    /// The time of conditions that change.
    pub now: &'a str,
}

/// What the objects ask for.
#[derive(Default)]
pub struct Plan {
    /// Whether an Ingress or Gateway is ours.
    pub in_use: bool,
    pub table: Table,
    /// The ports to open, and the objects that need each.
    pub ports: BTreeMap<u16, Vec<Object>>,
    /// The Services that are backends.
    pub services: BTreeSet<String>,
    /// The Secrets that are named and may be used.
    pub named_secrets: BTreeSet<String>,
    /// Those of them that hold what they are named for. Nodes may read no others.
    pub valid_secrets: BTreeSet<String>,
    /// Objects whose status is out of date, and the merge patch for it.
    pub statuses: Vec<(Object, Value)>,
    /// The LoadBalancer Services of Gateways.
    pub load_balancers: Vec<Value>,
    pub warnings: Vec<(Object, Problem)>,
    pub regexes: Regexes,
}

/// The reason and message of a condition or an Event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Problem(pub &'static str, pub String);

/// Translates all objects.
pub fn translate(input: &Input) -> Plan {
    let mut translator = Translator {
        input,
        plan: Plan::default(),
    };
    translator.gateways();
    translator.ingresses();
    translator.plan
}

struct Translator<'a> {
    input: &'a Input<'a>,
    plan: Plan,
}

impl Translator<'_> {
    fn regex(&mut self, pattern: String) -> Result<Regex, String> {
        let compiled = self.plan.regexes.entry(pattern).or_insert_with_key(|pattern| {
            self.input.regexes.get(pattern).cloned().unwrap_or_else(|| {
                let built = RegexBuilder::new(pattern).size_limit(REGEX_BYTES_MAX).build();
                built.map_err(|error| {
                    format!(
                        "invalid regular expression ({})",
                        error.to_string().lines().last().unwrap_or_default()
                    )
                })
            })
        });
        compiled.clone()
    }

    /// The TCP port of a Service that has this number, or else this name.
    fn backend(&mut self, key: String, number: Option<u16>, name: &str) -> Result<Backend, Problem> {
        let problem = |what: &str| Problem("BackendNotFound", format!("Service {key} {what}"));
        let service = (self.input.service)(&key);
        let spec = service
            .as_ref()
            .and_then(|service| service.spec.as_ref())
            .ok_or_else(|| problem("does not exist"))?;
        if spec.type_.as_deref() == Some("ExternalName") {
            return Err(problem("is of type ExternalName, which is not supported"));
        }
        let mut ports = spec
            .ports
            .iter()
            .flatten()
            .filter(|port| port.protocol.as_deref().unwrap_or("TCP") == "TCP");
        let port = ports
            .find(|port| {
                number.map_or(port.name.as_deref() == Some(name), |number| {
                    port.port == i32::from(number)
                })
            })
            .ok_or_else(|| {
                problem(&format!(
                    "has no TCP port {}",
                    number.map_or(name.to_owned(), |n| n.to_string())
                ))
            })?;
        let protocol = Protocol {
            tls: matches!(port.app_protocol.as_deref(), Some("https" | "kubernetes.io/wss")),
            http2: matches!(port.app_protocol.as_deref(), Some("grpc" | "kubernetes.io/h2c")),
        };
        self.plan.services.insert(key.clone());
        Ok(Backend {
            service: key,
            port: port.name.clone().unwrap_or_default(),
            protocol,
        })
    }

    /// Notes that a Secret is needed, and returns its key if `is_valid` accepts it.
    fn secret(&mut self, namespace: &str, name: &str, is_valid: fn(&Secrets, &str) -> bool) -> Option<String> {
        // The names become part of a URL and of a selector.
        if !dns1123_label(namespace).is_empty() || !dns1123_subdomain(name).is_empty() {
            return None;
        }
        let key = format!("{namespace}/{name}");
        self.plan.named_secrets.insert(key.clone());
        let valid = is_valid(self.input.secrets, &key).then_some(key);
        self.plan.valid_secrets.extend(valid.clone());
        valid
    }

    fn certificate(&mut self, namespace: &str, name: &str) -> Result<String, Problem> {
        self.secret(namespace, name, |secrets, key| secrets.certificate(key).is_some())
            .ok_or_else(|| {
                Problem(
                    "InvalidCertificateRef",
                    format!("Secret {namespace}/{name} does not exist or has no valid tls.crt and tls.key"),
                )
            })
    }

    /// The namespace of the core object that `reference` names, if `from` may refer to it.
    fn permitted<'r>(&self, from: &'r Object, kind: &str, reference: &'r Value) -> Result<&'r str, Problem> {
        let (namespace, name) = (reference.text_or("namespace", from.namespace()), reference.text("name"));
        let is_source = |source: &Value| {
            source["group"] == GATEWAY_GROUP && source["kind"] == from.kind && source["namespace"] == from.namespace()
        };
        let is_target = |target: &Value| {
            target.text("group").is_empty() && target["kind"] == kind && target.text_or("name", name) == name
        };
        let allows = |grant: &Object| {
            grant.namespace() == namespace
                && grant.spec().list("from").iter().any(is_source)
                && grant.spec().list("to").iter().any(is_target)
        };
        if namespace == from.namespace() || self.input.objects.grants.iter().any(allows) {
            return Ok(namespace);
        }
        Err(Problem(
            "RefNotPermitted",
            format!("no ReferenceGrant allows the reference to {kind} {namespace}/{name}"),
        ))
    }

    fn set_status(&mut self, object: &Object, status: Value) {
        if !crate::json::is_applied(&status, object.part("status")) {
            self.plan.statuses.push((object.clone(), status));
        }
    }

    fn warn(&mut self, object: &Object, problem: Problem) {
        self.plan.warnings.push((object.clone(), problem));
    }
}
