# Scenes for quotas.rs. Every given object is named "old".

# CPU and memory
- given:
  - {kind: Pod, spec: {containers: [{name: c, image: i, resources: {requests: {cpu: 500m}, limits: {memory: 1Gi}}}]}}
  - kind: ResourceQuota
    spec: {hard: {cpu: 1, limits.memory: 2Gi}}
    status: {hard: {cpu: 1, limits.memory: 2Gi}, used: {cpu: 500m, limits.memory: 1Gi}}
  tries:
  - body: {kind: Pod, spec: {containers: [{name: c, image: i}], initContainers: [{name: a, image: i}]}}
    refused: "must specify cpu for: a,c; limits.memory for: a,c"
  - body: {kind: Pod, spec: {containers: [{name: c, image: i, resources: {limits: {cpu: 500m, memory: 1Gi}}}]}}
  - body: {kind: Pod, spec: {containers: [{name: c, image: i, resources: {limits: {cpu: 0.6, memory: 1.5Gi}}}]}}
    refused: "requested: cpu=600m,limits.memory=1536Mi"
  - body: {kind: Pod, spec: {resources: {limits: {cpu: 2}}, containers: [{name: c, image: i}]}}
    refused: "requested: cpu=2"
  - {patch: pods/old/resize, body: {spec: {containers: [{name: c, resources: {requests: {cpu: 1}}}]}}}
  - patch: pods/old/resize
    body: {spec: {containers: [{name: c, resources: {requests: {cpu: 2}}}]}}
    refused: "requested: cpu=1500m"

# A scope that an update enters
- given:
  - {kind: Pod, spec: {containers: [{name: c, image: i}]}}
  - {kind: ResourceQuota, spec: {hard: {pods: 0}, scopes: [Terminating]}, status: {hard: {pods: 0}, used: {pods: 0}}}
  tries:
  - {patch: pods/old, body: {spec: {activeDeadlineSeconds: 5}}, refused: "requested: pods=1"}
  - body: {kind: Pod, spec: {containers: [{name: c, image: i}]}}

# A quota that is exceeded already, and partly counted
- given:
  - {kind: Service, spec: {ports: [{port: 80}]}}
  - &claim {kind: PersistentVolumeClaim, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}}}
  - kind: ResourceQuota
    spec: {hard: &hard {services: 0, services.nodeports: 0, requests.storage: 1Gi, secrets: 5, count/secrets: 5}}
    status: {hard: *hard, used: {services: 1, services.nodeports: 0, requests.storage: 2Gi, secrets: 0}}
  tries:
  - {body: {kind: Secret}, refused: "status unknown for quota"}
  - {body: {kind: ConfigMap}}
  - {body: *claim, refused: "requested: requests.storage=2Gi"}
  - {patch: services/old, body: {metadata: {labels: {a: b}}}}
  - {patch: services/old, body: {spec: {type: NodePort}}, refused: "requested: services.nodeports=1,"}
  - {patch: persistentvolumeclaims/old/status, body: {status: {allocatedResources: {storage: 3Gi}}}}

# Defaults and bounds of containers
- given:
  - {kind: Pod, spec: {containers: [{name: c, image: i, resources: {requests: {cpu: 500m}, limits: {cpu: 1, memory: 1Gi}}}]}}
  - kind: LimitRange
    spec:
      limits:
      - {type: Container, min: {cpu: 100m}, max: {cpu: 1}, default: {memory: 1Gi}, maxLimitRequestRatio: {cpu: 3}}
  tries:
  - body: {kind: Pod, spec: {containers: [{name: c, image: i}], initContainers: [{name: a, image: i}]}}
  - body: {kind: Pod, spec: {containers: [{name: c, image: i, resources: {requests: {cpu: 100m}, limits: {cpu: 300m}}}]}}
  - body: {kind: Pod, spec: {containers: [{name: c, image: i, resources: {requests: {cpu: 30m}}}]}}
    refused: "but request is 30m, cpu max limit to request ratio per Container is 3, but provided ratio is 33.333333]"
  - body: {kind: Pod, spec: {containers: [{name: c, image: i, resources: &big {limits: {cpu: 2}}}, {name: d, image: i, resources: *big}]}}
    refused: "forbidden: maximum cpu usage per Container is 1, but limit is 2"
  - patch: pods/old/resize
    body: {spec: {containers: [{name: c, resources: {limits: {cpu: 1100m}}}]}}
    refused: "but limit is 1100m"

# Bounds of pods and claims
- given:
  - {kind: Pod, spec: {containers: [{name: c, image: i}]}}
  - kind: LimitRange
    spec:
      limits:
      - {type: Pod, min: {cpu: 1}, max: {cpu: 3}, maxLimitRequestRatio: {cpu: 2}}
      - {type: PersistentVolumeClaim, min: {storage: 1Mi}, max: {storage: 1Gi}}
  tries:
  - {body: {kind: Pod, spec: {containers: [{name: c, image: i}]}}, refused: "No limit is specified"}
  - body: {kind: Pod, spec: {containers: [{name: c, image: i, resources: *big}], initContainers: [{name: a, image: i, resources: *big}]}}
  - body: {kind: Pod, spec: {containers: [{name: c, image: i, resources: *big}, {name: d, image: i, resources: *big}]}}
    refused: "per Pod is 3, but limit is 4"
  - {patch: pods/old, body: {metadata: {labels: {a: b}}}}
  - {body: *claim, refused: "maximum storage usage per PersistentVolumeClaim is 1Gi, but request is 2Gi"}
