# Pod templates that fail each check once and several times, in the pod and in its containers.
- spec: {containers: [{name: a, image: i}]}
- spec:
    securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
    containers:
    - name: a
      image: i
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}}
    volumes: [{name: implicit}, {name: secret, secret: {secretName: s}}]
- spec:
    hostPID: true
    containers:
    - name: a
      image: i
      ports: [{containerPort: 80, hostPort: 80}]
      livenessProbe: {tcpSocket: {host: a.example, port: 1}}
      securityContext:
        privileged: true
        runAsUser: 0
        runAsNonRoot: false
        capabilities: {add: [NET_RAW]}
        appArmorProfile: {type: Unconfined}
        seccompProfile: {type: Unconfined}
        seLinuxOptions: {type: container_engine_t}
    volumes: [{name: root, hostPath: {path: /}}]
- spec:
    hostPID: true
    hostIPC: true
    securityContext:
      runAsUser: 0
      runAsNonRoot: false
      appArmorProfile: {type: Unconfined}
      seccompProfile: {type: Unconfined}
      seLinuxOptions: {type: spc_t, role: r}
      sysctls:
      - {name: net.ipv4.tcp_wmem, value: "1"}
      - {name: net.ipv4.tcp_fin_timeout, value: "1"}
      - {name: net.ipv4.ip_local_reserved_ports, value: "1"}
      - {name: net.ipv4.tcp_syncookies, value: "1"}
    containers:
    - name: z
      image: i
      ports: [{containerPort: 80, hostPort: 9}]
      lifecycle: {preStop: {httpGet: {host: z.example, port: 1}}}
      securityContext: {privileged: true, runAsUser: 0, capabilities: {add: [SYS_TIME, CHOWN]}}
    - name: b
      image: i
      ports: [{containerPort: 81, hostPort: 10}]
      readinessProbe: {httpGet: {host: b.example, port: 1}}
      securityContext: {seccompProfile: {type: Unconfined}, seLinuxOptions: {type: other_t, user: u}}
    initContainers:
    - {name: init, image: i, securityContext: {privileged: true, capabilities: {add: [BPF], drop: [ALL]}}}
    volumes:
    - {name: z, hostPath: {path: /}}
    - {name: share, nfs: {server: s, path: /}}
    - {name: a, hostPath: {path: /a}}
- metadata:
    annotations:
      container.apparmor.security.beta.kubernetes.io/a: unconfined
      container.apparmor.security.beta.kubernetes.io/b: localhost/b
      container.seccomp.security.alpha.kubernetes.io/a: unconfined
      container.seccomp.security.alpha.kubernetes.io/b: docker/default
      seccomp.security.alpha.kubernetes.io/pod: unconfined
  spec: {containers: [{name: a, image: i}, {name: b, image: i}]}
- spec:
    hostUsers: false
    containers: [{name: a, image: i, securityContext: {procMount: Unmasked, runAsUser: 0}}]
- spec:
    os: {name: windows}
    hostNetwork: true
    securityContext: {windowsOptions: {hostProcess: true}}
    containers: [{name: a, image: i, securityContext: {windowsOptions: {hostProcess: true}}}]
