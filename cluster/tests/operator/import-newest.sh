# shellcheck shell=bash
# The moves of import.sh with the newest upstream API server, and with kinds and fields that the oldest lacks.
export KUBE_APISERVER=$KUBE_APISERVER_NEWEST
packages jq openssl
certificate bundle /CN=bundle
cat >"${work:?}/further.yaml" <<END
{apiVersion: v1, kind: List, items: [
  {apiVersion: certificates.k8s.io/v1, kind: ClusterTrustBundle, metadata: {name: roots}, spec: {trustBundle: $(jq -Rs . bundle.crt)}},
  {apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: {name: broken},
    spec: {deviceSelector: {driver: gpu.example.com}, taint: {key: example.com/broken, effect: NoExecute}}},
  {apiVersion: storagemigration.k8s.io/v1, kind: StorageVersionMigration, metadata: {name: sets},
    spec: {resource: {group: apps, resource: statefulsets}}},
  {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicy, metadata: {name: idle},
    spec: {reinvocationPolicy: Never, mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: 'Object{}'}}],
      matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: [v1], resources: [configmaps], operations: [CREATE]}]}}},
  {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingAdmissionPolicyBinding, metadata: {name: idle}, spec: {policyName: idle}},
  {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: disks}, spec: {preventPodSchedulingIfMissing: true}},
  {apiVersion: v1, kind: Service, metadata: {name: 1st}, spec: {ports: [{port: 80}]}},
  {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: database},
    spec: {replicas: 0, selector: {matchLabels: {app: database}}, updateStrategy: {rollingUpdate: {maxUnavailable: 2}},
      template: {metadata: {labels: {app: database}}, spec: {containers: [{name: database, image: '${demo:?}'}],
        securityContext: {seLinuxChangePolicy: MountOption},
        volumes: [{name: roots, projected: {sources: [{clusterTrustBundle: {name: roots, path: roots.pem}}]}}]}}}}]}
END
# shellcheck source=/dev/null
. "${here:?}/import.sh"
