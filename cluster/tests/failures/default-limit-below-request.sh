# shellcheck shell=bash
# The container requests 48Mi and sets no limit. A LimitRange gives it a limit of 24Mi, which makes every pod invalid.
# Source: https://github.com/kubernetes/kubernetes/issues/51430
# Expect: limit ?range|less than or equal to memory limit|48Mi.*24Mi|24Mi.*48Mi
kubectl apply -f - <<END
apiVersion: v1
kind: LimitRange
metadata: {name: defaults}
spec: {limits: [{type: Container, default: {memory: 24Mi}}]}
END
for _ in {1..20}; do
  if kubectl run trial --image="${demo:?}" --dry-run=server -o yaml | grep -q 24Mi; then break; fi
  sleep 1
done
kubectl apply -f - <<END
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: ${demo:?}
        resources: {requests: {memory: 48Mi}}
END
