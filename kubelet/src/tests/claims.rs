//! Claims that are bound to volumes on the node itself.
use super::{delete, reported, started};
use crate::fixture::Node;
use crate::volumes::mounts;
use keelson_machinery::patch::merge_patch;
use keelson_proto::cri as pb;
use rustix::fs::StatVfsMountFlags;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

pub const CLAIM: &str = "/api/v1/namespaces/x/persistentvolumeclaims/p-v";

/// Creates the claim `p-v`, bound to a volume `pv` with this spec.
pub fn bind(node: &Node, spec: Value) {
    let mut volume = json!({"metadata": {"name": "pv", "annotations": {"pv.beta.kubernetes.io/gid": "77"}},
        "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Ki"}, "claimRef": {"uid": "uid-p-v"}}});
    merge_patch(&mut volume["spec"], &spec);
    node.api.create("/api/v1/persistentvolumes", volume);
    let claim = json!({"metadata": {"name": "p-v"}, "spec": {"volumeName": "pv"},
        "status": {"phase": "Bound", "capacity": {"storage": "1Ki"}}});
    node.api.create(CLAIM, claim);
}

/// Runs a pod whose container has the pod's name and mounts the claim; `change` is merged into its spec.
pub fn run(node: &Node, name: &str, change: Value) {
    let mut spec = json!({"volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "p-v"}}],
        "containers": [{"name": name, "image": "app:1", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}]});
    merge_patch(&mut spec, &change);
    node.run(name, spec);
}

pub fn as_device() -> Value {
    json!({"containers": [{"name": "p", "image": "app:1", "volumeDevices": [{"name": "v", "devicePath": "/dev/v"}]}]})
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_local_directory_is_shared_and_outlives_its_pods() {
    let mut node = Node::start().await;
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("file");
    fs::write(&file, "kept").unwrap();
    bind(
        &node,
        json!({"local": {"path": data.path()}, "mountOptions": ["noexec"]}),
    );
    run(&node, "writer", json!({"securityContext": {"fsGroup": 5}}));
    let writer = started(&node, "writer").await;
    assert_eq!(
        writer.linux.unwrap().security_context.unwrap().supplemental_groups,
        [5, 77]
    );
    let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "p-v", "readOnly": true}},
        {"name": "unused", "persistentVolumeClaim": {"claimName": "missing"}}]);
    run(
        &node,
        "reader",
        json!({"securityContext": {"fsGroup": 6}, "volumes": volumes}),
    );
    let reader = started(&node, "reader").await;
    for (mount, read_only) in [(&writer.mounts[0], false), (&reader.mounts[0], true)] {
        let flags = rustix::fs::statvfs(&mount.host_path).unwrap().f_flag;
        assert!(flags.contains(StatVfsMountFlags::NOEXEC));
        assert_eq!(
            [mount.readonly, flags.contains(StatVfsMountFlags::RDONLY)],
            [read_only; 2]
        );
    }
    reported(&node, "fsGroup is 6, but the volume pv has GID 5").await;

    // Even without its record, a mount is never entered.
    fs::remove_dir_all(node.options.root_dir.join("pods/uid-writer/volume-records")).unwrap();
    node.api.delete(CLAIM, 0);
    node.restart().await;
    delete(&node, "writer").await;
    delete(&node, "reader").await;
    assert_eq!(fs::metadata(file).unwrap().gid(), 5);
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_local_disk_is_formatted_once() {
    let node = Node::start().await;
    let image = node.dir.path().join("disk");
    fs::File::create(&image).unwrap().set_len(8 << 20).unwrap();
    let attached = Command::new("losetup")
        .args(["--find", "--show"])
        .arg(image)
        .output()
        .unwrap();
    let device = str::from_utf8(&attached.stdout).unwrap().trim();
    // A device that is detached while it is open goes when it is closed, however the test ends.
    let _open = fs::File::open(device).unwrap();
    assert!(
        Command::new("losetup")
            .args(["--detach", device])
            .status()
            .unwrap()
            .success()
    );
    bind(
        &node,
        json!({"local": {"path": device}, "accessModes": ["ReadWriteOncePod"]}),
    );
    run(&node, "a", json!({}));
    let file = |c: pb::ContainerConfig| format!("{}/file", c.mounts[0].host_path);
    fs::write(file(started(&node, "a").await), "kept").unwrap();
    run(&node, "b", json!({}));
    reported(&node, "already in use by another pod").await;
    delete(&node, "a").await;
    assert_eq!(fs::read(file(started(&node, "b").await)).unwrap(), b"kept");
    delete(&node, "b").await;
    assert!(mounts::below(node.dir.path()).is_empty());
}

#[tokio::test]
async fn a_pod_waits_for_a_volume_that_it_may_not_use() {
    let term = json!({"matchExpressions": [{"key": "elsewhere", "operator": "Exists"}]});
    let elsewhere = json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}});
    let cases = [
        (elsewhere, json!({}), "MountVolume.NodeAffinity check failed"),
        (
            json!({"claimRef": {"uid": "other"}}),
            json!({}),
            "does not point to claim.UID",
        ),
        (
            json!({"volumeMode": "Block"}),
            json!({}),
            "is specified in volumeMounts",
        ),
        (json!({}), as_device(), "is specified in volumeDevices"),
        (
            json!({}),
            json!({"volumes": [{"name": "v", "ephemeral": {}}]}),
            "pod is not owner",
        ),
        (json!({"hostPath": {"type": "File"}}), json!({}), "is not a file"),
        (
            json!({"hostPath": null, "fc": {}}),
            json!({}),
            "no volume plugin matched",
        ),
    ];
    let each = cases.map(|(change, pod, why)| async move {
        let node = Node::start().await;
        node.handle.wait_ready().await;
        let mut volume = json!({"hostPath": {"path": node.dir.path()}});
        merge_patch(&mut volume, &change);
        bind(&node, volume);
        run(&node, "p", pod);
        reported(&node, why).await;
        delete(&node, "p").await;
        assert_eq!(node.state().count("RunPodSandbox", "p"), 0);
    });
    futures::future::join_all(each).await;
}

#[tokio::test]
async fn a_deleted_claim_is_mounted_while_it_is_protected() {
    for (finalizer, is_mounted) in [("kubernetes.io/pvc-protection", true), ("example.com/backup", false)] {
        let node = Node::start().await;
        bind(&node, json!({"hostPath": {"path": node.dir.path()}}));
        let deleted = json!({"deletionTimestamp": "2024-01-01T00:00:00Z", "finalizers": [finalizer]});
        node.api.change(CLAIM, json!({"metadata": deleted}));
        run(&node, "p", json!({}));
        if is_mounted {
            started(&node, "p").await;
        } else {
            reported(&node, "PVC is being deleted").await;
        }
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_directory_keeps_its_group_while_another_volume_uses_it() {
    let (node, data) = (Node::start().await, tempfile::tempdir().unwrap());
    bind(&node, json!({"local": {"path": data.path()}}));
    let volume = json!({"metadata": {"name": "again"},
        "spec": {"local": {"path": data.path().join("")}, "claimRef": {"uid": "uid-again"}}});
    node.api.create("/api/v1/persistentvolumes", volume);
    let claim = json!({"metadata": {"name": "again"}, "spec": {"volumeName": "again"}, "status": {"phase": "Bound"}});
    node.api.create(CLAIM, claim);
    for (name, claim, group) in [("a", "p-v", 5), ("b", "again", 6)] {
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]);
        run(
            &node,
            name,
            json!({"securityContext": {"fsGroup": group}, "volumes": volumes}),
        );
        started(&node, name).await;
        assert_eq!(data.path().metadata().unwrap().gid(), 5);
    }
    reported(&node, "fsGroup is 6, but the volume again has GID 5").await;
    for name in ["a", "b"] {
        delete(&node, name).await;
    }
}
