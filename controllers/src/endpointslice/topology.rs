//! Puts hints on the endpoints of a Service: it keeps the CPU of the zones, and reports when automatic hints begin or end.
use super::ZONE_LABEL;
use super::desired::Groups;
use super::hints::{self, Zones};
use crate::common::nodes::is_ready;
use crate::common::{Context, key};
use k8s_openapi::api::core::v1::{Node, Service};
use keelson_client::{Event, ObjectExt, Store};
use keelson_machinery::quantity::Quantity;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};

const CONTROL_PLANE_LABELS: [&str; 2] = [
    "node-role.kubernetes.io/control-plane",
    "node-role.kubernetes.io/master",
];

/// By address type: why automatic hints are off, if they are.
type Outcomes = BTreeMap<&'static str, Result<(), String>>;

/// The zone and the millicores of a node that sends traffic.
fn weight(node: &Node) -> Option<(&str, i64)> {
    let status = node.status.as_ref()?;
    if !is_ready(node) || CONTROL_PLANE_LABELS.iter().any(|key| node.label(key).is_some()) {
        return None;
    }
    let cpu = status
        .allocatable
        .as_ref()
        .and_then(|all| Quantity::parse(&all.get("cpu")?.0).ok());
    Some((
        node.label(ZONE_LABEL).unwrap_or_default(),
        cpu.map_or(0, Quantity::milli_value),
    ))
}

/// Empty if any node lacks a zone or CPU.
fn zones(nodes: &Store<Node>) -> Zones {
    let mut zones = Zones::new();
    for (zone, cpu) in nodes.list().iter().filter_map(|node| weight(node)) {
        if zone.is_empty() || cpu <= 0 {
            return Zones::new();
        }
        let sum = zones.entry(zone.to_owned()).or_default();
        *sum = sum.saturating_add(cpu);
    }
    zones
}

#[derive(Default)]
struct State {
    /// Summed up when a Service needs them.
    zones: Option<Zones>,
    /// The Services with automatic hints, and what was last reported of them.
    automatic: HashMap<String, Outcomes>,
}

#[derive(Default)]
pub struct Topology(Mutex<State>);

impl Topology {
    /// Returns the Services whose hints may change with this event.
    pub fn observe(&self, event: &Event<Node>) -> Vec<String> {
        if matches!(event, Event::Updated(old, new) if weight(old) == weight(new)) {
            return Vec::new();
        }
        let mut state = self.0.lock();
        state.zones = None;
        state.automatic.keys().cloned().collect()
    }

    pub fn forget(&self, service: &str) {
        self.0.lock().automatic.remove(service);
    }

    pub fn add_hints(
        &self,
        ctx: &Context,
        nodes: &Store<Node>,
        service: &Service,
        wanted: &mut BTreeMap<&'static str, Groups>,
    ) {
        let distribution = service
            .spec
            .as_ref()
            .and_then(|spec| spec.traffic_distribution.as_deref());
        let (key, mut outcomes) = (key(&service.metadata), Outcomes::new());
        let mut state = self.0.lock();
        let reported = state.automatic.remove(&key).unwrap_or_default();
        for (&family, groups) in wanted {
            let ready = groups
                .values_mut()
                .flatten()
                .filter(|e| e.conditions.as_ref().is_some_and(|c| c.ready == Some(true)));
            let report = |outcome: &Result<(), String>| {
                let (kind, reason, text) = match outcome {
                    Ok(()) => (
                        "Normal",
                        "TopologyAwareHintsEnabled",
                        "Topology Aware Hints has been enabled",
                    ),
                    Err(why) => ("Warning", "TopologyAwareHintsDisabled", why.as_str()),
                };
                ctx.event(service, kind, reason, format!("{text}, addressType: {family}"));
            };
            if hints::is_auto(service) {
                let outcome = hints::share(state.zones.get_or_insert_with(|| zones(nodes)), ready.collect());
                if reported.get(family) != Some(&outcome) {
                    report(&outcome);
                }
                outcomes.insert(family, outcome);
            } else {
                ready.for_each(|endpoint| hints::prefer_local(distribution.unwrap_or_default(), endpoint));
                if reported.get(family) == Some(&Ok(())) {
                    report(&Err("Topology Aware Hints has been disabled".into()));
                }
            }
        }
        if !outcomes.is_empty() {
            state.automatic.insert(key, outcomes);
        }
    }
}
