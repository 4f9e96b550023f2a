# Creation, update, deletion and the subresources that write. The format is described in scripts.rs.
bindings:
- do: POST /api/v1/~/pods
  body: {spec: &pod {automountServiceAccountToken: false, containers: [{name: c, image: a}]}}
  cases:
  - [201, {metadata: {name: a}}]
  - [201, {metadata: {name: gated}, spec: {schedulingGates: [{name: a}]}}]
  - [201, {metadata: {name: going, finalizers: &held [example.com/a]}}]
- do: PATCH /api/v1/~/pods/a/status
  body: {status: {nominatedNodeName: b, conditions: [{type: PodScheduled, status: "False", reason: Unschedulable}]}}
- {do: DELETE /api/v1/~/pods/going}
- {do: "POST /api/v1/~/pods/a/binding?dryRun=All", body: {metadata: {name: a}, target: {name: dry}}}
- do: POST /api/v1/~/pods/a/binding
  body: {metadata: {name: a}, target: {name: a}}
  cases:
  - [400, {metadata: {name: b}}]
  - [409, {metadata: {uid: other}}, message]
  - [409, {metadata: {resourceVersion: "1"}}, message]
  - [201, {metadata: {labels: {a: b}, annotations: {c: d}}}]
  - [409, {}]
- {do: GET /api/v1/~/pods/a}
- do: POST /api/v1/~/bindings
  body: {target: {name: a}}
  cases: [[409, {metadata: {name: gated}}], [409, {metadata: {name: going}}], [404, {metadata: {name: absent}}]]

deletions:
- do: POST /api/v1/~/pods
  body: {spec: {<<: *pod, nodeName: a}}
  cases: [[201, {metadata: {name: a}}], [201, {metadata: {name: b, finalizers: *held}}], [201, {metadata: {name: ended}}]]
- {do: "DELETE /api/v1/~/pods/a?dryRun=All"}
- {do: "DELETE /api/v1/~/pods/a?dryRun=All&gracePeriodSeconds=0"}
- do: DELETE /api/v1/~/pods/a
  cases:
  - [422, {propagationPolicy: Other}]
  - [422, {propagationPolicy: Orphan, orphanDependents: true}]
  - [409, {preconditions: {uid: other}}]
  - [409, {preconditions: {resourceVersion: "1"}}, message]
  - [200, {gracePeriodSeconds: 100}]
  - [200, {gracePeriodSeconds: 200}]
  - [200, {gracePeriodSeconds: 100}]
  - [200, {}]
  - [200, {gracePeriodSeconds: 20}]
  - [200, {gracePeriodSeconds: -5}]
  - [200, {gracePeriodSeconds: 0}]
  - [404, {}]
- {do: DELETE /api/v1/~/pods/b}
- {do: PATCH /api/v1/~/pods/b, cases: [[422, {metadata: {finalizers: [example.com/b]}}, causes.1], [200, {metadata: {finalizers: ~}}]]}
- {do: GET /api/v1/~/pods/b}
- {do: PATCH /api/v1/~/pods/ended/status, body: {status: {phase: Succeeded}}}
- {do: DELETE /api/v1/~/pods/ended}
- {do: GET /api/v1/~/pods/ended, code: 404}
- do: POST /api/v1/~/configmaps
  cases:
  - [201, {metadata: {name: a, finalizers: *held}}]
  - [201, {metadata: {name: b, labels: {a: b}}}]
  - [201, {metadata: {name: c, labels: {a: b}, finalizers: *held}}]
  - [201, {metadata: {name: d}}]
- {do: "DELETE /api/v1/~/configmaps/a?dryRun=All&orphanDependents=false", code: 202}
- do: DELETE /api/v1/~/configmaps/a
  cases:
  - [200, {orphanDependents: true}]
  - [200, {}]
  - [200, {propagationPolicy: Foreground}]
  - [200, {}]
  - [200, {propagationPolicy: Background}]
- {do: "PATCH /api/v1/~/configmaps/a?dryRun=All", body: &released {metadata: {finalizers: ~}}}
- {do: PATCH /api/v1/~/configmaps/a, cases: [[200, *released], [404, {}]]}
- {do: "DELETE /api/v1/~/configmaps?labelSelector=a", ignore: "body.(items|metadata)"}
- {do: GET /api/v1/~/configmaps}
- {do: DELETE /api/v1/~/configmaps/d, body: {gracePeriodSeconds: -5}}

evictions:
- do: POST /api/v1/~/pods
  body: {metadata: {labels: {app: a}}, spec: {<<: *pod, nodeName: a}}
  cases: [[201, {metadata: {name: a}}], [201, {metadata: {name: sick}}], [201, {metadata: {name: pending}}]]
- {do: PATCH /api/v1/~/pods/a/status, body: {status: {phase: Running, conditions: [{type: Ready, status: "True"}]}}}
- do: PATCH /api/v1/~/pods/sick/status
  body: {status: {phase: Running, conditions: [{type: Ready, status: "False"}, {type: Initialized, status: "True"}]}}
- {do: POST /apis/policy/v1/~/poddisruptionbudgets, body: {metadata: {name: a}, spec: {selector: {matchLabels: {app: a}}}}}
- &evict {do: POST /api/v1/~/pods/a/eviction, body: {metadata: {name: a}}, code: 429}
- do: POST /api/v1/~/pods/pending/eviction
  body: {metadata: {name: pending}}
  cases: [[409, {deleteOptions: {preconditions: {resourceVersion: "1"}}}, message|details], [201, {}]]
- {do: GET /api/v1/~/pods/pending}
- &status {do: PATCH /apis/policy/v1/~/poddisruptionbudgets/a/status, body: {status: {observedGeneration: 1}}}
- &sick {do: "POST /api/v1/~/pods/sick/eviction?dryRun=All", body: {metadata: {name: sick}}, code: 429}
- {<<: *status, body: {status: {currentHealthy: 1, desiredHealthy: 2}}}
- *sick
- {<<: *status, body: {status: {currentHealthy: 2}}}
- *evict
- {<<: *sick, code: 201}
- do: POST /api/v1/~/pods/sick/eviction
  body: {metadata: {name: sick}}
  cases:
  - [429, {deleteOptions: {preconditions: {uid: other}}}]
  - [409, {deleteOptions: {preconditions: {uid: other, resourceVersion: "1"}}}]
- {<<: *status, body: {status: {currentHealthy: 3}}}
- *evict
- <<: *status
  body:
    status:
      conditions: [&denied {type: DisruptionAllowed, status: "False", reason: SyncFailed, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]
- *evict
- {<<: *status, body: {status: {conditions: [{<<: *denied, reason: Other}]}}}
- *evict
- {<<: *status, body: {status: {conditions: [{<<: *denied, status: "True"}]}}}
- *evict
- {<<: *status, body: {status: {disruptionsAllowed: 1}}}
- {do: POST /apis/policy/v1/~/poddisruptionbudgets, body: {metadata: {name: b}, spec: {selector: {}}}}
- {<<: *evict, code: 500}
- {do: DELETE /apis/policy/v1/~/poddisruptionbudgets/b}
- do: POST /api/v1/~/pods/a/eviction
  body: {metadata: {name: a}}
  cases: [[400, {metadata: {name: b}}], [201, {deleteOptions: {dryRun: [All]}}], [201, {deleteOptions: {gracePeriodSeconds: 70}}]]
- {do: GET /api/v1/~/pods/a}
- {do: GET /apis/policy/v1/~/poddisruptionbudgets/a, ignore: disruptedPods.a|managedFields}
- {<<: *evict, code: 201}

scales:
- do: POST /api/v1/~/replicationcontrollers
  body: {metadata: {name: a}, spec: {template: &template {metadata: {labels: {a: b, c: d}}, spec: *pod}}}
- {do: GET /api/v1/~/replicationcontrollers/a/scale}
- do: POST /apis/apps/v1/~/deployments
  body: {metadata: {name: a}, spec: {selector: {matchExpressions: [{key: a, operator: In, values: [b, c]}]}, template: *template}}
- do: PUT /apis/apps/v1/~/deployments/a/scale
  body: {metadata: {name: a}, spec: {replicas: 2}}
  cases: [[422, {spec: {replicas: -1}}], [409, {metadata: {resourceVersion: "1"}}], [400, {metadata: {name: b}}], [200, {}]]
- {do: "STRATEGIC-PATCH /apis/apps/v1/~/deployments/a/scale?dryRun=All", body: {spec: {replicas: 5}}}
- {do: "PATCH /apis/apps/v1/~/deployments/a/scale?dryRun=All", body: {spec: {replicas: 4}}}
- {do: PATCH /apis/apps/v1/~/deployments/a/scale, body: {spec: {replicas: -1}}, code: 422}
- {do: GET /apis/apps/v1/~/deployments/a}
- do: APPLY /apis/apps/v1/~/deployments/a/scale?fieldManager=scaler
  body: &scale {apiVersion: autoscaling/v1, kind: Scale, metadata: {name: a}, spec: {replicas: 3}}
  code: 409
- {do: "APPLY /apis/apps/v1/~/deployments/a/scale?fieldManager=scaler&force=true", body: *scale}
- {do: GET /apis/apps/v1/~/deployments/a}
- {do: "APPLY /apis/apps/v1/~/deployments/a/scale?fieldManager=other", body: {<<: *scale, spec: {replicas: 6}}, code: 409}
- {do: PATCH /apis/apps/v1/~/deployments/absent/scale, body: {}, code: 404}

updates:
- do: POST /api/v1/~/configmaps
  cases:
  - [422, {}]
  - [400, {metadata: {name: a, namespace: other}}]
  - [201, {metadata: {name: a, selfLink: a, deletionGracePeriodSeconds: 1, deletionTimestamp: "2020-01-01T00:00:00Z"}}]
  - [409, {metadata: {name: a}}]
- {do: "POST /api/v1/~/configmaps?dryRun=All", body: {metadata: {name: a}}, code: 409}
- do: PUT /api/v1/~/configmaps/a
  body: {metadata: {name: a}}
  cases:
  - [400, {metadata: {name: b}}]
  - [400, {metadata: {name: ~}}]
  - [400, {metadata: {namespace: other}}]
  - [409, {metadata: {resourceVersion: "1"}}]
  - [409, {metadata: {uid: other}}, message]
  - [422, {metadata: {deletionTimestamp: "2020-01-01T00:00:00Z"}}, causes.1]
  - [200, {metadata: {resourceVersion: "0", generation: 5}, data: {a: b}}]
- {do: PUT /api/v1/~/configmaps/absent, body: {metadata: {name: absent}}, code: 404}
- do: PUT /apis/coordination.k8s.io/v1/~/leases/a
  body: {metadata: {name: a}}
  cases: [[201, {}], [422, {}]]
- do: PATCH /api/v1/~/configmaps/a
  cases:
  - [400, {metadata: {name: b}}]
  - [400, {metadata: {namespace: other}}]
  - [409, {metadata: {resourceVersion: "1"}}]
  - [200, {metadata: {resourceVersion: ~}, data: {a: c}}]
- {do: JSON-PATCH /api/v1/~/configmaps/a, body: [{op: test, path: /data/a, value: b}], code: 422, ignore: message|details}
- {do: JSON-PATCH /api/v1/~/configmaps/a, body: [{op: move, from: /data/a, path: /data/b}]}
- do: APPLY /api/v1/~/configmaps/b?fieldManager=one
  body: &applied {apiVersion: v1, kind: ConfigMap, metadata: {name: b}, data: {a: b}}
  cases:
  - [409, {metadata: {uid: other}}]
  - [400, {metadata: {name: c}}]
  - [201, {}]
  - [200, {data: {c: d}}]
  - [200, {}]
- {do: "APPLY /api/v1/~/configmaps/b?fieldManager=two", body: *applied, cases: [[200, {}], [409, {data: {a: c}}]]}
- {do: PATCH /api/v1/~/configmaps/b, body: {metadata: {managedFields: [{}]}}}
- do: APPLY /api/v1/~/pods/absent/status?fieldManager=one
  body: {apiVersion: v1, kind: Pod, metadata: {name: absent}}
  code: 404

# An empty structure is a change, so the daemons are replaced.
templates:
- do: POST /apis/apps/v1/~/daemonsets
  body:
    metadata: {name: a}
    spec:
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}
- do: PATCH /apis/apps/v1/~/daemonsets/a
  ignore: managedFields
  cases:
  - [200, {spec: {template: {spec: {nodeSelector: {}}}}}]
  - [200, {spec: {template: {spec: {affinity: {}}}}}]

# A dry run checks the range of an address and the use of a node port, but not the other way round.
allocation:
- do: POST /api/v1/~/services
  body: {metadata: {name: a}, spec: {type: NodePort, clusterIP: 10.96.0.77, ports: [{port: 80, nodePort: 30077}]}}
- do: POST /api/v1/~/services?dryRun=All
  body: {metadata: {name: b}, spec: {type: NodePort, clusterIP: 10.96.0.77, ports: [{port: 80, nodePort: 30078}]}}
  cases:
  - [201, {}]
  - [201, {spec: {ports: [{port: 80, nodePort: 80}]}}]
  - [422, {spec: {ports: [{port: 80, nodePort: 30077}]}}]

# Endpoints go in the same request as their Service, so that the next request can create new ones.
endpoints:
- {do: POST /api/v1/~/endpoints, cases: [[201, {metadata: {name: a}}], [201, {metadata: {name: held}}]]}
- do: POST /api/v1/~/services
  body: {metadata: {name: a}, spec: {type: ExternalName, externalName: db.example}}
  cases: [[201, {}], [201, {metadata: {name: held, finalizers: [example.com/hold]}}]]
- {do: "DELETE /api/v1/~/services/a?dryRun=All"}
- {do: GET /api/v1/~/endpoints/a}
- {do: DELETE /api/v1/~/services/a}
- {do: GET /api/v1/~/endpoints/a, code: 404}
- {do: DELETE /api/v1/~/services/held}
- {do: GET /api/v1/~/endpoints/held}

system-fields:
- do: POST /api/v1/~/configmaps?dryRun=All
  body: {metadata: {name: a, resourceVersion: "7"}}
- do: POST /api/v1/~/configmaps
  cases: [[500, {metadata: {name: a, resourceVersion: "7"}}], [201, {metadata: {name: a, uid: other}}]]
- do: PATCH /api/v1/~/configmaps/a
  cases:
  - [422, {metadata: {uid: other}}, causes.1]
  - [422, {metadata: {deletionGracePeriodSeconds: 3}}, causes.1]
  - [200, {metadata: {generation: 3, creationTimestamp: "2020-01-01T00:00:00Z"}}]
- do: APPLY /api/v1/~/configmaps/b?fieldManager=test
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: b}}
  cases: [[409, {metadata: {uid: other}}], [201, {metadata: {resourceVersion: "7"}}], [422, {metadata: {uid: other}}, causes.1]]
- do: PUT /apis/coordination.k8s.io/v1/~/leases/a
  body: {metadata: {name: a}}
  cases:
  - [409, {metadata: {uid: other}}, message]
  - [201, {metadata: {resourceVersion: "7"}}]
  - [409, {metadata: {uid: other}}, message]
- {do: PUT /api/v1/~/configmaps/absent, body: {metadata: {name: absent, uid: other}}, code: 404}
- {do: POST /api/v1/~/pods, body: {metadata: {name: a}, spec: *pod}}
- {do: PATCH /api/v1/~/pods/a/status, body: {metadata: {uid: other}, status: {phase: Running}}, code: 422, ignore: causes.1}
- do: POST /apis/apps/v1/~/replicasets
  body: {metadata: {name: a}, spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: *pod}}}
- {do: PUT /apis/apps/v1/~/replicasets/a/scale, body: {metadata: {name: a, uid: other}}, code: 409, ignore: message}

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
- {do: "APPLY /apis/versions.example.com/v2/~/lamps/a?fieldManager=old", body: *lamp, code: 200}

strict-requests:
- do: APPLY /apis/versions.example.com/v2/~/lamps/a?fieldManager=test
  body: *lamp
  cases:
  - [400, {metadata: {name: null}}]
  - [500, {metadata: {resourceVersion: x}}]
  - [201, {}]
- do: APPLY /apis/versions.example.com/v2/~/lamps/a?fieldManager=test
  body: {apiVersion: versions.example.com/v2, kind: Lamp, metadata: {name: a}, size: null}
  code: 422
- {do: PATCH /apis/versions.example.com/v2/~/lamps/a, body: {metadata: {resourceVersion: null}}, code: 422}
- do: POST /apis/versions.example.com/v2/~/lamps
  body: *lamp
  cases:
  - [400, {apiVersion: null}]
  - [400, {kind: null}, message]
  - [422, {kind: Pod}, message|details.kind]
- {do: POST /api/v1/~/configmaps, body: {metadata: {name: a, resourceVersion: x}}}
- do: PATCH /api/v1/~/configmaps/a
  cases:
  - [200, {metadata: {resourceVersion: "0"}}]
  - [500, {metadata: {resourceVersion: x}}]
  - [422, {apiVersion: v9}, message]
- {do: PUT /api/v1/~/configmaps/absent, body: {metadata: {name: absent, namespace: other}}, code: 400}
- {do: "DELETE /api/v1/~/configmaps/a?uid=other", code: 409, ignore: message}
- {do: "DELETE /api/v1/~/configmaps/a?resourceVersion=1", code: 409, ignore: message}
- {do: "GET /api/v1/~/configmaps/a?export=true", code: 400, ignore: message}
- {do: "GET /api/v1/~/configmaps?sendInitialEvents=true", code: 422}
- {do: "GET /api/v1/~/configmaps?timeoutSeconds=x", code: 400, ignore: message}
- {do: PATCH /api/v1/~/configmaps/a, body: {apiVersion: null}, code: 400, ignore: message|warnings}
- {do: PATCH /apis/versions.example.com/v2/~/lamps/a, body: {metadata: null}, code: 400}
- {do: POST /api/v1/~/configmaps, body: {metadata: {name: b, generation: -1}}, code: 422}
