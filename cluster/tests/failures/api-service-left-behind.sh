# shellcheck shell=bash
# A metrics adapter was removed, but its APIService stayed. Discovery fails for that group, so a deleted namespace
# stays Terminating.
# Source: https://github.com/kubernetes/kubernetes/issues/75788
# Expect: usage\.f[0-9]+\.example\.com|usage-adapter
# Alone: kubectl delete apiservice -l example.com/left-behind
kubectl apply -f - <<END
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.usage.${namespace:?}.example.com, labels: {example.com/left-behind: "true"}}
spec:
  group: usage.$namespace.example.com
  version: v1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {namespace: $namespace, name: usage-adapter}
END
kubectl wait "apiservice/v1.usage.$namespace.example.com" --for=condition=Available=False --timeout=30s
for _ in {1..20}; do
  if kubectl api-resources 2>&1 | grep -q "usage.$namespace.example.com"; then break; fi
  sleep 1
done
kubectl delete namespace "$namespace" --wait=false
