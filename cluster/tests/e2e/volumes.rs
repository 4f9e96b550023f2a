//! Claims of the default StorageClass, with nothing installed.

use crate::harness::{Cluster, Flow, WAIT, cluster_flow, eventually, flow};
use crate::lifecycle;
use serde_json::json;
use std::fs;
use std::path::PathBuf;

const BLOG: &str = include_str!("blog.yaml");

pub fn flows() -> Vec<Flow> {
    vec![
        cluster_flow("volumes keep a blog's data over kill -9, an update and down", blog),
        flow("volumes that cannot be provisioned say why", refusals),
    ]
}

fn kubectl(c: &Cluster, line: &str) -> String {
    c.kubectl(&format!("-n blog {line}"))
}

/// Repeats `script` in a pod of the Deployment until it prints `expected`.
fn prints(c: &Cluster, deployment: &str, script: &str, expected: &str) {
    eventually(script, WAIT, || {
        let p = c.try_kubectl(&format!("-n blog exec deploy/{deployment} -- sh -ec '{script}'"));
        (p.ok && p.out == expected).then_some(()).ok_or(format!("{p:?}"))
    });
}

fn blog(c: &Cluster) {
    kubectl(c, "create namespace blog");
    c.kubectl_with("-n blog apply -f -", BLOG);
    prints(
        c,
        "database",
        "echo post > /tmp/www/row; stat -c %g /tmp/www/row",
        "999\n",
    );
    prints(c, "site", "echo photo > /uploads/a; touch /cache/page", "");
    let read = "echo $DEMO_VERSION $(timeout 3 wget -qO- database:8080/row) $(cat /uploads/a) $(ls /cache)";
    prints(c, "site", read, "1.0 post photo page\n");
    let node = kubectl(c, "get nodes -o jsonpath={.items[0].metadata.name}");
    let summary = format!("get --raw /api/v1/nodes/{node}/proxy/stats/summary");
    c.await_output(&summary, |summary| summary.contains(r#""pvcRef":{"name":"uploads""#));

    lifecycle::kill(c);
    c.keelson_ok(&["up"]);
    kubectl(
        c,
        "set image deploy/database deploy/site app=localhost/keelson/demo:2.0",
    );
    prints(c, "database", "echo $DEMO_VERSION", "2.0\n");
    prints(c, "site", read, "2.0 post photo\n");

    let class = kubectl(c, "get storageclass standard -o json");
    kubectl(c, "delete storageclass standard");
    c.keelson_ok(&["down"]);
    c.keelson_ok(&["up"]);
    prints(c, "site", read, "2.0 post photo\n");
    // This would fail if the start had brought the deleted class back.
    c.kubectl_with("create -f -", &class);

    let logs = || -> Vec<String> {
        let links = fs::read_dir(format!("/var/lib/keelson/{}/container-logs", c.name))
            .unwrap()
            .flatten();
        let ours = links.filter(|link| link.file_name().to_string_lossy().contains("_blog_app-"));
        ours.map(|link| fs::read_to_string(link.path()).unwrap_or_default())
            .collect()
    };
    assert!(logs().concat().contains("demo 2.0 listens"), "{:?}", logs());

    let volumes = || {
        kubectl(
            c,
            "get pv -o jsonpath={.items[?(@.spec.claimRef.namespace==\"blog\")].spec.local.path}",
        )
    };
    let directories: Vec<PathBuf> = volumes().split(' ').map(PathBuf::from).collect();
    let kept = kubectl(c, "get pvc uploads -o jsonpath={.spec.volumeName}");
    let retain = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
    kubectl(c, &format!("patch pv {kept} -p {retain}"));
    // A volume that is deleted before its claim still follows its policy.
    let early = kubectl(c, "get pvc database -o jsonpath={.spec.volumeName}");
    kubectl(c, &format!("delete pv {kept} {early} --wait=false"));
    kubectl(c, "delete namespace blog --wait=false");
    eventually("the volumes are gone", WAIT, || {
        Some(volumes()).filter(|left| !left.is_empty()).map_or(Ok(()), Err)
    });
    eventually("the links to the logs are gone", WAIT, || {
        logs().pop().map_or(Ok(()), Err)
    });
    assert!(directories.len() >= 3, "{directories:?}");
    for directory in directories {
        assert_eq!(directory.exists(), directory.ends_with(&kept), "{directory:?}");
    }
}

fn refusals(c: &Cluster) {
    c.create(
        &json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "at-once"},
        "provisioner": "keelson.io/local"}),
    );
    for (name, mode, size, why) in [
        ("shared", "ReadWriteMany", "1Mi", "do not support access modes"),
        ("huge", "ReadWriteOnce", "1Ei", "MiB are free"),
    ] {
        c.create(
            &json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
            "spec": {"storageClassName": "at-once", "accessModes": [mode],
                "resources": {"requests": {"storage": size}}}}),
        );
        c.await_output(&format!("describe pvc {name}"), |text| text.contains(why));
    }
    c.kubectl("delete pvc/shared pvc/huge storageclass/at-once");
}
