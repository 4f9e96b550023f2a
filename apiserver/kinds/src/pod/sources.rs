//! Rules on the sources of volumes that no longer have a driver here, but objects of their own (upstream:
//! validateFCVolumeSource and its neighbours).
use super::super::field::{Errors, Field};
use super::super::names;
use std::net::Ipv6Addr;

const INTERFACE_LENGTH_MAX: usize = 64;
const TENANT_LENGTH_MAX: usize = 64;
const HOST_AND_PORT: &str = "must be a host:port pair or multiple pairs separated by commas";

/// The names of an iSCSI source. `forms` is what is said of a name in none of the forms.
pub fn iscsi_names(s: &Field, forms: &str, errors: &mut Errors) {
    let (target, own) = (s.at("iqn"), s.at("initiatorname").with(&s.value["initiatorName"]));
    if !target.text().is_empty() {
        initiator(&target, forms, errors);
    }
    if own.is_set() {
        initiator(&own, forms, errors);
    }
}

/// With an initiator's name, the volume's name and the portal together name an interface. `blamed` gets the error.
pub fn iscsi_interface(s: &Field, volume: &str, blamed: &Field, errors: &mut Errors) {
    if s.at("initiatorName").is_set() && volume.len() + 1 + s.at("targetPortal").text().len() > INTERFACE_LENGTH_MAX {
        let why = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.";
        blamed.invalid(why, errors);
    }
}

fn initiator(name: &Field, forms: &str, errors: &mut Errors) {
    let has_form = ["iqn", "eui", "naa"].iter().any(|form| name.text().starts_with(form));
    if !is_initiator(name.text()) {
        let forms = if has_form { "" } else { forms };
        name.invalid(&format!("must be valid format{forms}"), errors);
    }
}

/// The name of an iSCSI node in one of its three forms (RFC 3720).
fn is_initiator(name: &str) -> bool {
    let is_id = |id: &str, length| id.len() == length && id.bytes().all(|b| b.is_ascii_alphanumeric());
    match name.split_at_checked(4) {
        Some(("eui.", id)) => is_id(id, 16),
        Some(("naa.", id)) => is_id(id, 32),
        Some(("iqn.", rest)) => {
            let Some((dated, own)) = rest.split_once(':') else {
                return false;
            };
            let is_date = |date: &str| {
                let is_digit = |(i, b): (usize, u8)| if i == 4 { b == b'-' } else { b.is_ascii_digit() };
                date.len() == 7 && date.bytes().enumerate().all(is_digit)
            };
            let (date, authority) = dated.split_once('.').unwrap_or_default();
            is_date(date)
                && !authority.is_empty()
                && authority
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.'))
                && !own.is_empty()
                && !own.contains([',', ';', '*', '&', '$', '|'])
                && !own.contains(char::is_whitespace)
        }
        _ => false,
    }
}

pub fn fibre_channel(s: &Field, errors: &mut Errors) {
    let (names, ids, lun) = (s.at("targetWWNs"), s.at("wwids"), s.at("lun"));
    match (names.len() > 0, ids.len() > 0) {
        (false, false) => names.required("must specify either targetWWNs or wwids, but not both", errors),
        (true, true) => {
            let why = "targetWWNs and wwids can not be specified simultaneously";
            names.invalid(why, errors);
        }
        _ => {}
    }
    if names.len() > 0 && !lun.is_set() {
        lun.required("lun is required if targetWWNs is specified", errors);
    } else if names.len() > 0 {
        lun.within(0, 255, errors);
    }
}

pub fn azure_disk(s: &Field, errors: &mut Errors) {
    let (uri, kind) = (s.at("diskURI"), s.at("kind"));
    s.at("cachingMode")
        .one_of_if_set(&["None", "ReadOnly", "ReadWrite"], errors);
    kind.one_of_if_set(&["Dedicated", "Managed", "Shared"], errors);
    let (start, form) = match kind.text() {
        "Managed" => (
            "/subscriptions/",
            "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",
        ),
        _ => (
            "https://",
            "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd",
        ),
    };
    if !uri.text().starts_with(start) {
        uri.not_supported(&[form], errors);
    }
}

fn is_host_and_port(pair: &str) -> bool {
    match pair.rsplit_once(':') {
        Some((host, _)) => match host.strip_prefix('[').and_then(|h| h.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => !host.contains([':', '[', ']']),
        },
        None => false,
    }
}

pub fn quobyte(s: &Field, errors: &mut Errors) {
    let (registry, tenant, volume) = (s.at("registry"), s.at("tenant"), s.at("volume"));
    if registry.text().is_empty() {
        registry.required(HOST_AND_PORT, errors);
    } else if tenant.text().len() > TENANT_LENGTH_MAX {
        let why = "must be a UUID and may not exceed a length of 64 characters";
        tenant.required(why, errors);
    } else if !registry.text().split(',').all(is_host_and_port) {
        registry.invalid(HOST_AND_PORT, errors);
    }
    volume.not_empty(errors);
}

pub fn named_secret(s: &Field, errors: &mut Errors) {
    let secret = s.at("secretRef");
    if secret.is_set() && secret.at("name").text().is_empty() {
        secret.at("name").required("", errors);
    }
}

pub fn storage_os(s: &Field, errors: &mut Errors) {
    let (name, namespace) = (s.at("volumeName"), s.at("volumeNamespace"));
    name.required_and_valid(names::dns_label, errors);
    namespace.valid_or_empty(names::dns_label, errors);
    named_secret(s, errors);
}

pub fn flocker(s: &Field, errors: &mut Errors) {
    let (name, id) = (s.at("datasetName"), s.at("datasetUUID"));
    match (name.text().is_empty(), id.text().is_empty()) {
        (true, true) => s.required("one of datasetName and datasetUUID is required", errors),
        (false, false) => {
            let why = "datasetName and datasetUUID can not be specified simultaneously";
            s.invalid_as(&"resource".into(), why, errors);
        }
        _ => {}
    }
    if name.text().contains('/') {
        name.invalid("must not contain '/'", errors);
    }
}

pub fn flex_options(options: &Field, errors: &mut Errors) {
    for (key, option) in options.entries() {
        let domain = key.split_once('/').map_or(key, |(domain, _)| domain).to_lowercase();
        let domain = format!(".{domain}");
        if domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io") {
            let why = "kubernetes.io and k8s.io namespaces are reserved";
            option.invalid_as(&key.into(), why, errors);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn initiators_and_registries() {
        assert!(is_initiator("iqn.2020-01.com.example:disk.1"));
        assert!(is_initiator("eui.02004567A425678D"));
        assert!(!is_initiator("iqn.2020.com.example:disk") && !is_initiator("iqn.2020-01.com"));
        assert!(is_host_and_port("a:1") && is_host_and_port("[::1]:1"));
        assert!(!is_host_and_port("a") && !is_host_and_port("::1"));
    }
}
