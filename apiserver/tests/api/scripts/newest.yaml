# What has changed since Kubernetes 1.35. The format is described in scripts.rs.
numbers:
- do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  body:
    metadata: {name: meters.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {plural: meters, kind: Meter, shortNames: [me, met]}
      versions:
      - name: v1
        served: true
        storage: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              small: {type: integer, format: int32}
              large: {type: integer}
              odd: {type: integer, format: uint8}
              real: {type: number, format: float}
- {do: GET /apis/example.com/v1/~/meters, await: true}
- do: POST /apis/example.com/v1/~/meters?dryRun=All
  body: {apiVersion: example.com/v1, kind: Meter, metadata: {name: a}}
  cases:
  - [201, {small: 2147483647, large: 9223372036854775807, odd: 300, real: 1.5}]
  - [201, {small: -2147483648}]
  - [422, {small: 2147483648}]
  - [422, {small: -2147483649}]
  - [422, {small: 1.5}]
  - [422, {small: text}]
  - [422, {small: true}]
  - [422, {large: 1.5}]
  - [422, {real: 1.0e+39}]
- do: GET /apis/apiextensions.k8s.io/v1/customresourcedefinitions?includeObject=None
  accept: &table application/json;as=Table;v=v1;g=meta.k8s.io
  ignore: description|cells.3|object=null
resizes:
- do: POST /api/v1/nodes
  body: {metadata: {name: n1}, status: {allocatable: {cpu: "8", memory: 8Gi}, nodeInfo: {kernelVersion: "6.1", architecture: arm64}}}
- {do: GET /api/v1/nodes?includeObject=None, accept: *table, ignore: description|cells.3|object=null}
- {do: DELETE /api/v1/nodes/absent, as: "system:node:n1", code: 403}
- do: POST /api/v1/~/pods
  body:
    metadata: {name: a}
    spec:
      nodeName: n1
      automountServiceAccountToken: false
      resources: {limits: {cpu: "2", memory: 1Gi}}
      initContainers: [{name: setup, image: a, resources: {requests: {cpu: 100m}}}]
      containers: [{name: a, image: a, resources: {requests: {cpu: 100m}}}]
- do: STRATEGIC-PATCH /api/v1/~/pods/a/resize?dryRun=All
  cases:
  - [403, &pod {spec: {resources: {limits: {cpu: "3"}}}}]
  - [403, &init {spec: {initContainers: [{name: setup, resources: {requests: {cpu: 50m}}}]}}]
- do: PATCH /api/v1/nodes/n1/status
  body: {status: {declaredFeatures: [InPlacePodLevelResourcesVerticalScaling, InPlacePodVerticalScalingInitContainers]}}
- do: STRATEGIC-PATCH /api/v1/~/pods/a/resize?dryRun=All
  cases:
  - [200, *pod]
  - [200, *init]
  - [422, {spec: {resources: {limits: {cpu: null}}}}]
  - [422, {spec: {resources: {requests: {cpu: "2"}}}}]
  - [422, {spec: {resources: {requests: {cpu: 10m}}}}]
claims:
- do: POST /apis/resource.k8s.io/v1/~/resourceclaims
  body: {metadata: {name: a}, spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}
- do: POST /apis/rbac.authorization.k8s.io/v1/clusterroles
  body:
    metadata: {name: driver}
    rules:
    - {apiGroups: [resource.k8s.io], resources: [resourceclaims/status], verbs: [patch]}
    - {apiGroups: [resource.k8s.io], resources: [resourceclaims/driver], verbs: ["arbitrary-node:patch"], resourceNames: [own.example.com]}
- do: POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  body: {metadata: {name: driver}, roleRef: {kind: ClusterRole, name: driver}, subjects: [{kind: User, name: driver}]}
- do: PATCH /apis/resource.k8s.io/v1/~/resourceclaims/a/status
  as: driver
  code: 422
  body: &allocation
    status:
      allocation:
        devices:
          results:
          - {request: r, driver: own.example.com, pool: p, device: d}
          - {request: r, driver: other.example.com, pool: p, device: d}
- {do: PATCH /apis/resource.k8s.io/v1/~/resourceclaims/a/status, body: *allocation}
- do: PATCH /apis/resource.k8s.io/v1/~/resourceclaims/a/status?dryRun=All
  as: driver
  cases:
  - [200, {status: {devices: [{driver: own.example.com, pool: p, device: d}]}}]
  - [422, {status: {devices: [{driver: other.example.com, pool: p, device: d}]}}]
  - [422, {status: {reservedFor: [{resource: pods, name: a, uid: a}]}}]
reviews:
- {do: GET /flagz, as: stranger, code: 403, ignore: details}
- {do: GET /statusz, as: stranger, code: 403, ignore: details}
- do: POST /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
  body:
    metadata: {name: reviews}
    webhooks:
    - name: reviews.example.com
      clientConfig: {service: {namespace: reviews, name: absent}}
      sideEffects: None
      admissionReviewVersions: [v1]
      rules: [{apiGroups: [authorization.k8s.io], apiVersions: [v1], operations: [CREATE], resources: [subjectaccessreviews]}]
  cases:
  - [422, {metadata: {name: a.static.k8s.io}}]
  - [201, {}]
- {do: POST /apis/authorization.k8s.io/v1/subjectaccessreviews, body: {spec: {user: a, nonResourceAttributes: {path: /a, verb: get}}}, ignore: metadata}

# A manager has written an object in a version that lacks one of its fields.
old-managers:
- do: POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  body:
    metadata: {name: lamps.versions.example.com}
    spec:
      group: versions.example.com
      scope: Namespaced
      names: {plural: lamps, kind: Lamp}
      versions:
      - name: v1
        served: true
        storage: false
        schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer}}}}
      - name: v2
        served: true
        storage: true
        schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer}, color: {type: string}}}}
- {do: GET /apis/versions.example.com/v2/~/lamps, await: true}
- {do: "APPLY /apis/versions.example.com/v1/~/lamps/a?fieldManager=old", body: {apiVersion: versions.example.com/v1, kind: Lamp, metadata: {name: a}, size: 1}}
- do: APPLY /apis/versions.example.com/v2/~/lamps/a?fieldManager=new
  body: &lamp {apiVersion: versions.example.com/v2, kind: Lamp, metadata: {name: a}}
  cases:
  - [500, {color: red}]
  - [200, {size: 1}]
- {do: "APPLY /apis/versions.example.com/v2/~/lamps/a?fieldManager=old", body: *lamp, cases: [[500, {color: red}]]}
- {do: "PATCH /apis/versions.example.com/v2/~/lamps/a?fieldManager=new", body: {color: red}}
- {do: "APPLY /apis/versions.example.com/v2/~/lamps/a?fieldManager=old", body: *lamp, code: 500}
- do: JSON-PATCH /apis/apiextensions.k8s.io/v1/customresourcedefinitions/lamps.versions.example.com
  body: [{op: replace, path: /spec/versions/0/name, value: v3}]
  ignore: managedFields|conditions
- {do: GET /apis/versions.example.com/v3/~/lamps/a, await: true}
- {do: "APPLY /apis/versions.example.com/v2/~/lamps/a?fieldManager=new", body: *lamp, code: 500}
