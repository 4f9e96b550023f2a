# The driver and its sidecars in one pod. `run` replaces @BIN@ with the directory of the programs.
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: mock.keelson.io}
spec: {podInfoOnMount: true, fsGroupPolicy: File}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: mock}
provisioner: mock.keelson.io
allowVolumeExpansion: true
---
apiVersion: v1
kind: Pod
metadata: {name: driver}
spec:
  serviceAccountName: driver
  containers:
  - name: driver
    image: localhost/keelson/demo:1.0
    command: [/programs/driver, /csi/socket, /data]
    securityContext: {privileged: true}
    volumeMounts:
    - &programs {name: programs, mountPath: /programs, readOnly: true}
    - &socket {name: socket, mountPath: /csi}
    - {name: data, mountPath: /data}
    - {name: pods, mountPath: /var/lib/kubelet/pods, mountPropagation: Bidirectional}
    - {name: plugins, mountPath: /var/lib/kubelet/plugins, mountPropagation: Bidirectional}
  - name: registrar
    image: localhost/keelson/demo:1.0
    command: [/programs/csi-node-driver-registrar, --csi-address=/csi/socket]
    args: [--kubelet-registration-path=/var/lib/kubelet/plugins/mock/socket]
    volumeMounts: [*programs, *socket, {name: registry, mountPath: /registration}]
  - name: provisioner
    image: localhost/keelson/demo:1.0
    command: [/programs/csi-provisioner, --csi-address=/csi/socket]
    volumeMounts: [*programs, *socket]
  - name: attacher
    image: localhost/keelson/demo:1.0
    command: [/programs/csi-attacher, --csi-address=/csi/socket]
    volumeMounts: [*programs, *socket]
  - name: resizer
    image: localhost/keelson/demo:1.0
    command: [/programs/csi-resizer, --csi-address=/csi/socket]
    volumeMounts: [*programs, *socket]
  volumes:
  - {name: data, emptyDir: {}}
  - {name: programs, hostPath: {path: "@BIN@"}}
  - {name: socket, hostPath: {path: /var/lib/kubelet/plugins/mock, type: DirectoryOrCreate}}
  - {name: pods, hostPath: {path: /var/lib/kubelet/pods, type: Directory}}
  - {name: plugins, hostPath: {path: /var/lib/kubelet/plugins, type: Directory}}
  - {name: registry, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
