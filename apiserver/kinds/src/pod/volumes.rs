//! Volumes of a pod, and the sources that PersistentVolumes have too (upstream: validateVolumeSource).
use super::super::field::{Errors, Field};
use super::super::{claims, names};
use super::projected;
use super::sources::{
    azure_disk, fibre_channel, flex_options, flocker, iscsi_interface, iscsi_names, named_secret, quobyte, storage_os,
};
use keelson_machinery::quantity::Quantity;
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// In the order in which upstream looks for them: a volume has the first that is there.
const SOURCES: [&str; 30] = [
    "emptyDir",
    "hostPath",
    "gitRepo",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "secret",
    "nfs",
    "iscsi",
    "glusterfs",
    "flocker",
    "persistentVolumeClaim",
    "rbd",
    "cinder",
    "cephfs",
    "quobyte",
    "downwardAPI",
    "fc",
    "flexVolume",
    "configMap",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "storageos",
    "projected",
    "scaleIO",
    "csi",
    "ephemeral",
    "image",
];
const HOST_PATH_TYPES: [&str; 8] = [
    "",
    "BlockDevice",
    "CharDevice",
    "Directory",
    "DirectoryOrCreate",
    "File",
    "FileOrCreate",
    "Socket",
];
/// What cannot be left out of sources that have no other rules here.
const REQUIRED: [(&str, &[&str]); 17] = [
    ("gcePersistentDisk", &["pdName"]),
    ("awsElasticBlockStore", &["volumeID"]),
    ("persistentVolumeClaim", &["claimName"]),
    ("glusterfs", &["endpoints", "path"]),
    ("rbd", &["monitors", "image"]),
    ("cinder", &["volumeID"]),
    ("cephfs", &["monitors"]),
    ("flexVolume", &["driver"]),
    ("azureFile", &["secretName", "shareName"]),
    ("azureDisk", &["diskName", "diskURI"]),
    ("vsphereVolume", &["volumePath"]),
    ("photonPersistentDisk", &["pdID"]),
    ("portworxVolume", &["volumeID"]),
    ("scaleIO", &["gateway", "system", "volumeName"]),
    ("iscsi", &["targetPortal", "iqn"]),
    ("gitRepo", &["repository"]),
    ("nfs", &["server", "path"]),
];

/// Valid volumes by name, which mounts may use.
pub type Volumes<'v> = HashMap<&'v str, &'v Value>;

/// What is known of the object that holds a pod's spec.
#[derive(Clone, Copy)]
pub struct Owner<'v> {
    /// Name of the pod; empty in a template.
    pub pod_name: &'v str,
    /// False for a template.
    pub is_pod: bool,
}

pub fn volumes<'v>(list: &Field<'_, 'v>, mut owner: Owner, errors: &mut Errors) -> Volumes<'v> {
    // Such a name is refused with the metadata, and would be copied for each ephemeral volume.
    if owner.pod_name.len() > 2 * names::DNS_SUBDOMAIN_LENGTH_MAX {
        owner.pod_name = "";
    }
    let mut known = Volumes::new();
    let created: HashSet<String> = list
        .items()
        .filter(|v| !owner.pod_name.is_empty() && v.at("ephemeral").is_set())
        .map(|v| format!("{}-{}", owner.pod_name, v.at("name").text()))
        .collect();
    for volume in list.items() {
        let before = errors.len();
        source(&volume, owner, errors);
        let name = volume.at("name");
        name.required_and_valid(names::dns_label, errors);
        if known.contains_key(name.text()) {
            name.duplicate(errors);
        }
        if errors.len() == before {
            known.insert(name.text(), volume.value);
        }
        let claim = volume.at("persistentVolumeClaim");
        if created.contains(claim.at("claimName").text()) {
            let why = "must not reference a PVC that gets created for an ephemeral volume";
            claim.at("claimName").invalid(why, errors);
        }
    }
    known
}

fn source(volume: &Field, owner: Owner, errors: &mut Errors) {
    let mut found = 0;
    for kind in SOURCES {
        let s = volume.at(kind);
        if !s.is_set() {
            continue;
        }
        found += 1;
        if found > 1 {
            s.forbidden("may not specify more than 1 volume type", errors);
            continue;
        }
        match kind {
            "emptyDir" => {
                if s.at("sizeLimit").quantity() < Quantity::ZERO {
                    let why = "SizeLimit field must be a valid resource quantity";
                    s.at("sizeLimit").forbidden(why, errors);
                }
            }
            "secret" => files(&s, "secretName", errors),
            "configMap" => files(&s, "name", errors),
            "downwardAPI" => {
                mode(&s.at("defaultMode"), errors);
                for file in s.at("items").items() {
                    projected::downward_file(&s.with(file.value), errors);
                }
            }
            "projected" => projected::sources(&s, errors),
            "csi" => {
                names::csi_driver(&s.at("driver"), errors);
                let secret = s.at("nodePublishSecretRef");
                let name = secret.at("name");
                if secret.is_set() && name.not_empty(errors) {
                    s.at("name")
                        .with(name.value)
                        .each(names::dns_subdomain(name.text()), errors);
                }
            }
            "ephemeral" => ephemeral(&s, volume, owner, errors),
            "image" => {
                if owner.is_pod && s.at("reference").text().is_empty() {
                    s.at("reference").required("", errors);
                }
                s.at("pullPolicy").one_of(&["Always", "IfNotPresent", "Never"], errors);
            }
            // Upstream's errors use this name.
            "gcePersistentDisk" => persistent(kind, &volume.at("persistentDisk").with(s.value), errors),
            "iscsi" => {
                iscsi_interface(&s, volume.at("name").text(), &volume.at("name"), errors);
                iscsi_names(&s, " starting with iqn, eui, or naa", errors);
                persistent(kind, &s, errors);
            }
            _ => persistent(kind, &s, errors),
        }
    }
    if found == 0 {
        volume.required("must specify a volume type", errors);
    }
}

/// A source that a PersistentVolume may have as well.
pub fn persistent(kind: &str, s: &Field, errors: &mut Errors) {
    if kind == "hostPath" {
        return host_path(s, errors);
    }
    let keys = REQUIRED
        .iter()
        .find(|(k, _)| *k == kind)
        .map_or(&[][..], |(_, keys)| keys);
    for key in keys {
        let value = s.at(key);
        if value.text().is_empty() && value.len() == 0 {
            value.required("", errors);
        }
    }
    match kind {
        "nfs" if !s.at("path").text().starts_with('/') => {
            s.at("path")
                .invalid_as(&s.at("path").text().into(), "must be an absolute path", errors);
        }
        "gitRepo" => descending_path(&s.at("directory"), errors),
        "gcePersistentDisk" | "awsElasticBlockStore" => {
            let partition = s.at("partition");
            if partition.int().is_some_and(|n| !(0..=255).contains(&n)) {
                partition.invalid("must be between 1 and 255, inclusive", errors);
            }
        }
        "fc" => fibre_channel(s, errors),
        "azureDisk" => azure_disk(s, errors),
        "quobyte" => quobyte(s, errors),
        "storageos" => storage_os(s, errors),
        "flocker" => flocker(s, errors),
        "cinder" => named_secret(s, errors),
        "flexVolume" => flex_options(&s.at("options"), errors),
        "iscsi" => {
            s.at("lun").within(0, 255, errors);
            let authenticates = s.at("chapAuthDiscovery").is_true() || s.at("chapAuthSession").is_true();
            if authenticates && !s.at("secretRef").is_set() {
                s.at("secretRef").required("", errors);
            }
        }
        _ => {}
    }
}

fn host_path(s: &Field, errors: &mut Errors) {
    let path = s.at("path");
    if path.text().is_empty() {
        return path.required("", errors);
    }
    no_backsteps(&path, errors);
    s.at("type").one_of_if_set(&HOST_PATH_TYPES, errors);
}

/// A Secret or a ConfigMap as files.
fn files(s: &Field, name: &str, errors: &mut Errors) {
    s.at(name).not_empty(errors);
    mode(&s.at("defaultMode"), errors);
    s.at("items").items().for_each(|item| key_to_path(&item, errors));
}

pub fn key_to_path(item: &Field, errors: &mut Errors) {
    for key in ["key", "path"] {
        item.at(key).not_empty(errors);
    }
    own_path(&item.at("path"), errors);
    mode(&item.at("mode"), errors);
}

pub fn mode(field: &Field, errors: &mut Errors) {
    if field.int().is_some_and(|m| !(0..=0o777).contains(&m)) {
        let why = "must be a number between 0 and 0777 (octal), both inclusive";
        field.invalid(why, errors);
    }
}

fn ephemeral(s: &Field, volume: &Field, owner: Owner, errors: &mut Errors) {
    let template = s.at("volumeClaimTemplate");
    if template.is_set() {
        claims::template(&template, errors);
    } else {
        template.required("", errors);
    }
    let name = volume.at("name");
    if !owner.pod_name.is_empty() && !name.text().is_empty() {
        let claim = format!("{}-{}", owner.pod_name, name.text());
        for why in names::dns_subdomain(&claim) {
            name.invalid(&format!("PVC name {claim:?}: {why}"), errors);
        }
    }
}

pub fn no_backsteps(path: &Field, errors: &mut Errors) {
    if path.text().split('/').any(|part| part == "..") {
        path.invalid("must not contain '..'", errors);
    }
}

pub fn descending_path(path: &Field, errors: &mut Errors) {
    if path.text().starts_with('/') {
        path.invalid("must be a relative path", errors);
    }
    no_backsteps(path, errors);
}

/// A path below a volume where names that begin with two dots are the kubelet's.
pub fn own_path(path: &Field, errors: &mut Errors) {
    descending_path(path, errors);
    if path.text().starts_with("..") && !path.text().starts_with("../") {
        path.invalid("must not start with '..'", errors);
    }
}
