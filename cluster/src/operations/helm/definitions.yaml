# The server's defaults are spelled out, so that a start finds the stored definitions equal and writes nothing.
# The schemas have no defaults, because the record of an object's writers covers its spec as it was written.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: helmcharts.helm.cattle.io
  labels: {app.kubernetes.io/managed-by: keelson}
spec:
  group: helm.cattle.io
  scope: Namespaced
  names: {kind: HelmChart, listKind: HelmChartList, plural: helmcharts, singular: helmchart, shortNames: [hc]}
  conversion: {strategy: None}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Chart, type: string, jsonPath: .spec.chart}
        - {name: Version, type: string, jsonPath: .spec.version}
        - {name: TargetNamespace, type: string, jsonPath: .spec.targetNamespace}
        - {name: Status, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          type: object
          description: A Helm release of the same name. Keelson installs it with the rights of those who wrote this object.
          properties:
            spec:
              type: object
              properties:
                chart: {type: string, description: "The chart's name in repo, or its http, https or oci URL."}
                repo: {type: string, description: The URL of the repository that has the chart.}
                version: {type: string, description: "The chart's version, or a range. The default is the newest."}
                chartContent: {type: string, description: "A packaged chart in base64, which replaces chart, repo and version."}
                targetNamespace: {type: string, description: The namespace of the release. The default is that of this object.}
                createNamespace: {type: boolean, description: Create the target namespace if it is missing.}
                valuesContent: {type: string, description: Values as a YAML text.}
                values:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  description: Values that override valuesContent.
                valuesSecrets:
                  type: array
                  description: Secrets in this namespace whose keys hold YAML. They override values, in this order.
                  items:
                    type: object
                    properties:
                      name: {type: string}
                      keys: {type: array, items: {type: string}}
                      ignoreUpdates: {type: boolean, description: "The Secret may be missing, and its changes start no upgrade."}
                set:
                  type: object
                  description: Single values by their path, which override all others.
                  additionalProperties: {x-kubernetes-preserve-unknown-fields: true}
                authSecret:
                  type: object
                  description: A Secret with username and password, or with tls.crt and tls.key, for the repository.
                  properties: {name: {type: string}}
                authPassCredentials: {type: boolean, description: Send those credentials to other hosts than the repository's too.}
                dockerRegistrySecret:
                  type: object
                  description: A Secret with the key .dockerconfigjson, for an OCI registry.
                  properties: {name: {type: string}}
                repoCA: {type: string, description: "Further CAs to trust, in PEM."}
                repoCAConfigMap:
                  type: object
                  description: A ConfigMap whose values are further CAs to trust.
                  properties: {name: {type: string}}
                insecureSkipTLSVerify: {type: boolean, description: Do not verify the repository's certificate.}
                plainHTTP: {type: boolean, description: Reach an OCI registry without TLS.}
                timeout: {type: string, description: How long Helm waits for each hook. The default is 5m.}
                backOffLimit: {type: integer, description: How often a failure is retried. The default is 1000.}
                failurePolicy:
                  type: string
                  enum: [reinstall, retry, abort]
                  description: What happens to a failed release. The default is reinstall, which uninstalls it first.
                takeOwnership: {type: boolean, description: Adopt existing objects that belong to no release or to another.}
                serverSide:
                  type: string
                  enum: ["true", "false", auto]
                  description: Whether Helm 4 uses server-side apply.
                forceConflicts: {type: boolean, description: Let Helm 4 take fields from other managers.}
                driver: {type: string, enum: [secret, configmap], description: The kind of object in which Helm records the release.}
                bootstrap: {type: boolean, description: "Install before any node is Ready, which Keelson does for every chart."}
                helmVersion: {type: string, description: Only v3 is accepted.}
                jobImage: {type: string, description: "Refused, because Helm runs in no pod."}
                podSecurityContext: &securityContext
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  description: Refused, because Helm runs in no pod.
                securityContext: *securityContext
            status:
              type: object
              properties:
                jobName: {type: string, description: The Job with which k3s has installed the chart.}
                inputDigest: {type: string, description: Identifies the chart and values of the last attempt.}
                failures: {type: integer, description: How many attempts with them have failed.}
                retryTime: {type: string, description: The earliest time of the next attempt.}
                conditions:
                  type: array
                  items:
                    type: object
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      observedGeneration: {type: integer}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: helmchartconfigs.helm.cattle.io
  labels: {app.kubernetes.io/managed-by: keelson}
spec:
  group: helm.cattle.io
  scope: Namespaced
  names: {kind: HelmChartConfig, listKind: HelmChartConfigList, plural: helmchartconfigs, singular: helmchartconfig, shortNames: [hcc]}
  conversion: {strategy: None}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          description: Overrides the fields of the HelmChart that has the same name and namespace, apart from its field set.
          properties:
            spec:
              type: object
              properties:
                valuesContent: {type: string}
                values: {type: object, x-kubernetes-preserve-unknown-fields: true}
                valuesSecrets:
                  type: array
                  items:
                    type: object
                    properties:
                      name: {type: string}
                      keys: {type: array, items: {type: string}}
                      ignoreUpdates: {type: boolean}
                failurePolicy: {type: string, enum: [reinstall, retry, abort]}
                serverSide: {type: string, enum: ["true", "false", auto]}
                forceConflicts: {type: boolean}
