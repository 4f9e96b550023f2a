apiVersion: audit.k8s.io/v1
kind: Policy
omitManagedFields: true
rules:
- level: None
  users: ["system:apiserver"]
- level: None
  resources: [{group: "", resources: [configmaps], resourceNames: [quiet]}]
- level: Metadata
  resources: [{group: "", resources: [secrets, pods]}]
- level: Request
  omitStages: [RequestReceived]
  resources: [{group: apps, resources: ["*/scale", deployments]}]
- level: RequestResponse
  userGroups: ["system:masters"]
  namespaces: [default]
  resources: [{group: "", resources: ["configmaps/*"]}]
- level: Metadata
  verbs: [get]
  nonResourceURLs: ["/vers*"]
