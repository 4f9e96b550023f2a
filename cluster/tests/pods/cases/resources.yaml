# Requests, limits and admission.
guaranteed: {quick: true, c: {resources: &both {limits: {cpu: 200m, memory: 64Mi}}}}
requests-only: {c: {resources: {requests: {cpu: 1m, memory: 1Gi}}}}
limits-only: {c: {resources: {requests: {cpu: "0", memory: "0"}, limits: {cpu: 300m, memory: 100M}}}}
zeros: {c: {resources: {limits: {cpu: "0", memory: "0"}}}}
fractions: {c: {resources: {requests: {cpu: "0.0001", memory: 100m}, limits: {cpu: "1.2345", memory: 0.1Gi}}}}
above-the-machine: {c: {resources: {requests: {cpu: 10m, memory: 1Mi}, limits: {cpu: "500", memory: 100Ti}}}}
one-unlimited: {c: {resources: *both}, spec: {containers: [{name: free}]}}
init-unlimited: {c: {resources: *both}, spec: {initContainers: [{name: i, args: [once]}]}}
init-and-sidecar:
  c: {resources: *both}
  spec: {initContainers: [{name: s, restartPolicy: Always, resources: *both}, {name: i, args: [once], resources: {limits: {cpu: 300m, memory: 50Mi}}}]}
sidecar-score: {c: {resources: {requests: {memory: 1Gi}}}, spec: {initContainers: [{name: s, restartPolicy: Always, resources: {requests: {memory: 1Mi}}}]}}
of-pod: {spec: {resources: {requests: {cpu: 10m, memory: 500Mi}, limits: {cpu: 500m, memory: 1Gi}}, containers: [{name: own, resources: {limits: {memory: 64Mi}}}]}}
overhead:
  create: [{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: $NS}, handler: runc, overhead: {podFixed: &overhead {cpu: 10m, memory: 10Mi}}}]
  spec: {runtimeClassName: $NS, overhead: *overhead}
  c: {resources: *both}
critical: {spec: {priorityClassName: system-node-critical, priority: 2000001000}}
too-much-memory: {c: {resources: {requests: {memory: 100Ti}}}}
too-much-disk: {c: {resources: {requests: {ephemeral-storage: 100Pi}}}}
huge-pages: {c: {resources: {limits: {memory: 64Mi, hugepages-2Mi: 100Ti}}}}
huge-pages-zero: {c: {resources: {limits: {memory: 64Mi, hugepages-2Mi: "0"}}}}
extended-unknown: {c: {resources: {limits: {example.com/dongle: "1"}}}}
out-of-memory: {spec: {restartPolicy: Never}, c: {args: [once, "sleep 3; exec dd if=/dev/zero of=/dev/null bs=200M"], resources: {limits: {memory: 40Mi}}}, until: phase = Failed}
selector: {spec: {os: {name: linux}, nodeSelector: {kubernetes.io/os: linux, beta.kubernetes.io/os: linux, kubernetes.io/hostname: node}}}
selector-mismatch: {spec: {nodeSelector: {disk: ssd}}}
affinity-mismatch: {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{}, {matchExpressions: [{key: disk, operator: Exists}]}, {matchFields: [{key: metadata.name, operator: In, values: [other]}]}]}}}}}
windows: {spec: {os: {name: windows}}}
resize:
  c: {resources: &small {requests: {memory: 50Mi}, limits: {memory: 64Mi}}}
  steps: [{patch: &larger {pods/p/resize: {spec: {containers: [{name: c, resources: {limits: {memory: 80Mi}}}]}}}, until: limits.memory = 80Mi}]
resize-with-restart:
  c: {resources: *small, resizePolicy: [{resourceName: memory, restartPolicy: RestartContainer}]}
  steps: [{patch: *larger, until: status.restartCount = 1}]
