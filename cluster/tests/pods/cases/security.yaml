# Users, privileges and namespaces.
user: {spec: {securityContext: {runAsUser: 1000}}}
user-unknown: {spec: {securityContext: {runAsUser: 4321, runAsGroup: 0}}}
user-overridden: {spec: {securityContext: {runAsUser: 1000, runAsGroup: 1000, runAsNonRoot: true}}, c: {securityContext: {runAsUser: 0, runAsGroup: 5, runAsNonRoot: false}}}
group-only: {c: {securityContext: {runAsGroup: 5}}}
group-only-in-pod: {spec: {securityContext: {runAsGroup: 5}}}
group-with-named-user: {c: {image: "localhost:5000/named-user:1", securityContext: {runAsGroup: 5}}}
groups: {spec: {securityContext: {runAsUser: 1000, fsGroup: 7, supplementalGroups: [9, 7, 0, 9], supplementalGroupsPolicy: Merge}}}
groups-strict: {spec: {securityContext: {runAsUser: 1000, supplementalGroupsPolicy: Strict}}}
image-user: {c: {image: "localhost:5000/numeric-user:1", securityContext: &non-root {runAsNonRoot: true}}}
image-user-named: {c: {image: "localhost:5000/named-user:1"}}
non-root-with-root-image: {spec: {securityContext: *non-root}}
non-root-with-named-user: {c: {image: "localhost:5000/named-user:1", securityContext: *non-root}}
non-root-with-user-zero: {spec: {securityContext: *non-root}, c: {securityContext: {runAsUser: 0}}}
empty: {spec: {securityContext: {seLinuxOptions: {}}}, c: {securityContext: {capabilities: {}, privileged: false, procMount: Default}}}
restricted:
  quick: true
  spec: {securityContext: {runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}}
  c: {securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}}}
capabilities-untidy: {c: {securityContext: {capabilities: {drop: [all], add: [net_admin, CAP_CHOWN, NONE]}}}}
privileged: {c: {securityContext: {privileged: true}}, spec: {containers: [{name: plain}]}}
privileged-init: {spec: {initContainers: [{name: i, args: [once], securityContext: {privileged: true}}]}}
seccomp-overridden: {spec: {securityContext: {seccompProfile: {type: RuntimeDefault}}}, c: {securityContext: {seccompProfile: {type: Unconfined}}}}
seccomp-file:
  host: "mkdir -p /var/lib/kubelet/seccomp; echo '{\"defaultAction\": \"SCMP_ACT_ALLOW\"}' >/var/lib/kubelet/seccomp/all.json"
  spec: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: ./all.json}}}
seccomp-file-missing: {c: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: none.json}}}}
apparmor-unconfined: {spec: {securityContext: {appArmorProfile: {type: Unconfined}}}}
apparmor-file: {c: {securityContext: {appArmorProfile: {type: Localhost, localhostProfile: none}}}}
selinux:
  spec: {securityContext: {seLinuxChangePolicy: Recursive, seLinuxOptions: {user: system_u, role: system_r, type: container_t, level: "s0:c1,c2"}}, containers: [{name: inherits}]}
  c: {securityContext: {seLinuxOptions: {type: spc_t}}}
sysctls:
  spec: {securityContext: {sysctls: [{name: net.ipv4.ip_local_port_range, value: "2000 3000"}, {name: kernel/shm_rmid_forced, value: "1"}]}}
  look: cat /proc/sys/net/ipv4/ip_local_port_range /proc/sys/kernel/shm_rmid_forced
sysctl-unsafe: {spec: {securityContext: {sysctls: [{name: net.core.somaxconn, value: "100"}]}}}
host-processes: {spec: {hostPID: true, hostIPC: true}, c: {env: [{name: PROBE_HOST, value: /dev/shm}]}}
shared-processes: {spec: {shareProcessNamespace: true}}
host-users: {spec: {hostUsers: true}}
own-users: {spec: {hostUsers: false}, c: {securityContext: {procMount: Unmasked}}}
runtime-class: {create: [{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: $NS}, handler: runc}], spec: {runtimeClassName: $NS}}
runtime-unknown: {create: [{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: $NS}, handler: none}], spec: {runtimeClassName: $NS}}
debug: {steps: [{patch: {pods/p/ephemeralcontainers: {spec: {ephemeralContainers: [&debug {name: e, image: "localhost:5000/probe:1", targetContainerName: c}]}}}, until: "e: status.state.running"}]}
debug-privileged: {quick: true, steps: [{patch: {pods/p/ephemeralcontainers: {spec: {ephemeralContainers: [{<<: *debug, securityContext: {privileged: true}}]}}}, until: "e: status.state.running"}]}
debug-ends: {steps: [{patch: {pods/p/ephemeralcontainers: {spec: {ephemeralContainers: [{<<: *debug, args: [once, exit 3]}]}}}, until: "e: status.state.terminated"}]}
debug-with-sources:
  c: {volumeMounts: [{name: v, mountPath: /v}]}
  spec: {volumes: [{name: v}]}
  steps: [{patch: {pods/p/ephemeralcontainers: {spec: {ephemeralContainers: [{<<: *debug, env: [{name: A, value: one}], volumeMounts: [{name: v, mountPath: /w}]}]}}}, until: "e: status.state.running"}]
debug-during-init:
  spec: {initContainers: [{name: i}]}
  until: "i: status.state.running"
  steps: [{patch: {pods/p/ephemeralcontainers: {spec: {ephemeralContainers: [{<<: *debug, targetContainerName: i}]}}}, until: "e: status.state.running"}]
