//! Static pods, usage figures and eviction on a real node.

use crate::harness::{Cluster, Flow, cluster_flow};
use serde_json::Value;

const POD: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: writer}
spec:
  terminationGracePeriodSeconds: 1
  volumes: [{name: scratch, emptyDir: {sizeLimit: 512Ki}}]
  containers:
  - name: main
    image: localhost/keelson/demo:1.0
    command: [sh, -c, "dd if=/dev/zero of=/scratch/data bs=1k count=1k; echo written; sleep 3600"]
    volumeMounts: [{name: scratch, mountPath: /scratch}]
    resources: {requests: {cpu: 10m}, limits: {cpu: 500m, memory: 64Mi}}
"#;

pub fn flows() -> Vec<Flow> {
    vec![cluster_flow(
        "a static pod, its usage figures, and an eviction",
        static_pods_usage_and_eviction,
    )]
}

/// The same pod runs from a file and from the API. Only the second can be evicted.
fn static_pods_usage_and_eviction(c: &Cluster) {
    let node = c.kubectl("get nodes -o jsonpath={.items[0].metadata.name}");
    let (file, mirror) = (
        format!("/var/lib/keelson/{}/manifests/writer.yaml", c.name),
        format!("writer-{node}"),
    );
    std::fs::write(&file, POD).unwrap();
    c.await_text(&format!("get pod {mirror}"), "Running");
    c.await_text(&format!("logs {mirror}"), "written");
    c.kubectl_with("create -f -", POD);

    let ask = |path: &str| c.kubectl(&format!("get --raw /api/v1/nodes/{node}/proxy/{path}"));
    let summary: Value = serde_json::from_str(&ask("stats/summary")).unwrap();
    let pod = summary["pods"]
        .as_array()
        .unwrap()
        .iter()
        .find(|p| p["podRef"]["name"] == *mirror)
        .unwrap();
    for (pointer, least) in [
        ("/volume/0/usedBytes", 1 << 20),
        ("/ephemeral-storage/usedBytes", 1 << 20),
        ("/containers/0/memory/availableBytes", 1 << 20),
        ("/containers/0/logs/usedBytes", 1),
        ("/cpu/usageCoreNanoSeconds", 1),
        ("/process_stats/process_count", 2),
        ("/network/rxBytes", 0),
    ] {
        assert!(
            pod.pointer(pointer).and_then(Value::as_u64) >= Some(least),
            "{pointer}: {pod:#}"
        );
    }
    let page = ask("metrics/cadvisor");
    for series in [
        "container_memory_rss{container=\"main\"",
        "container_network_receive_bytes_total{container=\"\"",
    ] {
        assert!(
            page.lines()
                .any(|line| line.starts_with(series) && line.contains(&mirror)),
            "{series}: {page}"
        );
    }

    c.await_storage_eviction("writer");
    c.kubectl("delete pod writer");
    assert_eq!(c.get(&format!("pod {mirror}"))["status"]["phase"], "Running");
    std::fs::remove_file(file).unwrap();
    c.kubectl(&format!("wait --for=delete --timeout=60s pod {mirror}"));
}
