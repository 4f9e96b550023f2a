//! The SELinux mount option, as a CSI driver sees it.
use super::claims::{bind, run};
use super::{delete, reported, started};
use crate::fixture::Node;
use crate::fixture::csi::{Driver, NAME};
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::{Value, json};
use std::fs;

async fn start(version: KubernetesVersion, driver_supports_it: bool, access_mode: &str) -> (Node, Driver) {
    let node = Node::start_with(|options, api| {
        options.features = Features::new(version);
        options.sysfs = options.root_dir.with_file_name("sys");
        for (file, text) in [
            ("sys/fs/selinux/class/file/index", "6"),
            (
                "etc/selinux/config",
                "# SELINUXTYPE= can be mls\nSELINUXTYPE=targeted\n",
            ),
            (
                "etc/selinux/targeted/contexts/lxc_contexts",
                "ro_file = \"a:b:c\"\nfile = \"system_u:object_r:container_file_t:s0\"\n",
            ),
        ] {
            let path = options.root_dir.with_file_name(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let spec = json!({"attachRequired": false, "seLinuxMount": driver_supports_it});
        api.create(
            "/apis/storage.k8s.io/v1/csidrivers",
            json!({"metadata": {"name": NAME}, "spec": spec}),
        );
    })
    .await;
    let driver = Driver::start(&node, "a");
    bind(
        &node,
        json!({"csi": {"driver": NAME, "volumeHandle": "h"}, "accessModes": [access_mode]}),
    );
    (node, driver)
}

fn with_level(level: &str) -> Value {
    json!({"securityContext": {"seLinuxOptions": {"type": "container_t", "level": level}}})
}

fn mount_flags(driver: &Driver) -> String {
    let capability = driver.state.borrow().staged.volume_capability.clone();
    capability.unwrap().mount.unwrap().mount_flags.join(" ")
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn the_option_depends_on_the_version_the_driver_the_volume_and_the_pod() {
    let option = r#"context="system_u:object_r:container_file_t:s0:c1,c2""#;
    for (minor, driver_supports_it, access_mode, level, policy, expected) in [
        (37, true, "ReadWriteMany", "s0:c1,c2", None, option),
        (37, true, "ReadWriteMany", "s0:c1,c2", Some("Recursive"), ""),
        (37, true, "ReadWriteMany", "", None, ""),
        (37, false, "ReadWriteOncePod", "s0:c1,c2", None, ""),
        (35, true, "ReadWriteMany", "s0:c1,c2", None, ""),
        (35, true, "ReadWriteOncePod", "s0:c1,c2", None, option),
    ] {
        let (node, driver) = start(KubernetesVersion::nearest(minor), driver_supports_it, access_mode).await;
        let mut spec = with_level(level);
        spec["securityContext"]["seLinuxChangePolicy"] = json!(policy);
        run(&node, "web", spec);
        started(&node, "web").await;
        assert_eq!(
            mount_flags(&driver),
            expected,
            "{minor} {access_mode} {level} {policy:?}"
        );
        delete(&node, "web").await;
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_pod_with_another_label_waits_until_the_volume_is_free() {
    let (mut node, driver) = start(KubernetesVersion::V1_37, true, "ReadWriteMany").await;
    run(&node, "first", with_level("s0:c1"));
    started(&node, "first").await;
    node.restart().await;
    run(&node, "second", with_level("s0:c2"));
    reported(&node, "with a different SELinux label").await;
    run(&node, "injecting", with_level("s0\",suid,\""));
    reported(&node, "failed to construct SELinux label").await;

    delete(&node, "first").await;
    started(&node, "second").await;
    assert!(mount_flags(&driver).ends_with(":s0:c2\""));
    delete(&node, "second").await;
}
