//! `kubectl top` and autoscaling, with nothing installed.

use crate::harness::{Cluster, Flow, WAIT, cluster_flow, eventually};
use std::time::Duration;

/// An autoscaler is evaluated every 15 s, and a change can take several evaluations.
const SCALE_WAIT: Duration = Duration::from_secs(180);

/// The pods spin while the ConfigMap has the key `busy`.
const MANIFEST: &str = r#"
apiVersion: v1
kind: Namespace
metadata: {name: autoscaling}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: load}
data: {busy: ""}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: load, configMap: {name: load}}]
      containers:
      - name: spin
        image: localhost/keelson/demo:1.0
        command: [sh, -c, "while [ -e /load/busy ]; do :; done; sleep 3600"]
        volumeMounts: [{name: load, mountPath: /load}]
        resources: {requests: {cpu: 50m}, limits: {cpu: 100m}}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: worker}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  maxReplicas: 2
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 10}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
"#;

pub fn flows() -> Vec<Flow> {
    vec![cluster_flow(
        "kubectl top, and an autoscaler that follows a load up and down",
        follows_load,
    )]
}

/// Waits until kubectl prints what `is_wanted`.
fn prints(c: &Cluster, command: &str, bound: Duration, is_wanted: impl Fn(&str) -> bool) {
    eventually(command, bound, || {
        let printed = c.try_kubectl(&format!("{command} -n autoscaling"));
        if printed.ok && is_wanted(&printed.out) {
            return Ok(());
        }
        // kubectl would take the processor from the load.
        std::thread::sleep(Duration::from_secs(1));
        Err(printed.out + &printed.err)
    });
}

/// Whether the table has a figure above zero in this unit.
fn has_figure(table: &str, unit: &str) -> bool {
    let mut figures = table
        .split_whitespace()
        .filter_map(|word| word.strip_suffix(unit)?.parse::<u64>().ok());
    figures.any(|figure| figure > 0)
}

fn follows_load(c: &Cluster) {
    c.kubectl("wait --for=condition=Available apiservice/v1beta1.metrics.k8s.io");
    c.kubectl("explain podmetrics.containers.usage");
    const REPLICAS: &str = "get deployment worker -o jsonpath={.status.readyReplicas}";
    c.kubectl_with("apply -n autoscaling -f -", MANIFEST);
    prints(c, "top nodes", WAIT, |out| {
        has_figure(out, "m") && has_figure(out, "Mi")
    });
    prints(c, "top pods --containers -l app=worker", WAIT, |out| {
        out.contains("spin") && has_figure(out, "m")
    });
    prints(c, REPLICAS, SCALE_WAIT, |out| out == "2");
    c.kubectl(r#"patch -n autoscaling configmap/load -p '{"data": {"busy": null}}'"#);
    prints(c, REPLICAS, SCALE_WAIT, |out| out == "1");
    prints(c, "get hpa worker", WAIT, |out| out.contains("%/10%"));
    prints(c, "describe hpa worker", WAIT, |out| {
        out.contains("New size: 1; reason: All metrics below target")
    });
    c.kubectl("delete namespace autoscaling --timeout=60s");
}
