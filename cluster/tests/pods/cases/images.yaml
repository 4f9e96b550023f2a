# Pulls from the registry of ../registry.go. Each case has an image of its own.
pulled: {c: {image: "localhost:5000/$NS:1"}}
untagged: {c: {image: "localhost:5000/$NS"}}
always: {c: {image: "localhost:5000/stop-signal:1", imagePullPolicy: Always}}
never: {c: {image: "localhost:5000/$NS:1", imagePullPolicy: Never}}
missing: {c: {image: "localhost:5000/missing:1"}, until: &failed event Normal BackOff}
missing-in-init: {spec: {restartPolicy: Never, initContainers: [{name: i, image: "localhost:5000/missing:1"}]}, until: *failed}
corrected:
  c: {image: "localhost:5000/Upper:1"}
  steps: [{patch: {pods/p: {spec: {containers: [{name: c, image: "localhost:5000/probe:1"}]}}}, until: phase = Running}]
empty-tag: {quick: true, c: {image: "localhost:5000/probe:"}}
with-scheme: {c: {image: "http://localhost:5000/probe:1"}}
short-digest: {c: {image: "localhost:5000/probe@sha256:0123456789abcdef0123456789abcdef"}}
placeholder: {c: {image: "localhost:5000/probe:${TAG}"}}
login: &login
  create: [&secret {kind: Secret, metadata: {name: login}, type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: '{"auths": {"localhost:5000": {"username": "ann", "password": "pass1"}}}'}}]
  spec: {imagePullSecrets: [{name: login}]}
  c: {image: "localhost:5000/private/$NS:1"}
login-none: {<<: *login, spec: {}, until: *failed}
login-capitals: {<<: *login, create: [{<<: *secret, stringData: {.dockerconfigjson: '{"Auths": {"localhost:5000": {"Username": "ann", "Password": "pass1", "auth": null}}}'}}]}
login-url: {<<: *login, create: [{<<: *secret, stringData: {.dockerconfigjson: '{"auths": {"https://localhost:5000/v2/": {"auth": "YW5uOnBh\nc3Mx"}}}'}}]}
login-old-format: {<<: *login, create: [{<<: *secret, type: kubernetes.io/dockercfg, stringData: {.dockercfg: '{"local*:5000/priv": {"auth": "YW5uOnBhc3Mx"}}'}}]}
login-second: {<<: *login, create: [{<<: *secret, stringData: {.dockerconfigjson: '{"auths": {"localhost:5000/private": {"auth": "YTpiYw"}, "localhost:5000": {"auth": "YW5uOnBhc3Mx"}}}'}}]}
login-other-port: {<<: *login, create: [{<<: *secret, stringData: {.dockerconfigjson: '{"auths": {"localhost": {"auth": "YW5uOnBhc3Mx"}}}'}}], until: *failed}
login-untidy-list: {<<: *login, spec: {imagePullSecrets: [{name: ""}, {name: none}, {name: secret}, {name: login}]}}
secret-missing-unneeded: {spec: {imagePullSecrets: [{name: none}]}}
