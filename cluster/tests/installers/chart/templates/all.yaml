apiVersion: tests.keelson.dev/v1
kind: Greeting
metadata:
  name: {{ .Release.Name }}
spec:
  to: {{ .Values.to | quote }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  selector:
    matchLabels: {app: greeter}
  template:
    metadata:
      labels: {app: greeter}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: localhost/keelson/demo:1.0
          env:
            - name: TO
              value: {{ .Values.to | quote }}
