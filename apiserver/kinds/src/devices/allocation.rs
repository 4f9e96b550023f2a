//! The status of a ResourceClaim: allocated devices, their state, and the pods that reserve them.
use super::claim::{request_name, request_names};
use super::{ITEMS_MAX, configuration, json_object, label, list, pool_name, set};
use crate::field::{Errors, Field};
use crate::{conditions, ip, names, pod};
use keelson_machinery::tree::{items, text};
use keelson_upstream::Gate;
use serde_json::{Value, json};
use std::collections::HashSet;

const CONSUMERS_MAX: usize = 256;
const CONDITIONS_MAX: usize = 8;
const ADDRESSES_MAX: usize = 16;
const INTERFACE_BYTES_MAX: usize = 256;
const HARDWARE_ADDRESS_BYTES_MAX: usize = 128;

type DeviceId = [String; 4];

fn id(device: &Value) -> DeviceId {
    ["driver", "pool", "device", "shareID"].map(|key| text(&device[key]).to_owned())
}

fn allocated(claim: &Value) -> HashSet<DeviceId> {
    items(&claim["status"]["allocation"]["devices"]["results"])
        .iter()
        .map(id)
        .collect()
}

/// The state of a device goes with its allocation, so that whoever deallocates need not know of it.
pub fn drop_deallocated(claim: &mut Value, old: &Value) {
    let gone = &allocated(old) - &allocated(claim);
    if let Some(devices) = claim.pointer_mut("/status/devices").and_then(Value::as_array_mut) {
        devices.retain(|device| !gone.contains(&id(device)));
    }
}

pub fn validate(root: &Field, old: &Value, errors: &mut Errors) {
    let claim = root.value;
    let (status, before) = (root.at("status"), &old["status"]);
    let (consumers, allocation) = (status.at("reservedFor"), status.at("allocation"));
    set(&consumers, "uid", CONSUMERS_MAX, errors, &|consumer, errors| {
        for key in ["resource", "name", "uid"] {
            consumer.at(key).not_empty(errors);
        }
    });
    if consumers.len() > 0 && !allocation.is_set() {
        consumers.forbidden("may not be specified when `allocated` is not set", errors);
    } else if !claim["metadata"]["deletionTimestamp"].is_null()
        && consumers
            .items()
            .any(|c| !items(&before["reservedFor"]).contains(c.value))
    {
        let why = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set";
        consumers.forbidden(why, errors);
    }
    let (allocated, mut seen) = (allocated(claim), HashSet::new());
    for device in status.at("devices").items() {
        device_state(&device, errors);
        let id = id(device.value);
        let shown = json!({"Driver": id[0], "Pool": id[1], "Device": id[2]});
        if !allocated.contains(&id) {
            device.invalid_as(&shown, "must be an allocated device in the claim", errors);
        }
        if !seen.insert(id) {
            device.with(&shown).duplicate(errors);
        }
    }
    if allocation.is_set() && before["allocation"].is_null() {
        new_allocation(&allocation, &claim["spec"]["devices"]["requests"], errors);
    } else if allocation.is_set() {
        allocation.immutable_type("resource.v1.AllocationResult", &before["allocation"], errors);
    }
}

fn new_allocation(allocation: &Field, requests: &Value, errors: &mut Errors) {
    let (devices, nodes) = (allocation.at("devices"), allocation.at("nodeSelector"));
    list(&devices.at("results"), ITEMS_MAX, errors, &|result, errors| {
        request_name(&result.at("request"), requests, errors);
        device_name(result, errors);
        super::binding_conditions(result, errors);
        if result.has_gate(Gate::DRADeviceTaints) {
            super::taints::tolerations(&result.at("tolerations"), errors);
        }
    });
    // The class and the claim each bring their configurations.
    list(&devices.at("config"), 2 * ITEMS_MAX, errors, &|config, errors| {
        config.at("source").one_of(&["FromClaim", "FromClass"], errors);
        request_names(config, requests, errors);
        configuration(config, errors);
    });
    if nodes.is_set() {
        pod::affinity::node_selector(&nodes, errors);
    }
}

fn device_name(device: &Field, errors: &mut Errors) {
    names::csi_driver(&device.at("driver"), errors);
    pool_name(&device.at("pool"), errors);
    label(&device.at("device"), errors);
    let share = device.at("shareID");
    if share.is_set() && !uuid::Uuid::try_parse(share.text()).is_ok_and(|uuid| uuid.to_string() == share.text()) {
        share.invalid("must be a lowercase UUID in 8-4-4-4-12 format", errors);
    }
}

fn device_state(device: &Field, errors: &mut Errors) {
    device_name(device, errors);
    let [states, data, network] = ["conditions", "data", "networkData"].map(|key| device.at(key));
    states.at_most_items(CONDITIONS_MAX, errors);
    conditions::validate(&states, errors);
    if data.is_set() {
        json_object(&data, errors);
    }
    network.at("interfaceName").at_most_bytes(INTERFACE_BYTES_MAX, errors);
    network
        .at("hardwareAddress")
        .at_most_bytes(HARDWARE_ADDRESS_BYTES_MAX, errors);
    set(&network.at("ips"), "", ADDRESSES_MAX, errors, &interface_address);
}

fn interface_address(field: &Field, errors: &mut Errors) {
    let Some((address, length)) = ip::parse_range(field.text()) else {
        let why = "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)";
        return field.invalid(why, errors);
    };
    let canonical = format!("{address}/{length}");
    if field.text() != canonical {
        field.invalid(&format!("must be in canonical form ({canonical:?})"), errors);
    }
}
