# shellcheck shell=bash
# A log collector mounts a directory of the node, in a namespace that enforces the baseline Pod Security level. The
# DaemonSet is accepted, its pods are not.
# Source: https://github.com/grafana/agent/issues/3373
# Expect: pod ?-?security|baseline
kubectl label namespace "${namespace:?}" pod-security.kubernetes.io/enforce=baseline
for _ in {1..20}; do
  if kubectl run trial --image="${demo:?}" --privileged --dry-run=server 2>&1 | grep -q PodSecurity; then break; fi
  sleep 1
done
kubectl apply -f - <<END
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: app}
spec:
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: logs, hostPath: {path: /var/log}}]
      containers:
      - name: main
        image: ${demo:?}
        volumeMounts: [{name: logs, mountPath: /logs, readOnly: true}]
END
