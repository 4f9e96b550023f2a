# Probes and hooks. The query of a request chooses its response: see ../probe/serve.go.
.server: &server {env: [{name: PROBE_PORTS, value: 8080 8443s}], ports: [{name: web, containerPort: 8080}]}
.timing: &soon {initialDelaySeconds: 4, periodSeconds: 3, timeoutSeconds: 30}
http: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: web}}}}
https: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: 8443, scheme: HTTPS, path: /health}}}}
http-headers:
  c:
    <<: *server
    readinessProbe: {<<: *soon, httpGet: {port: 8080, path: /a, httpHeaders: [{name: host, value: a.example}, {name: x-a, value: "1"}, {name: X-A, value: " 2é "}, {name: Accept, value: text/plain}]}}
    livenessProbe: {<<: *soon, httpGet: {port: 8080, path: /b, httpHeaders: [{name: Accept, value: ""}, {name: user-agent, value: ""}, {name: Host, value: ""}]}}
http-paths:
  c:
    <<: *server
    startupProbe: {<<: *soon, httpGet: {port: 8080, path: /my app/é}}
    readinessProbe: {<<: *soon, httpGet: {port: 8080, path: "http://localhost:9/health?a=1#top"}}
    livenessProbe: {<<: *soon, httpGet: {port: 8080, path: health}}
http-odd-paths:
  c:
    <<: *server
    startupProbe: {<<: *soon, httpGet: {port: 8080, path: "/100%?a"}}
    readinessProbe: {<<: *soon, httpGet: {port: 8080, path: "//a/b%2Fc/../d"}}
    livenessProbe: {<<: *soon, httpGet: {port: 8080, path: "?q={\"a\"}"}}
http-host: {spec: {hostNetwork: true}, c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {host: localhost, port: 8080}}, livenessProbe: {<<: *soon, tcpSocket: {host: 127.0.0.1, port: 8080}}}}
http-fails: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: 8080, path: "/?status=500&body=why"}}}}
http-not-modified: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: 8080, path: "/?status=304"}}}}
http-redirect: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: 8080, path: "/a/b?status=302&location=../next%3Fstatus=404"}}}}
http-redirect-away: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: 8080, path: "/?status=302&location=http://login.example/&body=moved"}}}}
http-redirect-nowhere: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: 8080, path: "/?status=302"}}}}
http-refused: {c: {readinessProbe: {<<: *soon, httpGet: {port: 8080}}}}
http-slow: {c: {<<: *server, readinessProbe: {<<: *soon, timeoutSeconds: 2, httpGet: {port: 8080, path: "/?hang"}}}}
https-to-plain: {c: {<<: *server, readinessProbe: {<<: *soon, httpGet: {port: 8080, scheme: HTTPS}}}}
port-unknown: {c: {readinessProbe: {<<: *soon, httpGet: {port: none}}, livenessProbe: {<<: *soon, failureThreshold: 1, tcpSocket: {port: none}}}}
tcp: {c: {<<: *server, readinessProbe: {<<: *soon, successThreshold: 2, tcpSocket: {port: web}}}}
tcp-refused: {c: {readinessProbe: {<<: *soon, tcpSocket: {port: 8080}}}}
grpc: {c: {<<: *server, readinessProbe: {<<: *soon, grpc: {port: 8080}}}}
grpc-down: {c: {<<: *server, readinessProbe: {<<: *soon, grpc: {port: 8080, service: down}}}}
exec-fails: {c: {readinessProbe: {<<: *soon, exec: {command: [sh, -c, echo out; echo err >&2; exit 2]}}}}
exec-variables:
  c:
    env: [{name: A, value: one}, {name: B, value: $(A)}, {name: C, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
    readinessProbe: {<<: *soon, exec: {command: [sh, -c, "echo '$(A) $(B) $(C) $(D) $$'; false"]}}
exec-missing: {c: {livenessProbe: {<<: *soon, failureThreshold: 1, exec: {command: [/none]}}}}
exec-slow: {c: {readinessProbe: {<<: *soon, timeoutSeconds: 3, exec: {command: [sleep, "30"]}}}, until: Unhealthy}
ready-and-not:
  c: {<<: *server, readinessProbe: &sick {<<: *soon, failureThreshold: 1, httpGet: {port: 8080, path: "/?unless=/tmp/sick"}}}
  steps: [{exec: touch /tmp/sick}, {exec: rm /tmp/sick}]
liveness: {c: {<<: *server, livenessProbe: *sick}, steps: [{exec: touch /tmp/sick, until: status.restartCount = 1}]}
liveness-on-failure: {spec: {restartPolicy: OnFailure}, c: {<<: *server, livenessProbe: *sick}, steps: [{exec: touch /tmp/sick}]}
liveness-on-failure-with-pull: {spec: {restartPolicy: OnFailure}, c: {<<: *server, image: "localhost:5000/$NS", livenessProbe: *sick}, steps: [{exec: touch /tmp/sick}]}
liveness-never:
  spec: {restartPolicy: Never, terminationGracePeriodSeconds: 2}
  c: {args: [once, sleep 999], livenessProbe: &fails {<<: *soon, failureThreshold: 1, terminationGracePeriodSeconds: 1, tcpSocket: {port: 9}}}
  until: phase = Failed
liveness-grace:
  spec: {terminationGracePeriodSeconds: 600}
  c: {args: [once, sleep 999], livenessProbe: {<<: *fails, tcpSocket: null, exec: {command: [test, "!", -e, /tmp/sick]}}}
  steps: [{exec: touch /tmp/sick, until: status.restartCount = 1}]
startup-fails: {spec: {restartPolicy: Never}, c: {startupProbe: *fails}, until: state.terminated}
startup-holds-others: {c: {startupProbe: &waits {<<: *soon, failureThreshold: 999, tcpSocket: {port: 8}}, livenessProbe: *fails}}
sidecar-not-started: {spec: {initContainers: [{name: s, restartPolicy: Always, startupProbe: *waits}]}}
sidecar-not-ready: {spec: {initContainers: [{name: s, restartPolicy: Always, readinessProbe: *waits}]}}
gates:
  spec: {readinessGates: [{conditionType: example.com/a}, {conditionType: b}]}
  steps:
  - {patch: {pods/p/status: {status: {conditions: [{type: example.com/a, status: "True"}, {type: b, status: "False"}]}}}}
  - {patch: {pods/p/status: {status: {conditions: [{type: b, status: "True"}]}}}}
post-start: {c: {env: [{name: A, value: one}], lifecycle: {postStart: {exec: {command: [sh, -c, "echo '$(A)' $A >/tmp/hook"]}}}}, look: cat /tmp/hook}
post-start-fails: {spec: {restartPolicy: Never}, c: {lifecycle: {postStart: {exec: {command: [sh, -c, sleep 3; echo why; exit 3]}}}}, until: state.terminated}
post-start-sleep: {c: {lifecycle: {postStart: {sleep: {seconds: 1}}, preStop: {sleep: {seconds: 0}}}}}
post-start-http:
  spec: &sidecar {initContainers: [{<<: *server, name: s, restartPolicy: Always, startupProbe: {<<: *soon, tcpSocket: {port: 8080}}}]}
  c: {lifecycle: {postStart: {httpGet: {port: 8080, path: "hook a?status=500", httpHeaders: [{name: X-A, value: "1"}]}}}}
post-start-https-to-plain: {spec: *sidecar, c: {lifecycle: {postStart: {httpGet: {port: 8080, scheme: HTTPS, httpHeaders: [{name: Authorization, value: x}]}}}}}
pre-stop: {c: {lifecycle: {preStop: {exec: {command: [sh, -c, echo hook >/dev/termination-log]}}}}, steps: &deleted [{delete: pods/p, until: state.terminated}]}
pre-stop-fails: {c: {lifecycle: {preStop: {exec: {command: ["false"]}}}}, steps: *deleted}
pre-stop-tcp: {c: {lifecycle: {preStop: {tcpSocket: {port: 9}}}}, steps: *deleted}
