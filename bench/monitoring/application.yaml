# Something for every panel: requests and limits, a probe, a claim, a quota, DNS queries and traffic through the ingress.
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: keelson-ingress, namespace: kube-system}, data: {enable-metrics: "true"}}
  - apiVersion: v1
    kind: ResourceQuota
    metadata: {name: shop, namespace: shop}
    spec: {hard: {requests.cpu: "1", requests.memory: 1Gi, limits.cpu: "20", limits.memory: 4Gi}}
  - apiVersion: v1
    kind: PersistentVolume
    metadata: {name: small}
    spec:
      capacity: {storage: 8Mi}
      accessModes: [ReadWriteOnce]
      local: {path: /var/lib/small}
      nodeAffinity:
        required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [one]}]}]}
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: {name: data, namespace: shop}
    spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Mi}}}
  - apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web, namespace: shop}
    spec:
      selector: {matchLabels: {app: web}}
      template:
        metadata: {labels: {app: web}}
        spec:
          terminationGracePeriodSeconds: 0
          volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
          containers:
            - name: web
              image: localhost/keelson/demo:1.0
              readinessProbe: {tcpSocket: {port: 8080}}
              volumeMounts: [{name: data, mountPath: /data}]
              resources: &resources {requests: {cpu: 10m, memory: 16Mi}, limits: {cpu: "1", memory: 64Mi}}
            - name: client
              image: localhost/keelson/demo:1.0
              env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}]
              command: [sh, -c, "while sleep 3; do wget -qO- http://web http://$NODE | dd of=/tmp/page conv=fsync; done"]
              resources: *resources
  - apiVersion: v1
    kind: Service
    metadata: {name: web, namespace: shop}
    spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: web, namespace: shop}
    spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
