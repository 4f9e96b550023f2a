# The cases of details.rs.

# Sent as JSON where a Namespace belongs.
bodies:
- '{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}}'
- "apiVersion: v1\nkind: Pod\nmetadata: {name: a}"
- '@pod.json'
- ''
- '{"apiVersion": "v1", "kind": "Namespace", "metadata": {'
- '{kind: Pod}'
- "{'kind': 'Pod'}"
- '{"kind" "Pod"}'
- '{"kind": "Pod",}'
- "{\n  \"kind\": \"Pod\"\n  \"a\": 1}"
- '{"a": [1,]}'
- '{"a": [1 2]}'
- '{"a": True}'
- '{"a": nope}'
- '{"a": "\x"}'
- "{\"a\": \"\n\"}"
- '{} {}'
- '---'
- '[]'
- 'null'
- '"text"'
- '{"kind": 1}'
- '{"apiVersion": {}}'
- '{"apiVersion": "a/b/c"}'

# Of a Deployment.
strategicPatches:
- {metadata: {labels: text}}
- {metadata: {labels: [a]}}
- {metadata: {labels: {a: 1}}}
- {metadata: {labels: {a: 1.5}}}
- {metadata: {labels: {a: true}}}
- {metadata: {annotations: {a: {b: c}}}}
- {metadata: {finalizers: text}}
- {spec: text}
- {spec: {replicas: "2"}}
- {spec: {replicas: 1.5}}
- {spec: {paused: "true"}}
- {spec: {strategy: {type: 1}}}
- {spec: {template: {metadata: {labels: text}}}}
- {spec: {template: {spec: {containers: {name: c}}}}}
- {spec: {template: {spec: {tolerations: [text]}}}}
- {spec: {template: {spec: {containers: [{name: c, env: [{name: a, value: 1}]}]}}}}
- {spec: {template: {spec: {containers: [{name: c, resources: {limits: 1}}]}}}}

# Each flaw is a merge patch of the object, which an older server accepted. `key` is the place in the store.
olderObjects:
- path: /apis/policy/v1/namespaces/default/poddisruptionbudgets
  key: poddisruptionbudgets/default
  object: {spec: {minAvailable: 1}}
  change: {spec: {minAvailable: 2}}
  flaws:
  - {spec: {selector: &bad {matchExpressions: [{key: a, operator: In, values: [a b]}]}}}
- path: /apis/apps/v1/namespaces/default/deployments
  key: deployments/default
  object: &workload
    spec:
      selector: {matchLabels: {a: b}}
      template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}
  change: {spec: {replicas: 2}}
  flaws:
  - {spec: {template: {metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: much}}}}}
  - spec:
      template:
        spec:
          affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a, labelSelector: *bad}]}}
  - spec:
      template:
        spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [*bad]}}}}
  - spec:
      template:
        spec:
          topologySpreadConstraints:
          - {maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {a b: c}}}
  - {spec: {template: {spec: {containers: [{name: c, image: i, resources: {limits: {cpu: "1", hugepages-2Mi: 3Mi}}}]}}}}
  - {spec: {template: {spec: {volumes: [{name: v, projected: {sources: [{serviceAccountToken: {path: ../token}}]}}]}}}}
  - {spec: {template: {spec: {hostNetwork: true, securityContext: {sysctls: [{name: net.core.somaxconn, value: "1"}]}}}}}
  - spec:
      template:
        spec:
          hostUsers: false
          volumes: [{name: v, persistentVolumeClaim: {claimName: v}}]
          containers: [{name: c, image: i, volumeDevices: [{name: v, devicePath: /dev/v}]}]
- path: /apis/apps/v1/namespaces/default/statefulsets
  key: statefulsets/default
  object: *workload
  change: {spec: {replicas: 2}}
  flaws:
  - {spec: {serviceName: a.b}}
  - {spec: {template: {spec: {containers: [{name: c, image: i, volumeMounts: [{name: absent, mountPath: /a}]}]}}}}
- path: /apis/batch/v1/namespaces/default/cronjobs
  key: cronjobs/default
  object:
    spec: {schedule: "@daily", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}
  change: {spec: {suspend: true}}
  flaws:
  - {spec: {schedule: "TZ=UTC @daily"}}
  - {spec: {timeZone: Nowhere/Land}}
- path: /apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers
  key: horizontalpodautoscalers/default
  object: {spec: {maxReplicas: 2, scaleTargetRef: {apiVersion: v1, kind: ReplicationController, name: a}}}
  change: {spec: {scaleTargetRef: {name: b}}}
  flaws:
  - {spec: {scaleTargetRef: {kind: Deployment}}}
  - {spec: {scaleTargetRef: {kind: Deployment, apiVersion: /v1}}}
  - {spec: {scaleTargetRef: {apiVersion: a/b/c}}}
  - spec:
      minReplicas: 0
      metrics:
      - type: Object
        object: {describedObject: {apiVersion: a/b/c, kind: A, name: a}, metric: {name: a}, target: {type: Value, value: "1"}}
- path: /api/v1/namespaces/default/persistentvolumeclaims
  key: persistentvolumeclaims/default
  object: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  flaws:
  - {spec: {selector: *bad}}
  - {spec: {dataSource: &source {apiGroup: a/b, kind: A, name: a}, dataSourceRef: *source}}
- path: /api/v1/persistentvolumes
  key: persistentvolumes
  object: {spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}}
  flaws:
  - {spec: {nodeAffinity: {required: {nodeSelectorTerms: [*bad]}}}}
- path: /apis/networking.k8s.io/v1/namespaces/default/networkpolicies
  key: networkpolicies/default
  object: {spec: {podSelector: {}}}
  flaws:
  - {spec: {podSelector: *bad}}
- path: /apis/networking.k8s.io/v1/namespaces/default/ingresses
  key: ingress/default
  object: {spec: {defaultBackend: &backend {service: {name: a, port: {number: 80}}}}}
  flaws:
  - {spec: {tls: [{secretName: other/secret}]}}
  - {spec: {rules: [{host: "*.example", http: {paths: [{path: relative, pathType: Prefix, backend: *backend}]}}]}}
- path: /apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations
  key: validatingwebhookconfigurations
  object: {}
  flaws:
  - webhooks:
    - &hook {name: a.b.example, clientConfig: {url: "https://localhost"}, sideEffects: None, admissionReviewVersions: [v1]}
    - *hook
  - webhooks: [{<<: *hook, sideEffects: Unknown}]
  - webhooks: [{<<: *hook, admissionReviewVersions: [v9]}]
  - webhooks: [{<<: *hook, objectSelector: *bad}]
- path: /apis/certificates.k8s.io/v1/certificatesigningrequests
  key: certificatesigningrequests
  object:
    spec:
      signerName: example.com/a
      usages: [client auth]
      request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlJQ1ZEQ0NBVHdDQVFBd0R6RU5NQXNHQTFVRUF3d0VhbUZ1WlRDQ0FTSXdEUVlKS29aSWh2Y05BUUVCQlFBRApnZ0VQQURDQ0FRb0NnZ0VCQU1ZM01BY3pvRHFEZDR5Z2JVKzVyM2VqSzJGSXZPL3BXaEh1RXp0bjNMSlRpUUJnCkJDT0o2ZXdXS1FNdHdoNXZxNVN6bDRFdE1KSU1YQmt6bGRld2ZTamlCL1MxT1FMbWluRzc3RmlRN2FCMTE3RDQKRGJlZ2lva2tDY0U0ejdDaHZHZzZMV0xBa2lHWW9YM2VNM3Fxcy8wcEJzVUVCdnpuR0tQTmhyWHVvWXlIU3VVTQpCeWZLSzl0VUVwM1FqYllycytpenRHWXdUcU1QUXlwemFvMiszdkZQUXdUVTYrSHdycWNlTDhaN1VaSGg4L1RYClRCTlA2c3pSZG4rSU81R3pSQjAvTGZSZjlucTFaazN3R0QybXlFQ2VjZ3JYSVFodkZLQXVIN2d0SVZ6NEtpUlkKMVpJb3lLcERneFF2YzBqb21IeDEwOXFqSVdIYnpJdmxKWUtpODA4Q0F3RUFBYUFBTUEwR0NTcUdTSWIzRFFFQgpDd1VBQTRJQkFRQmY3ek5Qa3MxanhRYmFBeSs1SWhEdUtNSEZYOXR2SVZSY1NnUjAxRUhkUytkczdQbFMrK2RwCi90QjVuaDB2M1VUbEZISjdrUlUwY1FVVU9LcFBHSGNYTnI0aG1XNGE1YWhjcm4wazRlMnBZVmt3bFZkbFI4SnQKYXZyUDVqVE5yTzlycU5HcGxicjRkR2E1WFBxVlAyd2pma09ZbGgwcUZ0eE01QWpXdkJVM0lzYkhlVnlMY0FNTAp4REw3dG4wRmVUV1YvMHdodzJTa3BBSURoM1lEYVZ3Zi9tNUU2bmtVNXBOS2tCTk1DNWhtSG8yUGsrYVM3K2J1CnhWclJxTFV0K3RnTlYvZmVyM2x1dWdVQzZWWkVzLzVxQUJ6V1BTYk1wVkVoSGdiMjBRZlNjNnhSVzN5L21FKzkKMk1sa001bExqNWJzM3pnSEZ0dFlTYnRseHQxR0FuUUgKLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
  flaws:
  - {spec: {usages: [a, a], signerName: kubernetes.io/legacy-unknown}}
  - {status: {conditions: [{type: Approved, status: "True"}, {type: Denied, status: "True"}]}}
  - {status: {conditions: [{type: A, status: "True"}, {type: A, status: "False"}]}}
  - {status: {conditions: [{type: "", status: "True"}]}}
  - {status: {certificate: YQ==}}
