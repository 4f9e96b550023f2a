//! Turns API objects into a routing table, statuses and warnings. It does no I/O and reads no clock.

pub mod annotations;
mod backend_policy;
mod cache;
mod conditions;
mod config;
mod gateway;
mod host_owners;
mod ingress;
mod ingress_hosts;
mod listener;
mod references;
mod regexes;
mod route;
mod route_rule;
mod values;

use crate::json::Parts;
use crate::limits::{Budget, LIMIT_EXCEEDED, WARNINGS_PER_OBJECT_MAX};
use crate::routing::rule::{Backend, Principal};
use crate::routing::{Routes, Table};
use crate::secrets::Secrets;
use crate::serve::observe::METRICS_PORT;
use crate::{CONFIG_MAP, Options};
pub use cache::Cache;
pub use host_owners::FOREIGN_HOST;
use k8s_openapi::api::core::v1::Service;
use keelson_client::DynamicObject;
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
    /// The HTTPRoutes, GRPCRoutes and TLSRoutes.
    pub routes: Vec<Object>,
    pub backend_policies: Vec<Object>,
    pub grants: Vec<Object>,
}

/// Everything that a translation reads.
pub struct Input<'a> {
    pub options: &'a Options,
    pub objects: &'a Objects,
    /// Finds a Service by `namespace/name`.
    pub service: &'a dyn Fn(&str) -> Option<Arc<Service>>,
    pub namespace: &'a dyn Fn(&str) -> Option<Object>,
    pub config_map: &'a dyn Fn(&str) -> Option<Object>,
    pub secrets: &'a Secrets,
    pub node_addresses: &'a [IpAddr],
    /// That of the last plan.
    pub cache: &'a Cache,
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
    /// Whether [`METRICS_PORT`] among them is for the metrics.
    pub has_metrics: bool,
    /// The Services that are backends.
    pub services: RoutedPorts,
    /// The Secrets that are named and may be used.
    pub named_secrets: BTreeSet<String>,
    /// Those of them that hold what they are named for. Nodes may read no others.
    pub valid_secrets: BTreeSet<String>,
    /// The same for ConfigMaps.
    pub named_config_maps: BTreeSet<String>,
    pub valid_config_maps: BTreeSet<String>,
    /// Objects whose status is out of date, and the merge patch for it.
    pub statuses: Vec<(Object, Value)>,
    /// The LoadBalancer Services of Gateways.
    pub load_balancers: Vec<Value>,
    pub warnings: Vec<(Object, Problem)>,
    /// The servers that each object names, as far as they are known without a request.
    pub connections: Vec<(Object, Backend)>,
    pub cache: Cache,
    /// How many Ingresses, routes and policies were not taken from the last plan.
    pub translated: usize,
}

/// The reason and message of a condition or an Event.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Problem(pub &'static str, pub String);

/// Translates all objects.
pub fn translate(input: &Input) -> Plan {
    let config = (input.config_map)(CONFIG_MAP);
    let shared = Vec::from_iter(config.iter().chain(&input.objects.grants).cloned());
    let mut translator = Translator {
        input,
        plan: Plan::default(),
        budget: Budget::default(),
        ports: HashMap::new(),
        warned: HashMap::new(),
        services: HashMap::new(),
        policies: Default::default(),
        journal: None,
        gateway_hosts: Vec::new(),
        principals: HashMap::new(),
        refuses_external_names: false,
        may_reuse: shared
            .iter()
            .map(Arc::as_ptr)
            .eq(input.cache.shared.iter().map(Arc::as_ptr)),
    };
    let defaults = config
        .as_ref()
        .map(|config| translator.configure(config))
        .unwrap_or_default();
    translator.gateways();
    translator.ingresses(&defaults);
    let mut plan = translator.plan;
    for (address, site) in &mut plan.table.sites {
        site.listeners.values_mut().for_each(Routes::sort);
        site.proxy_protocol = plan.table.config.proxy_protocol && matches!(address, (None, 80 | 443));
    }
    // Also before the first route, so that no node serves one without the settings.
    plan.named_config_maps.insert(CONFIG_MAP.into());
    if let Some(config) = config {
        plan.valid_config_maps.insert(CONFIG_MAP.into());
        if plan.has_metrics && plan.in_use {
            plan.ports.insert(METRICS_PORT, vec![config]);
        }
    }
    plan.cache.shared = shared;
    plan
}

struct Translator<'a> {
    input: &'a Input<'a>,
    plan: Plan,
    budget: Budget,
    services: HashMap<String, Option<Arc<Service>>>,
    /// By the key of their Service. Each is indexed once, however many routes name it.
    ports: HashMap<String, HashMap<references::Port, usize>>,
    policies: backend_policy::Policies,
    /// The host names of listeners and routes that share the addresses and ports of Ingresses.
    gateway_hosts: Vec<host_owners::GatewayHost>,
    /// By the address of the object, so that its backends share one copy of its labels.
    principals: HashMap<usize, Principal>,
    refuses_external_names: bool,
    /// Whether the objects that all translations read are those of the last plan.
    may_reuse: bool,
    /// Of the object that is being translated.
    journal: Option<Vec<cache::Step>>,
    /// The number of warnings, by the address of their object and by reason.
    warned: HashMap<(usize, &'static str), usize>,
}

impl Translator<'_> {
    /// Charges `object` with `bytes`. If they are too many, it gets a warning.
    fn spend(&mut self, object: &Object, bytes: usize) -> Result<(), Problem> {
        let spent = self
            .budget
            .spend(object, bytes)
            .map_err(|why| Problem(LIMIT_EXCEEDED, why));
        spent.inspect_err(|problem| self.report(object, problem))
    }

    fn set_status(&mut self, object: &Object, status: Value) {
        if !crate::json::is_applied(&status, object.part("status")) {
            self.plan.statuses.push((object.clone(), status));
        }
    }

    fn warn(&mut self, object: &Object, problem: Problem) {
        self.note(object, cache::Step::Warning(problem));
    }

    fn report(&mut self, object: &Object, problem: &Problem) {
        // Many warnings must not push other objects' Events out of the queue, nor hide that a limit is their cause.
        let kind = (Arc::as_ptr(object).addr(), problem.0);
        let count = self.warned.entry(kind).or_default();
        if *count < WARNINGS_PER_OBJECT_MAX {
            *count += 1;
            self.plan.warnings.push((object.clone(), problem.clone()));
        }
    }
}
