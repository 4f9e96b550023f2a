- path: /api/v1/namespaces/default/configmaps
  object: {apiVersion: v1, kind: ConfigMap, metadata: {name: cm}, data: {a: b}}
  create:
  - {/metadata/name: A_}
  - {/data: {a b: c}}
  - {/data: {"..": c}}
  - {/data: {"..a": c}}
  - {/data: {"": c}}
  - {/data: {a: 1}}
  - {/data: {a: true}}
  - {/data: x}
  - {/binaryData: {a: YQ==}}
  - {/binaryData: {b: "?"}}
  - {/binaryData: {b c: YQ==}}
  - {/immutable: x}
  update:
  - {/data/a: c}
  - {/immutable: true}
- path: /api/v1/namespaces/default/configmaps
  object: {apiVersion: v1, kind: ConfigMap, metadata: {name: fixed}, data: {a: b}, immutable: true}
  update:
  - {/data/a: c}
  - {/immutable: false}
  - {/immutable: ~}
  - {/binaryData: {b: YQ==}}
  - {/metadata/labels: {a: b}}
- path: /api/v1/namespaces/default/secrets
  object: {apiVersion: v1, kind: Secret, metadata: {name: se}, data: {a: YQ==}}
  create:
  - {/metadata/name: A_}
  - {/data: {a b: YQ==}}
  - {/data: {a: "?"}}
  - {/data: {a: a}}
  - {/data: {a: 1}}
  - {/stringData: {a b: c}}
  - {/stringData: {a: 1}}
  - {/type: kubernetes.io/service-account-token}
  - {/type: kubernetes.io/service-account-token, /metadata/annotations: {kubernetes.io/service-account.name: none}}
  - {/type: kubernetes.io/dockercfg}
  - {/type: kubernetes.io/dockercfg, /data: {.dockercfg: YQ==}}
  - {/type: kubernetes.io/dockerconfigjson}
  - {/type: kubernetes.io/dockerconfigjson, /data: {.dockerconfigjson: YQ==}}
  - {/type: kubernetes.io/dockerconfigjson, /data: {.dockerconfigjson: e30=}}
  - {/type: kubernetes.io/basic-auth}
  - {/type: kubernetes.io/basic-auth, /data: {username: YQ==}}
  - {/type: kubernetes.io/ssh-auth}
  - {/type: kubernetes.io/tls}
  - {/type: kubernetes.io/tls, /data: {tls.crt: YQ==}}
  - {/type: kubernetes.io/tls, /data: {tls.crt: YQ==, tls.key: YQ==}}
  - {/type: bootstrap.kubernetes.io/token}
  - {/type: example.com/what}
  update:
  - {/type: other}
  - {/data: {a: "?"}}
- path: /api/v1/namespaces/default/secrets
  object: {apiVersion: v1, kind: Secret, metadata: {name: fixed}, data: {a: YQ==}, immutable: true}
  update:
  - {/data/a: Yg==}
  - {/stringData: {b: c}}
  - {/immutable: false}
- path: /api/v1/namespaces/default/serviceaccounts
  object: {apiVersion: v1, kind: ServiceAccount, metadata: {name: sa}}
  create:
  - {/metadata/name: A_}
  - {/secrets: [{name: ""}]}
  - {/imagePullSecrets: [{}]}
  - {/automountServiceAccountToken: x}
  - {/metadata/annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}
  update:
  - {/metadata/annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}
- path: /api/v1/namespaces
  object: {apiVersion: v1, kind: Namespace, metadata: {name: ns}}
  create:
  - {/metadata/name: A_}
  - {/metadata/name: a.b}
  - {/metadata/name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
  - {/metadata/name: default}
  - {/metadata/namespace: default}
  - {/spec: {finalizers: [a]}}
  - {/spec: {finalizers: [a b]}}
  - {/spec: {finalizers: [example.com/a]}}
  - {/metadata/labels: {pod-security.kubernetes.io/enforce: baseline}}
  - {/metadata/labels: {pod-security.kubernetes.io/enforce: what}}
  - {/metadata/labels: {pod-security.kubernetes.io/warn-version: what}}
  update:
  - {/metadata/labels: {pod-security.kubernetes.io/enforce: what}}
  - {/metadata/labels: {kubernetes.io/metadata.name: other}}
  - {/spec/finalizers: []}
- path: /api/v1/namespaces/kube-public/resourcequotas
  object: {apiVersion: v1, kind: ResourceQuota, metadata: {name: rq}, spec: {hard: {configmaps: 5000}}}
  create:
  - {/metadata/name: A_}
  - {/spec/hard: {pods: -1}}
  - {/spec/hard: {pods: 1.5}}
  - {/spec/hard: {pods: x}}
  - {/spec/hard: {what: 1}}
  - {/spec/hard: {a b: 1}}
  - {/spec/hard: {requests.memory: 1.5}}
  - {/spec/hard: {requests.example.com/gpu: 1.5}}
  - {/spec/hard: {limits.example.com/gpu: 1}}
  - {/spec/hard: {count/deployments.apps: 1}}
  - {/spec/hard: {requests.storage: 1Gi}, /spec/scopes: [BestEffort]}
  - {/spec/hard: {pods: 1}, /spec/scopes: [BestEffort, NotBestEffort]}
  - {/spec/hard: {pods: 1}, /spec/scopes: [Terminating, NotTerminating]}
  - {/spec/hard: {pods: 1}, /spec/scopes: [BestEffort, BestEffort]}
  - {/spec/hard: {pods: 1}, /spec/scopes: [What]}
  - {/spec/hard: {cpu: 1}, /spec/scopes: [BestEffort]}
  - {/spec/hard: {services: 1}, /spec/scopes: [Terminating]}
  - {/spec/hard: {pods: 1}, /spec/scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In}]}}
  - {/spec/hard: {pods: 1}, /spec/scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: What, values: [a]}]}}
  - {/spec/hard: {pods: 1}, /spec/scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: Exists, values: [a]}]}}
  - {/spec/hard: {pods: 1}, /spec/scopeSelector: {matchExpressions: [{scopeName: BestEffort, operator: In, values: [a]}]}}
  - {/spec/hard: {pods: 1}, /spec/scopeSelector: {matchExpressions: [{scopeName: What, operator: Exists}]}}
  update:
  - {/spec/hard: {pods: -1}}
  - {/spec/scopes: [BestEffort], /spec/hard: {pods: 1}}
- path: /api/v1/namespaces/kube-public/limitranges
  object: {apiVersion: v1, kind: LimitRange, metadata: {name: lr}, spec: {limits: [{type: Container, max: {cpu: "200"}}]}}
  create:
  - {/metadata/name: A_}
  - {/spec/limits: []}
  - {/spec/limits/0/type: What}
  - {/spec/limits/0/type: ""}
  - {/spec/limits/0/type: ~}
  - {/spec/limits/0/min: {cpu: 300}}
  - {/spec/limits/0/default: {cpu: 300}}
  - {/spec/limits/0/defaultRequest: {cpu: 300}}
  - {/spec/limits/0: {type: Container, default: {cpu: 1}, defaultRequest: {cpu: 2}}}
  - {/spec/limits/0: {type: Container, min: {cpu: 2}, default: {cpu: 1}}}
  - {/spec/limits/0: {type: Container, min: {cpu: 2}, defaultRequest: {cpu: 1}}}
  - {/spec/limits/0: {type: Container, maxLimitRequestRatio: {cpu: 0.5}}}
  - {/spec/limits/0: {type: Container, min: {cpu: 1}, max: {cpu: 2}, maxLimitRequestRatio: {cpu: 5}}}
  - {/spec/limits/0: {type: Pod, default: {cpu: 1}}}
  - {/spec/limits/0: {type: Pod, defaultRequest: {cpu: 1}}}
  - {/spec/limits/0: {type: PersistentVolumeClaim, max: {cpu: 1}}}
  - {/spec/limits/0: {type: PersistentVolumeClaim, max: {storage: 1Gi}}}
  - {/spec/limits/0: {type: PersistentVolumeClaim}}
  - {/spec/limits/0/max: {what: 1}}
  - {/spec/limits/0/max: {memory: 1.5}}
  - {/spec/limits/1: {type: Container, max: {memory: 1Gi}}}
  update:
  - {/spec/limits/0/type: What}
- path: /apis/policy/v1/namespaces/default/poddisruptionbudgets
  object: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: pdb}, spec: {minAvailable: 1, selector: {matchLabels: {a: b}}}}
  create:
  - {/metadata/name: A_}
  - {/metadata/name: ..}
  - {/spec: ~}
  - {/spec/maxUnavailable: 1}
  - {/spec/minAvailable: -1}
  - {/spec/minAvailable: 101%}
  - {/spec/minAvailable: x}
  - {/spec/minAvailable: "5"}
  - {/spec/selector: ~}
  - {/spec/selector: {}}
  - {/spec/selector: {matchLabels: {a: b c}}}
  - {/spec/unhealthyPodEvictionPolicy: What}
  update:
  - {/spec/selector: {matchLabels: {c: d}}}
  - {/spec/minAvailable: 2}
  - {/spec/minAvailable: -2}
  - {/metadata/resourceVersion: ~}
- path: /apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers
  object:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: hpa}
    spec:
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
      maxReplicas: 5
      metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]
  create:
  - {/metadata/name: A_}
  - {/spec: ~}
  - {/spec/maxReplicas: 0}
  - {/spec/maxReplicas: ~}
  - {/spec/minReplicas: 0}
  - {/spec/minReplicas: 6}
  - {/spec/scaleTargetRef: {}}
  - {/spec/scaleTargetRef/name: a/b}
  - {/spec/scaleTargetRef/kind: ""}
  - {/spec/scaleTargetRef/apiVersion: a/b/c}
  - {/spec/metrics: []}
  - {/spec/metrics/0/type: What}
  - {/spec/metrics/0/type: Pods}
  - {/spec/metrics/0/type: ""}
  - {/spec/metrics/0/resource: ~}
  - {/spec/metrics/0/resource/name: ""}
  - {/spec/metrics/0/resource/target: {}}
  - {/spec/metrics/0/resource/target: {type: What}}
  - {/spec/metrics/0/resource/target: {type: Utilization}}
  - {/spec/metrics/0/resource/target: {type: Utilization, averageUtilization: 0}}
  - {/spec/metrics/0/resource/target: {type: Utilization, averageUtilization: 50, averageValue: 1}}
  - {/spec/metrics/0/resource/target: {type: AverageValue, averageValue: 0}}
  - {/spec/metrics/0/resource/target: {type: Value, value: 1}}
  - {/spec/metrics/0/pods: {metric: {name: a}, target: {type: AverageValue, averageValue: 1}}}
  - {/spec/metrics/0: {type: Pods, pods: {metric: {name: ""}, target: {type: Value, value: 1}}}}
  - {/spec/metrics/0: {type: Pods, pods: {metric: {name: a/b}, target: {type: AverageValue, averageValue: -1}}}}
  - {/spec/metrics/0: {type: Object, object: {metric: {name: a}, target: {type: Value, value: 1}}}}
  - {/spec/metrics/0: {type: Object, object: {describedObject: {kind: a, name: b}, metric: {name: a}, target: {type: Value}}}}
  - {/spec/metrics/0: {type: External, external: {metric: {name: a}, target: {type: Value, value: 1, averageValue: 1}}}}
  - {/spec/metrics/0: {type: External, external: {metric: {name: a, selector: {matchLabels: {a: b c}}}, target: {type: Value, value: 1}}}}
  - {/spec/metrics/0: {type: ContainerResource, containerResource: {name: cpu, container: "", target: {type: Utilization, averageUtilization: 1}}}}
  - {/spec/behavior: {scaleDown: {policies: []}}}
  - {/spec/behavior: {scaleDown: {stabilizationWindowSeconds: 4000}}}
  - {/spec/behavior: {scaleUp: {selectPolicy: What}}}
  - {/spec/behavior: {scaleUp: {policies: [{type: What, value: 0, periodSeconds: 0}]}}}
  - {/spec/behavior: {scaleUp: {policies: [{type: Pods, value: 1, periodSeconds: 4000}]}}}
  - {/spec/behavior: {scaleUp: {tolerance: -1}}}
  update:
  - {/spec/maxReplicas: 0}
- path: /apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers
  object:
    apiVersion: autoscaling/v1
    kind: HorizontalPodAutoscaler
    metadata: {name: hpa1}
    spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 5}
  create:
  - {/spec/targetCPUUtilizationPercentage: 0}
  - {/spec/targetCPUUtilizationPercentage: -1}
  - {/spec/minReplicas: 0}
  - {/spec/maxReplicas: 0}
- path: /apis/coordination.k8s.io/v1/namespaces/default/leases
  object: {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: le}, spec: {holderIdentity: a, leaseDurationSeconds: 5}}
  create:
  - {/metadata/name: A_}
  - {/spec/leaseDurationSeconds: 0}
  - {/spec/leaseTransitions: -1}
  - {/spec/strategy: What}
  - {/spec/preferredHolder: a}
  - {/spec/renewTime: x}
  - {/spec/holderIdentity: ""}
  update:
  - {/spec/leaseDurationSeconds: -1}
  - {/metadata/resourceVersion: ~}
- path: /api/v1/namespaces/default/serviceaccounts
  object:
    apiVersion: v1
    kind: ServiceAccount
    metadata: {name: limited, annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}
    secrets: [{name: listed}]
  update:
  - {/secrets: ~}
