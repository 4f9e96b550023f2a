//! `keelson up --kubelet-config`.

use crate::harness::Cluster;

const HEAD: &str = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n";
const POD: &str = "
apiVersion: v1
kind: Pod
metadata: {name: tuned}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {sysctls: [{name: net.core.somaxconn, value: '1234'}]}
  containers: [{name: main, image: 'localhost/keelson/demo:1.0'}]
";

fn await_capacity(c: &Cluster, pods: &str) {
    c.await_output("get nodes -o jsonpath={.items[0].status.capacity.pods}", |shown| {
        shown == pods
    });
}

pub fn remembered(c: &Cluster) {
    let file = c.dir.join("kubelet.yaml");
    let up = |fields: &str| {
        std::fs::write(&file, format!("{HEAD}{fields}")).unwrap();
        c.keelson(&["up", "--kubelet-config", file.to_str().unwrap()])
    };
    let refused = |fields: &str, why: &str| {
        let printed = up(fields);
        assert!(!printed.ok && printed.err.contains(why), "{fields}: {printed:?}");
    };
    refused("maxPods: many", "maxPods: expected an integer");
    refused("clusterDomain: example.org", "clusterDomain: `keelson up` owns");

    assert!(up("maxPods: 42\nallowedUnsafeSysctls: [net.core.*]").ok);
    await_capacity(c, "42");
    assert!(c.keelson(&["restart"]).ok);
    c.kubectl_with("create -f -", POD);
    c.kubectl("wait --for=condition=Ready --timeout=60s pod/tuned");
    let value = c.kubectl("exec tuned -- cat /proc/sys/net/core/somaxconn");
    assert_eq!(value.trim(), "1234");
    c.kubectl("delete pod tuned");

    assert!(c.keelson(&["up", "--kubelet-config"]).ok);
    await_capacity(c, "110");
}
