//! ResourceSlices: the devices that a driver publishes.
use super::{ITEMS_MAX, binding_conditions, counters, label, pool_name, qualified_name, set};
use crate::field::{Errors, Field};
use crate::{Context, Strategy, names, pod};
use keelson_machinery::tree;
use serde_json::Value;

const DEVICES_MAX: usize = 128;
const ATTRIBUTE_BYTES_MAX: usize = 64;
const ONE_PLACE: &str = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";

pub struct ResourceSlice;

impl Strategy for ResourceSlice {
    fn complete(&self, slice: &mut Value) {
        super::taints::set_times(slice);
    }
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        names::csi_driver(&spec.at("driver"), e);
        pool(&spec.at("pool"), e);
        nodes(&spec, e);
        let devices = spec.at("devices");
        if devices.is_set() && spec.at("sharedCounters").is_set() {
            spec.invalid_as(&"".into(), "only one of `sharedCounters` or `devices` is allowed", e);
        }
        let has_large_devices = devices
            .items()
            .any(|device| device.at("taints").len() + device.at("consumesCounters").len() > 0);
        let devices_max = if has_large_devices {
            DEVICES_MAX / 2
        } else {
            DEVICES_MAX
        };
        set(&devices, "name", devices_max, e, &|item, errors| {
            device(item, errors);
            nodes_of_device(item, spec.at("perDeviceNodeSelection").is_true(), errors);
            binding_conditions(item, errors);
        });
        counters::shared(&spec.at("sharedCounters"), e);
    }
    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, e: &mut Errors) {
        self.validate(c, root, e);
        let (spec, old) = (root.at("spec"), &old["spec"]);
        spec.at("pool").at("name").immutable_text(&old["pool"]["name"], e);
        spec.at("driver").immutable_text(&old["driver"], e);
        spec.at("nodeName").immutable(&old["nodeName"], e);
    }
    fn warnings(&self, _c: &Context<'_>, object: &Value, _old: Option<&Value>) -> Vec<String> {
        let driver = tree::text(&object["spec"]["driver"]);
        Vec::from_iter(driver.contains(char::is_uppercase).then(|| {
            format!("spec.driver: driver names should be lowercase; {driver:?} contains uppercase characters")
        }))
    }
    fn selectable_fields(&self) -> &'static [&'static str] {
        &["spec.nodeName", "spec.driver", "spec.pool.name"]
    }
    fn indexed_field(&self) -> Option<&'static str> {
        Some("spec.nodeName")
    }
    fn returns_deleted(&self) -> bool {
        true
    }
}

fn pool(pool: &Field, errors: &mut Errors) {
    pool_name(&pool.at("name"), errors);
    let (count, generation) = (pool.at("resourceSliceCount"), pool.at("generation"));
    if let n @ ..=0 = count.int().unwrap_or(0) {
        count.invalid_as(&n.into(), "must be greater than zero", errors);
    }
    generation.at_least(0, "must be greater than or equal to zero", errors);
}

/// Checks the fields with which a slice or a device selects nodes, and returns the names of those that are set.
fn node_fields(owner: &Field, is_slice: bool, errors: &mut Errors) -> Vec<String> {
    let mut given = Vec::new();
    let name = owner.at("nodeName");
    if !name.text().is_empty() {
        given.push("nodeName");
        name.valid(names::dns_subdomain, errors);
    } else if name.is_set() && is_slice {
        name.invalid("must be either unset or set to a non-empty string", errors);
    } else if name.is_set() {
        name.invalid("must not be empty", errors);
    }
    let selector = owner.at("nodeSelector");
    if selector.is_set() {
        given.push("nodeSelector");
        pod::affinity::node_selector(&selector, errors);
        let terms = selector.at("nodeSelectorTerms");
        if is_slice && terms.len() != 1 {
            terms.invalid("must have exactly one node selector term", errors);
        }
    }
    for flag in ["allNodes", "perDeviceNodeSelection"] {
        if owner.at(flag).is_true() {
            given.push(flag);
        } else if owner.at(flag).is_set() {
            owner.at(flag).invalid("must be either unset or set to true", errors);
        }
    }
    given.into_iter().map(|name| format!("`{name}`")).collect()
}

fn nodes(spec: &Field, errors: &mut Errors) {
    let given = node_fields(spec, true, errors);
    if given.is_empty() {
        spec.required(ONE_PLACE, errors);
    } else if given.len() > 1 {
        let why = format!("{ONE_PLACE}, but multiple fields are set");
        spec.invalid_as(&format!("{{{}}}", given.join(", ")).into(), &why, errors);
    }
}

fn nodes_of_device(device: &Field, selects_own_nodes: bool, errors: &mut Errors) {
    const CONDITION: &str = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec";
    if selects_own_nodes {
        let why = format!("exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when {CONDITION}");
        match node_fields(device, false, errors).as_slice() {
            [] => device.required(&why, errors),
            [_] => {}
            given => device.invalid_as(&format!("{{{}}}", given.join(", ")).into(), &why, errors),
        }
    } else if ["nodeName", "nodeSelector", "allNodes"]
        .iter()
        .any(|name| device.at(name).is_set())
    {
        let why = format!("`nodeName`, `nodeSelector` and `allNodes` can only be set if {CONDITION}");
        device.invalid_as(&Value::Null, &why, errors);
    }
}

fn device(device: &Field, errors: &mut Errors) {
    label(&device.at("name"), errors);
    super::taints::taints(&device.at("taints"), errors);
    let (attributes, capacity) = (device.at("attributes"), device.at("capacity"));
    let count = attributes.len() + capacity.len();
    if count > ITEMS_MAX {
        let why = format!("the total number of attributes and capacities must not exceed {ITEMS_MAX}");
        device.invalid_as(&count.into(), &why, errors);
    }
    for (name, field) in attributes.entries().chain(capacity.entries()) {
        qualified_name(name, &field, errors);
    }
    attributes.entries().for_each(|(_, field)| attribute(&field, errors));
    for (_, field) in capacity.entries() {
        super::capacity::validate(&field, device.at("allowMultipleAllocations").is_true(), errors);
    }
    counters::consumed(&device.at("consumesCounters"), errors);
}

fn attribute(attribute: &Field, errors: &mut Errors) {
    let values = ["bool", "int", "string", "version"].map(|key| attribute.at(key));
    values
        .iter()
        .for_each(|value| value.at_most_bytes(ATTRIBUTE_BYTES_MAX, errors));
    let [.., version] = values;
    if version.is_set() && semver::Version::parse(version.text()).is_err() {
        version.invalid("must be a string compatible with semver.org spec 2.0.0", errors);
    }
    let why = "exactly one value must be specified";
    match values.into_iter().filter(Field::is_set).count() {
        0 => attribute.invalid_as(&"".into(), why, errors),
        1 => {}
        _ => attribute.invalid(why, errors),
    }
}
