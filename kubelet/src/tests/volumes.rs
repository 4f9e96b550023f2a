//! Volumes as ordinary manifests use them: nested, untidy, unused, and with sources that disappear.
use super::{NODE, claims, container, in_phase, mounting_all, reported, started, until, until_runtime};
use crate::fixture::{Node, path};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const SOURCES: [&str; 2] = ["/api/v1/namespaces/x/configmaps/s", "/api/v1/namespaces/x/secrets/s"];

/// A node whose sysfs has these files, with a ConfigMap and a Secret `s` that have the key `k`.
async fn start(sysfs: &[(&str, &str)]) -> Node {
    Node::start_with(|options, api| {
        for source in SOURCES {
            api.create(source, json!({"metadata": {"name": "s"}, "data": {"k": "YWFh"}}));
        }
        options.sysfs = options.root_dir.with_file_name("sys");
        for (file, text) in sysfs {
            fs::create_dir_all(options.sysfs.join(file).parent().unwrap()).unwrap();
            fs::write(options.sysfs.join(file), text).unwrap();
        }
    })
    .await
}

/// The volumes `a` to `d`, one of each kind whose files the kubelet writes.
fn file_volumes(paths: &[&str]) -> Vec<Value> {
    let keys = Value::from_iter(paths.iter().map(|path| json!({"key": "k", "path": path})));
    let field = json!({"fieldPath": "metadata.labels"});
    let fields = Value::from_iter(paths.iter().map(|path| json!({"path": path, "fieldRef": field})));
    vec![
        json!({"name": "a", "configMap": {"name": "s", "items": keys}}),
        json!({"name": "b", "secret": {"secretName": "s", "items": keys}}),
        json!({"name": "c", "downwardAPI": {"items": fields}}),
        json!({"name": "d", "projected": {"sources": [{}, {"secret": {"name": "s", "items": keys}}]}}),
    ]
}

async fn host_paths(node: &Node, count: usize) -> Vec<PathBuf> {
    let mounts = started(node, "c").await.mounts;
    mounts[..count].iter().map(|m| PathBuf::from(&m.host_path)).collect()
}

fn mount_line(dir: &Path) -> String {
    let table = fs::read_to_string("/proc/self/mounts").unwrap();
    table
        .lines()
        .find(|line| line.contains(dir.to_str().unwrap()))
        .unwrap()
        .to_owned()
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn mount_points_inside_read_only_volumes_outlast_updates() {
    let node = start(&[]).await;
    let mut spec = mounting_all(json!({"volumes": file_volumes(&["k"]), "securityContext": {"fsGroup": 7}}));
    let mounts = spec["containers"][0]["volumeMounts"].as_array_mut().unwrap();
    for outer in ["a", "b", "c", "d"] {
        mounts.push(json!({"name": "b", "mountPath": format!("/{outer}/in/side")}));
        mounts.push(json!({"name": "b", "mountPath": format!("/{outer}/k"), "subPath": "./k/"}));
    }
    node.run("p", spec);
    let dirs = host_paths(&node, 4).await;
    let held = Vec::from_iter(dirs.iter().map(|dir| fs::File::open(dir.join("in/side")).unwrap()));
    let versions = Vec::from_iter(dirs.iter().map(|dir| dir.join("..data").canonicalize().unwrap()));
    for source in SOURCES {
        node.api.change(source, json!({"data": {"k": "YmJi"}}));
    }
    node.api
        .change(&path("p"), json!({"metadata": {"labels": {"new": "1"}}}));
    let mut poll = tokio::time::interval(std::time::Duration::from_millis(5));
    let replaced = async {
        while versions.iter().any(|old| old.exists()) {
            poll.tick().await;
        }
    };
    tokio::time::timeout(keelson_testing::PATIENCE, replaced).await.unwrap();
    for (dir, held) in dirs.iter().zip(held) {
        assert!(
            held.metadata().unwrap().nlink() > 0 && dir.join("k").is_file(),
            "{dir:?}"
        );
        for (below, mode) in [("", 0o2777), ("in", 0o2755), ("in/side", 0o2755), ("k", 0o644)] {
            let found = dir.join(below).metadata().unwrap();
            assert_eq!((found.gid(), found.mode() & 0o6777), (7, mode), "{dir:?} {below}");
        }
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_container_restarts_after_the_sources_of_its_volumes_are_gone() {
    for new_agent in [false, true] {
        let (mut node, file) = (start(&[]).await, tempfile::NamedTempFile::new().unwrap());
        let mut volumes = file_volumes(&["k"]);
        volumes.push(json!({"name": "e", "hostPath": {"path": file.path(), "type": "File"}}));
        node.run("p", mounting_all(json!({"volumes": volumes})));
        in_phase(&node, "p", "Running").await;
        until_runtime(&node, "events are followed", |s| s.count("Subscribe", "") > 0).await;
        drop(file);
        SOURCES.iter().for_each(|source| node.api.delete(source, 0));
        reported(&node, r#"volume "a" : configmap "s" not found"#).await;
        reported(&node, r#"volume "d" : secret "s" not found"#).await;
        if new_agent {
            node.restart().await;
            until_runtime(&node, "events are followed", |s| s.count("Subscribe", "") > 1).await;
        }
        node.runtime.exit("c", 1);
        assert!(host_paths(&node, 4).await.iter().all(|dir| dir.join("k").is_file()));
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_volume_is_set_up_only_once_a_container_uses_it() {
    let node = Node::start().await;
    let mut volumes = file_volumes(&["k"]);
    volumes.push(json!({"name": "e", "hostPath": {"path": node.dir.path().join("none"), "type": "File"}}));
    volumes.push(json!({"name": "f", "gitRepo": {"repository": "x"}}));
    node.run("p", json!({"volumes": volumes}));
    in_phase(&node, "p", "Running").await;
    let debugger = json!({"name": "debug", "image": "app:1", "volumeMounts": [{"name": "c", "mountPath": "/c"}]});
    node.api
        .change(&path("p"), json!({"spec": {"ephemeralContainers": [debugger]}}));
    assert!(
        Path::new(&started(&node, "debug").await.mounts[0].host_path)
            .join("k")
            .is_file()
    );
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn untidy_paths_are_cleaned() {
    let node = start(&[]).await;
    node.run(
        "p",
        mounting_all(json!({"volumes": file_volumes(&["./a.conf", "x/", "y//./z", "x"])})),
    );
    for dir in host_paths(&node, 4).await {
        assert!(
            ["a.conf", "x", "y/z"].iter().all(|file| dir.join(file).is_file()),
            "{dir:?}"
        );
    }
}

#[tokio::test]
async fn a_sub_path_needs_all_of_its_variables() {
    let node = Node::start().await;
    let mut spec = mounting_all(json!({"volumes": [{"name": "v", "emptyDir": {}}]}));
    spec["containers"][0]["env"] = json!([{"name": "EMPTY"}, {"name": "SET", "value": "x"}]);
    spec["containers"][0]["volumeMounts"][0]["subPathExpr"] = "$(UNSET)$(SET)/$$(ESCAPED)/$(EMPTY)".into();
    node.run("p", spec);
    let waiting = json!({"reason": "CreateContainerConfigError", "message": "missing value for EMPTY, UNSET"});
    until(&node, &path("p"), |p| container(p, "c")["state"]["waiting"] == waiting).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn volumes_in_memory_are_bounded_and_not_swapped() {
    let node = start(&[]).await;
    let mut volumes = file_volumes(&["k"]);
    volumes[0] = json!({"name": "a", "emptyDir": {"medium": "Memory", "sizeLimit": "1Gi"}});
    node.run(
        "p",
        mounting_all(json!({"volumes": volumes, "resources": {"limits": {"memory": "8Mi"}}})),
    );
    let trial = node.dir.path().join("trial");
    fs::create_dir(&trial).unwrap();
    let flags = rustix::mount::MountFlags::empty();
    let has_noswap = rustix::mount::mount("tmpfs", &trial, "tmpfs", flags, c"noswap").is_ok();
    for line in host_paths(&node, 4).await.iter().map(|dir| mount_line(dir)) {
        assert!(
            line.contains("size=8192k") && line.contains("noswap") == has_noswap,
            "{line}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn with_selinux_all_but_the_hosts_files_are_relabelled() {
    for sysfs in [&[("fs/selinux/class/file/index", "6")][..], &[]] {
        let (node, data) = (start(sysfs).await, tempfile::tempdir().unwrap());
        claims::bind(&node, json!({"local": {"path": data.path()}}));
        let mut volumes = file_volumes(&["k"]);
        volumes.push(json!({"name": "e", "emptyDir": {}}));
        volumes.push(json!({"name": "f", "persistentVolumeClaim": {"claimName": "p-v"}}));
        volumes.push(json!({"name": "host", "hostPath": {"path": data.path()}}));
        node.run("p", mounting_all(json!({"volumes": volumes})));
        for mount in started(&node, "c").await.mounts {
            assert_eq!(
                mount.selinux_relabel,
                !sysfs.is_empty() && mount.container_path != "/host",
                "{mount:?}"
            );
        }
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn huge_pages_are_offered_counted_limited_and_mounted() {
    let node = start(&[
        ("kernel/mm/hugepages/hugepages-2048kB/nr_hugepages", "3\n"),
        ("kernel/mm/hugepages/hugepages-1048576kB/nr_hugepages", "0\n"),
    ])
    .await;
    let status = &until(&node, NODE, Value::is_object).await["status"];
    let kib = |list: &str| -> i64 {
        status[list]["memory"]
            .as_str()
            .unwrap()
            .replace("Ki", "")
            .parse()
            .unwrap()
    };
    assert_eq!(kib("capacity") - kib("allocatable"), 6 << 10);
    assert!(status["allocatable"]["hugepages-2Mi"] == "6Mi" && status["capacity"]["hugepages-1Gi"] == "0");

    let spec = |resource: &str| {
        let from = json!({"resourceFieldRef": {"resource": format!("limits.{resource}"), "divisor": "1Mi"}});
        mounting_all(json!({"volumes": [{"name": "v", "emptyDir": {"medium": "HugePages"}}],
            "containers": [{"name": "c", "image": "app:1", "env": [{"name": "A", "valueFrom": from}],
                "resources": {"requests": {resource: "4Mi", "cpu": "1m"}, "limits": {resource: "4Mi"}}}]}))
    };
    let file = |size| node.cgroup_file("kubepods/burstable/poduid-p", &format!("hugetlb.{size}.limit_in_bytes"));
    let files = ["2MB", "2MB.rsvd", "1GB"].map(file);
    node.run("p", spec("hugepages-2Mi"));
    let config = started(&node, "c").await;
    let limits = config.linux.unwrap().resources.unwrap().hugepage_limits;
    assert_eq!(
        Vec::from_iter(limits.iter().map(|l| (&*l.page_size, l.limit))),
        [("2MB", 4 << 20), ("1GB", 0)]
    );
    assert_eq!(
        files.map(|file| fs::read_to_string(file).unwrap()),
        ["4194304", "4194304", "0"]
    );
    assert_eq!(config.envs[0].value, "4");
    assert!(mount_line(config.mounts[0].host_path.as_ref()).contains("pagesize=2M"));
    for (name, resource) in [("q", "hugepages-2Mi"), ("r", "hugepages-64Ki")] {
        node.run(name, spec(resource));
        assert_eq!(
            in_phase(&node, name, "Failed").await["status"]["reason"],
            format!("OutOf{resource}")
        );
    }
}

#[tokio::test]
async fn a_missing_path_of_the_host_is_named() {
    let node = Node::start().await;
    let none = node.dir.path().join("none/file").display().to_string();
    for (verb, kind) in [("open", "FileOrCreate"), ("stat", "")] {
        let mut spec = mounting_all(json!({"volumes": [{"name": "v", "hostPath": {"path": none, "type": kind}}]}));
        spec["containers"][0]["volumeMounts"][0]["subPath"] = "a".into();
        node.run(verb, spec);
        reported(&node, &format!("{verb} {none}: no such file or directory")).await;
    }
    claims::bind(&node, json!({"local": {"path": none}}));
    claims::run(&node, "p", json!({}));
    reported(&node, "NewMounter initialization failed").await;
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn a_read_only_claim_is_not_relabelled() {
    let node = start(&[("fs/selinux/class/file/index", "6")]).await;
    let data = node.dir.path().join("data");
    fs::create_dir(&data).unwrap();
    claims::bind(&node, json!({"local": {"path": data}}));
    for (name, read_only) in [("reader", true), ("writer", false)] {
        let claim = json!({"claimName": "p-v", "readOnly": read_only});
        claims::run(
            &node,
            name,
            json!({"volumes": [{"name": "v", "persistentVolumeClaim": claim}]}),
        );
        assert_eq!(started(&node, name).await.mounts[0].selinux_relabel, !read_only);
    }
}

#[tokio::test]
async fn the_failed_step_of_a_sub_path_is_named() {
    let (node, host) = (Node::start().await, tempfile::tempdir().unwrap());
    for (name, target, step) in [("dangling", "none", "prepare subPath"), ("up", "..", "prepare subPath")] {
        std::os::unix::fs::symlink(target, host.path().join(name)).unwrap();
        let mut spec = mounting_all(json!({"volumes": [{"name": name, "hostPath": {"path": host.path()}}]}));
        spec["containers"][0]["volumeMounts"][0]["subPath"] = name.into();
        node.run(name, spec);
        reported(&node, &format!("failed to {step} for volumeMount {name:?}")).await;
    }
}
