//! Device plugins, and what the pod-resources API says of their devices.
use super::{in_phase, started, until};
use crate::fixture::devices::Vendor;
use crate::fixture::{Node, path};
use keelson_grpc::unix_channel;
use keelson_proto_node::device_plugin::{RegisterRequest, registration_client::RegistrationClient};
use keelson_proto_node::pod_resources::{Empty, pod_resources_lister_client::PodResourcesListerClient};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const GPU: &str = "example.com/gpu";

async fn register(node: &Node, version: &str, endpoint: &str, resource: &str) -> Result<(), String> {
    let mut kubelet = RegistrationClient::new(unix_channel(node.options.root_dir.join("device-plugins/kubelet.sock")));
    let request = RegisterRequest {
        version: version.into(),
        endpoint: endpoint.into(),
        resource_name: resource.into(),
    };
    kubelet
        .register(request)
        .await
        .map(drop)
        .map_err(|e| e.message().to_owned())
}

async fn plugin(node: &Node, devices: &'static str) -> Vendor {
    let vendor = Vendor::start(node, "device-plugins/gpu.sock", "", "", "");
    vendor.devices.send_replace(devices);
    register(node, "v1beta1", "gpu.sock", GPU).await.unwrap();
    advertised(node, devices.len(), devices.len()).await;
    vendor
}

async fn advertised(node: &Node, capacity: usize, allocatable: usize) {
    let expected = [capacity, allocatable].map(|n| json!(n.to_string()));
    let counts = |n: &Value| ["capacity", "allocatable"].map(|list| n["status"][list][GPU].clone());
    until(node, "/api/v1/nodes/n1", |n| counts(n) == expected).await;
}

fn wanting(name: &str, count: &str) -> Value {
    json!({"name": name, "image": "app:1", "args": ["$(GPUS)"], "resources": {"limits": {GPU: count}}})
}

/// The devices of the running container, by the plugin's variable.
async fn gpus(node: &Node, name: &str) -> String {
    started(node, name).await.args.concat()
}

#[tokio::test]
async fn the_node_follows_the_health_of_devices_and_plugin() {
    let node = Node::start().await;
    let first = plugin(&node, "abc").await;
    first.devices.send_replace("aBc");
    advertised(&node, 3, 2).await;
    first.killed.cancel();
    advertised(&node, 3, 0).await;
    let second = Vendor::start(&node, "plugins_registry/gpu.sock", "DevicePlugin", GPU, "v1beta1");
    second.devices.send_replace("a");
    advertised(&node, 1, 1).await;
    std::fs::remove_file(&second.socket).unwrap();
    advertised(&node, 1, 0).await;

    for (version, endpoint, resource, why) in [
        ("v2", "gpu.sock", GPU, "is not supported"),
        ("v1beta1", "gpu.sock", "cpu", "is invalid"),
        ("v1beta1", "gpu.sock", "example.com/a b", "is invalid"),
        ("v1beta1", "../gpu.sock", GPU, "is outside"),
    ] {
        let error = register(&node, version, endpoint, resource).await.unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test]
async fn devices_of_init_containers_are_reused_and_those_of_sidecars_are_not() {
    let node = Node::start().await;
    let vendor = plugin(&node, "abcd").await;
    let mut sidecar = wanting("sidecar", "1");
    sidecar["restartPolicy"] = "Always".into();
    node.run(
        "p",
        json!({"initContainers": [wanting("init", "2"), sidecar], "containers": [wanting("main", "2")]}),
    );
    assert_eq!(gpus(&node, "init").await, "cd");
    node.runtime.exit("init", 0);
    assert_eq!(gpus(&node, "main").await, "bd");
    assert_eq!(vendor.calls("PreStart"), ["cd", "c", "bd"]);
    let config = node.with_runtime(|s| s.running("main").unwrap().config.clone());
    assert_eq!(config.devices[0].host_path, "/dev/bd");
    assert_eq!(config.annotations["example.com/gpus"], "bd");
    assert!(
        config
            .mounts
            .iter()
            .any(|m| m.container_path == "/vendor" && m.readonly)
    );

    let mut lister =
        PodResourcesListerClient::new(unix_channel(node.options.root_dir.join("pod-resources/kubelet.sock")));
    let listed = lister
        .list(Empty {})
        .await
        .unwrap()
        .into_inner()
        .pods
        .remove(0)
        .containers;
    let held = listed
        .iter()
        .flat_map(|c| c.devices.iter().map(|d| format!("{} {}", c.name, d.ids[0])));
    assert_eq!(Vec::from_iter(held), ["sidecar c", "main b", "main d"]);
    let all = lister.get_allocatable_resources(Empty {}).await.unwrap();
    assert_eq!(all.get_ref().devices.len(), 4);
}

#[tokio::test]
async fn a_device_stays_with_its_pod_over_a_restart_and_is_freed_with_it() {
    let mut node = Node::start().await;
    let vendor = plugin(&node, "ab").await;
    let run = |node: &Node, name| node.run(name, json!({"containers": [wanting(name, "1")]}));
    run(&node, "first");
    in_phase(&node, "first", "Running").await;
    node.restart().await;
    assert!(!vendor.socket.exists(), "that tells the plugin to register again");
    advertised(&node, 0, 0).await;
    let vendor = plugin(&node, "ab").await;
    run(&node, "second");
    assert_eq!(gpus(&node, "second").await, "a");
    node.runtime.exit("first", 1);
    assert_eq!(gpus(&node, "first").await, "b");
    assert_eq!(vendor.calls("Allocate"), ["a"]);

    // It has limits and no requests, so nothing but the lack of a free device holds it back.
    run(&node, "third");
    node.api.event("WaitingForDevices").await;
    node.api.delete(&path("first"), 0);
    assert_eq!(gpus(&node, "third").await, "b");
}

#[tokio::test]
async fn a_failed_allocation_rejects_the_pod() {
    let node = Node::start().await;
    *plugin(&node, "a").await.error.lock() = "on fire";
    node.run("p", json!({"containers": [wanting("c", "1")]}));
    in_phase(&node, "p", "Failed").await;
    assert_eq!(
        node.api.event("UnexpectedAdmissionError").await,
        "Allocate failed due to rpc error: code = Unknown desc = on fire, which is unexpected"
    );
    assert_eq!(node.state().count("RunPodSandbox", "p"), 0);
}

#[tokio::test]
async fn a_client_may_send_the_socket_path_as_authority() {
    let (data, headers, reset, settings) = (0, 1, 3, 4);
    let frame = |kind, flags, stream, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    let request = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(settings, 0, 0, b""),
        frame(
            headers,
            4,
            1,
            b"\x83\x86\x44\x1b/v1.PodResourcesLister/List\x41\x0f%2Fkubelet.sock",
        ),
        frame(data, 1, 1, &[0; 5]),
    ];
    let node = Node::start().await;
    let socket = node.options.root_dir.join("pod-resources/kubelet.sock");
    let mut stream = tokio::net::UnixStream::connect(socket).await.unwrap();
    stream.write_all(&request.concat()).await.unwrap();
    let mut head = [0xff; 9];
    while head[3] != data {
        stream.read_exact(&mut head).await.unwrap();
        stream.read_exact(&mut vec![0; head[2].into()]).await.unwrap();
        assert!(
            head[3] != reset && (head[3], head[4] & 1) != (headers, 1),
            "the stream ended without an answer"
        );
    }
}

#[tokio::test]
async fn a_pod_shows_the_health_of_its_devices() {
    let node = Node::start_newest().await;
    let vendor = plugin(&node, "a").await;
    node.run("p", json!({"containers": [wanting("main", "1")]}));
    for (devices, health) in [("a", "Healthy"), ("A", "Unhealthy")] {
        vendor.devices.send_replace(devices);
        let expected = json!([{"name": GPU, "resources": [{"resourceID": "a", "health": health}]}]);
        until(&node, &path("p"), |pod| {
            super::container(pod, "main")["allocatedResourcesStatus"] == expected
        })
        .await;
    }
}
