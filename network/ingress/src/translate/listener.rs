//! The listeners of a Gateway: whether they are valid, and which routes they take.

use super::conditions::Condition;
use super::{GATEWAY_GROUP, Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::Route;
use crate::serve::observe::METRICS_PORT;
use keelson_client::informer::key_of;
use keelson_machinery::labels::Selector;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A listener and what is attached to it.
pub struct Listener<'a> {
    pub name: &'a str,
    pub hostname: &'a str,
    pub port: u16,
    pub tls: bool,
    /// Whether it routes connections by their server name, not requests.
    pub is_stream: bool,
    /// Whether it needs a certificate.
    pub terminates: bool,
    pub certificates: Vec<String>,
    /// The attached routes, by their kind and key.
    pub attached: BTreeMap<String, &'a Object>,
    pub routes: Vec<(&'a str, Arc<Route>)>,
    namespaces: &'a Value,
    /// That of `namespaces`, if it has a valid one.
    selector: Option<Selector>,
    /// The kinds of routes that it takes.
    kinds: Vec<&'static str>,
    rejected: Option<Problem>,
    conflict: Option<Problem>,
    unresolved: Option<Problem>,
}

impl Listener<'_> {
    /// Whether the listener itself is valid.
    pub fn is_accepted(&self) -> bool {
        self.rejected.is_none() && self.conflict.is_none()
    }

    /// Whether it also has what it needs to answer.
    pub fn is_served(&self) -> bool {
        self.is_accepted() && (!self.terminates || !self.certificates.is_empty())
    }
}

/// Who has which port and host name on the nodes' addresses. The oldest Gateway comes first and keeps them.
#[derive(Default)]
pub struct Claims<'a> {
    tls: HashMap<u16, bool>,
    hosts: HashMap<(u16, &'a str), String>,
}

impl<'a> Claims<'a> {
    /// Marks the listeners that conflict with each other or, on `shared` addresses, with an earlier Gateway.
    pub fn settle(&mut self, gateway: &Object, listeners: &mut [Listener<'a>], shared: bool) {
        // Ingresses use these.
        self.tls.extend([(80, false), (443, true)]);
        let own: Vec<_> = listeners
            .iter()
            .filter(|listener| listener.is_accepted())
            .map(|listener| (listener.port, listener.tls, listener.hostname))
            .collect();
        for listener in listeners.iter_mut().filter(|listener| listener.is_accepted()) {
            let Listener {
                port, tls, hostname, ..
            } = *listener;
            // HTTPS and TLS may share a port, but not a host name.
            let is_ambiguous = own.iter().filter(|other| **other == (port, tls, hostname)).count() > 1;
            if is_ambiguous
                || own.iter().any(|other| (other.0, other.1) == (port, !tls))
                || (shared && *self.tls.entry(port).or_insert(tls) != tls)
            {
                listener.conflict = Some(Problem(
                    "ProtocolConflict",
                    format!("port {port} serves another protocol"),
                ));
            } else if let Some(owner) = self.hosts.get(&(port, hostname)) {
                let message = format!(
                    "Gateway {owner} has this port and hostname; with --load-balancer-range each Gateway has its own address"
                );
                listener.conflict = Some(Problem("HostnameConflict", message));
            } else if shared {
                self.hosts.insert((port, hostname), key_of(&**gateway));
            }
        }
    }
}

impl Translator<'_> {
    /// Reads and checks one listener.
    pub(super) fn listener<'a>(&mut self, gateway: &Object, spec: &'a Value) -> Listener<'a> {
        let (protocol, port) = (spec.text("protocol"), spec.number("port").unwrap_or_default());
        let mut kinds = match protocol {
            "HTTP" | "HTTPS" => vec!["HTTPRoute", "GRPCRoute"],
            "TLS" => vec!["TLSRoute"],
            _ => Vec::new(),
        };
        let terminates = protocol == "HTTPS" || (protocol == "TLS" && spec["tls"]["mode"] != "Passthrough");
        let rejected = if kinds.is_empty() {
            Some(Problem(
                "UnsupportedProtocol",
                format!("protocol {protocol} is not supported; use HTTP, HTTPS or TLS"),
            ))
        } else if port == 0
            || self.input.options.reserved_ports.contains(&port)
            || (self.plan.has_metrics && port == METRICS_PORT)
        {
            Some(Problem(
                "PortUnavailable",
                format!("the cluster itself uses port {port}"),
            ))
        } else {
            let options = spec["tls"]["options"].as_object().filter(|options| !options.is_empty());
            options.map(|_| Problem("UnsupportedValue", "tls.options is not supported".into()))
        };
        let allowed = spec["allowedRoutes"].list("kinds");
        let is =
            |named: &Value, kind: &str| named.text_or("group", GATEWAY_GROUP) == GATEWAY_GROUP && named["kind"] == kind;
        let mut unresolved = allowed
            .iter()
            .find(|named| !kinds.iter().any(|kind| is(named, kind)))
            .map(|named| {
                Problem(
                    "InvalidRouteKinds",
                    format!("{} is not supported with protocol {protocol}", named.text("kind")),
                )
            });
        kinds.retain(|kind| allowed.is_empty() || allowed.iter().any(|named| is(named, kind)));
        let mut certificates = Vec::new();
        for reference in spec["tls"].list("certificateRefs").iter().filter(|_| terminates) {
            match self.certificate_ref(gateway, reference) {
                Ok(key) => certificates.push(key),
                Err(problem) => unresolved = Some(problem),
            }
        }
        let namespaces = &spec["allowedRoutes"]["namespaces"];
        let selector = serde_json::from_value(namespaces["selector"].clone()).ok();
        Listener {
            name: spec.text("name"),
            hostname: spec.text("hostname"),
            port,
            tls: matches!(protocol, "HTTPS" | "TLS"),
            is_stream: protocol == "TLS",
            terminates,
            certificates,
            attached: BTreeMap::new(),
            routes: Vec::new(),
            namespaces,
            selector: selector.and_then(|selector| Selector::from_structured(&selector).ok()),
            kinds,
            rejected,
            conflict: None,
            unresolved,
        }
    }

    fn certificate_ref(&mut self, gateway: &Object, reference: &Value) -> Result<String, Problem> {
        if !reference.text("group").is_empty() || reference.text_or("kind", "Secret") != "Secret" {
            return Err(Problem(
                "InvalidCertificateRef",
                "a certificate must be a Secret".into(),
            ));
        }
        let namespace = self.permitted(gateway, "Secret", reference)?;
        self.certificate(gateway, namespace, reference.text("name"))
    }

    /// Whether a route may attach to a listener.
    pub(super) fn allows(&self, gateway: &Object, listener: &Listener, route: &Object) -> bool {
        let namespace = route.namespace();
        let is_selected = || {
            let namespace = (self.input.namespace)(namespace)?;
            Some(
                listener
                    .selector
                    .as_ref()?
                    .matches_map(namespace.metadata.labels.as_ref()),
            )
        };
        listener.kinds.contains(&route.kind.as_str())
            && match listener.namespaces.text_or("from", "Same") {
                "All" => true,
                "Same" => namespace == gateway.namespace(),
                "Selector" => is_selected() == Some(true),
                _ => false,
            }
    }

    /// An entry of the Gateway's `status.listeners`.
    pub(super) fn listener_status(&self, gateway: &Object, listener: &Listener, gateway_accepted: bool) -> Value {
        let served = gateway_accepted && listener.is_served();
        let mut conditions = vec![
            Condition::unless("Accepted", listener.rejected.clone().or(listener.conflict.clone())),
            Condition::unless("ResolvedRefs", listener.unresolved.clone()),
            Condition::unless(
                "Programmed",
                (!served).then(|| Problem("Invalid", "see the other conditions".into())),
            ),
        ];
        conditions.extend(
            listener
                .conflict
                .clone()
                .map(|problem| Condition("Conflicted", true, problem)),
        );
        let old = gateway
            .part("status")
            .list("listeners")
            .iter()
            .find(|old| old["name"] == listener.name);
        let kinds: Value = listener
            .kinds
            .iter()
            .map(|kind| json!({"group": GATEWAY_GROUP, "kind": kind}))
            .collect();
        json!({
            "name": listener.name, "supportedKinds": kinds, "attachedRoutes": listener.attached.len(),
            "conditions": self.conditions(gateway, old, conditions),
        })
    }
}
