//! Translates a drop-in from version 3 of containerd's configuration, which current guides use, to version 2.
//!
//! containerd 1 ignores the new tables, and in containerd 2 their `runtimes` would replace ours as a whole.

use super::setup::CRI;
use keelson_machinery::patch::merge_patch;
use keelson_machinery::tree::entries;
use serde_json::{Value, json};

const RUNTIME: &str = "io.containerd.cri.v1.runtime";
/// The table of the CRI's image service in version 3.
pub const IMAGES: &str = "io.containerd.cri.v1.images";
/// The keys of that table that version 2 has in the table `containerd` of the CRI plugin.
const OF_CONTAINERD_TABLE: [&str; 3] = ["snapshotter", "disable_snapshot_annotations", "discard_unpacked_layers"];
/// Its keys that version 2 has in the CRI plugin's own table.
const OF_CRI_TABLE: [&str; 6] = [
    "registry",
    "image_decryption",
    "max_concurrent_downloads",
    "image_pull_progress_timeout",
    "image_pull_with_sync_fs",
    "stats_collect_period",
];

/// Moves the keys of the new tables to their old places. A key that has no old place stays, for containerd 2.
pub fn translate(drop_in: &mut Value) {
    if drop_in["version"] == 3 {
        drop_in["version"] = 2.into();
    }
    let Some(plugins) = drop_in.get_mut("plugins").and_then(Value::as_object_mut) else {
        return;
    };
    let mut cri = plugins.remove(CRI).unwrap_or_else(|| json!({}));
    if let Some(runtime) = plugins.remove(RUNTIME) {
        merge_patch(&mut cri, &runtime);
    }
    let images = plugins.remove(IMAGES).unwrap_or_default();
    let mut remaining = serde_json::Map::new();
    for (key, value) in entries(&images) {
        if OF_CONTAINERD_TABLE.contains(&key.as_str()) {
            merge_patch(&mut cri, &json!({"containerd": {key: value}}));
        } else if OF_CRI_TABLE.contains(&key.as_str()) {
            merge_patch(&mut cri, &json!({key: value}));
        } else if key == "pinned_images" && value["sandbox"].is_string() {
            merge_patch(&mut cri, &json!({"sandbox_image": value["sandbox"]}));
        } else {
            remaining.insert(key.clone(), value.clone());
        }
    }
    plugins.insert(CRI.into(), cri);
    if !remaining.is_empty() {
        plugins.insert(IMAGES.into(), remaining.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_tables_go_to_their_old_places() {
        let mut drop_in = json!({"version": 3, "plugins": {
            CRI: {"enable_cdi": true},
            RUNTIME: {"containerd": {"runtimes": {"kata": {"runtime_type": "io.containerd.kata.v2"}}}},
            IMAGES: {
                "discard_unpacked_layers": true,
                "max_concurrent_downloads": 9,
                "pinned_images": {"sandbox": "localhost/pause:2"},
                "use_local_image_pull": true,
            },
        }});
        translate(&mut drop_in);
        let cri = json!({
            "enable_cdi": true,
            "max_concurrent_downloads": 9,
            "sandbox_image": "localhost/pause:2",
            "containerd": {"discard_unpacked_layers": true, "runtimes": {"kata": {"runtime_type": "io.containerd.kata.v2"}}},
        });
        let expected = json!({"version": 2, "plugins": {CRI: cri, IMAGES: {"use_local_image_pull": true}}});
        assert_eq!(drop_in, expected);
    }
}
