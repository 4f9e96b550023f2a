# The kinds that 1.35 lacks.
- path: /apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies
  object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: {name: mutating}
    spec:
      matchConstraints: {resourceRules: [{apiGroups: [example.com], apiVersions: [v1], operations: [CREATE], resources: [none]}]}
      reinvocationPolicy: Never
      mutations: [{patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'remove', path: '/a'}]"}}]
- path: /apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings
  object:
    apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicyBinding
    metadata: {name: mutating}
    spec: {policyName: absent}
- path: /apis/certificates.k8s.io/v1/clustertrustbundles
  object:
    apiVersion: certificates.k8s.io/v1
    kind: ClusterTrustBundle
    metadata: {name: "example.com:signer:first"}
    spec:
      signerName: example.com/signer
      trustBundle: |
        -----BEGIN CERTIFICATE-----
        MIHuMIGhoAMCAQICFHrXveFget6K8oRpqmlRS/eBIpRLMAUGAytlcDAMMQowCAYD
        VQQDDAFhMCAXDTI3MDEwMjA2MTUyM1oYDzIxMjYxMjA5MDYxNTIzWjAMMQowCAYD
        VQQDDAFhMCowBQYDK2VwAyEA6BtimNiIRZb6LhR8Ns9xFTyeWryWfe3gg2QGAxT8
        rvOjEzARMA8GA1UdEwEB/wQFMAMBAf8wBQYDK2VwA0EAu2CHbR7LgbthmuQInBJQ
        bqlMB1LFtZTgnoCQnXVpg7gkHooKP47xFF0anQmyiNAtFTuY0m0FadVSZjFxBGOe
        DA==
        -----END CERTIFICATE-----
- path: /apis/certificates.k8s.io/v1/namespaces/default/podcertificaterequests
  object:
    apiVersion: certificates.k8s.io/v1
    kind: PodCertificateRequest
    metadata: {name: request}
    spec:
      signerName: example.com/signer
      podName: web
      podUID: pod
      serviceAccountName: default
      serviceAccountUID: account
      nodeName: worker
      nodeUID: node
      stubPKCS10Request: MIGLMD8CAQAwDDEKMAgGA1UEAwwBYTAqMAUGAytlcAMhADKnCQ3nRvBsvS5PDF0qosFD2Zufe2/lhyyCQ+7xD/zioAAwBQYDK2VwA0EAiW2qcUnIAX0Zl1HsSv2rE7OKY/eao792Ev66SrXOtgtGuIplvyJqstFA4u3A23Ncc1EfIn8k48qY1LG7QinQAg==
- path: /apis/resource.k8s.io/v1/devicetaintrules
  object:
    apiVersion: resource.k8s.io/v1
    kind: DeviceTaintRule
    metadata: {name: hot}
    spec:
      deviceSelector: {driver: gpu.example.com}
      taint: {key: example.com/hot, effect: NoSchedule}
- path: /apis/storagemigration.k8s.io/v1/storageversionmigrations
  object:
    apiVersion: storagemigration.k8s.io/v1
    kind: StorageVersionMigration
    metadata: {name: deployments}
    spec: {resource: {group: apps, resource: deployments}}
