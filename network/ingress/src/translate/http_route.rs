//! Attaches an HTTPRoute to the listeners of its parents, and writes its status.

use super::conditions::Condition;
use super::gateway::Gateway;
use super::listener::Listener;
use super::{GATEWAY_GROUP, Object, Problem, Translator};
use crate::CONTROLLER;
use crate::json::{Fields, Parts};
use crate::limits::ATTACHMENT_BYTES;
use crate::routing::Route;
use crate::routing::hosts::intersect;
use keelson_client::informer::key_of;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Translator<'_> {
    /// Translates one HTTPRoute.
    pub(super) fn http_route<'a>(&mut self, route: &'a Object, gateways: &mut BTreeMap<String, Gateway<'a>>) {
        let (old, foreign): (Vec<_>, Vec<_>) = route
            .part("status")
            .list("parents")
            .iter()
            .partition(|parent| parent["controllerName"] == CONTROLLER);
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
            let rules = rules.get_or_insert_with(|| self.http_rules(route));
            let detached = self.attach(route, parent, gateway, &rules.routes).err();
            let rejected = detached.or(rules.unsupported.clone().filter(|_| !rules.any_valid));
            let partly = rules.unsupported.clone().filter(|_| rejected.is_none());
            let mut conditions = vec![
                Condition::unless("Accepted", rejected),
                Condition::unless("ResolvedRefs", rules.unresolved.clone()),
            ];
            conditions.extend(partly.map(|problem| Condition("PartiallyInvalid", true, problem)));
            let conditions = self.conditions(
                route,
                old.iter().copied().find(|old| old["parentRef"] == *parent),
                conditions,
            );
            parents.push(json!({"parentRef": parent, "controllerName": CONTROLLER, "conditions": conditions}));
        }
        // Only our entries are compared, or two controllers would fight over the order.
        if !parents.iter().eq(old) {
            parents.extend(foreign.into_iter().cloned());
            self.plan.statuses.push((route.clone(), json!({"parents": parents})));
        }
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
        listeners.retain(|listener| self.allows(gateway.object, listener, route.namespace()));
        if listeners.is_empty() {
            return Err(Problem(
                "NotAllowedByListeners",
                "no listener allows HTTPRoutes from this namespace".into(),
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
        let key = key_of(&**route);
        listeners.retain(|listener| !listener.attached.contains(&key));
        let hosts: usize = listeners.iter().map(|listener| hosts_on(listener).len()).sum();
        // A host name that is new to a listener also gets a list of its own, which takes as much as a few matches.
        self.spend(route, hosts.saturating_mul((routes.len() + 4) * ATTACHMENT_BYTES))?;
        for listener in listeners {
            listener.attached.insert(key.clone());
            for host in hosts_on(listener) {
                listener.routes.extend(routes.iter().map(|route| (host, route.clone())));
            }
        }
        Ok(())
    }
}
