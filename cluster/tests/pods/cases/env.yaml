# Variables, commands and arguments. `Case` in ../cases.go describes the format.
plain: {quick: true}
values: {c: {env: [{name: A, value: one}, {name: EMPTY}, {name: LINES, value: " a\nb "}, {name: TEXT, value: "é=\"'\\"}, {name: 1 odd.name-!, value: x}]}}
twice: {c: {env: [{name: A, value: one}, {name: B, value: $(A)}, {name: A, value: $(A)-two}]}}
references:
  quick: true
  c:
    env: [{name: A, value: one}, {name: B, value: "$(A) $$(A) $$$(A) $(LATER) $(A $() $ $$ $A ${A} $($(A)) $(KUBERNETES_SERVICE_PORT) $(PATH)"}, {name: LATER, value: x}]
    args: [x, $(A), $(B), $(LATER), $(NONE), "", $(HOSTNAME), $é, $(KUBERNETES_PORT)]
over-builtin: {c: {env: [{name: KUBERNETES_SERVICE_HOST, value: mine}, {name: HOSTNAME, value: mine}, {name: HOME, value: ""}, {name: PATH, value: /x}]}}
over-image: {c: {image: "localhost:5000/settings:1", env: [{name: A, value: pod}, {name: B}]}}
fields:
  metadata: {labels: {app: web, example.com/tier: ""}, annotations: {Note: "a\nb $(NAME)"}}
  c:
    env:
    - {name: NAME, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.name}}}
    - {name: SPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
    - {name: POD_UID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
    - {name: LABEL, valueFrom: {fieldRef: {fieldPath: "metadata.labels['app']"}}}
    - {name: EMPTY, valueFrom: {fieldRef: {fieldPath: "metadata.labels['example.com/tier']"}}}
    - {name: MISSING, valueFrom: {fieldRef: {fieldPath: "metadata.labels['none']"}}}
    - {name: NOTE, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['Note']"}}}
    - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
    - {name: ACCOUNT, valueFrom: {fieldRef: {fieldPath: spec.serviceAccountName}}}
    - &host-ip {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
    - {name: HOST_IPS, valueFrom: {fieldRef: {fieldPath: status.hostIPs}}}
    - &pod-ip {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    - &pod-ips {name: IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
fields-on-host: {spec: {hostNetwork: true}, c: {env: [*host-ip, *pod-ip, *pod-ips]}}
fields-in-init: {spec: {initContainers: [{name: i, args: [once], env: [*host-ip, *pod-ip, *pod-ips]}]}}
resources:
  c:
    resources: {requests: {cpu: 15m, memory: 33M, ephemeral-storage: 1500k}, limits: {cpu: 1200m, memory: 0.1Gi, ephemeral-storage: 1Gi}}
    env:
    - {name: CORES, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
    - {name: MILLI, valueFrom: {resourceFieldRef: {resource: requests.cpu, divisor: 1m}}}
    - {name: BYTES, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: "0"}}}
    - {name: MEBI, valueFrom: {resourceFieldRef: {resource: requests.memory, divisor: 1Mi}}}
    - {name: DISK, valueFrom: {resourceFieldRef: {resource: requests.ephemeral-storage, divisor: 1M}}}
    - {name: PAGES, valueFrom: {resourceFieldRef: {resource: limits.hugepages-2Mi}}}
resources-unset:
  c:
    env:
    - {name: NODE_CPU, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
    - {name: NODE_MEMORY, valueFrom: {resourceFieldRef: {resource: limits.memory}}}
    - {name: REQUEST, valueFrom: {resourceFieldRef: {resource: requests.memory}}}
resources-zero: {c: {resources: {limits: {cpu: "0"}}, env: [{name: NODE_CPU, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}]}}
resources-of-pod: {spec: {resources: {limits: {memory: 200Mi}}}, c: {env: [{name: A, valueFrom: {resourceFieldRef: {resource: limits.memory}}}]}}
resources-of-init:
  spec: {initContainers: [{name: i, args: [once], resources: {limits: {memory: 70Mi}}}]}
  c: {env: [{name: A, valueFrom: {resourceFieldRef: {containerName: i, resource: limits.memory}}}]}
resources-of-nobody: {c: {env: [{name: A, valueFrom: {resourceFieldRef: {containerName: nobody, resource: limits.memory}}}]}}
keys: {c: {env: [{name: A, valueFrom: {configMapKeyRef: {name: conf, key: b.conf}}}, {name: B, valueFrom: {secretKeyRef: {name: secret, key: user}}}, {name: C, value: $(B)}]}}
keys-optional:
  c:
    env:
    - {name: A, value: earlier}
    - {name: A, valueFrom: {configMapKeyRef: {name: conf, key: none, optional: true}}}
    - {name: B, valueFrom: {configMapKeyRef: {name: none, key: a, optional: true}}}
    - {name: C, valueFrom: {secretKeyRef: {name: secret, key: none, optional: true}}}
    - {name: D, valueFrom: {secretKeyRef: {name: none, key: a, optional: true}}}
key-missing: {c: {env: [{name: A, valueFrom: {configMapKeyRef: {name: conf, key: none}}}]}}
secret-key-missing: {c: {env: [{name: A, valueFrom: {secretKeyRef: {name: secret, key: none}}}]}}
key-binary:
  create: [&binary {kind: ConfigMap, metadata: {name: binary}, binaryData: {bin: YQ==}, data: {1st.key-x: $(a), empty: ""}}]
  c: {env: [{name: A, valueFrom: {configMapKeyRef: {name: binary, key: bin}}}]}
source-late:
  c: {env: [{name: A, valueFrom: {secretKeyRef: {name: late, key: a}}}]}
  steps: [{create: [{kind: Secret, metadata: {name: late}, stringData: {a: here}}], until: phase = Running}]
from:
  create: [*binary]
  c:
    envFrom: [{configMapRef: {name: conf}}, {configMapRef: {name: binary}}, {prefix: "S.", secretRef: {name: secret}}]
    env: [{name: B, value: $(a)}, {name: a, value: mine}]
from-order: {create: [{kind: Secret, metadata: {name: other}, stringData: {a: later}}], c: {envFrom: [{configMapRef: {name: conf}}, {secretRef: {name: other}}]}}
from-optional: {c: {envFrom: [{configMapRef: {name: none, optional: true}}, {secretRef: {name: none, optional: true}}]}}
from-missing: {c: {envFrom: [{configMapRef: {name: none}}]}}
from-missing-in-second: {spec: {containers: [{name: b, envFrom: [{secretRef: {name: none}}]}, {name: a}]}}
from-missing-in-init: {spec: {restartPolicy: Never, initContainers: [{name: i, envFrom: [{secretRef: {name: none}}]}]}}
file:
  spec: &file
    volumes: [{name: v}]
    initContainers: [{name: i, args: [once, "printf \"# note\\n\\nA='one two'\\nB='x\\ny' # note\\nE=''\\n\" >/v/env; echo A=bare >/v/bad"], volumeMounts: [{name: v, mountPath: /v}]}]
  c:
    env:
    - {name: A, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: A}}}
    - {name: B, valueFrom: {fileKeyRef: {volumeName: v, path: ./env, key: B}}}
    - {name: C, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: C, optional: true}}}
    - {name: E, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: E, optional: true}}}
file-key-missing: {spec: *file, c: {env: [{name: A, valueFrom: {fileKeyRef: {volumeName: v, path: env, key: C}}}]}}
file-malformed: {spec: *file, c: {env: [{name: A, valueFrom: {fileKeyRef: {volumeName: v, path: bad, key: A}}}]}}
services:
  create:
  - {kind: Service, metadata: {name: my-db}, spec: {clusterIP: 10.96.0.21, ports: [{name: first-port, port: 53, protocol: UDP}, {name: web, port: 80}]}}
  - {kind: Service, metadata: {name: headless}, spec: {clusterIP: None, ports: [{port: 80}]}}
  - {kind: Service, metadata: {name: outside}, spec: {type: ExternalName, externalName: db.example}}
  c: {env: [{name: MY_DB_PORT, value: mine}, {name: URL, value: $(MY_DB_SERVICE_HOST)}]}
services-off: {create: [{kind: Service, metadata: {name: db}, spec: {ports: [{port: 80}]}}], spec: {enableServiceLinks: false}}
service-named-kubernetes: {create: [{kind: Service, metadata: {name: kubernetes}, spec: {clusterIP: 10.96.0.22, ports: [{port: 80}]}}]}
command-only: {c: {image: "localhost:5000/settings:1", command: [$(PROGRAM)], env: [{name: PROGRAM, value: /probe}]}}
arguments-only: {c: {image: "localhost:5000/settings:1", args: [mine]}}
command-none: {c: {image: "localhost:5000/no-command:1"}}
command-missing: {spec: {restartPolicy: Never}, c: {command: [/none]}}
directory: {c: {workingDir: /new//dir/}}
directory-relative: {spec: {restartPolicy: Never}, c: {workingDir: tmp}}
terminal: {c: {stdin: true, stdinOnce: true, tty: true, args: [stay, tty <&1]}}
