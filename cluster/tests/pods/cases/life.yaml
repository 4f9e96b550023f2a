# Restart policies, init containers, endings and logs.
.once: &fails-once {args: [stay, "[ -e /v/ran ] || { touch /v/ran; echo first; sleep 3; exit 3; }"], volumeMounts: &v [{name: v, mountPath: /v}]}
succeeds: {spec: &never {restartPolicy: Never}, c: {args: [once]}}
fails: {quick: true, spec: *never, c: {args: [once, echo why >/dev/termination-log; exit 3]}}
succeeds-on-failure: {spec: {restartPolicy: OnFailure}, c: {args: [once]}}
restarts: {spec: {volumes: [{name: v}]}, c: *fails-once, logs: ["previous=true&tailLines=1"], until: &restarted status.restartCount = 1}
restarts-on-failure: {spec: {restartPolicy: OnFailure, volumes: [{name: v}]}, c: *fails-once, until: *restarted}
one-of-two-fails: {spec: {<<: *never, containers: [{name: a, args: [once, exit 3]}]}}
one-of-two-succeeds: {spec: {restartPolicy: OnFailure, containers: [{name: a, args: [once]}]}}
mixed-results: {spec: {<<: *never, containers: [{name: a, args: [once, exit 255]}]}, c: {args: [once]}}
own-policy-never: {c: {restartPolicy: Never, args: [once, exit 3]}}
own-policy-on-failure: {spec: &never-v {<<: *never, volumes: [{name: v}]}, c: {<<: *fails-once, restartPolicy: OnFailure}, until: *restarted}
rule-matches: {spec: *never-v, c: {<<: *fails-once, restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [3]}}]}, until: *restarted}
rule-misses: {spec: *never-v, c: {<<: *fails-once, restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: NotIn, values: [3]}}]}}
init-order:
  spec: {volumes: [{name: v}], initContainers: [{name: z, args: [once, echo z >>/v/order], volumeMounts: *v}, {name: a, args: [once, echo a >>/v/order], volumeMounts: *v}]}
  c: {volumeMounts: *v}
init-runs: {spec: {initContainers: [{name: i}, {name: j}]}, until: state.running, steps: &deleted [{delete: pods/p, until: phase = (Failed|Succeeded)}]}
init-fails: {spec: {<<: *never, initContainers: [{name: i, args: [once, exit 3]}, {name: j}]}}
init-fails-once: {spec: {volumes: [{name: v}], initContainers: [{name: i, args: [once, "[ -e /v/ran ] || { touch /v/ran; exit 3; }"], volumeMounts: *v}]}, until: phase = Running}
init-own-policy: {spec: {initContainers: [{name: i, restartPolicy: Never, args: [once, exit 3]}]}}
sidecar-ends-with-job: {quick: true, spec: {<<: *never, initContainers: [&sidecar {name: s, restartPolicy: Always}]}, c: {args: [once, sleep 3]}, until: phase = Succeeded}
sidecar-killed-with-job: {spec: {<<: *never, terminationGracePeriodSeconds: 2, initContainers: [{<<: *sidecar, args: [once, sleep 999]}]}, c: {args: [once, sleep 3]}, until: phase = Succeeded}
sidecar-restarts: {spec: {<<: *never-v, initContainers: [{<<: [*sidecar, *fails-once]}]}, until: *restarted}
sidecar-before-failed-init: {spec: {<<: *never, initContainers: [*sidecar, {name: i, args: [once, sleep 3; exit 3]}]}, until: phase = Failed}
sidecar-ends-last:
  spec: {volumes: [{name: v}], initContainers: [{<<: *sidecar, volumeMounts: *v, args: [once, "trap 'ls /v >/dev/termination-log; exit' TERM; sleep 999 & wait"]}]}
  c: {volumeMounts: *v, args: [once, "trap 'sleep 2; touch /v/ended; exit 0' TERM; sleep 999 & wait"]}
  steps: *deleted
deadline: {spec: {activeDeadlineSeconds: 999}, steps: [{patch: {pods/p: {spec: {activeDeadlineSeconds: 1}}}, until: phase = Failed}]}
deleted: {steps: *deleted}
deleted-stubborn: {spec: {terminationGracePeriodSeconds: 2}, c: {args: [once, sleep 999]}, steps: *deleted}
deleted-without-grace: {spec: {terminationGracePeriodSeconds: 0}, c: {args: [once, sleep 999]}, steps: *deleted}
deleted-unmounted: {spec: {volumes: [{name: v, secret: {secretName: none}}]}, c: {volumeMounts: *v}, steps: *deleted}
deleted-unconfigured: {c: {envFrom: [{secretRef: {name: none}}]}, steps: *deleted}
stop-signal-of-image: {c: {image: "localhost:5000/stop-signal:1", args: [once, "trap 'exit 7' USR1; sleep 999 & wait"]}, steps: *deleted}
new-image: {steps: [{patch: &image {pods/p: {spec: {containers: [{name: c, image: "localhost:5000/settings:1"}]}}}, until: *restarted}]}
new-image-never: {spec: *never, steps: [{patch: *image}]}
new-image-never-with-pull: {spec: *never, steps: [{patch: {pods/p: {spec: {containers: [{name: c, image: "localhost:5000/$NS:1"}]}}}}]}
new-init-image: {spec: {initContainers: [{name: i, args: [once]}]}, steps: [{patch: {pods/p: {spec: {initContainers: [{name: i, image: "localhost:5000/settings:1"}]}}}}]}
new-sidecar-image: {spec: {initContainers: [*sidecar]}, steps: [{patch: {pods/p: {spec: {initContainers: [{name: s, image: "localhost:5000/settings:1"}]}}}, until: *restarted}]}
message-elsewhere: {spec: {<<: *never, securityContext: {runAsUser: 1000}}, c: {terminationMessagePath: /new/message, args: [once, printf 'done \377' >/new/message]}}
message-long: {spec: *never, c: {args: &long [once, seq 2000 >/dev/termination-log]}}
message-shared: {spec: {<<: *never, containers: [{name: a, args: *long}, {name: b, args: *long}, {name: d, args: *long}]}, c: {args: *long}}
message-from-lines: {spec: *never, c: &fallback {terminationMessagePolicy: FallbackToLogsOnError, command: [sh, -c, seq 100; exit 1]}}
message-from-long-line: {spec: *never, c: {<<: *fallback, command: [sh, -c, seq -s - 9000; exit 1]}}
message-not-from-success: {spec: *never, c: {<<: *fallback, command: [echo, fine]}}
logs:
  spec: *never
  c: {command: [sh, -c, 'printf "a\n\nb\r\n\377\n"; seq -s - 9000; printf "last\nopen"']}
  logs: [tailLines=0, tailLines=1, tailLines=3, limitBytes=4, "timestamps=true&tailLines=2", timestamps=true, previous=true, follow=true, sinceSeconds=9999, "sinceTime=2999-01-01T00:00:00Z"]
