- path: /apis/flowcontrol.apiserver.k8s.io/v1/flowschemas
  object:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: FlowSchema
    metadata: {name: fs}
    spec:
      priorityLevelConfiguration: {name: global-default}
      matchingPrecedence: 500
      distinguisherMethod: {type: ByUser}
      rules:
      - subjects: [{kind: User, user: {name: jane}}]
        resourceRules: [{verbs: [get], apiGroups: [""], resources: [pods], namespaces: ["*"]}]
  create:
  - {/metadata/name: A_}
  - {/spec/priorityLevelConfiguration/name: ""}
  - {/spec/matchingPrecedence: -1}
  - {/spec/matchingPrecedence: 20000}
  - {/spec/matchingPrecedence: 1}
  - {/spec/distinguisherMethod/type: What}
  - {/spec/rules/0/subjects: []}
  - {/spec/rules/0/subjects/0/kind: What}
  - {/spec/rules/0/subjects/0/user/name: ""}
  - {/spec/rules/0/resourceRules: []}
  - {/spec/rules/0/resourceRules/0/verbs: []}
  - {/spec/rules/0/resourceRules/0/verbs: [what]}
  - {/spec/rules/0/resourceRules/0/verbs: ["*", get]}
  - {/spec/rules/0/resourceRules/0/namespaces: []}
  - {/spec/rules/0/nonResourceRules: [{verbs: [get], nonResourceURLs: [a]}]}
- path: /apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations
  object:
    apiVersion: flowcontrol.apiserver.k8s.io/v1
    kind: PriorityLevelConfiguration
    metadata: {name: plc}
    spec: {type: Limited, limited: {nominalConcurrencyShares: 5, limitResponse: {type: Reject}}}
  create:
  - {/spec/type: What}
  - {/spec/type: Exempt}
  - {/spec/limited: ~}
  - {/spec/limited/nominalConcurrencyShares: -1}
  - {/spec/limited/limitResponse/type: What}
  - {/spec/limited/limitResponse/type: Queue}
  - {/spec/limited/limitResponse: {type: Queue, queuing: {queues: 0, handSize: 0, queueLengthLimit: 0}}}
  - {/spec/limited/lendablePercent: 101}
- path: /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies
  object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: vap}
    spec:
      matchConstraints: {resourceRules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: [nothings]}]}
      validations: [{expression: "true"}]
  create:
  - {/metadata/name: A_}
  - {/spec/matchConstraints: ~}
  - {/spec/matchConstraints/resourceRules: []}
  - {/spec/matchConstraints/resourceRules/0/operations: []}
  - {/spec/matchConstraints/resourceRules/0/operations: [What]}
  - {/spec/matchConstraints/matchPolicy: What}
  - {/spec/validations: []}
  - {/spec/validations/0/expression: ""}
  - {/spec/validations/0/reason: What}
  - {/spec/validations/0/message: ""}
  - {/spec/validations/0/message: "a\nb"}
  - {/spec/failurePolicy: What}
  - {/spec/paramKind: {}}
  - {/spec/paramKind: {apiVersion: v1, kind: ConfigMap}}
  - {/spec/variables: [{name: "", expression: ""}]}
  - {/spec/auditAnnotations: [{key: a b, valueExpression: "'a'"}]}
- path: /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings
  object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: vapb}
    spec: {policyName: vap, validationActions: [Deny]}
  create:
  - {/spec/policyName: ""}
  - {/spec/policyName: A_}
  - {/spec/validationActions: []}
  - {/spec/validationActions: [What]}
  - {/spec/validationActions: [Deny, Deny]}
  - {/spec/validationActions: [Deny, Warn]}
  - {/spec/paramRef: {}}
  - {/spec/paramRef: {name: a, selector: {}, parameterNotFoundAction: Deny}}
  - {/spec/paramRef: {name: a, parameterNotFoundAction: What}}
- path: /apis/apiregistration.k8s.io/v1/apiservices
  object:
    apiVersion: apiregistration.k8s.io/v1
    kind: APIService
    metadata: {name: v1.example.org}
    spec: {group: example.org, version: v1, groupPriorityMinimum: 100, versionPriority: 100, insecureSkipTLSVerify: true, service: {name: a, namespace: b}}
  create:
  - {/metadata/name: other}
  - {/spec/group: A_}
  - {/spec/version: V1}
  - {/spec/groupPriorityMinimum: 0}
  - {/spec/groupPriorityMinimum: 30000}
  - {/spec/versionPriority: 0}
  - {/spec/versionPriority: 2000}
  - {/spec/service: ~}
  - {/spec/service/name: ""}
  - {/spec/service/namespace: ""}
  - {/spec/service/port: 0}
  - {/spec/caBundle: YQ==}
- path: /apis/resource.k8s.io/v1/namespaces/default/resourceclaims
  object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaim
    metadata: {name: rcl}
    spec: {devices: {requests: [{name: a, exactly: {deviceClassName: b}}]}}
  create:
  - {/metadata/name: A_}
  - {/spec/devices/requests/0/name: ""}
  - {/spec/devices/requests/0/name: A_}
  - {/spec/devices/requests/0/exactly: ~}
  - {/spec/devices/requests/0/exactly/deviceClassName: ""}
  - {/spec/devices/requests/0/exactly/allocationMode: What}
  - {/spec/devices/requests/0/exactly/count: -1}
  - {/spec/devices/requests/1: {name: a, exactly: {deviceClassName: b}}}
- path: /apis/resource.k8s.io/v1/namespaces/default/resourceclaimtemplates
  object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceClaimTemplate
    metadata: {name: rct}
    spec: {spec: {devices: {requests: [{name: a, firstAvailable: [{name: b, deviceClassName: c}]}]}}}
  create:
  - {/spec/spec/devices/constraints: [{requests: [a/b, a/c, a/b/c], matchAttribute: example.com/size}]}
  - {/spec/spec/devices/requests/1: {name: b, exactly: {deviceClassName: c, adminAccess: true}}}
- path: /apis/resource.k8s.io/v1/deviceclasses
  object:
    apiVersion: resource.k8s.io/v1
    kind: DeviceClass
    metadata: {name: dc}
    spec: {selectors: [{cel: {expression: 'device.driver == "example.com"'}}]}
  create:
  - {/spec/selectors/0/cel/expression: device.driver}
  - {/spec/selectors/0/cel/expression: device.colour == 1}
- path: /apis/resource.k8s.io/v1/resourceslices
  object:
    apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: {name: rsl}
    spec:
      driver: example.com
      nodeName: a
      pool: {name: a/b, generation: 1, resourceSliceCount: 1}
      devices: [{name: a, attributes: {release: {version: 1.2.3-rc.1+b}}, capacity: {memory: {value: 1Gi}}}]
  create:
  - {/spec/driver: Example.com}
  - {/spec/devices/0/attributes/release/version: 1.02.3}
- path: /api/v1/namespaces/default/events
  object:
    apiVersion: v1
    kind: Event
    metadata: {name: ev}
    involvedObject: {kind: Pod, namespace: default, name: p}
    reason: a
    message: b
    type: Normal
  create:
  - {/metadata/name: A_}
  - {/involvedObject/namespace: other}
  - {/involvedObject: {}}
  - {/type: What}
  - {/reportingComponent: a b}
  - {/eventTime: "2024-01-01T00:00:00.000000Z"}
- path: /apis/events.k8s.io/v1/namespaces/default/events
  object:
    apiVersion: events.k8s.io/v1
    kind: Event
    metadata: {name: ev2}
    eventTime: "2024-01-01T00:00:00.000000Z"
    reportingController: example.com/a
    reportingInstance: b
    action: c
    reason: d
    type: Normal
    regarding: {kind: Pod, namespace: default, name: p}
  create:
  - {/eventTime: ~}
  - {/reportingController: ""}
  - {/reportingController: a b}
  - {/reportingInstance: ""}
  - {/action: ""}
  - {/reason: ""}
  - {/type: What}
  - {/note: ""}
  - {/series: {count: 1, lastObservedTime: ~}}
  - {/regarding/namespace: other}
- path: /apis/apps/v1/namespaces/default/controllerrevisions
  object: {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: cr}, revision: 1, data: {a: b}}
  create:
  - {/metadata/name: A_}
  - {/revision: -1}
  - {/data: ~}
  update:
  - {/data: {a: c}}
  - {/revision: 2}
# Sent to the wrong place
- path: /apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers
  object:
    apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: {name: wrong}
    spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 5}
  create:
  - {/apiVersion: autoscaling/v1}
  - {/apiVersion: autoscaling/v2beta2}
  - {/apiVersion: autoscaling/v3}
  - {/apiVersion: autoscaling}
  - {/apiVersion: other/v2}
  - {/apiVersion: apps/v1, /kind: Deployment}
  - {/kind: What}
  - {/kind: ~, /apiVersion: ~}
  - {/metadata: ~}
  - {/metadata: x}
  - {/spec: []}
  - {/spec/scaleTargetRef/name: {a: b}}
  - {/apiVersion: apps/v1beta1, /kind: Deployment}
