# The plugins that optional_plugins.rs enables. The format is described in scripts.rs.
images:
- {do: POST /api/v1/namespaces/absent/configmaps, body: {metadata: {name: a}}, code: 404}
- do: POST /api/v1/~/pods?dryRun=All
  body: &pod {metadata: {name: a}, spec: {automountServiceAccountToken: false, containers: [{name: a, image: good}]}}
  cases:
  - [201, {}]
  - [403, {spec: &banned {containers: [{name: a, image: banned}]}}]
  - [403, {spec: {initContainers: [{name: b, image: banned}]}}]
  - [403, {metadata: {annotations: {example.com/ticket: "1"}}, spec: *banned}]
  - [201, {metadata: {annotations: {team.image-policy.k8s.io/ticket: "1"}}, spec: *banned}]
  - [201, {spec: {containers: [{name: a, image: unknown}]}}]
- {do: POST /api/v1/~/pods, body: *pod}
- {do: STRATEGIC-PATCH /api/v1/~/pods/a, body: {spec: *banned}, code: 403}
- {do: PATCH /api/v1/~/pods/a/ephemeralcontainers, body: {spec: {ephemeralContainers: [{name: b, image: banned}]}}, code: 403}
tolerations:
- do: POST /api/v1/~/pods?dryRun=All
  body: *pod
  cases:
  - [201, {spec: {tolerations: [{key: a}, {key: shared, value: b}, {key: a}]}}]
  - [201, {spec: {tolerations: [{key: a}, {operator: Exists}]}}]
  - [201, {spec: &burstable {containers: [{name: a, image: good, resources: {requests: {cpu: "1"}}}]}}]
- do: PATCH /api/v1/~
  body:
    metadata:
      annotations:
        scheduler.alpha.kubernetes.io/defaultTolerations: '[{"key": "team", "operator": "Equal", "value": "a"}]'
        scheduler.alpha.kubernetes.io/tolerationsWhitelist: >-
          [{"key": "team", "value": "a"}, {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}]
- do: POST /api/v1/~/pods?dryRun=All
  body: *pod
  cases:
  - [201, {}]
  - [500, {spec: *burstable}]
  - [500, {spec: {tolerations: [{key: team, operator: Exists}]}}]
  - [500, {spec: {tolerations: [{key: a, effect: NoExecute}]}}]
  - [500, {spec: {tolerations: [{key: a, effect: NoExecute, tolerationSeconds: 301}]}}]
  - [201, {spec: {tolerations: [{key: a, effect: NoExecute, tolerationSeconds: 10}]}}]
owners:
- do: POST /apis/rbac.authorization.k8s.io/v1/~/roles
  body:
    metadata: {name: writer}
    rules:
    - {apiGroups: [""], verbs: [create, patch], resources: [configmaps, replicationcontrollers/scale, replicationcontrollers/status]}
    - {apiGroups: [""], verbs: [delete], resources: [configmaps], resourceNames: [deletable]}
    - {apiGroups: [apps], verbs: [update], resources: [deployments/finalizers], resourceNames: [own]}
- do: POST /apis/rbac.authorization.k8s.io/v1/~/rolebindings
  body: {metadata: {name: writer}, roleRef: {kind: Role, name: writer}, subjects: [{kind: User, name: sam}]}
- do: POST /api/v1/~/configmaps
  as: sam
  cases:
  - [201, {metadata: {name: kept, ownerReferences: &weak [{apiVersion: apps/v1, kind: Deployment, name: other, uid: a}]}}]
  - [201, {metadata: {name: deletable, ownerReferences: [{apiVersion: apps/v1, kind: Deployment, name: own, uid: b, blockOwnerDeletion: true}]}}]
  - [403, {metadata: {name: a, ownerReferences: &strong [{apiVersion: apps/v1, kind: Deployment, name: other, uid: a, blockOwnerDeletion: true}]}}]
  - [403, {metadata: {name: a, ownerReferences: &absent [{apiVersion: apps/v1, kind: Absent, name: own, uid: a, blockOwnerDeletion: true}]}}]
- {do: POST /api/v1/~/configmaps, body: {metadata: {name: a, ownerReferences: *absent}}}
- do: PATCH /api/v1/~/configmaps/kept
  as: sam
  cases: [[200, {data: {a: b}}], [403, {metadata: {ownerReferences: []}}]]
- do: PATCH /api/v1/~/configmaps/deletable
  as: sam
  cases: [[200, {metadata: {ownerReferences: *weak}}], [403, {metadata: {ownerReferences: *strong}}]]
- do: POST /api/v1/~/replicationcontrollers
  body: {metadata: {name: a, ownerReferences: *weak}, spec: {template: {metadata: {labels: {a: b}}, spec: *burstable}}}
- {do: PATCH /api/v1/~/replicationcontrollers/a/scale, as: sam, body: {spec: {replicas: 2}}}
- {do: PATCH /api/v1/~/replicationcontrollers/a/status, as: sam, body: {metadata: {ownerReferences: []}}, code: 403}
resize:
- do: POST /api/v1/~/pods
  body: *pod
  cases: [[201, {spec: {nodeName: small, containers: [{name: a, image: good, resources: {requests: {cpu: "1", memory: 1Mi}}}]}}]]
- do: STRATEGIC-PATCH /api/v1/~/pods/a/resize?dryRun=All
  cases: [[200, {}], [403, &larger {spec: {containers: [{name: a, resources: {requests: {cpu: "2"}}}]}}]]
- {do: POST /api/v1/nodes, body: {metadata: {name: small}, status: {capacity: {cpu: "2", memory: 1Gi}}}}
- do: STRATEGIC-PATCH /api/v1/~/pods/a/resize?dryRun=All
  cases: [[200, *larger], [403, {spec: {containers: [{name: a, resources: {requests: {cpu: 2001m, memory: 2Gi}}}]}}]]
- {do: PATCH /api/v1/nodes/small, body: {metadata: {labels: {kubernetes.io/os: windows}}}}
- {do: "STRATEGIC-PATCH /api/v1/~/pods/a/resize?dryRun=All", body: *larger, code: 403}
