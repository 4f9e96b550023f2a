//! What one object consumes. The rules for pods are in `pod`.
use crate::Amounts;
use crate::names::{
    CLAIMS, COUNTED_BY_NAME, DEVICES_OF_CLASS, OF_STORAGE_CLASS, PODS, RESOURCE_CLAIMS, SERVICES, STORAGE,
};
use crate::scope::Traits;
use k8s_openapi::jiff::Timestamp;
use keelson_machinery::meta;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::tree::{items, text};
use keelson_machinery::well_known::STORAGE_CLASS;
use serde_json::Value;
use std::collections::BTreeMap;

/// What a request for all devices of a class is charged: the most that one claim can be allocated.
const DEVICES_MAX: i64 = 32;

/// What an object consumes, and what decides which quotas it counts against.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Footprint {
    /// Amounts under every name that a quota could limit.
    pub usage: Amounts,
    /// When the usage drops without any change of the object: a pod that is stuck in deletion stops counting.
    pub expires: Option<Timestamp>,
    pub(crate) traits: Traits,
}

impl Footprint {
    /// The footprint of an object of any resource.
    pub fn of(resource: &str, object: &Value, now: Timestamp) -> Footprint {
        let mut footprint = Footprint::counted(resource);
        match resource {
            PODS => footprint.add_pod_tree(object, now),
            SERVICES => footprint.add_service(&object["spec"]),
            CLAIMS => footprint.add_claim(object),
            RESOURCE_CLAIMS => footprint.add_devices(&object["spec"]),
            _ => {}
        }
        footprint
    }

    pub(crate) fn counted(resource: &str) -> Footprint {
        let mut footprint = Footprint::default();
        footprint.usage.add_count(&format!("count/{resource}"), 1);
        if COUNTED_BY_NAME.contains(&resource) {
            footprint.usage.add_count(resource, 1);
        }
        footprint
    }

    fn add_service(&mut self, spec: &Value) {
        let allocates_ports = match text(&spec["type"]) {
            "NodePort" => true,
            "LoadBalancer" => {
                self.usage.add_count("services.loadbalancers", 1);
                spec["allocateLoadBalancerNodePorts"] != false
            }
            _ => return,
        };
        for port in items(&spec["ports"]) {
            if allocates_ports || port["nodePort"].as_i64().is_some_and(|port| port != 0) {
                self.usage.add_count("services.nodeports", 1);
            }
        }
    }

    fn add_claim(&mut self, claim: &Value) {
        let (spec, status) = (&claim["spec"], &claim["status"]);
        // A failed expansion can be taken back in the spec, but the volume may have grown already.
        let sizes = [&status["allocatedResources"], &spec["resources"]["requests"]];
        let sizes = sizes.into_iter().filter_map(|list| Amounts::read(list).get("storage"));
        if let Some((size, format)) = sizes.max_by_key(|size| size.0) {
            self.usage.add(STORAGE, (Quantity::from_units(size.value()), format));
        }
        let class = meta::annotation(claim, STORAGE_CLASS);
        let class = class.unwrap_or(text(&spec["storageClassName"]));
        for name in [CLAIMS, STORAGE] {
            if let Some(amount) = self.usage.get(name).filter(|_| !class.is_empty()) {
                self.usage.add(&format!("{class}{OF_STORAGE_CLASS}{name}"), amount);
            }
        }
        let classes = [
            &spec["volumeAttributesClassName"],
            &status["currentVolumeAttributesClassName"],
            &status["modifyVolumeStatus"]["targetVolumeAttributesClassName"],
        ];
        let classes = classes.into_iter().map(text).filter(|class| !class.is_empty());
        self.traits = Traits::Claim {
            attributes_classes: classes.map(str::to_owned).collect(),
        };
    }

    fn add_devices(&mut self, spec: &Value) {
        for request in items(&spec["devices"]["requests"]) {
            // Any one alternative may be chosen, so each class is charged its largest.
            let mut largest: BTreeMap<&str, i64> = BTreeMap::new();
            for alternative in items(&request["firstAvailable"]).iter().chain(request.get("exactly")) {
                let count = match text(&alternative["allocationMode"]) {
                    "All" => DEVICES_MAX,
                    "ExactCount" | "" => alternative["count"].as_i64().unwrap_or(1),
                    _ => 0,
                };
                let known = largest.entry(text(&alternative["deviceClassName"])).or_default();
                *known = count.max(*known);
            }
            for (class, count) in largest {
                self.usage.add_count(&format!("{class}{DEVICES_OF_CLASS}"), count);
            }
        }
    }
}
