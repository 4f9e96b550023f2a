# What the built-in plugins add to an object, and what they refuse. The format is described in scripts.rs.
accounts:
- do: POST /api/v1/~/serviceaccounts
  cases:
  - [201, {metadata: {name: bare}, automountServiceAccountToken: false, imagePullSecrets: [{name: pull}]}]
  - - 201
    - metadata: {name: strict, annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}
      secrets: [{name: ok}]
      imagePullSecrets: [{name: pull}]
- do: POST /api/v1/~/pods?dryRun=All
  ignore: &alias f:serviceAccount
  body: &pod {metadata: {name: a}, spec: {containers: [&c {name: c, image: a}]}}
  cases:
  - [201, {spec: {initContainers: [{name: i, image: a}]}}]
  - [201, {spec: {serviceAccount: bare}}]
  - [201, {spec: {serviceAccountName: bare, automountServiceAccountToken: true, imagePullSecrets: [{name: own}]}}]
  - [201, {spec: {volumes: [{name: kube-api-access-own, emptyDir: {}}]}}]
  - - 201
    - spec:
        volumes: [{name: a, emptyDir: {}}]
        containers: [{<<: *c, volumeMounts: [{name: a, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}]}]
  - [403, {spec: {serviceAccountName: absent}}]
- do: POST /api/v1/~/pods?dryRun=All
  body: {metadata: {name: a, annotations: {kubernetes.io/config.mirror: a}}, spec: {nodeName: a, containers: [*c]}}
  cases:
  - [201, {}]
  - [403, {spec: {serviceAccountName: default}}]
  - [403, {spec: {volumes: [{name: a, secret: {secretName: a}}]}}]
  - [403, {spec: {imagePullSecrets: [{name: a}]}}]
  - [403, {spec: {containers: [{<<: *c, envFrom: [{secretRef: {name: a}}]}]}}]
  - [403, {spec: {volumes: [{name: a, projected: {sources: [{serviceAccountToken: {path: a}}]}}]}}]
- do: POST /api/v1/~/pods
  ignore: *alias
  body: {metadata: {name: a}, spec: {serviceAccountName: strict, containers: [*c]}}
  cases:
  - [403, {spec: {volumes: [{name: a, secret: {secretName: pull}}]}}]
  - [403, {spec: {imagePullSecrets: [{name: ok}]}}]
  - [403, {spec: {containers: [{<<: *c, envFrom: [{secretRef: {name: a}}]}]}}]
  - [403, {spec: {initContainers: [{name: i, image: a, env: [{name: A, valueFrom: {secretKeyRef: {name: a, key: a}}}]}]}}]
  - [201, {spec: {volumes: [{name: a, secret: {secretName: ok}}]}}]
- {do: PATCH /api/v1/~/serviceaccounts/strict, body: {secrets: ~}}
- {do: PATCH /api/v1/~/pods/a/ephemeralcontainers, body: {spec: {ephemeralContainers: [{name: i, image: a}]}}, ignore: *alias}

devices:
- do: POST /apis/resource.k8s.io/v1/~/resourceclaims
  body: {metadata: {name: a}}
  cases:
  - [422, &admin {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a, adminAccess: true}}]}}}]
  - [201, {spec: {devices: {requests: [{name: a, exactly: {deviceClassName: a}}]}}}]
- {do: POST /apis/resource.k8s.io/v1/~/resourceclaimtemplates, body: {metadata: {name: a}, spec: *admin}, code: 422}
- do: PATCH /apis/resource.k8s.io/v1/~/resourceclaims/a/status
  body: {status: {allocation: {devices: {results: [{request: a, driver: a.example, pool: a, device: a, adminAccess: true}]}}}}
  code: 422
- {do: PATCH /api/v1/~, body: {metadata: {labels: {resource.kubernetes.io/admin-access: "true"}}}}
- {do: POST /apis/resource.k8s.io/v1/~/resourceclaims, body: {<<: *admin, metadata: {name: b}}}
- {do: PATCH /api/v1/~, body: {metadata: {labels: {resource.kubernetes.io/admin-access: ~}}}}
- {do: PATCH /apis/resource.k8s.io/v1/~/resourceclaims/b, body: {metadata: {labels: {a: b}}}}

ingresses:
- do: POST /apis/networking.k8s.io/v1/ingressclasses
  body: {spec: {controller: example.com/a}}
  cases:
  - [201, {metadata: {name: b, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}}]
  - [201, {metadata: {name: a}}]
- do: POST /apis/networking.k8s.io/v1/~/ingresses?dryRun=All
  body: {metadata: {name: a}, spec: {defaultBackend: {service: {name: a, port: {number: 1}}}}}
  cases: [[201, {}], [201, {spec: {ingressClassName: a}}], [201, {metadata: {annotations: {kubernetes.io/ingress.class: a}}}]]

limits:
- do: POST /api/v1/~/persistentvolumeclaims
  body: &claim {metadata: {name: a}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
- do: POST /api/v1/~/limitranges
  body:
    metadata: {name: a}
    spec:
      limits:
      - {type: Container, min: {cpu: 100m}, max: {cpu: "1"}, defaultRequest: {cpu: 500m}, maxLimitRequestRatio: {cpu: "2"}}
      - {type: Pod, max: {cpu: 1500m}}
      - {type: PersistentVolumeClaim, min: {storage: 2Gi}, max: {storage: 3Gi}}
- do: POST /api/v1/~/pods?dryRun=All
  body: *pod
  cases:
  - [201, {spec: {initContainers: [{name: i, image: a}]}}]
  - [201, {spec: {containers: [{<<: *c, resources: {limits: {cpu: 100m}}}]}}]
  - [403, {spec: {containers: [{<<: *c, resources: {requests: {cpu: 499m}}}]}}]
  - [403, {spec: {containers: [{<<: *c, resources: {requests: {cpu: "0"}}}]}}]
  - [403, {spec: {containers: [{<<: *c, resources: {limits: {cpu: 1001m}}}]}}]
  - [403, {spec: {containers: [*c, {name: d, image: a}]}}]
- {do: POST /api/v1/~/pods, body: *pod}
- {do: PATCH /api/v1/~/pods/a/resize, body: {spec: {containers: [{<<: *c, resources: {requests: {cpu: 50m}}}]}}, code: 403}
- do: POST /api/v1/~/persistentvolumeclaims?dryRun=All
  body: *claim
  cases:
  - [403, {}]
  - [201, {metadata: {name: b}, spec: {resources: {requests: {storage: 3Gi}}}}]
  - [403, {spec: {resources: {requests: {storage: 4Gi}}}}]
- {do: "PATCH /api/v1/~/persistentvolumeclaims/a?dryRun=All", body: {metadata: {labels: {a: b}}}, code: 403}
- {do: DELETE /api/v1/~/persistentvolumeclaims/a}
- {do: PATCH /api/v1/~/persistentvolumeclaims/a, body: {metadata: {finalizers: ~}}}

pods:
- do: POST /apis/scheduling.k8s.io/v1/priorityclasses
  cases:
  - [201, {metadata: {name: usual}, value: 5, globalDefault: true}]
  - [201, {metadata: {name: meek}, value: 7, preemptionPolicy: Never}]
- {do: PATCH /apis/scheduling.k8s.io/v1/priorityclasses/usual, body: {description: a}}
- {do: "PATCH /apis/scheduling.k8s.io/v1/priorityclasses/meek?dryRun=All", body: {globalDefault: true}, code: 403}
- do: POST /apis/node.k8s.io/v1/runtimeclasses
  body: {handler: a}
  cases:
  - [201, {metadata: {name: plain}}]
  - [201, {metadata: {name: costly}, overhead: {podFixed: {cpu: 100m}}}]
  - - 201
    - metadata: {name: placed}
      scheduling:
        nodeSelector: {a: b}
        tolerations:
        - {key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 10}
        - {key: b, operator: Exists}
- do: POST /api/v1/nodes
  body: {metadata: {name: zoned, labels: {topology.kubernetes.io/zone: z, topology.kubernetes.io/region: r, a: b}}}
- do: POST /api/v1/~/pods?dryRun=All
  body: *pod
  cases:
  - [201, {spec: {nodeName: zoned}}]
  - [201, {spec: {priorityClassName: meek, priority: 7, preemptionPolicy: Never}}]
  - [403, {spec: {priorityClassName: absent}}]
  - [403, {spec: {priority: 6}}]
  - [403, {spec: {preemptionPolicy: Never}}]
  - [201, {spec: {tolerations: [{operator: Exists}]}}]
  - [201, {spec: {tolerations: [{operator: Exists, effect: NoSchedule}]}}]
  - [201, {spec: {tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute}]}}]
  - [403, {spec: {runtimeClassName: absent}}]
  - [201, {spec: {runtimeClassName: costly}}]
  - [201, {spec: {runtimeClassName: costly, overhead: {cpu: 100m}}}]
  - [403, {spec: {runtimeClassName: costly, overhead: {cpu: 200m}}}]
  - [403, {spec: {runtimeClassName: plain, overhead: {cpu: 100m}}}]
- do: POST /api/v1/~/pods?dryRun=All
  body: {metadata: {name: a}, spec: {runtimeClassName: placed, containers: [*c]}}
  cases:
  - [201, {spec: {nodeSelector: {a: b, c: d}}}]
  - [403, {spec: {nodeSelector: {a: c}}}]
  - [201, {spec: {tolerations: [{operator: Exists}]}}]
  - [201, {spec: {tolerations: [{key: a, operator: Exists, effect: NoSchedule}, {key: b, operator: Equal, value: a}]}}]
  - [201, {spec: {tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 9}]}}]
  - [201, {spec: {tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 11}]}}]
  - [201, {spec: {tolerations: [{key: a, operator: Equal, value: c, effect: NoExecute, tolerationSeconds: 10}]}}]
  - [201, {spec: {tolerations: [{key: a, operator: Exists, effect: NoExecute, tolerationSeconds: 10}]}}]
- {do: POST /api/v1/~/pods, body: *pod}
- {do: PATCH /api/v1/~/pods/a, body: {spec: {priority: ~, preemptionPolicy: ~}}}
- {do: POST /api/v1/~/pods/a/binding, body: {metadata: {name: a}, target: {kind: Node, name: zoned}}}
- {do: GET /api/v1/~/pods/a}

terminating:
- {do: DELETE /api/v1/~, ignore: deletionGracePeriodSeconds}
- {do: "POST /api/v1/~/configmaps?dryRun=All", body: {metadata: {name: a}}, code: 403}
- {do: PATCH /api/v1/~/serviceaccounts/default, body: {metadata: {labels: {a: b}}}}
- {do: POST /api/v1/namespaces/absent/configmaps, body: {metadata: {name: a}}, code: 404}

volumes:
- do: POST /apis/storage.k8s.io/v1/storageclasses
  body: {provisioner: a}
  cases:
  - [201, {metadata: {name: grows, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}, allowVolumeExpansion: true}]
  - [201, {metadata: {name: fixed}}]
- {do: POST /apis/storage.k8s.io/v1/volumeattributesclasses, body: {metadata: {name: a}, driverName: a, parameters: {a: b}}}
- do: POST /api/v1/~/persistentvolumeclaims?dryRun=All
  body: *claim
  cases:
  - [201, {}]
  - [201, {spec: {storageClassName: ""}}]
  - [201, {metadata: {annotations: {volume.beta.kubernetes.io/storage-class: a}, finalizers: [kubernetes.io/pvc-protection]}}]
- do: POST /api/v1/~/persistentvolumeclaims
  body: *claim
  cases: [[201, {spec: {storageClassName: grows}}], [201, {metadata: {name: b}, spec: {storageClassName: fixed}}]]
- {do: PATCH /api/v1/~/persistentvolumeclaims/a/status, body: &bound {status: {phase: Bound}}}
- {do: PATCH /api/v1/~/persistentvolumeclaims/b/status, body: *bound}
- {do: PATCH /api/v1/~/persistentvolumeclaims/a, body: &grown {spec: {resources: {requests: {storage: 2Gi}}}}}
- {do: PATCH /api/v1/~/persistentvolumeclaims/b, cases: [[403, *grown], [200, {metadata: {labels: {a: b}}}]]}
