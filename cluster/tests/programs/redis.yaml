apiVersion: v1
kind: ConfigMap
metadata: {name: redis}
data:
  start.sh: |
    #!/bin/sh
    [ "$HOSTNAME" = redis-0 ] || set -- --replicaof redis-0.redis 6379
    exec redis-server --dir /data --appendonly yes --protected-mode no "$@"
---
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {app: redis}, ports: [{port: 6379}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 2
  serviceName: redis
  selector: {matchLabels: {app: redis}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  template:
    metadata: {labels: {app: redis}}
    spec:
      securityContext: {runAsUser: 1001, fsGroup: 1001}
      containers:
      - name: redis
        image: localhost/programs:1
        command: [/scripts/start.sh]
        readinessProbe: {exec: {command: [redis-cli, ping]}, periodSeconds: 2, timeoutSeconds: 10}
        volumeMounts: [{name: data, mountPath: /data}, {name: scripts, mountPath: /scripts}]
      volumes:
      - {name: scripts, configMap: {name: redis, defaultMode: 0755}}
      - {name: switched-off, secret: {secretName: redis-tls}}
