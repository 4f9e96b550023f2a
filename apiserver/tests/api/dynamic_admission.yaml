# Each step must show `expect` on both servers, and both must agree in all but the lines that contain `ignore`.
# A step with `settle` only waits for `expect`. A policy applies to the objects with the label `policy: ITS-NAME`.
defaults:
  policies:
    reinvocationPolicy: Never
    matchConstraints: &everything
      resourceRules: [{apiGroups: ["*"], apiVersions: [v1], operations: [CREATE], resources: ["*"]}]
  policybindings: {validationActions: [Deny]}

mutating:
  webhooks:
  - {path: first, reinvocationPolicy: IfNeeded}
  - path: second
    admissionReviewVersions: [v9, v1beta1]
    clientConfig: {url: ~, service: {namespace: default, name: hook, port: $PORT, path: /second}}
  policies:
  - name: atomic
    policies:
      mutations:
      - patchType: ApplyConfiguration
        applyConfiguration:
          expression: "Object{spec: Object.spec{containers: [Object.spec.containers{name: 'c', args: ['a']}]}}"
  - name: misnamed
    policies:
      mutations:
      - patchType: ApplyConfiguration
        applyConfiguration:
          expression: "Object{spec: Object.spec{containers: ['s'].map(name, Object.spec.container{name: name})}}"
  - name: misnamed-patch
    policies:
      mutations:
      - patchType: JSONPatch
        jsonPatch:
          expression: "[JSONPatch{op: 'add', path: '/spec/affinity', value: Object.a{podAffinity: Object.b{}}}]"
  - name: sidecar
    policies:
      variables: [{name: image, expression: "'proxy:' + namespaceObject.metadata.name"}]
      mutations:
      - patchType: ApplyConfiguration
        applyConfiguration:
          expression: "Object{spec: Object.spec{containers: [Object.spec.containers{name: 's', image: variables.image}]}}"
      - patchType: JSONPatch
        jsonPatch:
          expression: "[JSONPatch{op: 'test', path: '/kind', value: 'Other'}, JSONPatch{op: 'remove', path: '/spec'}]"
      - patchType: JSONPatch
        jsonPatch:
          expression: >-
            [JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('a.b/count'),
            value: string(size(object.spec.containers))}]
  - name: broken
    policies:
      matchConditions: [{name: a, expression: "object.data.a == 'run'"}]
      mutations: [&broken {patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'remove', path: '/a/b'}]"}}]
  - name: forgiven
    policies: {failurePolicy: Ignore, mutations: [*broken]}

validating:
  webhooks:
  - {path: check}
  - {path: open, failurePolicy: Ignore, matchPolicy: Exact}
  - {path: slow, timeoutSeconds: 1, objectSelector: {matchLabels: {hook: slow}}}
  - path: conditional
    objectSelector: {matchLabels: {hook: conditional}}
    matchConditions:
    - {name: a, expression: "object.data.a == 'call'"}
    - {name: b, expression: "request.name != 'skipped' && authorizer.requestResource.check('get').allowed()"}
  policies:
  - name: limit
    policies:
      paramKind: &configmap {apiVersion: v1, kind: ConfigMap}
      matchConstraints:
        excludeResourceRules:
        - {apiGroups: [""], apiVersions: [v1], operations: ["*"], resources: ["*"], resourceNames: [excluded]}
      matchConditions: [{name: a, expression: "request.name != 'skipped'"}]
      variables: [{name: unused, expression: object.missing}, {name: count, expression: int(object.data.count)}]
      validations:
      - expression: variables.count <= int(params.data.max)
        messageExpression: "'over ' + string(params.data.max) + ' in ' + namespaceObject.metadata.name"
        reason: Forbidden
      auditAnnotations: [{key: count, valueExpression: string(variables.count)}]
    policybindings: {paramRef: {selector: {matchLabels: {is: limit}}, parameterNotFoundAction: Deny}}
  - name: access
    policies:
      validations:
      - expression: "!authorizer.serviceAccount('plain', 'default').path('/metrics').check('get').allowed()"
      - {expression: "authorizer.group('').resource('secrets').check('list').allowed()", message: only for admins}
  - name: costly
    policies: {validations: [{expression: "[1, 2, 3].all(i, authorizer.path('/a').check('get').allowed())"}]}
  - name: lenient
    policies: {failurePolicy: Ignore, validations: [{expression: object.missing == 1}]}
  - name: converted
    policies: {validations: [{expression: "object.spec.size < 5 || request.requestKind.version != 'v2'"}]}
  - name: warn
    policies: {validations: [{expression: "object.spec.containers.all(c, has(c.resources.limits))"}]}
    policybindings: {validationActions: [Warn, Audit]}
  - name: reasons
    policies:
      validations:
      - {expression: "request.name != 'who'", reason: Forbidden}
      - {expression: "request.name != 'large'", reason: RequestEntityTooLarge, messageExpression: "' '", message: fallback}
      - {expression: "request.name != 'lines'", messageExpression: "'a\\nb'"}
      - {expression: "request.name != 'scope' || namespaceObject != null", message: no namespace}
      auditAnnotations: [{key: a, valueExpression: "request.name == 'noted' ? string(object.missing) : ''"}]
  - name: conditions
    policies:
      matchConditions: [{name: a, expression: "object.data.a == 'a'"}, {name: b, expression: "object.data.b == 'b'"}]
      validations: [&never {expression: "false"}]
  - name: named
    policies: {paramKind: *configmap, validations: [{expression: "false", messageExpression: "'of ' + params.metadata.name"}]}
    policybindings: {paramRef: {name: limit, namespace: plain, parameterNotFoundAction: Deny}}
  - name: optional
    policies: {paramKind: *configmap, validations: [*never]}
    policybindings: {paramRef: {name: absent, parameterNotFoundAction: Allow}}
  - name: global
    policies: {paramKind: {apiVersion: v1, kind: Namespace}, validations: [*never]}
    policybindings: {paramRef: {name: plain, parameterNotFoundAction: Allow}}
  - name: scoped
    policies:
      matchConstraints:
        resourceRules:
        - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: ["*"], scope: Cluster}
        - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [events]}
        - {apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: [secrets]}
        - {apiGroups: [""], apiVersions: [v2], operations: [CREATE], resources: [secrets]}
        - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [secrets]}
      validations: [{expression: "false", messageExpression: "'as ' + string(object.apiVersion)"}]
  - name: tokens
    policies:
      validations:
      - expression: >-
          authorizer.serviceAccount('plain', 'default').group('apps').resource('deployments').subresource('scale')
          .namespace('plain').name('a').check('get').allowed()
      - expression: "authorizer.serviceAccount('plain', 'default').path('/a').check('get').allowed()"
      - expression: "authorizer.requestResource.check('get').allowed()"

setup:
- do: POST /apis/rbac.authorization.k8s.io/v1/clusterroles
  body:
    metadata: {name: narrow}
    rules:
    - {apiGroups: [apps], resources: [deployments/scale], resourceNames: [a], verbs: [get]}
    - {apiGroups: [""], resources: [configmaps], resourceNames: [a], verbs: [get]}
    - {apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [get]}
    - {nonResourceURLs: [/a], verbs: [get]}
    - {apiGroups: [admissionregistration.k8s.io], resources: ["*"], verbs: [patch]}
- do: POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  body:
    metadata: {name: narrow}
    roleRef: {kind: ClusterRole, name: narrow}
    subjects: [{kind: Group, name: "system:serviceaccounts:plain"}, {kind: User, name: al}]
- do: POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  body: {metadata: {name: al}, roleRef: {kind: ClusterRole, name: create}, subjects: [{kind: User, name: al}]}
- do: POST /api/v1/namespaces
  body: {metadata: {name: hooked, labels: {hooks: here}}}
- do: POST /api/v1/namespaces
  body: {metadata: {name: plain, annotations: {scheduler.alpha.kubernetes.io/node-selector: pool=a}}}
- do: POST /api/v1/namespaces/hooked/serviceaccounts
  body: {metadata: {name: default}, automountServiceAccountToken: false}
- do: POST /api/v1/namespaces/plain/serviceaccounts
  body: {metadata: {name: default}, automountServiceAccountToken: false}
- do: POST /api/v1/namespaces/default/services
  body: {metadata: {name: hook}, spec: {type: ExternalName, externalName: localhost}}
- do: POST /api/v1/namespaces/plain/configmaps
  body: {metadata: {name: limit, labels: {is: limit}}, data: {max: "3"}}
- do: POST /apis/rbac.authorization.k8s.io/v1/clusterroles
  body: {metadata: {name: create}, rules: [{apiGroups: ["*"], resources: ["*"], verbs: [create]}]}
- do: POST /apis/rbac.authorization.k8s.io/v1/clusterrolebindings
  body: {metadata: {name: jo}, roleRef: {kind: ClusterRole, name: create}, subjects: [{kind: User, name: jo}]}
- do: POST /apis/networking.k8s.io/v1/ingressclasses
  body:
    metadata: {name: usual, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}
    spec: {controller: example.com/a}
- do: POST /api/v1/namespaces/hooked/pods
  body: {metadata: {name: p}, spec: &pod {containers: [{name: c, image: a}]}}
- do: POST /api/v1/namespaces/hooked/replicationcontrollers
  body: {metadata: {name: r}, spec: {template: {metadata: {labels: {a: b}}, spec: *pod}}}

steps:
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a}}
  expect: "reviews.second"
  settle: true
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a}}
  expect: "reviews.check"
  settle: true

# Policies
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body: {metadata: {name: a, labels: {policy: warn}}, spec: *pod}
  expect: "Validation failed for"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body: {metadata: {name: a, labels: {policy: sidecar}}, spec: *pod}
  expect: "a.b/count=2"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body: {metadata: {name: a, labels: {policy: atomic}}, spec: *pod}
  expect: "may not mutate atomic"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body: {metadata: {name: a, labels: {policy: misnamed}}, spec: *pod}
  expect: "type mismatch: unexpected type name"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body: {metadata: {name: a, labels: {policy: misnamed-patch}}, spec: *pod}
  expect: "type mismatch: unexpected type name"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: limit}}, data: {count: "4"}}
  expect: "over 3 in plain"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: limit}}, data: {count: "3"}}
  expect: "code=201"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: limit}}}
  expect: "no such key: data"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: skipped, labels: {policy: limit}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: excluded, labels: {policy: limit}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: limit}}}
  expect: "no params found"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: access}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: access}}}
  expect: "only for admins"
  as: jo
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: costly}}}
  expect: "cost limit exceeded"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: lenient}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: broken}}, data: {a: run}}
  expect: "code=403"
  ignore: message
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: broken}}}
  expect: "no such key"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: broken}}, data: {a: b}}
  expect: "code=201"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: forgiven}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: who, labels: {policy: reasons}}}
  expect: "code=403"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: large, labels: {policy: reasons}}}
  expect: "request: fallback"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: lines, labels: {policy: reasons}}}
  expect: "failed expression"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: noted, labels: {policy: reasons}}}
  expect: "no such key"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: scope, labels: {policy: reasons}}}
  expect: "code=201"
- do: POST /api/v1/nodes?dryRun=All
  body: {metadata: {name: scope, labels: {policy: reasons}}}
  expect: "no namespace"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: conditions}}}
  expect: "[expression"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: conditions}}, data: {a: a}}
  expect: "no such key: b"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: conditions}}, data: {b: c}}
  expect: "code=201"
- do: POST /api/v1/nodes?dryRun=All
  body: {metadata: {name: a, labels: {policy: named}}}
  expect: "of limit"
- do: POST /api/v1/nodes?dryRun=All
  body: {metadata: {name: a, labels: {policy: optional}}}
  expect: "cannot use namespaced"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: optional}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: global}}}
  expect: "failed expression"
- do: POST /api/v1/nodes?dryRun=All
  body: {metadata: {name: a, labels: {policy: scoped}}}
  expect: "as v1"
- do: POST /api/v1/namespaces/plain/secrets?dryRun=All
  body: {metadata: {name: a, labels: {policy: scoped}}}
  expect: "code=201"
- do: POST /apis/events.k8s.io/v1/namespaces/plain/events?dryRun=All
  body: {metadata: {name: a, labels: {policy: scoped}},
    eventTime: "2020-01-01T00:00:00.000000Z", type: Normal, action: a, reason: a, reportingController: a/b,
    reportingInstance: a, regarding: {namespace: plain}}
  expect: "as v1"
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {policy: tokens}}}
  expect: "code=201"
  as: al
- do: POST /api/v1/namespaces/plain/configmaps?dryRun=All
  body: {metadata: {name: b, labels: {policy: tokens}}}
  expect: "requestResource"
  as: al
- do: POST /apis/storage.k8s.io/v1/storageclasses?dryRun=All
  body: {metadata: {name: b, labels: {policy: tokens}}, provisioner: a}
  expect: "code=201"
  as: al
- do: POST /apis/authentication.k8s.io/v1/tokenreviews
  body: {metadata: {labels: {policy: conditions}}, spec: {token: a}}
  expect: "code=201"
  settle: true
# Only who changes which parameters are read must be allowed to read them.
- do: PATCH /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/limit?dryRun=All
  body: {spec: {failurePolicy: Ignore}}
  expect: "code=200"
  as: al
  ignore: .body
- do: PATCH /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/limit?dryRun=All
  body: {spec: {policyName: named}}
  expect: "field=spec.paramRef"
  as: al
  ignore: message
- do: PATCH /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/limit?dryRun=All
  body: {spec: {paramRef: {namespace: kube-system}}}
  expect: "field=spec.paramRef"
  as: al
  ignore: message
- do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies?dryRun=All
  body:
    metadata: {name: reader}
    spec: {matchConstraints: *everything, paramKind: {apiVersion: storage.k8s.io/v1, kind: StorageClass}, validations: [*never]}
  expect: "code=201"
  as: al
- do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings?dryRun=All
  body:
    metadata: {name: reader}
    spec: {policyName: limit, validationActions: [Deny], paramRef: {name: a, parameterNotFoundAction: Deny}}
  expect: "code=201"
  as: al
- do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies
  body:
    metadata: {name: bad}
    spec:
      matchConstraints: *everything
      matchConditions: [{name: a, expression: variables.a}]
      variables: [{name: a-b, expression: variables.later}]
      validations: [{expression: object.a, messageExpression: "1"}, {expression: params.a == 1}]
      auditAnnotations: [{key: a, valueExpression: "1"}]
  expect: "compilation failed"
- do: POST /apis/admissionregistration.k8s.io/v1beta1/mutatingadmissionpolicies
  body:
    metadata: {name: bad}
    spec:
      matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}]}
      mutations:
      - {patchType: JSONPatch, applyConfiguration: {}}
      - {patchType: JSONPatch, jsonPatch: {expression: "Object{}"}}
  expect: "must evaluate to"
- do: GET /apis/admissionregistration.k8s.io/v1beta1/mutatingadmissionpolicies/sidecar
  expect: "failurePolicy=Fail"
- do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies
  body:
    metadata: {name: reader}
    spec: {matchConstraints: *everything, paramKind: *configmap, validations: [{expression: "true"}]}
  expect: "field=spec.paramKind"
  as: jo
  ignore: message
- do: POST /apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings
  body:
    metadata: {name: reader}
    spec: {policyName: limit, validationActions: [Deny], paramRef: {name: a, parameterNotFoundAction: Deny}}
  expect: "field=spec.paramRef"
  as: jo
  ignore: message

# Answers of webhooks
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {check: "{allowed: false, status: {code: 200, message: m, details: {name: d}}}"}}}
  expect: "request: m"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {check: "{patchType: JSONPatch}"}}}
  expect: "may not return response.patchType"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{patch: W10=}"}}}
  expect: "but not response.patchType"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{patch: W10=, patchType: JSONPatch}"}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{patch: W3t9XQ==, patchType: Other}"}}}
  expect: "code=500"
  ignore: message
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {second: "{patch: WzFd}"}}}
  expect: "code=500"
  ignore: message
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {check: "{allowed: false}"}}}
  expect: "without explanation"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{allowed: false, warnings: [w], status: {code: 409, reason: Conflict}}"}}}
  expect: "code=409"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {check: "{uid: other}"}}}
  expect: "code=500"
  ignore: expected response.uid
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {open: "{uid: other}"}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {check: "{add: {/data: {}}}"}}}
  expect: "may not return response.patch"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{patchType: JSONPatch}"}}}
  expect: "but not response.patch"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {second: "{add: {/data: {a: b}, /unknown: 1}}"}}}
  expect: "reviews.first.1.request.object.data.a=b"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{add: {/metadata/name: b}}"}}}
  expect: "body.metadata.name=b"
  ignore: request.name=
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{add: {/metadata/namespace: plain}}"}}}
  expect: "does not match the namespace"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {second: "{add: {/metadata/managedFields: [{manager: a, operation: Other}]}}"}}}
  expect: "invalid state after admission"
  settle: true
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{add: {/metadata: 1}}"}}}
  expect: "code=500"
  ignore: message
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, annotations: {first: "{add: {/a/b: 1}}"}}}
  expect: "missing path"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {hook: slow}, annotations: {slow: "{hang: true}"}}}
  expect: "code=500"
  ignore: slow
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {hook: conditional}}, data: {a: call}}
  expect: "reviews.conditional"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: skipped, labels: {hook: conditional}}}
  expect: "code=201"
- do: POST /api/v1/namespaces/hooked/configmaps?dryRun=All
  body: {metadata: {name: a, labels: {hook: conditional}}}
  expect: "code=403"
- do: POST /api/v1/namespaces/hooked/pods?dryRun=All
  body:
    metadata: {name: a, annotations: {second: "{add: {/spec/initContainers: [{name: i, image: 'a:1'}]}}"}}
    spec: *pod
  expect: "body.spec.initContainers.0.imagePullPolicy=Always"

# Every operation and subresource
- do: POST /api/v1/namespaces/hooked/configmaps?fieldManager=m&fieldValidation=Strict
  body: {metadata: {name: a}}
  expect: "options.fieldManager=m"
- do: PATCH /api/v1/namespaces/hooked/configmaps/a
  body: {data: {a: b}}
  expect: "operation=UPDATE"
- do: PATCH /api/v1/namespaces/hooked/configmaps/a
  body: {metadata: {annotations: {first: "{add: {/metadata/name: b}}"}}}
  expect: "code=422"
  ignore: .body
- do: DELETE /api/v1/namespaces/hooked/configmaps/a
  body: {dryRun: [All], propagationPolicy: Background}
  expect: "operation=DELETE"
- do: DELETE /api/v1/namespaces/hooked/configmaps
  expect: "operation=DELETE"
  ignore: .body
- do: PATCH /api/v1/namespaces/hooked
  body: {metadata: {labels: {a: b}}}
  expect: "request.namespace=hooked"
- do: POST /api/v1/namespaces?dryRun=All
  body: {metadata: {name: a, labels: {hooks: here}}}
  expect: "reviews.check"
- do: DELETE /api/v1/namespaces/hooked?dryRun=All
  expect: "reviews.check"
  ignore: .body
- do: PATCH /api/v1/namespaces/hooked/pods/p?dryRun=All
  body: {metadata: {annotations: {first: "{add: {/spec/containers/0/terminationMessagePath: ''}}"}}}
  expect: "body.spec.containers.0.terminationMessagePath=/dev"
- do: PATCH /api/v1/namespaces/hooked/pods/p/status
  body: {status: {message: a}}
  expect: "subResource=status"
- do: PATCH /api/v1/namespaces/hooked/replicationcontrollers/r/scale
  body: {spec: {replicas: 2}}
  expect: "kind.kind=Scale"
  ignore: managedFields
- do: POST /api/v1/namespaces/hooked/pods/p/binding?dryRun=All
  body: {metadata: {name: p, annotations: {check: "{allowed: false}"}}, target: {name: a}}
  expect: "kind.kind=Binding"
  ignore: managedFields
- do: POST /api/v1/namespaces/hooked/pods/p/eviction?dryRun=All
  body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: p, annotations: {check: "{allowed: false}"}}}
  expect: "kind.kind=Eviction"
  ignore: managedFields
- do: POST /api/v1/namespaces/hooked/serviceaccounts/default/token
  body: {metadata: {annotations: {first: "{allowed: false}"}}}
  expect: "kind.kind=TokenRequest"
  ignore: managedFields
- do: POST /api/v1/namespaces/hooked/pods/p/exec?command=a&command=b&stdout=1&container=c
  expect: "object.command.1=b"
- do: POST /api/v1/namespaces/hooked/pods/p/attach?stdin=true
  expect: "kind=PodAttachOptions"
- do: GET /api/v1/namespaces/hooked/pods/p/proxy/a/b
  expect: "object.path=/a/b"

# Conversion
- do: APPLY /apis/example.com/v2/namespaces/plain/boxes/a?fieldManager=new
  body: {apiVersion: example.com/v2, kind: Box, metadata: {name: a}, spec: {volume: 1, color: red}}
  expect: "volume=1"
- do: GET /apis/example.com/v1/namespaces/plain/boxes/a
  expect: "size=1"
- do: APPLY /apis/example.com/v1/namespaces/plain/boxes/a?fieldManager=old
  body: {apiVersion: example.com/v1, kind: Box, metadata: {name: a}, spec: {size: 2}}
  expect: "field=.spec.volume"
- do: APPLY /apis/example.com/v1/namespaces/plain/boxes/a?fieldManager=new
  body: {apiVersion: example.com/v1, kind: Box, metadata: {name: a}, spec: {size: 3}}
  expect: "size=3"
- do: PATCH /apis/example.com/v2/namespaces/plain/boxes/a
  body: {spec: {volume: 4}}
  expect: "volume=4"
- do: GET /apis/example.com/v2/namespaces/plain/boxes?fieldSelector=spec.volume=4
  expect: "items.0.spec.volume=4"
- do: POST /apis/example.com/v2/namespaces/plain/boxes
  body: {apiVersion: example.com/v2, kind: Box, metadata: {name: b}, spec: {color: renamed}}
  expect: "must have the same name"
- do: POST /apis/example.com/v2/namespaces/plain/boxes?dryRun=All
  body:
    {apiVersion: example.com/v2, kind: Box, spec: {volume: 5},
     metadata: {name: b, labels: {policy: converted}}}
  expect: "failed expression"
- do: POST /apis/example.com/v2/namespaces/hooked/boxes
  body:
    {apiVersion: example.com/v2, kind: Box, spec: {volume: 5},
     metadata: {name: b, annotations: {second: "{add: {/spec/size: 7}}"}}}
  expect: "body.spec.volume=7"
- do: DELETE /apis/example.com/v2/namespaces/hooked/boxes/b
  expect: "oldObject.spec.size=7"

# Small plugins
- do: POST /apis/networking.k8s.io/v1/namespaces/plain/ingresses?dryRun=All
  body: {metadata: {name: a}, spec: {defaultBackend: {service: {name: a, port: {number: 1}}}}}
  expect: "ingressClassName=usual"
- do: POST /api/v1/namespaces/plain/services?dryRun=All
  body: {metadata: {name: a}, spec: {externalIPs: [192.0.2.9], ports: [{port: 1}]}}
  expect: "external IPs is denied"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body: {metadata: {name: a}, spec: {containers: [{name: c, image: a, resources: {limits: {a.b/gpu: 1}}}]}}
  expect: "key=a.b/gpu"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body: {metadata: {name: a}, spec: {<<: *pod, nodeSelector: {pool: b}}}
  expect: "conflicts with its namespace"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body:
    metadata: {name: a}
    spec:
      <<: *pod
      affinity:
        podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: zone, labelSelector: {}}]}
  expect: "has TopologyKey zone"
- do: POST /api/v1/namespaces/plain/pods?dryRun=All
  body:
    metadata: {name: a}
    spec:
      nodeSelector: {pool: a, disk: b}
      containers: [{name: c, image: "a:1", resources: {limits: {cpu: 1, a.b/gpu: 1, kubernetes.io/a: 1}}}]
      tolerations: [{key: a.b/gpu, operator: Exists, effect: NoSchedule}]
      volumes: [{name: v, image: {reference: "a:1", pullPolicy: Never}}]
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {}}]
  expect: "image.pullPolicy=Always"
- do: POST /api/v1/namespaces/hooked/pods?dryRun=All
  body: {metadata: {name: a, annotations: {second: "{add: {/spec/containers/0/imagePullPolicy: Never}}"}}, spec: *pod}
  expect: "body.spec.containers.0.imagePullPolicy=Always"
- do: POST /api/v1/namespaces/dry/configmaps?dryRun=All
  body: {metadata: {name: a}}
  expect: "code=404"
- do: POST /api/v1/namespaces/new/configmaps
  body: {metadata: {name: a}}
  expect: "code=201"
- do: POST /apis/scheduling.k8s.io/v1/priorityclasses
  body: {metadata: {name: a}, globalDefault: true}
  expect: "code=201"
- do: POST /apis/scheduling.k8s.io/v1/priorityclasses?dryRun=All
  body: {metadata: {name: b}, globalDefault: true}
  expect: "Only one default"
