//! The parts of a pod's status that are about devices: the claim for its extended resources, and their health.
use crate::field::{Errors, Field};
use crate::names;
use keelson_machinery::tree::{self, items, text};
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::{HashMap, HashSet};

const HEALTH_MESSAGE_BYTES_MAX: usize = 1024;

pub fn validate(status: &Field, spec: &Value, errors: &mut Errors) {
    let containers = LazyCell::new(|| {
        let all = items(&spec["initContainers"]).iter().chain(items(&spec["containers"]));
        all.map(|container| (text(&container["name"]), container))
            .collect::<HashMap<_, _>>()
    });
    let claim = status.at("extendedResourceClaimStatus");
    if claim.is_set() {
        extended_claim(&claim, &containers, errors);
    }
    for container in status.at("ephemeralContainerStatuses").items() {
        let devices = container.at("allocatedResourcesStatus");
        if devices.len() > 0 {
            devices.forbidden("must not be specified in container status", errors);
        }
    }
    let known_names = LazyCell::new(|| resource_names(&containers, claim.value));
    for list in ["containerStatuses", "initContainerStatuses"] {
        for container in status.at(list).items() {
            for resource in container.at("allocatedResourcesStatus").items() {
                let name = resource.at("name");
                if known_names
                    .get(container.at("name").text())
                    .is_some_and(|names| !names.contains(name.text()))
                {
                    unknown_resource(&name, errors);
                }
                health(&resource.at("resources"), errors);
            }
        }
    }
}

/// Returns the names under which each container can have devices.
fn resource_names<'a>(
    containers: &HashMap<&'a str, &Value>,
    extended_claim: &Value,
) -> HashMap<&'a str, HashSet<String>> {
    let of_claim =
        |claim: &Value, request: &Value| keelson_pods::device_resources::claim_status_name(text(claim), text(request));
    let mut names = HashMap::<_, HashSet<_>>::new();
    for (container_name, container) in containers {
        let resources = &container["resources"];
        let requested = tree::entries(&resources["requests"]).map(|(name, _)| name.to_owned());
        let claimed = items(&resources["claims"])
            .iter()
            .map(|claim| of_claim(&claim["name"], &claim["request"]));
        names.insert(*container_name, requested.chain(claimed).collect());
    }
    for mapping in items(&extended_claim["requestMappings"]) {
        if let Some(names) = names.get_mut(text(&mapping["containerName"])) {
            names.insert(of_claim(&extended_claim["resourceClaimName"], &mapping["requestName"]));
        }
    }
    names
}

fn unknown_resource(name: &Field, errors: &mut Errors) {
    let why = if name.text().starts_with("claim:") {
        "must match one of the container's resource claims as 'claim:<claimName>/<requestName>' when \
         container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty"
    } else {
        "must match one of the container's resource requests"
    };
    name.invalid_as(&name.text().into(), why, errors);
}

fn health(devices: &Field, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for device in devices.items() {
        device
            .at("health")
            .supported(&["Healthy", "Unhealthy", "Unknown"], errors);
        let message = device.at("message");
        if message.value == "" {
            message.required("must be non-empty if specified", errors);
        }
        message.at_most_bytes(HEALTH_MESSAGE_BYTES_MAX, errors);
        device.at("resourceID").unique(&mut seen, errors);
    }
}

fn extended_claim(claim: &Field, containers: &HashMap<&str, &Value>, errors: &mut Errors) {
    let mappings = claim.at("requestMappings");
    mappings.needs_items("at least one request mapping is required", errors);
    let mut seen = HashSet::new();
    for mapping in mappings.items() {
        let container = mapping.at("containerName");
        let resource = mapping.at("resourceName");
        let request = mapping.at("requestName");
        match containers.get(container.text()) {
            None => {
                let why = "must match the name of an entry in spec.initContainers.name or spec.containers.name";
                container.invalid_as(&container.text().into(), why, errors);
            }
            Some(spec) if spec["resources"]["requests"][resource.text()].is_null() => {
                let why = "must match the extended resource name of an entry in spec.initContainers.resources.requests or \
                    spec.containers.resources.requests";
                resource.invalid_as(&resource.text().into(), why, errors);
            }
            Some(_) => {}
        }
        // Upstream's path has no index here.
        claim
            .at("requestName")
            .with(request.value)
            .valid(names::dns_label, errors);
        let fields = [container, resource, request];
        if !seen.insert(fields.map(|field| field.text())) {
            fields.iter().for_each(|field| field.duplicate(errors));
        }
    }
    claim
        .at("resourceClaimName")
        .required_and_valid(names::dns_subdomain, errors);
}
