{apiVersion: v1, kind: ServiceAccount, metadata: {name: prometheus}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules:
- {apiGroups: [""], resources: [nodes/proxy], verbs: [get]}
- {nonResourceURLs: [/metrics], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: default}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prometheus}
data:
  prometheus.yml: |
    global: {scrape_interval: 5s, evaluation_interval: 5s}
    rule_files: [rules/*.yml]
    scrape_configs:
    - job_name: cluster
      scheme: https
      tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
      authorization: {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
      # Debian's build has no discovery by Kubernetes.
      static_configs:
      - {targets: [kubernetes.default.svc]}
      - {targets: [kubernetes.default.svc], labels: {instance: node, __metrics_path__: /api/v1/nodes/node/proxy/metrics/cadvisor}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: rules}
data: {up.yml: 'groups: [{name: up, rules: [{record: "targets:up", expr: sum(up)}]}]'}
---
{apiVersion: v1, kind: Service, metadata: {name: prometheus}, spec: {selector: {app: prometheus}, ports: [{name: web, port: 9090}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus}
spec:
  selector: {matchLabels: {app: prometheus}}
  template:
    metadata: {labels: {app: prometheus}}
    spec:
      serviceAccountName: prometheus
      securityContext: {runAsUser: 65534, runAsNonRoot: true, fsGroup: 65534}
      containers:
      - name: prometheus
        image: localhost/programs:1
        command: [prometheus, --config.file=/etc/config/prometheus.yml, --storage.tsdb.path=/data]
        readinessProbe: {httpGet: {port: 9090, path: /-/ready}, periodSeconds: 2, timeoutSeconds: 10}
        volumeMounts: [{name: config, mountPath: /etc/config}, {name: rules, mountPath: /etc/config/rules}, {name: data, mountPath: /data, subPath: ""}]
      volumes: [{name: config, configMap: {name: prometheus}}, {name: rules, configMap: {name: rules}}, {name: data, emptyDir: {}}]
