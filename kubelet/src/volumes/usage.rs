//! Which volumes a pod's containers use, and which of them are mounted inside others.
use crate::pod::{all_containers, paths};
use k8s_openapi::api::core::v1::{Pod, VolumeMount};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The mount points inside one volume by their relative paths, each with a mount that needs it.
pub type MountPoints<'a> = BTreeMap<String, &'a VolumeMount>;

/// The names of the volumes that a container of any kind mounts, gets as a device or reads variables from.
pub fn used(pod: &Pod) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for c in all_containers(pod) {
        names.extend(c.volume_mounts.iter().map(|mount| &*mount.name));
        names.extend(c.volume_devices.iter().map(|device| &*device.name));
        let files = c
            .env
            .iter()
            .filter_map(|e| e.value_from.as_ref()?.file_key_ref.as_ref());
        names.extend(files.map(|file| &*file.volume_name));
    }
    names
}

/// By the name of the outer volume. The runtime cannot create a mount point in a read-only one.
pub fn nested(pod: &Pod) -> BTreeMap<&str, MountPoints<'_>> {
    let mut nested: BTreeMap<&str, MountPoints> = BTreeMap::new();
    for mounts in all_containers(pod).map(|c| c.volume_mounts) {
        // Paths sort by their components, so all that is below a mount follows it directly.
        let sorted: BTreeMap<_, _> = mounts.iter().map(|m| (paths::in_container(&m.mount_path), m)).collect();
        let mut above: Vec<(&Path, &str)> = Vec::new();
        for (path, &mount) in &sorted {
            while let Some(&(outer, name)) = above.last() {
                if let Ok(inside) = path.strip_prefix(outer) {
                    nested
                        .entry(name)
                        .or_default()
                        .insert(inside.display().to_string(), mount);
                    break;
                }
                above.pop();
            }
            above.push((path, &mount.name));
        }
    }
    nested
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_mount_point_belongs_to_the_nearest_mount_above_it() {
        for (others, expected) in [
            (&["/dir2", "/di", "/dir-x/a"][..], &[][..]),
            (&["/dir/a/b", "/dir/c"], &["a/b", "c"]),
            (&["/dir/a/b", "/dir/a-b", "/dir/a.b", "/dir/a"], &["a", "a-b", "a.b"]),
            (&["dir//a/", "/x/../dir/./b", "/dir/../../c"], &["a", "b"]),
        ] {
            let mut mounts = Vec::from_iter(others.iter().map(|path| json!({"name": "other", "mountPath": path})));
            mounts.push(json!({"name": "v", "mountPath": "/dir/"}));
            for list in ["containers", "initContainers", "ephemeralContainers"] {
                let pod = crate::fixture::typed_pod("p", json!({list: [{"name": "x", "volumeMounts": mounts}]}));
                assert_eq!(
                    Vec::from_iter(nested(&pod).remove("v").unwrap_or_default().into_keys()),
                    expected
                );
            }
        }
    }
}
