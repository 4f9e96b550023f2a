# shellcheck shell=bash
# The program reads its port from SHOP_PORT, if that is set. A Service named shop makes the kubelet set it to a tcp://
# address.
# Source: https://github.com/langgenius/dify/issues/539
# Expect: SHOP_PORT|service[ -]?links?|tcp://[0-9]
kubectl apply -f - <<END
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  selector: {app: app}
  ports: [{port: 80, targetPort: 8080}]
END
kubectl wait endpointslice -l kubernetes.io/service-name=shop --for=create --timeout=30s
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
        command: [sh, -c, "exec httpd -f -p \${SHOP_PORT:-8080}"]
END
