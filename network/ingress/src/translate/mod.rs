//! Turns API objects into a routing table, statuses and warnings. It does no I/O and reads no clock.

mod annotations;
mod conditions;
mod gateway;
mod http_route;
mod http_rule;
mod ingress;
mod listener;
mod regexes;
mod values;

use crate::Options;
use crate::json::{Fields, Parts};
use crate::limits::{Budget, LIMIT_EXCEEDED, SECRET_BYTES, WARNINGS_PER_OBJECT_MAX};
use crate::routing::rule::{Backend, Protocol};
use crate::routing::{Routes, Table};
use crate::secrets::Secrets;
use k8s_openapi::api::core::v1::Service;
use keelson_client::DynamicObject;
use keelson_machinery::names::{dns_label, dns_subdomain};
pub use regexes::Regexes;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

/// The API group of Gateway API.
pub const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";
/// Takes a Service away from the Service proxy.
pub const PROXY_NAME_LABEL: &str = "service.kubernetes.io/service-proxy-name";

/// An object from an informer.
pub type Object = Arc<DynamicObject>;
/// The ports of Services that are backends, by the key of the Service and the name of the port. Each has the first
/// object that routes to it.
pub type RoutedPorts = BTreeMap<String, BTreeMap<String, Object>>;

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
    pub services: RoutedPorts,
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
        budget: Budget::default(),
        ports: HashMap::new(),
        warned: HashMap::new(),
    };
    translator.gateways();
    translator.ingresses();
    for site in translator.plan.table.0.values_mut() {
        site.listeners.values_mut().for_each(Routes::sort);
    }
    translator.plan
}

struct Translator<'a> {
    input: &'a Input<'a>,
    plan: Plan,
    budget: Budget,
    /// By the key of their Service. Each is read once, however many routes name it.
    ports: HashMap<String, Result<Ports, &'static str>>,
    /// The number of warnings, by the address of their object and by reason.
    warned: HashMap<(usize, &'static str), usize>,
}

/// The TCP ports of one Service.
#[derive(Default)]
struct Ports {
    by_name: HashMap<String, Protocol>,
    names: HashMap<i32, String>,
}

impl Ports {
    fn of(service: Option<&Service>) -> Result<Ports, &'static str> {
        let spec = service
            .and_then(|service| service.spec.as_ref())
            .ok_or("does not exist")?;
        if spec.type_.as_deref() == Some("ExternalName") {
            return Err("is of type ExternalName, which is not supported");
        }
        let mut ports = Ports::default();
        let all = spec.ports.iter().flatten();
        for port in all.filter(|port| port.protocol.as_deref().unwrap_or("TCP") == "TCP") {
            let protocol = Protocol {
                tls: matches!(port.app_protocol.as_deref(), Some("https" | "kubernetes.io/wss")),
                http2: matches!(port.app_protocol.as_deref(), Some("grpc" | "kubernetes.io/h2c")),
            };
            let name = port.name.clone().unwrap_or_default();
            ports.by_name.insert(name.clone(), protocol);
            ports.names.insert(port.port, name);
        }
        Ok(ports)
    }
}

impl Translator<'_> {
    /// The TCP port of a Service that has this number, or else this name.
    fn backend(&mut self, object: &Object, key: String, number: Option<u16>, name: &str) -> Result<Backend, Problem> {
        let problem = |what: &str| Problem("BackendNotFound", format!("Service {key} {what}"));
        let read = || Ports::of((self.input.service)(&key).as_deref());
        let ports = self.ports.entry(key.clone()).or_insert_with(read);
        let ports = ports.as_ref().map_err(|why| problem(why))?;
        let found = match number {
            Some(number) => ports.names.get(&i32::from(number)).map(String::as_str),
            None => Some(name),
        };
        let Some((port, protocol)) = found.and_then(|name| ports.by_name.get_key_value(name)) else {
            let port = number.map_or(name.to_owned(), |n| n.to_string());
            return Err(problem(&format!("has no TCP port {port}")));
        };
        let routed = self.plan.services.entry(key.clone()).or_default();
        routed.entry(port.clone()).or_insert_with(|| object.clone());
        Ok(Backend {
            service: key,
            port: port.clone(),
            protocol: *protocol,
        })
    }

    /// Charges `object` with `bytes`. If they are too many, it gets a warning.
    fn spend(&mut self, object: &Object, bytes: usize) -> Result<(), Problem> {
        let spent = self
            .budget
            .spend(object, bytes)
            .map_err(|why| Problem(LIMIT_EXCEEDED, why));
        spent.inspect_err(|problem| self.warn(object, problem.clone()))
    }

    /// Notes that a Secret is needed, and returns its key if `is_valid` accepts it.
    fn secret(
        &mut self,
        object: &Object,
        namespace: &str,
        name: &str,
        is_valid: fn(&Secrets, &str) -> bool,
    ) -> Option<String> {
        // The names become part of a URL and of a selector.
        if !dns_label(namespace).is_empty() || !dns_subdomain(name).is_empty() {
            return None;
        }
        let key = format!("{namespace}/{name}");
        if !self.plan.named_secrets.contains(&key) {
            self.spend(object, SECRET_BYTES).ok()?;
            self.plan.named_secrets.insert(key.clone());
        }
        let valid = is_valid(self.input.secrets, &key).then_some(key);
        self.plan.valid_secrets.extend(valid.clone());
        valid
    }

    fn certificate(&mut self, object: &Object, namespace: &str, name: &str) -> Result<String, Problem> {
        self.secret(object, namespace, name, |secrets, key| {
            secrets.certificate(key).is_some()
        })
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
        // Many warnings must not push other objects' Events out of the queue, nor hide that a limit is their cause.
        let kind = (Arc::as_ptr(object).addr(), problem.0);
        let count = self.warned.entry(kind).or_default();
        if *count < WARNINGS_PER_OBJECT_MAX {
            *count += 1;
            self.plan.warnings.push((object.clone(), problem));
        }
    }
}
