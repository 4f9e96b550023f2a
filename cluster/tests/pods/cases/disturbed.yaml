# Sources that are deleted, containers that are removed, and a kubelet that is killed.
.counter: &counts {args: [stay, echo ran >>/runs/count], volumeMounts: [&runs {name: runs, mountPath: /runs}]}
.specs: [&always {volumes: [{name: runs}]}, &never {<<: *always, restartPolicy: Never}, &init {<<: *always, initContainers: [{name: i, args: [once, echo init >>/runs/count], volumeMounts: [*runs]}]}]
config-deleted:
  quick: true
  c: &v {volumeMounts: [{name: v, mountPath: /v}]}
  spec: &conf {volumes: [{name: v, configMap: {name: conf}}]}
  steps: [{delete: configmaps/conf, until: FailedMount}, &stop {runtime: stop-container, until: "c: status.restartCount = 1"}]
secret-deleted: {c: *v, spec: {volumes: [{name: v, projected: {sources: [{secret: {name: secret}}]}}]}, steps: [{delete: secrets/secret, until: FailedMount}, *stop]}
key-deleted:
  c: *v
  spec: {volumes: [{name: v, configMap: {name: conf, items: [{key: a, path: a}]}}]}
  steps: [{patch: {configmaps/conf: {data: {a: null}}}, until: FailedMount}, *stop]
host-file-deleted: {host: touch a, spec: {volumes: [{name: v, hostPath: {path: $HOST/a, type: File}}], containers: [{<<: *v, name: other}]}, steps: [{<<: *stop, host: rm a}]}
variable-source-deleted: {c: &from {envFrom: [{configMapRef: {name: conf}}]}, steps: [{delete: configmaps/conf}, {runtime: stop-container, until: CreateContainerConfigError}]}
variable-source-changed: {c: *from, steps: [{patch: &changed {configmaps/conf: {data: {a: new}}}}, *stop]}
sub-path-changed: {c: {volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /a, subPath: a}]}, spec: *conf, steps: [{patch: *changed, look: cat /v/a, until: look = new}, *stop]}
hosts-edited: {steps: [{<<: *stop, exec: echo 192.0.2.9 mine >>/etc/hosts}]}
container-stopped: {c: *counts, spec: *init, steps: [*stop]}
container-stopped-never: {c: *counts, spec: *never, steps: [{runtime: stop-container}]}
sandbox-stopped: {c: *counts, spec: *init, steps: [{<<: *stop, restart: true, runtime: stop-sandbox}]}
sandbox-stopped-never: {c: *counts, spec: *never, steps: [{restart: true, runtime: stop-sandbox, until: phase = Failed}]}
sandbox-stopped-half-done: {spec: {restartPolicy: OnFailure, containers: [{name: done, args: [once]}]}, steps: [{<<: *stop, restart: true, runtime: stop-sandbox}]}
sandbox-removed: {c: *counts, spec: *init, steps: [{restart: true, runtime: remove-sandbox, until: 'c: file /runs/count .*ran'}]}
sandbox-removed-never: {c: *counts, spec: *never, steps: [{restart: true, runtime: remove-sandbox}]}
container-removed: {c: *counts, spec: *always, steps: [{restart: true, runtime: remove-container, until: 'file /runs/count'}]}
container-removed-after-init: {c: *counts, spec: *init, steps: [{restart: true, runtime: remove-container, until: 'c: file /runs/count .*ran'}]}
container-removed-never: {quick: true, c: *counts, spec: *never, steps: [{restart: true, runtime: remove-container, until: phase = Failed}]}
container-removed-after-success: {c: {args: [once]}, spec: *never, steps: [{runtime: remove-container}]}
kubelet-killed: {quick: true, c: *counts, spec: *init, steps: &restart [{restart: true}]}
kubelet-killed-after-success: {c: {args: [once]}, spec: *never, steps: *restart}
kubelet-killed-with-sidecar: {spec: {initContainers: [{name: s, restartPolicy: Always}]}, steps: [{<<: *stop, restart: true}]}
kubelet-killed-during-init: {spec: {initContainers: [{name: i}]}, until: state.running, steps: [{restart: true, until: state.running}]}
kubelet-killed-with-probes:
  c: {args: [stay, touch /tmp/starting], startupProbe: {initialDelaySeconds: 4, periodSeconds: 3, timeoutSeconds: 30, exec: {command: [rm, /tmp/starting]}}}
  steps: *restart
kubelet-killed-with-memory: {c: *counts, spec: {securityContext: {fsGroup: 7}, volumes: [{name: runs, emptyDir: {medium: Memory}}]}, steps: [{<<: *stop, restart: true, exec: chmod 600 /runs/count}]}
kubelet-killed-without-config: {c: *v, spec: *conf, steps: [{delete: configmaps/conf, restart: true, look: cat /v/a, until: FailedMount}]}
