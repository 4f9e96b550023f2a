//! Where containers see volumes (upstream: ValidateVolumeMounts, ValidateVolumeDevices).
use super::super::field::{Errors, Field};
use super::volumes::{Volumes, descending_path};
use keelson_machinery::tree::by_key;
use std::collections::HashSet;

pub fn mounts(container: &Field, volumes: &Volumes, errors: &mut Errors) {
    let (list, devices) = (container.at("volumeMounts"), container.at("volumeDevices"));
    let (device_names, device_paths) = (by_key(devices.value, "name"), by_key(devices.value, "devicePath"));
    let mut seen = HashSet::new();
    for mount in list.items() {
        let (name, at) = (mount.at("name"), mount.at("mountPath"));
        name.not_empty(errors);
        if !volumes.contains_key(name.text()) {
            name.not_found(errors);
        }
        at.not_empty(errors);
        if !seen.insert(at.text()) {
            at.invalid_as(&at.text().into(), "must be unique", errors);
        }
        if device_names.contains_key(name.text()) {
            name.invalid("must not already exist in volumeDevices", errors);
        }
        if device_paths.contains_key(at.text()) {
            at.invalid("must not already exist as a path in volumeDevices", errors);
        }
        // These paths upstream says of the list, not of the mount.
        let of_list = list.with(mount.value);
        descending_path(&of_list.at("subPath"), errors);
        let expression = mount.at("subPathExpr");
        if !expression.text().is_empty() {
            if !mount.at("subPath").text().is_empty() {
                expression.invalid("subPathExpr and subPath are mutually exclusive", errors);
            }
            descending_path(&of_list.at("subPathExpr"), errors);
        }
        propagation(container, &of_list, errors);
        recursive_read_only(&of_list, errors);
    }
}

fn propagation(container: &Field, mount: &Field, errors: &mut Errors) {
    let propagation = mount.at("mountPropagation");
    propagation.one_of_if_set(&["Bidirectional", "HostToContainer", "None"], errors);
    let privileged = container.at("securityContext").at("privileged").is_true();
    if propagation.text() == "Bidirectional" && !privileged {
        let why = "Bidirectional mount propagation is available only to privileged containers";
        propagation.forbidden(why, errors);
    }
}

fn recursive_read_only(mount: &Field, errors: &mut Errors) {
    let recursive = mount.at("recursiveReadOnly");
    recursive.one_of_if_set(&["Disabled", "Enabled", "IfPossible"], errors);
    if !matches!(recursive.text(), "Enabled" | "IfPossible") {
        return;
    }
    if !mount.at("readOnly").is_true() {
        recursive.forbidden("may only be specified when readOnly is true", errors);
    }
    if !matches!(mount.at("mountPropagation").text(), "" | "None") {
        let why = "may only be specified when mountPropagation is None or not specified";
        recursive.forbidden(why, errors);
    }
}

/// Volumes that a container uses as block devices.
pub fn devices(container: &Field, volumes: &Volumes, errors: &mut Errors) {
    if container.at("volumeDevices").len() == 0 {
        return;
    }
    let mounts = &container.value["volumeMounts"];
    let (mount_names, mount_paths) = (by_key(mounts, "name"), by_key(mounts, "mountPath"));
    let (mut names, mut paths) = (HashSet::new(), HashSet::new());
    for device in container.at("volumeDevices").items() {
        let (name, path) = (device.at("name"), device.at("devicePath"));
        name.not_empty(errors);
        if names.contains(name.text()) {
            name.invalid("must be unique", errors);
        }
        match volumes.get(name.text()) {
            None => name.not_found(errors),
            Some(v) if v["persistentVolumeClaim"].is_null() && v["ephemeral"].is_null() => {
                let why = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode";
                name.invalid(why, errors);
            }
            Some(_) => {}
        }
        path.not_empty(errors);
        if paths.contains(path.text()) {
            path.invalid_as(&path.text().into(), "must be unique", errors);
        }
        if path.text().split('/').any(|part| part == "..") {
            path.invalid("can not contain backsteps ('..')", errors);
        } else {
            paths.insert(path.text());
        }
        if mount_names.contains_key(name.text()) {
            name.invalid("must not already exist in volumeMounts", errors);
        }
        if mount_paths.contains_key(path.text()) {
            path.invalid("must not already exist as a path in volumeMounts", errors);
        }
        if !name.text().is_empty() {
            names.insert(name.text());
        }
    }
}
