//! Attaches a route of Gateway API to the listeners of its parents, and writes its status.

use super::conditions::Condition;
use super::gateway::Gateway;
use super::listener::Listener;
use super::{GATEWAY_GROUP, Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::limits::ATTACHMENT_BYTES;
use crate::routing::Route;
use crate::routing::hosts::intersect;
use keelson_client::informer::key_of;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Translator<'_> {
    /// Translates one HTTPRoute, GRPCRoute or TLSRoute.
    pub(super) fn route<'a>(&mut self, route: &'a Object, gateways: &mut BTreeMap<String, Gateway<'a>>) {
        let (mut parents, mut rules) = (Vec::new(), None);
        for parent in route.spec().list("parentRefs") {
            let is_gateway = parent.text_or("group", GATEWAY_GROUP) == GATEWAY_GROUP
                && parent.text_or("kind", "Gateway") == "Gateway";
            let key = format!(
                "{}/{}",
                parent.text_or("namespace", route.namespace()),
                parent.text("name")
            );
            let Some(gateway) = gateways.get_mut(&key).filter(|_| is_gateway) else {
                continue;
            };
            let rules = rules.get_or_insert_with(|| self.cached(route, |translator| translator.rules(route)));
            let detached = self.attach(route, parent, gateway, &rules.routes).err();
            for service in rules.services.iter().filter(|_| detached.is_none()) {
                self.policies.add_ancestor(service, &key);
            }
            let rejected = detached.or(rules.unsupported.clone().filter(|_| !rules.any_valid));
            let partly = rules.unsupported.clone().filter(|_| rejected.is_none());
            let mut conditions = vec![
                Condition::unless("Accepted", rejected),
                Condition::unless("ResolvedRefs", rules.unresolved.clone()),
            ];
            conditions.extend(partly.map(|problem| Condition("PartiallyInvalid", true, problem)));
            parents.push((parent.clone(), conditions));
        }
        self.set_entries(route, "parents", "parentRef", parents);
    }

    fn attach<'a>(
        &mut self,
        route: &'a Object,
        parent: &Value,
        gateway: &mut Gateway<'a>,
        routes: &[Arc<Route>],
    ) -> Result<(), Problem> {
        let mut listeners: Vec<_> = gateway.listeners.iter_mut().collect();
        listeners.retain(|listener| {
            parent.text_or("sectionName", listener.name) == listener.name
                && parent.number("port").is_none_or(|port| port == listener.port)
        });
        if listeners.is_empty() {
            return Err(Problem(
                "NoMatchingParent",
                "no listener has this sectionName and port".into(),
            ));
        }
        listeners.retain(|listener| self.allows(gateway.object, listener, route));
        if listeners.is_empty() {
            return Err(Problem(
                "NotAllowedByListeners",
                format!("no listener allows {}s from this namespace", route.kind),
            ));
        }
        let mut hostnames = route.spec().texts("hostnames");
        if hostnames.is_empty() {
            hostnames.push("");
        }
        let hosts_on = |listener: &Listener<'a>| -> Vec<&'a str> {
            hostnames
                .iter()
                .filter_map(|host| intersect(host, listener.hostname))
                .collect()
        };
        listeners.retain(|listener| !hosts_on(listener).is_empty());
        if listeners.is_empty() {
            return Err(Problem(
                "NoMatchingListenerHostname",
                "no listener has one of the route's hostnames".into(),
            ));
        }
        let key = format!("{} {}", route.kind, key_of(&**route));
        listeners.retain(|listener| !listener.attached.contains_key(&key));
        let hosts: usize = listeners.iter().map(|listener| hosts_on(listener).len()).sum();
        // A host name that is new to a listener also gets a list of its own, which takes as much as a few matches.
        self.spend(route, hosts.saturating_mul((routes.len() + 4) * ATTACHMENT_BYTES))?;
        for listener in listeners {
            listener.attached.insert(key.clone(), route);
            for host in hosts_on(listener) {
                listener.routes.extend(routes.iter().map(|route| (host, route.clone())));
            }
        }
        Ok(())
    }
}
