{apiVersion: v1, kind: ConfigMap, metadata: {name: site}, data: {index.html: first}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: nginx}
data:
  nginx.conf: |
    daemon off;
    pid /tmp/nginx.pid;
    events {}
    http {
      access_log off;
      server { listen 8443 ssl; ssl_certificate tls/tls.crt; ssl_certificate_key tls/tls.key; root /site; }
    }
---
{apiVersion: v1, kind: Service, metadata: {name: nginx}, spec: {selector: {app: nginx}, ports: [{port: 443, targetPort: https}]}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: site, annotations: {nginx.ingress.kubernetes.io/backend-protocol: HTTPS}}
spec:
  ingressClassName: nginx
  rules: [{host: site.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: nginx, port: {number: 443}}}}]}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: nginx}
spec:
  selector: {matchLabels: {app: nginx}}
  template:
    metadata: {labels: {app: nginx}}
    spec:
      securityContext: {runAsUser: 101}
      containers:
      - name: nginx
        image: localhost/programs:1
        command: [nginx, -e, stderr]
        ports: [{name: https, containerPort: 8443}]
        readinessProbe: {httpGet: {port: https, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 10}
        volumeMounts:
        - {name: config, mountPath: /etc/nginx}
        - {name: tls, mountPath: /etc/nginx/tls}
        - {name: site, mountPath: /site}
        - {name: cache, mountPath: /var/lib/nginx}
      volumes:
      - {name: config, configMap: {name: nginx}}
      - {name: tls, secret: {secretName: tls}}
      - {name: site, configMap: {name: site}}
      - {name: cache, emptyDir: {}}
