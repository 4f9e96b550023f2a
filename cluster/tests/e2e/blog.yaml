# The shape of WordPress with MySQL: two Deployments with a claim each, and no StorageClass named.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: database}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec: {clusterIP: None, selector: {app: database}, ports: [{port: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: database}
spec:
  selector: {matchLabels: {app: database}}
  strategy: {type: Recreate}
  template:
    metadata: {labels: {app: database}}
    spec:
      securityContext: {runAsUser: 999, fsGroup: 999}
      containers:
      - name: app
        image: localhost/keelson/demo:1.0
        volumeMounts: [{name: data, mountPath: /tmp/www, subPath: tables}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: database}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: site}
spec:
  selector: {matchLabels: {app: site}}
  template:
    metadata: {labels: {app: site}}
    spec:
      containers:
      - name: app
        image: localhost/keelson/demo:1.0
        volumeMounts:
        - {name: uploads, mountPath: /uploads}
        - {name: cache, mountPath: /cache, mountPropagation: HostToContainer}
      volumes:
      - {name: uploads, persistentVolumeClaim: {claimName: uploads}}
      - name: cache
        ephemeral:
          volumeClaimTemplate:
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
