//! Who may use which image, volumes of images, and variables that another container wrote.
use super::{NODE, container, until, until_runtime, when};
use crate::fixture::{Image, Node, path};
use serde_json::{Value, json};
use std::time::Duration;

const SECRETS: &str = "/api/v1/namespaces/x/secrets";

/// `kubectl create secret docker-registry`
fn secret(name: &str, password: &str) -> Value {
    use base64::Engine;
    let login = json!({"auths": {"https://index.docker.io/v1/": {"username": "u", "password": password}}});
    let data = base64::engine::general_purpose::STANDARD.encode(login.to_string());
    json!({"metadata": {"name": name}, "type": "kubernetes.io/dockerconfigjson", "data": {".dockerconfigjson": data}})
}

#[tokio::test]
async fn a_private_image_is_for_those_who_may_pull_it() {
    let mut node = Node::start().await;
    const IMAGE: &str = "docker.io/org/private:1";
    let login = Some(("u", "right"));
    node.with_runtime(|s| s.registry.insert(IMAGE.into(), Image { login }));
    for (name, password) in [("own", "right"), ("same", "right"), ("wrong", "no")] {
        node.api.create(SECRETS, secret(name, password));
    }
    let wants = |name: &str, secret: Option<&str>, policy: &str| {
        json!({"imagePullSecrets": secret.map(|s| json!([{"name": s}])),
            "containers": [{"name": name, "image": IMAGE, "imagePullPolicy": policy}]})
    };
    node.run("a", wants("a", Some("own"), "IfNotPresent"));
    node.runtime.running("a").await;
    // The agent of tomorrow knows it too.
    node.restart().await;
    let reason = async |node: &Node, name: &'static str| {
        let waits = move |p: &Value| {
            let reason = container(p, name)["state"]["waiting"]["reason"].as_str()?;
            reason.starts_with("ErrImage").then(|| reason.to_owned())
        };
        node.api.until(&path(name), waits).await
    };
    node.run("b", wants("b", None, "IfNotPresent"));
    assert_eq!(reason(&node, "b").await, "ErrImagePull");
    node.run("d", wants("d", Some("wrong"), "IfNotPresent"));
    assert_eq!(reason(&node, "d").await, "ErrImagePull");
    node.run("e", wants("e", None, "Never"));
    assert_eq!(reason(&node, "e").await, "ErrImageNeverPull");
    let pulls = || node.state().count("PullImage", IMAGE);
    let before = pulls();
    node.run("f", wants("f", Some("same"), "Never"));
    node.runtime.running("f").await;
    assert_eq!(pulls(), before, "the same login needs no registry");
}

#[tokio::test]
async fn an_image_as_a_volume() {
    let node = Node::start().await;
    node.with_runtime(|s| {
        s.registry.insert("data:1".into(), Image::default());
        s.version = "1.6.20~ds1";
    });
    let spec = |name: &str| {
        json!({"volumes": [{"name": "v", "image": {"reference": "data:1"}}],
            "containers": [{"name": name, "image": "app:1",
                "volumeMounts": [{"name": "v", "mountPath": "/v", "subPath": "dir"}]}]})
    };
    node.run("old", spec("old"));
    let why = |p: &Value| {
        let w = &container(p, "old")["state"]["waiting"];
        when(w["reason"] == "CreateContainerConfigError").map(|()| w["message"].as_str().unwrap().to_owned())
    };
    let why = node.api.until(&path("old"), why).await;
    assert!(
        why.contains("image volumes are not supported by the container runtime"),
        "{why}"
    );
    node.with_runtime(|s| s.version = "2.1.0");
    node.run("new", spec("new"));
    node.runtime.running("new").await;
    let s = node.state();
    let mounts = &s.running("new").unwrap().config.mounts;
    let m = mounts.iter().find(|m| m.container_path == "/v").unwrap();
    assert_eq!(m.image.as_ref().unwrap().image, "sha256:data:1");
    assert_eq!(
        (m.readonly, m.image_sub_path.as_str(), m.host_path.as_str()),
        (true, "dir", "")
    );
}

#[tokio::test]
async fn variables_from_a_file() {
    let node = Node::start().await;
    let from = |key: &str, optional: bool| json!({"fileKeyRef": {"volumeName": "v", "path": "env", "key": key, "optional": optional}});
    node.run(
        "p",
        json!({"volumes": [{"name": "v", "emptyDir": {}}],
            "initContainers": [{"name": "i", "image": "app:1"}],
            "containers": [{"name": "c", "image": "app:1", "env": [
                {"name": "A", "valueFrom": from("K", false)}, {"name": "B", "valueFrom": from("NONE", true)}]}]}),
    );
    node.runtime.running("i").await;
    let volume = node.volume_path("p", "empty-dir/v");
    std::fs::write(volume.join("env"), "K='one two'\n").unwrap();
    node.runtime.exit("i", 0);
    node.runtime.running("c").await;
    let s = node.state();
    let envs = &s.running("c").unwrap().config.envs;
    let value = |name: &str| envs.iter().find(|e| e.key == name).map(|e| e.value.as_str());
    assert_eq!((value("A"), value("B")), (Some("one two"), None));
}

#[tokio::test]
async fn a_crash_at_the_end_of_a_pull_leaves_the_image_private() {
    use sha2::{Digest, Sha256};
    const IMAGE: &str = "docker.io/org/private:1";
    let mut node = Node::start().await;
    let login = Some(("u", "right"));
    node.with_runtime(|s| s.registry.insert(IMAGE.into(), Image { login }));
    node.api.create(SECRETS, secret("own", "right"));
    let spec = json!({"imagePullSecrets": [{"name": "own"}], "containers": [{"name": "a", "image": IMAGE}]});
    node.run("a", spec);
    node.runtime.running("a").await;
    // What a process leaves that is killed after the image has arrived.
    let records = node.options.root_dir.join("image_manager");
    let intent = records.join(format!("pulling/sha256-{}", hex::encode(Sha256::digest(IMAGE))));
    std::fs::remove_dir_all(records.join("pulled")).unwrap();
    std::fs::write(&intent, json!({"image": IMAGE}).to_string()).unwrap();
    node.restart().await;
    for (name, policy) in [("b", "Always"), ("c", "Never")] {
        let spec = json!({"containers": [{"name": name, "image": IMAGE, "imagePullPolicy": policy}]});
        node.run(name, spec);
        let is_refused = |pod: &Value| {
            let state = &container(pod, name)["state"];
            assert!(state["running"].is_null(), "{policy}");
            when(state["waiting"]["reason"].as_str()?.contains("Image"))
        };
        node.api.until(&path(name), is_refused).await;
    }
    assert!(!intent.exists());
}

#[tokio::test]
async fn images_go_by_age_or_for_room_and_a_disk_that_stays_full_is_reported() {
    for (high_percent, age_max) in [(100, Some(Duration::from_millis(1))), (0, None)] {
        let mut node = Node::start().await;
        node.with_runtime(|s| {
            s.image_disk = node.dir.path().to_str().map(String::from);
            s.unused_images.push("old".into());
        });
        node.options.image_gc = crate::ImageGc {
            high_percent,
            low_percent: 0,
            age_min: Duration::ZERO,
            age_max,
            period: Duration::from_millis(50),
        };
        node.restart().await;
        until_runtime(&node, "the image is removed", |s| s.unused_images.is_empty()).await;
        for reason in ["FreeDiskSpaceFailed", "ImageGCFailed"] {
            until(&node, NODE, |_| {
                node.api.events().iter().any(|(r, _)| r == reason) == age_max.is_none()
            })
            .await;
        }
    }
}
