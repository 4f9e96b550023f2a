# It logs each step of its life to its volume, and needs the cluster's DNS and Services while it ends.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: db
        image: localhost/imported:1
        command:
        - sh
        - -c
        - |
          log() { echo $1 >>/data/log; sync /data/log /data; }
          trap 'log term; sleep 4; log clean; exit' TERM
          log start; sleep 99999 & wait
        lifecycle:
          preStop:
            exec:
              command: [sh, -c, 'nc kubernetes.default.svc.cluster.local 443 -w 5 -e true && echo prestop >>/data/log']
        resources: {limits: {cpu: 500m, memory: 64Mi}}
        securityContext: {seccompProfile: {type: RuntimeDefault}}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: hungry}
spec:
  restartPolicy: Never
  containers:
  - name: hungry
    image: localhost/keelson/demo:1.0
    command: [dd, if=/dev/zero, of=/dev/null, bs=100M]
    resources: {limits: {memory: 32Mi}}
