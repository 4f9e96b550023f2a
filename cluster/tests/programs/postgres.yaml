{apiVersion: v1, kind: Secret, metadata: {name: postgres}, stringData: {password: only-for-tests}}
---
{apiVersion: v1, kind: Service, metadata: {name: postgres}, spec: {selector: {app: postgres}, ports: [{port: 5432}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  serviceName: postgres
  selector: {matchLabels: {app: postgres}}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  template:
    metadata: {labels: {app: postgres}}
    spec:
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      initContainers:
      - &container
        name: init
        image: localhost/programs:1
        command:
        - sh
        - -ec
        - |
          [ -d $PGDATA ] || { initdb --pwfile /secret/password; echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf; }
          chmod 700 $PGDATA
        env: [{name: PGDATA, value: /data/db}, {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgres, key: password}}}]
        securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        volumeMounts:
        - {name: data, mountPath: /data, subPath: postgres}
        - {name: secret, mountPath: /secret}
        - {name: tls, mountPath: /secret/tls}
        - {name: scratch, mountPath: /var/run/postgresql, subPath: run}
        - {name: memory, mountPath: /dev/shm}
      containers:
      - <<: *container
        name: postgres
        command: [postgres, --listen-addresses=*, --ssl=on, --ssl-cert-file=/secret/tls/tls.crt, --ssl-key-file=/secret/tls/tls.key]
        readinessProbe: {exec: {command: [pg_isready]}, periodSeconds: 2, timeoutSeconds: 10}
      volumes:
      - {name: secret, secret: {secretName: postgres}}
      - {name: tls, secret: {secretName: tls, defaultMode: 0600}}
      - {name: scratch, emptyDir: {}}
      - {name: memory, emptyDir: {medium: Memory}}
