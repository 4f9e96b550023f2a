# Where and how volumes are mounted, host paths and claims.
.volumes: &volumes
- {name: conf, configMap: {name: conf}}
- {name: secret, secret: {secretName: secret}}
- {name: empty}
- {name: projected, projected: {sources: [{configMap: {name: conf, items: [{key: a, path: dir/a}]}}]}}
- {name: downward, downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}
- {name: host, hostPath: {path: $HOST}}
nested:
  quick: true
  spec: &all {volumes: *volumes}
  c: {volumeMounts: [{name: secret, mountPath: /etc/app/tls}, {name: conf, mountPath: /etc/app}]}
  steps: [{patch: {configmaps/conf: {data: {a: new}}}, look: cat /etc/app/a /etc/app/tls/user, until: look = new}]
nested-deep: {spec: *all, c: {volumeMounts: [{name: projected, mountPath: /a/}, {name: downward, mountPath: /a//b/c}, {name: secret, mountPath: /a/b/c/d}, {name: empty, mountPath: /a/b/c/d/e}, {name: conf, mountPath: /a/b/c-d}]}}
nested-token: {spec: *all, c: {volumeMounts: [{name: secret, mountPath: /var/run/secrets}]}}
nested-in-itself: {spec: *all, c: {volumeMounts: [{name: conf, mountPath: /a}, {name: conf, mountPath: /a/again}]}}
nested-in-init: {spec: {<<: *all, initContainers: [{name: i, args: [once], volumeMounts: [{name: conf, mountPath: /a}, {name: empty, mountPath: /a/tmp}]}]}, c: {volumeMounts: [{name: conf, mountPath: /a}]}}
nested-over-item: {spec: *all, c: {volumeMounts: [{name: projected, mountPath: /a}, {name: empty, mountPath: /a/dir}]}}
nested-with-group: {spec: {<<: *all, securityContext: {fsGroup: 7}}, c: {volumeMounts: [{name: conf, mountPath: /a}, {name: empty, mountPath: /a/b/c}]}}
nested-file-in-empty: {spec: *all, c: {volumeMounts: [{name: empty, mountPath: /a}, {name: conf, mountPath: /a/file, subPath: a}]}}
untidy-paths: {spec: *all, c: {volumeMounts: [{name: empty, mountPath: relative}, {name: empty, mountPath: /with space/}, {name: empty, mountPath: /x/../z}, {name: empty, mountPath: "/a:b"}]}}
read-only: {spec: *all, c: {volumeMounts: [{name: empty, mountPath: /a, readOnly: true}, {name: conf, mountPath: /b, readOnly: false}, {name: host, mountPath: /c, readOnly: true, recursiveReadOnly: IfPossible}]}}
read-only-recursive: {spec: *all, c: {volumeMounts: [{name: host, mountPath: /a, readOnly: true, recursiveReadOnly: Enabled}]}}
propagation:
  spec: *all
  c:
    securityContext: {privileged: true}
    volumeMounts: [{name: host, mountPath: /a, mountPropagation: HostToContainer}, {name: empty, mountPath: /b, mountPropagation: Bidirectional}, {name: host, mountPath: /c, mountPropagation: None}]
over-hosts: {spec: *all, c: {volumeMounts: [{name: conf, mountPath: /etc/hosts, subPath: a}, {name: conf, mountPath: /etc/resolv.conf, subPath: b.conf}]}}
over-etc: {spec: *all, c: {volumeMounts: [{name: empty, mountPath: /etc}]}}
sub-file: {spec: *all, c: {volumeMounts: [{name: secret, mountPath: /etc/user, subPath: user}, {name: projected, mountPath: /d, subPath: dir}]}}
sub-missing-key: {spec: *all, c: {volumeMounts: [{name: conf, mountPath: /a, subPath: none}]}}
sub-created: {spec: *all, c: &created {volumeMounts: [{name: empty, mountPath: /a, subPath: x/y}, {name: empty, mountPath: /all}, {name: host, mountPath: /h, subPath: x/y}]}}
sub-created-with-group: {host: chmod 750 ., spec: {<<: *all, securityContext: {fsGroup: 7}}, c: *created}
sub-untidy: {spec: *all, c: {volumeMounts: [{name: empty, mountPath: /a, subPath: ./x//y/}, {name: empty, mountPath: /b, subPath: .}, {name: conf, mountPath: /c, subPath: a/}, {name: empty, mountPath: /d, subPath: $(A)}]}}
sub-behind-link: {host: mkdir real dir; ln -s ../real dir/link, spec: *all, c: {volumeMounts: [{name: host, mountPath: /a, subPath: dir/link/new}, {name: host, mountPath: /all}]}}
sub-absolute-link-inside: {host: mkdir real; touch real/x; ln -s $HOST/real link, spec: *all, c: &link {volumeMounts: [{name: host, mountPath: /a, subPath: link}]}}
sub-link-outside: {host: ln -s /etc link, spec: *all, c: *link}
sub-link-dangling: {host: ln -s none link, spec: *all, c: *link}
sub-pipe: {host: mkfifo link, spec: *all, c: *link}
expression: {spec: *all, c: {env: [{name: A, value: x/y}], volumeMounts: [{name: empty, mountPath: /a, subPathExpr: $(A)-$$(A)}, {name: empty, mountPath: /all}]}}
expression-empty:
  quick: true
  spec: *all
  c: {env: [{name: A, valueFrom: {fieldRef: {fieldPath: "metadata.labels['tenant']"}}}], volumeMounts: &expression [{name: host, mountPath: /a, subPathExpr: $(A)}]}
expression-undefined: {spec: *all, c: {volumeMounts: [{name: host, mountPath: /a, subPathExpr: $(B)/$(A)}]}}
expression-absolute: {spec: *all, c: {env: [{name: A, value: /etc}], volumeMounts: *expression}}
expression-parent: {spec: *all, c: {env: [{name: A, value: a/../b}], volumeMounts: *expression}}
host-untyped-missing: {c: &v {volumeMounts: [{name: v, mountPath: /v}]}, spec: {volumes: [{name: v, hostPath: {path: $HOST/a//b/}}]}}
host-untyped-missing-sub: {c: {volumeMounts: [{name: v, mountPath: /v, subPath: x}]}, spec: {volumes: [{name: v, hostPath: {path: $HOST/a}}]}}
host-directory-created: {c: *v, spec: {securityContext: {fsGroup: 7}, volumes: [{name: v, hostPath: {path: $HOST/a/b, type: DirectoryOrCreate}}]}}
host-file-created: {c: *v, spec: {volumes: [{name: v, hostPath: {path: $HOST/a, type: FileOrCreate}}]}}
host-file-without-parent: {c: *v, spec: {volumes: [{name: v, hostPath: {path: $HOST/a/b, type: FileOrCreate}}]}}
host-directory-missing: {c: *v, spec: &directory {volumes: [{name: v, hostPath: {path: $HOST/a, type: Directory}}]}}
host-directory-link: {host: mkdir b; touch b/x; ln -s b a, c: *v, spec: *directory}
host-not-a-file: {c: *v, spec: {volumes: [{name: v, hostPath: {path: $HOST, type: File}}]}}
host-not-a-socket: {c: *v, spec: {volumes: [{name: v, hostPath: {path: $HOST, type: Socket}}]}}
host-device: {host: mknod a c 1 3, c: *v, spec: {volumes: [{name: v, hostPath: {path: $HOST/a, type: CharDevice}}]}}
host-not-a-block: {host: mknod a c 1 3, c: *v, spec: {volumes: [{name: v, hostPath: {path: $HOST/a, type: BlockDevice}}]}}
claim: &claim
  host: mkdir -m 700 dir; touch dir/file; chmod 4500 dir/file; ln -s dir/file link
  create:
  - kind: PersistentVolume
    metadata: {name: $NS}
    spec: &local
      capacity: {storage: 1Gi}
      accessModes: [ReadWriteOnce]
      local: {path: $HOST}
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
  - &data {kind: PersistentVolumeClaim, metadata: {name: data}, spec: &request {volumeName: $NS, storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  c: *v
  spec: {volumes: &claimed [{name: v, persistentVolumeClaim: {claimName: data}}]}
claim-group: {<<: *claim, spec: &group {securityContext: {fsGroup: 7}, volumes: *claimed}}
claim-group-past-a-failure: {<<: *claim, host: "touch a b c; mount --bind -o ro b b", spec: *group}
claim-root-matches: {<<: *claim, host: touch a; chgrp 7 .; chmod 2770 ., spec: &mismatch {securityContext: {fsGroup: 7, fsGroupChangePolicy: OnRootMismatch}, volumes: *claimed}}
claim-root-differs: {<<: *claim, host: touch a; chgrp 7 .; chmod 770 ., spec: *mismatch}
claim-read-only: {<<: *claim, spec: {securityContext: {fsGroup: 7}, volumes: [{name: v, persistentVolumeClaim: {claimName: data, readOnly: true}}]}}
claim-twice: {<<: *claim, c: {volumeMounts: [{name: v, mountPath: /v}, {name: w, mountPath: /w}]}, spec: {volumes: [{name: v, persistentVolumeClaim: {claimName: data}}, {name: w, persistentVolumeClaim: {claimName: data}}]}}
claim-annotated-group: {<<: *claim, create: [{kind: PersistentVolume, metadata: {name: $NS, annotations: {pv.beta.kubernetes.io/gid: "1234"}}, spec: *local}, *data]}
claim-host-path: {<<: *claim, create: [{kind: PersistentVolume, metadata: {name: $NS}, spec: {<<: *local, local: null, hostPath: {path: $HOST}}}, *data], spec: *group}
claim-path-missing: {<<: *claim, host: rmdir $HOST}
claim-as-device: {<<: *claim, c: {volumeDevices: [{name: v, devicePath: /dev/v}]}}
