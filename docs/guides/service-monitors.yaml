# The jobs that kube-prometheus lacks. See metrics.md.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: keelson-datastore, namespace: monitoring}
spec:
  jobLabel: app.kubernetes.io/name
  namespaceSelector: {matchNames: [kube-system]}
  selector: {matchLabels: {app.kubernetes.io/name: etcd}}
  endpoints:
    - port: metrics
      scheme: https
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig: {caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt, serverName: kubernetes}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: keelson-proxy, namespace: monitoring}
spec:
  jobLabel: app.kubernetes.io/name
  namespaceSelector: {matchNames: [kube-system]}
  selector: {matchLabels: {app.kubernetes.io/name: kube-proxy}}
  endpoints: [{port: metrics}]
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: keelson-ingress, namespace: monitoring}
spec:
  namespaceSelector: {matchNames: [kube-system]}
  selector: {matchLabels: {app.kubernetes.io/name: kubelet}}
  endpoints:
    - port: https-metrics
      scheme: https
      params: {component: [ingress]}
      honorLabels: true
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig: {caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      relabelings: [{targetLabel: job, replacement: ingress}]
---
# Leave this one out if kube-state-metrics runs in the cluster.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {name: keelson-state, namespace: monitoring}
spec:
  namespaceSelector: {matchNames: [default]}
  selector: {matchLabels: {component: apiserver, provider: kubernetes}}
  endpoints:
    - port: https
      scheme: https
      params: {component: [kube-state-metrics]}
      honorLabels: true
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      tlsConfig: {caFile: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      relabelings:
        # Every control-plane node has the same series, so they become one target.
        - {targetLabel: __address__, replacement: "kubernetes.default.svc:443"}
        - {targetLabel: job, replacement: kube-state-metrics}
        - {action: labeldrop, regex: service|endpoint|namespace}
