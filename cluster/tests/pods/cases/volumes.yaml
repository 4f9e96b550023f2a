# ConfigMaps, Secrets, the downward API, projected volumes and emptyDirs.
config: {c: &v {volumeMounts: [{name: v, mountPath: /v}]}, spec: {volumes: [{name: v, configMap: {name: conf}}]}}
config-modes: {c: *v, spec: {volumes: [{name: v, configMap: {name: conf, defaultMode: 0400, items: [{key: a, path: x/y/a, mode: 0777}, {key: a, path: again}, {key: a, path: none, mode: 0}]}}]}}
config-untidy-paths:
  quick: true
  c: *v
  spec: {volumes: [{name: v, configMap: {name: conf, items: [{key: a, path: ./a.conf}, {key: a, path: x/}, {key: a, path: p//q/./r}, {key: a, path: .hidden}, {key: a, path: a b..c}]}}]}
config-path-twice: {c: *v, spec: {volumes: [{name: v, configMap: {name: conf, items: [{key: a, path: x}, {key: b.conf, path: x}]}}]}}
config-binary: {create: [{kind: ConfigMap, metadata: {name: bin}, immutable: true, binaryData: {b: /wAB}, data: {.e: ""}}], c: *v, spec: {volumes: [{name: v, configMap: {name: bin}}]}}
config-empty: {create: [{kind: ConfigMap, metadata: {name: empty}}], c: *v, spec: {volumes: [{name: v, configMap: {name: empty}}]}}
config-key-missing: {c: *v, spec: {volumes: [{name: v, configMap: {name: conf, items: [{key: none, path: x}]}}]}}
config-key-optional: {c: *v, spec: {volumes: [{name: v, configMap: {name: conf, optional: true, items: [{key: none, path: x}, {key: a, path: a}]}}]}}
config-late:
  c: *v
  spec: {volumes: [{name: v, configMap: {name: late}}]}
  steps: [{create: &late [{kind: ConfigMap, metadata: {name: late}, data: {a: here}}], until: phase = Running}]
config-optional-comes-and-goes:
  c: *v
  spec: {volumes: [{name: v, configMap: {name: late, optional: true}}]}
  steps: [{create: *late, look: cat /v/a, until: look = here}, {delete: configmaps/late, look: ls /v, until: 'look = ""'}]
config-updated:
  c: {volumeMounts: [{name: v, mountPath: /v}, {name: v, mountPath: /fixed, subPath: a}]}
  spec: {securityContext: {fsGroup: 7}, volumes: [{name: v, configMap: {name: conf}}]}
  steps: [{patch: {configmaps/conf: {data: {a: new, b.conf: null, c: three}}}, look: "cat /v/* /fixed; stat -Lc ' %n %a %g' /v/*", until: look = .new}]
secret: {c: *v, spec: {volumes: [{name: v, secret: {secretName: secret}}]}}
secret-items: {c: *v, spec: {volumes: [{name: v, secret: {secretName: secret, defaultMode: 0440, items: [{key: user, path: ./dir/user}]}}]}}
secret-missing: {c: *v, spec: {volumes: [{name: v, secret: {secretName: none}}]}}
secret-missing-with-init: {c: *v, spec: {initContainers: [{name: i, args: [once]}], volumes: [{name: v, secret: {secretName: none}}]}}
secret-key-missing: {c: *v, spec: {volumes: [{name: v, secret: {secretName: secret, items: [{key: none, path: x}]}}]}}
secret-optional: {c: *v, spec: {volumes: [{name: v, secret: {secretName: none, optional: true, items: [{key: a, path: a}]}}]}}
two-missing: {c: &vw {volumeMounts: [{name: v, mountPath: /v}, {name: w, mountPath: /w}]}, spec: {volumes: [{name: v, secret: {secretName: none}}, {name: w, configMap: {name: none}}]}}
unused:
  quick: true
  spec: {volumes: [{name: a, secret: {secretName: none}}, {name: b, hostPath: {path: $HOST/none, type: File}}, {name: c, persistentVolumeClaim: {claimName: none}}]}
downward:
  metadata: {labels: {b: "2", a: "", example.com/z: x}, annotations: {note: "a\n\"é\"\t\u0001\u00a0"}}
  c: {<<: *v, resources: {limits: {memory: 100M}}}
  spec:
    volumes:
    - name: v
      downwardAPI:
        defaultMode: 0444
        items:
        - &labels {path: labels, fieldRef: {fieldPath: metadata.labels}}
        - {path: ./all/annotations, fieldRef: {fieldPath: metadata.annotations}}
        - {path: note, mode: 0600, fieldRef: {fieldPath: "metadata.annotations['note']"}}
        - {path: uid, fieldRef: {fieldPath: metadata.uid}}
        - {path: memory, resourceFieldRef: {containerName: c, resource: limits.memory, divisor: 1Mi}}
downward-empty: {c: *v, spec: {volumes: [{name: v, downwardAPI: {}}]}}
downward-nobody: {c: *v, spec: {volumes: [{name: v, downwardAPI: {items: [{path: m, resourceFieldRef: {containerName: nobody, resource: limits.cpu}}]}}]}}
downward-updated:
  c: *v
  spec: {volumes: [{name: v, downwardAPI: {items: [*labels]}}]}
  steps: [{patch: {pods/p: {metadata: {labels: {a: new}}}}, look: cat /v/labels, until: look = a}]
projected:
  c: *v
  spec:
    volumes: &projected
    - name: v
      projected:
        defaultMode: 0440
        sources:
        - {configMap: {name: conf, items: [{key: a, path: dir/a}]}}
        - {secret: {name: secret, items: [{key: user, path: dir/user, mode: 0400}]}}
        - {configMap: {name: none, optional: true}}
        - {secret: {name: none, optional: true}}
        - {downwardAPI: {items: [*labels]}}
        - {serviceAccountToken: {path: ./token, audience: vault, expirationSeconds: 700}}
        - {}
projected-for-user: {c: *v, spec: {securityContext: {runAsUser: 1000}, volumes: *projected}}
projected-for-group: {c: *v, spec: {securityContext: {runAsUser: 1000, fsGroup: 2000}, volumes: *projected}}
projected-for-two-users: {c: *v, spec: {securityContext: {runAsUser: 1000}, initContainers: [{name: i, args: [once], securityContext: {runAsUser: 0}}], volumes: *projected}}
projected-empty: {c: *v, spec: {volumes: [{name: v, projected: {}}]}}
projected-overlap:
  create: [{kind: Secret, metadata: {name: other}, stringData: {a: later}}]
  c: *v
  spec: {volumes: [{name: v, projected: {sources: [{configMap: {name: conf}}, {secret: {name: other}}]}}]}
projected-missing: {c: *v, spec: {volumes: [{name: v, projected: {sources: [{configMap: {name: none}}, {secret: {name: none}}]}}]}}
token-off: {spec: {automountServiceAccountToken: false}}
token-of-account: {create: [{kind: ServiceAccount, metadata: {name: app}}], spec: {serviceAccountName: app, serviceAccount: app}}
empty: {c: *v, spec: {volumes: [{name: v, emptyDir: {}}]}}
memory: {c: *v, spec: &memory {volumes: [{name: v, emptyDir: {medium: Memory}}]}}
memory-sized: {c: *vw, spec: {volumes: [{name: v, emptyDir: {medium: Memory, sizeLimit: 3M}}, {name: w, emptyDir: {medium: Memory, sizeLimit: "0"}}]}}
memory-above-limit: {c: {<<: *v, resources: {limits: {memory: 64Mi}}}, spec: {volumes: [{name: v, emptyDir: {medium: Memory, sizeLimit: 1Gi}}]}}
memory-as-shm: {c: {volumeMounts: [{name: v, mountPath: /dev/shm}]}, spec: *memory}
medium-unknown: {c: *v, spec: {volumes: [{name: v, emptyDir: {medium: memory}}]}}
medium-huge-pages: {c: *v, spec: {volumes: [{name: v, emptyDir: {medium: HugePages}}]}}
empty-overfull: {c: {<<: *v, args: [stay, head -c 2000000 /dev/zero >/v/x]}, spec: {volumes: [{name: v, emptyDir: {sizeLimit: 1Mi}}]}, until: phase = (Failed|Succeeded)}
group:
  quick: true
  c: {volumeMounts: [{name: a, mountPath: /a}, {name: b, mountPath: /b}, {name: c, mountPath: /c}, {name: d, mountPath: /d}, {name: e, mountPath: /e}]}
  spec:
    securityContext: {runAsUser: 1000, fsGroup: 2000}
    volumes:
    - {name: a, configMap: {name: conf, items: [{key: a, path: dir/a, mode: 0100}]}}
    - {name: b, secret: {secretName: secret, defaultMode: 0400}}
    - {name: c, emptyDir: {}}
    - {name: d, emptyDir: {medium: Memory}}
    - {name: e, downwardAPI: {items: [*labels]}}
group-zero: {c: *vw, spec: {securityContext: {fsGroup: 0}, volumes: [{name: v}, {name: w, secret: {secretName: secret, defaultMode: 0400}}]}}
group-leaves-later-files:
  c: *v
  spec: {securityContext: {fsGroup: 7}, volumes: [{name: v}], initContainers: [{<<: *v, name: i, args: [once, "touch /v/key; chmod 600 /v/key; chown 5:5 /v /v/key; chmod 700 /v"]}]}
