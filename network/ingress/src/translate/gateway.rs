//! GatewayClasses and Gateways: which are ours, their addresses, and their statuses.

use super::conditions::Condition;
use super::listener::{Claims, Listener};
use super::{Object, PROXY_NAME_LABEL, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::Certificate;
use crate::routing::hosts::Wildcard;
use crate::routing::owners::Supplier;
use crate::{COMPONENT, CONTROLLER};
use keelson_client::informer::key_of;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The limit of `status.addresses`.
const ADDRESSES_MAX: usize = 16;
/// Gateway API's names for what is implemented, sorted.
const FEATURES: &[&str] = &[
    "BackendTLSPolicy",
    "BackendTLSPolicySANValidation",
    "GRPCRoute",
    "GRPCRouteNamedRouteRule",
    "Gateway",
    "GatewayHTTPListenerIsolation",
    "GatewayPort8080",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendTimeout",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteSchemeRedirect",
    "ReferenceGrant",
    "TLSRoute",
    "TLSRouteModeMixed",
    "TLSRouteModeTerminate",
];

/// A Gateway of one of our classes.
pub struct Gateway<'a> {
    pub object: &'a Object,
    pub listeners: Vec<Listener<'a>>,
    rejected: Option<Problem>,
}

impl Translator<'_> {
    /// Translates everything of Gateway API.
    pub(super) fn gateways(&mut self) {
        let objects = self.input.objects;
        let mut classes = BTreeMap::new();
        for class in objects
            .gateway_classes
            .iter()
            .filter(|class| class.spec()["controllerName"] == CONTROLLER)
        {
            let problem = parameters_problem(class.spec());
            let conditions = self.conditions(
                class,
                class.data.get("status"),
                vec![Condition::unless("Accepted", problem.clone())],
            );
            let features: Value = FEATURES.iter().map(|name| json!({"name": name})).collect();
            self.set_status(class, json!({"conditions": conditions, "supportedFeatures": features}));
            classes.insert(class.name(), problem);
        }
        let mut gateways = BTreeMap::new();
        let mut claims = Claims::default();
        for object in &objects.gateways {
            let Some(of_class) = classes.get(object.spec().text("gatewayClassName")) else {
                continue;
            };
            self.plan.in_use = true;
            let rejected = of_class.clone().or_else(|| self.gateway_problem(object.spec()));
            let mut listeners: Vec<_> = object
                .spec()
                .list("listeners")
                .iter()
                .map(|spec| self.listener(object, spec))
                .collect();
            if rejected.is_none() {
                claims.settle(object, &mut listeners, !self.input.options.gateway_addresses);
            }
            gateways.insert(
                key_of(&**object),
                Gateway {
                    object,
                    listeners,
                    rejected,
                },
            );
        }
        if !gateways.is_empty() {
            self.backend_policies();
        }
        for route in &objects.routes {
            self.route(route, &mut gateways);
        }
        self.policy_statuses();
        for gateway in gateways.values() {
            self.program(gateway);
        }
    }

    fn gateway_problem(&self, spec: &Value) -> Option<Problem> {
        let is_ip = |address: &Value| address.text_or("type", "IPAddress") == "IPAddress";
        let addresses = spec.list("addresses");
        if addresses.len() > usize::from(self.input.options.gateway_addresses) || !addresses.iter().all(is_ip) {
            return Some(Problem(
                "UnsupportedAddress",
                "spec.addresses takes one IP address from the cluster's --load-balancer-range".into(),
            ));
        }
        if spec["tls"].as_object().is_some_and(|tls| !tls.is_empty()) {
            return Some(Problem(
                "Invalid",
                "client certificates (spec.tls) are not supported".into(),
            ));
        }
        if spec["allowedListeners"]["namespaces"].text_or("from", "None") != "None" {
            return Some(Problem(
                "Invalid",
                "ListenerSets (spec.allowedListeners) are not supported".into(),
            ));
        }
        parameters_problem(&spec["infrastructure"])
    }

    /// Puts a Gateway's listeners into the table, and writes its status.
    fn program(&mut self, gateway: &Gateway) {
        let Gateway {
            object,
            listeners,
            rejected,
        } = gateway;
        let (addresses, sites): (Vec<IpAddr>, Vec<_>) = if rejected.is_some() {
            Default::default()
        } else if self.input.options.gateway_addresses {
            self.load_balancer(gateway)
                .into_iter()
                .map(|address| (address, Some(address)))
                .unzip()
        } else {
            (self.input.node_addresses.to_vec(), vec![None])
        };
        for listener in listeners.iter().filter(|listener| listener.is_served()) {
            for address in &sites {
                self.plan
                    .ports
                    .entry(listener.port)
                    .or_default()
                    .push((*object).clone());
                let site = self.plan.table.sites.entry((*address, listener.port)).or_default();
                site.tls = listener.tls;
                if listener.terminates {
                    let of_routes = listener.attached.values().map(|route| route.namespace());
                    let namespaces = of_routes.chain([object.namespace()]).map(String::from);
                    let supplier = Supplier::Listener(Arc::new(namespaces.collect()));
                    let certificates = listener.certificates.iter().map(|key| Certificate {
                        secret: Some(key.clone()),
                        supplier: supplier.clone(),
                    });
                    *site.certificates.entry(listener.hostname, Wildcard::ManyLabels) = certificates.collect();
                }
                let routes = if listener.is_stream {
                    let stream = site.streams.entry(listener.hostname, Wildcard::ManyLabels);
                    stream.terminates = listener.terminates;
                    &mut stream.routes
                } else {
                    site.listeners.entry(listener.hostname, Wildcard::ManyLabels)
                };
                for (host, route) in &listener.routes {
                    routes.add(host, Wildcard::ManyLabels, route.clone());
                }
                if address.is_none() && matches!(listener.port, 80 | 443) {
                    self.note_gateway_hosts(object, listener);
                }
            }
        }

        let invalid: Vec<_> = listeners
            .iter()
            .filter(|listener| !listener.is_accepted())
            .map(|listener| listener.name)
            .collect();
        let accepted = if rejected.is_some() || invalid.is_empty() {
            Condition::unless("Accepted", rejected.clone())
        } else {
            let why = Problem(
                "ListenersNotValid",
                format!("invalid listeners: {}", invalid.join(", ")),
            );
            Condition("Accepted", invalid.len() < listeners.len(), why)
        };
        let not_programmed = if rejected.is_some() || !listeners.iter().any(Listener::is_served) {
            Some(Problem("Invalid", "no listener can be served".into()))
        } else {
            addresses
                .is_empty()
                .then(|| Problem("AddressNotAssigned", "waiting for an address".into()))
        };
        let conditions = vec![accepted, Condition::unless("Programmed", not_programmed)];
        let listeners: Value = listeners
            .iter()
            .map(|listener| self.listener_status(object, listener, rejected.is_none()))
            .collect();
        let addresses: Value = addresses
            .iter()
            .take(ADDRESSES_MAX)
            .map(|ip| json!({"type": "IPAddress", "value": ip}))
            .collect();
        let conditions = self.conditions(object, object.data.get("status"), conditions);
        self.set_status(
            object,
            json!({"addresses": addresses, "conditions": conditions, "listeners": listeners}),
        );
    }

    /// Asks for a LoadBalancer Service, and returns the addresses that it has. The Service proxy leaves it alone, so
    /// connections reach our listener on the node that announces the address.
    fn load_balancer(&mut self, Gateway { object, listeners, .. }: &Gateway) -> Vec<IpAddr> {
        let (uid, infrastructure) = (
            object.metadata.uid.as_deref().unwrap_or_default(),
            &object.spec()["infrastructure"],
        );
        let name = format!("gateway-{uid}");
        let ports: BTreeSet<_> = listeners.iter().map(|listener| listener.port).collect();
        let ports: Value = ports
            .iter()
            .map(|port| json!({"name": format!("port-{port}"), "port": port}))
            .collect();
        let map = |field| {
            infrastructure
                .get(field)
                .and_then(Value::as_object)
                .cloned()
                .unwrap_or_default()
        };
        let mut labels = map("labels");
        labels.insert(PROXY_NAME_LABEL.into(), COMPONENT.into());
        let owner = json!({"apiVersion": object.api_version, "kind": "Gateway", "name": object.name(), "uid": uid});
        self.plan.load_balancers.push(json!({
            "metadata": {
                "name": name, "namespace": object.namespace(), "ownerReferences": [owner],
                "labels": labels, "annotations": map("annotations"),
            },
            "spec": {
                "type": "LoadBalancer", "ports": ports, "allocateLoadBalancerNodePorts": false,
                "ipFamilyPolicy": "PreferDualStack", "loadBalancerIP": object.spec()["addresses"][0]["value"],
            },
        }));
        let service = (self.input.service)(&format!("{}/{name}", object.namespace()));
        let assigned = service
            .as_ref()
            .and_then(|service| service.status.as_ref()?.load_balancer.as_ref()?.ingress.as_ref());
        assigned
            .into_iter()
            .flatten()
            .filter_map(|entry| entry.ip.as_ref()?.parse().ok())
            .collect()
    }
}

fn parameters_problem(holder: &Value) -> Option<Problem> {
    holder
        .get("parametersRef")
        .map(|_| Problem("InvalidParameters", "parametersRef is not supported".into()))
}
