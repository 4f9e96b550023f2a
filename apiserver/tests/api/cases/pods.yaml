- path: /api/v1/namespaces/default/pods
  object:
    apiVersion: v1
    kind: Pod
    metadata: {name: p, labels: {app: a}}
    spec:
      containers:
      - name: c
        image: busybox
        ports: [{name: web, containerPort: 80}]
        env: [{name: A, value: b}]
        volumeMounts: [{name: v, mountPath: /v}]
        readinessProbe: {httpGet: {path: /, port: 80}}
      volumes: [{name: v, emptyDir: {}}]
  create:
  - {/spec/serviceAccountName: limited, /spec/volumes/1: {name: s, secret: {secretName: listed}}}
  - {/spec/serviceAccountName: limited, /spec/volumes/1: {name: s, secret: {secretName: other}}}
  - {/spec/serviceAccountName: limited, /spec/containers/0/envFrom: [{secretRef: {name: other}}]}
  - {/spec/serviceAccountName: limited, /spec/containers/0/env: [{name: A, valueFrom: {secretKeyRef: {name: other, key: k}}}]}
  - {/spec/serviceAccountName: limited, /spec/imagePullSecrets: [{name: listed}]}
  # Metadata
  - {/metadata/name: A_b}
  - {/metadata/name: ""}
  - {/metadata/name: ~}
  - {/metadata/name: -a}
  - {/metadata/name: a..b}
  - {/metadata/name: a.b}
  - {/metadata/name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
  - {/metadata/name: ~, /metadata/generateName: A_}
  - {/metadata/namespace: other}
  - {/metadata/labels/app: a b}
  - {/metadata/labels/app: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
  - {/metadata/labels/a b: c}
  - {/metadata/labels/A.b~1c: d}
  - {/metadata/labels/a~1b~1c: d}
  - {/metadata/annotations: {a b: c}}
  - {/metadata/finalizers: [a]}
  - {/metadata/finalizers: [a b]}
  - {/metadata/finalizers: [example.com/a]}
  - {/metadata/ownerReferences: [{apiVersion: v1, kind: Pod, name: x}]}
  - {/metadata/ownerReferences: [{apiVersion: v1, kind: Event, name: x, uid: u}]}
  - {/metadata/ownerReferences: [{apiVersion: "", kind: "", name: "", uid: ""}]}
  - /metadata/ownerReferences:
    - {apiVersion: v1, kind: Pod, name: x, uid: u, controller: true}
    - {apiVersion: v1, kind: Pod, name: y, uid: w, controller: true}
  - {/metadata/annotations: {seccomp.security.alpha.kubernetes.io/pod: runtime/default}}
  - {/metadata/annotations: {container.apparmor.security.beta.kubernetes.io/c: runtime/default}}
  - {/metadata/annotations: {container.apparmor.security.beta.kubernetes.io/x: runtime/default}}
  - why: upstream warns of a refused pod too that the annotation is deprecated
    /metadata/annotations: {container.apparmor.security.beta.kubernetes.io/c: what}
  - {/metadata/annotations: {scheduler.alpha.kubernetes.io/critical-pod: ""}}
  - {/metadata/annotations: {controller.kubernetes.io/pod-deletion-cost: x}}
  - {/metadata/annotations: {controller.kubernetes.io/pod-deletion-cost: "+1"}}
  - {/metadata/annotations: {kubernetes.io/config.mirror: x}}
  - {/metadata/annotations: {pod.beta.kubernetes.io/init-containers: x}}
  # Form
  - {/spec: ~}
  - {/spec/unknown: 1}
  - {/spec/containers/0/unknown: 1}
  - {/spec/containers: x}
  - {/spec/containers/0/image: 1}
  - {/spec/containers/0/ports/0/containerPort: "80"}
  - {/spec/containers/0/ports/0/containerPort: 80.5}
  - {/spec/containers/0/ports/0/containerPort: 99999999999}
  - {/kind: Service}
  - {/apiVersion: v2}
  - {/kind: ~}
  # Containers
  - {/spec/containers: []}
  - {/spec/containers: ~}
  - {/spec/containers/0/name: ""}
  - {/spec/containers/0/name: A}
  - {/spec/containers/0/name: a.b}
  - {/spec/containers/0/name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
  - {/spec/containers/0/image: ""}
  - {/spec/containers/0/image: ~}
  - {/spec/containers/0/image: " busybox"}
  - {/spec/containers/0/imagePullPolicy: Sometimes}
  - {/spec/containers/0/terminationMessagePolicy: Some}
  - {/spec/containers/0/terminationMessagePath: a}
  - {/spec/containers/0/workingDir: a}
  - {/spec/containers/1: {name: c, image: i}}
  - {/spec/initContainers: [{name: c, image: i}]}
  - {/spec/initContainers: [{name: i, image: i, restartPolicy: Never}]}
  - {/spec/initContainers: [{name: i, image: i, restartPolicy: Always}]}
  - {/spec/initContainers: [{name: i, image: i, restartPolicy: What}]}
  - {/spec/initContainers: [{name: i, image: i, readinessProbe: {tcpSocket: {port: 1}}}]}
  - {/spec/initContainers: [{name: i, image: i, lifecycle: {preStop: {exec: {command: [a]}}}}]}
  - {/spec/ephemeralContainers: [{name: e, image: i}]}
  - {/spec/containers/0/restartPolicy: Always}
  - {/spec/containers/0/restartPolicy: Never}
  - {/spec/containers/0/lifecycle: {preStop: {}}}
  - {/spec/containers/0/lifecycle: {preStop: {exec: {}}}}
  - {/spec/containers/0/lifecycle: {postStart: {exec: {command: [a]}, httpGet: {port: 80}}}}
  - {/spec/containers/0/lifecycle: {preStop: {sleep: {seconds: 31}}}}
  - {/spec/containers/0/lifecycle: {preStop: {sleep: {seconds: -1}}}}
  - {/spec/containers/0/lifecycle: {stopSignal: SIGTERM}}
  - {/spec/containers/0/lifecycle: {stopSignal: SIGWHAT}}
  # Ports
  - {/spec/containers/0/ports/0/containerPort: 0}
  - {/spec/containers/0/ports/0/containerPort: ~}
  - {/spec/containers/0/ports/0/containerPort: 65536}
  - {/spec/containers/0/ports/0/containerPort: -1}
  - {/spec/containers/0/ports/0/hostPort: 70000}
  - {/spec/containers/0/ports/0/hostPort: -1}
  - {/spec/containers/0/ports/0/hostIP: a}
  - {/spec/containers/0/ports/0/hostIP: 010.0.0.1}
  - {/spec/containers/0/ports/0/protocol: TCPP}
  - {/spec/containers/0/ports/0/protocol: tcp}
  - {/spec/containers/0/ports/0/protocol: SCTP}
  - {/spec/containers/0/ports/0/name: Web}
  - {/spec/containers/0/ports/0/name: a_b}
  - {/spec/containers/0/ports/0/name: "80"}
  - {/spec/containers/0/ports/0/name: a--b}
  - {/spec/containers/0/ports/0/name: -a}
  - {/spec/containers/0/ports/0/name: aaaaaaaaaaaaaaaaaaaa}
  - {/spec/containers/0/ports/1: {name: web, containerPort: 81}}
  - {/spec/containers/0/ports/1: {containerPort: 80}}
  - {/spec/containers/0/ports/1: {name: udp, containerPort: 80, protocol: UDP}}
  - {/spec/containers/1: {name: d, image: i, ports: [{containerPort: 80}]}}
  - {/spec/containers/1: {name: d, image: i, ports: [{containerPort: 81, name: web}]}}
  - /spec/containers/0/ports/0/hostPort: 80
    /spec/containers/1: {name: d, image: i, ports: [{containerPort: 80, hostPort: 80}]}
  - {/spec/hostNetwork: true}
  - {/spec/hostNetwork: true, /spec/containers/0/ports/0/hostPort: 81}
  # Environment
  - {/spec/containers/0/env/1: {name: A, value: c}}
  - {/spec/containers/0/env/1: {name: A, value: b}}
  - {/spec/containers/0/env/0/name: ""}
  - {/spec/containers/0/env/0/name: a=b}
  - {/spec/containers/0/env/0/name: a b}
  - {/spec/containers/0/env/0/name: 1a}
  - {/spec/containers/0/env/0/name: a-b.c}
  - {/spec/containers/0/env/0/value: 1}
  - {/spec/containers/0/env/0/valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {fieldPath: a.b}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {fieldPath: ""}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {fieldPath: spec.containers}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {fieldPath: spec.host}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {fieldPath: "metadata.labels['a b']"}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {fieldPath: "metadata.labels['a']"}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {fieldPath: metadata.labels}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {fieldRef: {apiVersion: v2, fieldPath: metadata.name}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {resourceFieldRef: {resource: cpu}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {resourceFieldRef: {resource: ""}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: "3"}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: 1m}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {configMapKeyRef: {name: a}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {configMapKeyRef: {key: a}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {configMapKeyRef: {name: A_, key: a}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {secretKeyRef: {name: a, key: a b}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {secretKeyRef: {name: a, key: ".."}}}}
  - {/spec/containers/0/env/0: {name: B, valueFrom: {secretKeyRef: {name: a, key: a}, fieldRef: {fieldPath: metadata.name}}}}
  - {/spec/containers/0/envFrom: [{}]}
  - {/spec/containers/0/envFrom: [{configMapRef: {name: ""}}]}
  - {/spec/containers/0/envFrom: [{configMapRef: {name: A_}}]}
  - {/spec/containers/0/envFrom: [{configMapRef: {name: a}, secretRef: {name: b}}]}
  - {/spec/containers/0/envFrom: [{prefix: "a=", secretRef: {name: b}}]}
  # Amounts
  - {/spec/containers/0/resources: {limits: {memory: 1.6Gi}}}
  - {/spec/containers/0/resources: {requests: {memory: 128m}}}
  - {/spec/containers/0/resources: {requests: {memory: 1.5}}}
  - {/spec/containers/0/resources: {requests: {ephemeral-storage: 100m}}}
  - {/spec/containers/0/resources: {requests: {memory: x}}}
  - {/spec/containers/0/resources: {requests: {memory: ""}}}
  - {/spec/containers/0/resources: {requests: {memory: 1 Gi}}}
  - {/spec/containers/0/resources: {requests: {memory: 1GB}}}
  - {/spec/containers/0/resources: {requests: {memory: -1}}}
  - {/spec/containers/0/resources: {requests: {cpu: -100m}}}
  - {/spec/containers/0/resources: {requests: {cpu: 0.0001}}}
  - {/spec/containers/0/resources: {requests: {cpu: 2}, limits: {cpu: 1}}}
  - {/spec/containers/0/resources: {requests: {cpu: 1500m}, limits: {cpu: 1.2}}}
  - {/spec/containers/0/resources: {requests: {what: 1}}}
  - {/spec/containers/0/resources: {requests: {a_b/c: 1}}}
  - {/spec/containers/0/resources: {requests: {example.com/a: 1}}}
  - {/spec/containers/0/resources: {limits: {example.com/a: 1}}}
  - {/spec/containers/0/resources: {limits: {example.com/a: 1.5}}}
  - {/spec/containers/0/resources: {requests: {example.com/a: 1}, limits: {example.com/a: 2}}}
  - {/spec/containers/0/resources: {requests: {kubernetes.io/a: 1}}}
  - {/spec/containers/0/resources: {requests: {storage: 1}}}
  - {/spec/containers/0/resources: {limits: {hugepages-2Mi: 2Mi}}}
  - {/spec/containers/0/resources: {limits: {hugepages-2Mi: 2Mi, cpu: 1}}}
  - {/spec/containers/0/resources: {limits: {hugepages-2Mi: 3Mi, cpu: 1}}}
  - {/spec/containers/0/resources: {limits: {hugepages-2Mi: 4Mi, cpu: 1}, requests: {hugepages-2Mi: 2Mi}}}
  - {/spec/containers/0/resources: {claims: [{name: a}]}}
  - {/spec/containers/0/resizePolicy: [{resourceName: cpu, restartPolicy: Maybe}]}
  - {/spec/containers/0/resizePolicy: [{resourceName: storage, restartPolicy: NotRequired}]}
  - {/spec/resources: {requests: {cpu: 1}}}
  - {/spec/resources: {requests: {cpu: 1}, limits: {cpu: 500m}}}
  - {/spec/resources: {requests: {storage: 1}}}
  - {/spec/resources: {requests: {cpu: 1}}, /spec/containers/0/resources: {requests: {cpu: 2}}}
  - {/spec/overhead: {cpu: 1}}
  # Probes
  - {/spec/containers/0/readinessProbe: {}}
  - {/spec/containers/0/readinessProbe/tcpSocket: {port: 80}}
  - {/spec/containers/0/readinessProbe/httpGet/port: 0}
  - {/spec/containers/0/readinessProbe/httpGet/port: ""}
  - {/spec/containers/0/readinessProbe/httpGet/port: A_b}
  - {/spec/containers/0/readinessProbe/httpGet/port: 70000}
  - {/spec/containers/0/readinessProbe/httpGet/port: ~}
  - {/spec/containers/0/readinessProbe/httpGet/path: ""}
  - {/spec/containers/0/readinessProbe/httpGet/scheme: ftp}
  - {/spec/containers/0/readinessProbe/httpGet/httpHeaders: [{name: "a b", value: c}]}
  - {/spec/containers/0/readinessProbe/initialDelaySeconds: -1}
  - {/spec/containers/0/readinessProbe/timeoutSeconds: -1}
  - {/spec/containers/0/readinessProbe/periodSeconds: -1}
  - {/spec/containers/0/readinessProbe/failureThreshold: -1}
  - {/spec/containers/0/readinessProbe/successThreshold: -1}
  - {/spec/containers/0/readinessProbe/terminationGracePeriodSeconds: 1}
  - {/spec/containers/0/livenessProbe: {tcpSocket: {port: 80}, successThreshold: 2}}
  - {/spec/containers/0/livenessProbe: {tcpSocket: {port: 80}, terminationGracePeriodSeconds: 0}}
  - {/spec/containers/0/livenessProbe: {exec: {}}}
  - {/spec/containers/0/startupProbe: {tcpSocket: {port: 80}, successThreshold: 2}}
  - {/spec/containers/0/startupProbe: {grpc: {port: 0}}}
  # Mounts and volumes
  - {/spec/containers/0/volumeMounts/0/name: none}
  - {/spec/containers/0/volumeMounts/0/name: ""}
  - {/spec/containers/0/volumeMounts/0/mountPath: ""}
  - {/spec/containers/0/volumeMounts/0/mountPath: "a:b"}
  - {/spec/containers/0/volumeMounts/0/mountPath: a}
  - {/spec/containers/0/volumeMounts/1: {name: v, mountPath: /v}}
  - {/spec/containers/0/volumeMounts/0/subPath: /a}
  - {/spec/containers/0/volumeMounts/0/subPath: a/../b}
  - {/spec/containers/0/volumeMounts/0/subPathExpr: ../a}
  - {/spec/containers/0/volumeMounts/0/subPath: a, /spec/containers/0/volumeMounts/0/subPathExpr: b}
  - {/spec/containers/0/volumeMounts/0/mountPropagation: Some}
  - {/spec/containers/0/volumeMounts/0/mountPropagation: Bidirectional}
  - {/spec/containers/0/volumeMounts/0/recursiveReadOnly: Enabled}
  - {/spec/containers/0/volumeMounts/0/recursiveReadOnly: Some}
  - {/spec/containers/0/volumeDevices: [{name: v, devicePath: /d}]}
  - {/spec/containers/0/volumeDevices: [{name: x, devicePath: ""}]}
  - {/spec/volumes/1: {name: v, emptyDir: {}}}
  - {/spec/volumes/0/name: V_}
  - {/spec/volumes/0/name: ""}
  - {/spec/volumes/0/emptyDir: ~}
  - {/spec/volumes/0/hostPath: {path: /a}}
  - {/spec/volumes/0/emptyDir: {sizeLimit: -1}}
  - {/spec/volumes/0/emptyDir: {sizeLimit: 1.5}}
  - {/spec/volumes/0/emptyDir: {medium: HugePages}}
  - {/spec/volumes/0/emptyDir: {medium: What}}
  - {/spec/volumes/0: {name: v, hostPath: {path: ""}}}
  - {/spec/volumes/0: {name: v, hostPath: {path: a/..}}}
  - {/spec/volumes/0: {name: v, hostPath: {path: /a, type: What}}}
  - {/spec/volumes/0: {name: v, secret: {}}}
  - {/spec/volumes/0: {name: v, secret: {secretName: a, defaultMode: 1000}}}
  - {/spec/volumes/0: {name: v, secret: {secretName: a, items: [{key: a}]}}}
  - {/spec/volumes/0: {name: v, secret: {secretName: a, items: [{key: "", path: ../a}]}}}
  - {/spec/volumes/0: {name: v, secret: {secretName: a, items: [{key: a, path: a, mode: 1000}]}}}
  - {/spec/volumes/0: {name: v, secret: {secretName: a, items: [{key: a, path: a}, {key: b, path: a}]}}}
  - {/spec/volumes/0: {name: v, configMap: {}}}
  - {/spec/volumes/0: {name: v, configMap: {name: a, defaultMode: -1}}}
  - {/spec/volumes/0: {name: v, configMap: {name: a, items: [{key: a, path: /a}]}}}
  - {/spec/volumes/0: {name: v, persistentVolumeClaim: {}}}
  - {/spec/volumes/0: {name: v, persistentVolumeClaim: {claimName: A_}}}
  - {/spec/volumes/0: {name: v, downwardAPI: {items: [{path: a}]}}}
  - {/spec/volumes/0: {name: v, downwardAPI: {items: [{path: a, fieldRef: {fieldPath: status.podIP}}]}}}
  - {/spec/volumes/0: {name: v, downwardAPI: {items: [{path: "", fieldRef: {fieldPath: metadata.name}}]}}}
  - {/spec/volumes/0: {name: v, downwardAPI: {items: [{path: a, resourceFieldRef: {resource: limits.cpu}}]}}}
  - {/spec/volumes/0: {name: v, projected: {}}}
  - {/spec/volumes/0: {name: v, projected: {sources: [{}]}}}
  - {/spec/volumes/0: {name: v, projected: {sources: [{secret: {name: ""}}]}}}
  - {/spec/volumes/0: {name: v, projected: {sources: [{serviceAccountToken: {path: ""}}]}}}
  - {/spec/volumes/0: {name: v, projected: {sources: [{serviceAccountToken: {path: a, expirationSeconds: 10}}]}}}
  - {/spec/volumes/0: {name: v, projected: {sources: [{secret: {name: a}, configMap: {name: b}}]}}}
  - /spec/volumes/0:
      name: v
      projected:
        sources:
        - {secret: {name: a, items: [{key: a, path: x}]}}
        - {configMap: {name: b, items: [{key: a, path: x}]}}
  - {/spec/volumes/0: {name: v, nfs: {server: "", path: a}}}
  - {/spec/volumes/0: {name: v, nfs: {server: a, path: /a}}}
  - {/spec/volumes/0: {name: v, csi: {}}}
  - {/spec/volumes/0: {name: v, csi: {driver: a_}}}
  - {/spec/volumes/0: {name: v, image: {reference: a}}}
  - {/spec/volumes/0: {name: v, image: {reference: "", pullPolicy: What}}}
  - {/spec/volumes/0: {name: v, gitRepo: {repository: a}}}
  - {/spec/volumes/0: {name: v, gitRepo: {repository: ""}}}
  - {/spec/volumes/0: {name: v, iscsi: {targetPortal: a, iqn: b, lun: 300}}}
  - {/spec/volumes/0: {name: v, iscsi: {targetPortal: a, iqn: "iqn.2020-01.com.a:b", lun: 1}}}
  - {/spec/volumes/0: {name: v, rbd: {monitors: [], image: ""}}}
  - {/spec/volumes/0: {name: v, rbd: {monitors: [a], image: b}}}
  - {/spec/volumes/0: {name: v, cephfs: {monitors: []}}}
  - {/spec/volumes/0: {name: v, cephfs: {monitors: [a]}}}
  - {/spec/volumes/0: {name: v, glusterfs: {endpoints: a, path: b}}}
  - {/spec/volumes/0: {name: v, glusterfs: {endpoints: "", path: ""}}}
  - {/spec/volumes/0: {name: v, fc: {lun: 1}}}
  - {/spec/volumes/0: {name: v, awsElasticBlockStore: {volumeID: a}}}
  - {/spec/volumes/0: {name: v, awsElasticBlockStore: {volumeID: "", partition: 300}}}
  - {/spec/volumes/0: {name: v, gcePersistentDisk: {pdName: ""}}}
  - {/spec/volumes/0: {name: v, azureDisk: {diskName: a, diskURI: b}}}
  - {/spec/volumes/0: {name: v, azureFile: {secretName: "", shareName: ""}}}
  - {/spec/volumes/0: {name: v, cinder: {volumeID: ""}}}
  - {/spec/volumes/0: {name: v, vsphereVolume: {volumePath: ""}}}
  - {/spec/volumes/0: {name: v, flexVolume: {driver: ""}}}
  - {/spec/volumes/0: {name: v, portworxVolume: {volumeID: ""}}}
  - {/spec/volumes/0: {name: v, quobyte: {registry: a, volume: ""}}}
  - {/spec/volumes/0: {name: v, storageos: {volumeName: ""}}}
  - {/spec/volumes/0: {name: v, scaleIO: {gateway: "", system: a}}}
  - {/spec/volumes/0: {name: v, photonPersistentDisk: {pdID: ""}}}
  - {/spec/volumes/0: {name: v, flocker: {datasetName: a, datasetUUID: b}}}
  - {/spec/volumes/0: {name: v, ephemeral: {}}}
  - {/spec/volumes/0: {name: v, ephemeral: {volumeClaimTemplate: {spec: {}}}}}
  - /spec/volumes/0:
      name: v
      ephemeral:
        volumeClaimTemplate:
          spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1.5}}}
  # The pod's own fields
  - {/spec/restartPolicy: Sometimes}
  - {/spec/restartPolicy: ""}
  - {/spec/dnsPolicy: What}
  - {/spec/dnsPolicy: None}
  - {/spec/dnsPolicy: None, /spec/dnsConfig: {nameservers: [a]}}
  - {/spec/dnsPolicy: None, /spec/dnsConfig: {nameservers: [010.1.1.1]}}
  - {/spec/dnsConfig: {nameservers: [1.1.1.1, 1.1.1.2, 1.1.1.3, 1.1.1.4]}}
  - {/spec/dnsConfig: {searches: [a_b, "-a"]}}
  - {/spec/dnsConfig: {options: [{name: ""}]}}
  - {/spec/terminationGracePeriodSeconds: -1}
  - {/spec/activeDeadlineSeconds: 0}
  - {/spec/activeDeadlineSeconds: -1}
  - {/spec/activeDeadlineSeconds: 3000000000}
  - {/spec/nodeName: A_}
  - {/spec/nodeSelector: {a b: c}}
  - {/spec/nodeSelector: {a: b c}}
  - {/spec/nodeSelector: {beta.kubernetes.io/os: linux}}
  - {/spec/nodeSelector: {failure-domain.beta.kubernetes.io/zone: a}}
  - {/spec/serviceAccountName: none}
  - {/spec/serviceAccountName: A_}
  - {/spec/serviceAccount: default}
  - {/spec/serviceAccount: none}
  - {/spec/priorityClassName: none}
  - {/spec/priorityClassName: system-node-critical}
  - {/spec/priority: 5}
  - {/spec/preemptionPolicy: Never}
  - {/spec/hostname: A_}
  - {/spec/hostname: a.b}
  - {/spec/subdomain: A_}
  - {/spec/hostnameOverride: a.b.c}
  - {/spec/hostnameOverride: A_}
  - {/spec/setHostnameAsFQDN: true, /spec/hostnameOverride: a}
  - {/spec/imagePullSecrets: [{name: ""}]}
  - {/spec/imagePullSecrets: [{}]}
  - {/spec/imagePullSecrets: [{name: a}, {name: a}]}
  - {/spec/hostAliases: [{ip: a}]}
  - {/spec/hostAliases: [{ip: 1.1.1.1, hostnames: [A_]}]}
  - {/spec/hostAliases: [{ip: 1.1.1.1, hostnames: [a]}, {ip: 1.1.1.1, hostnames: [b]}]}
  - {/spec/runtimeClassName: none}
  - {/spec/runtimeClassName: A_}
  # These classes are made in cluster.yaml.
  - {/spec/runtimeClassName: rc}
  - {/spec/runtimeClassName: rc, /spec/overhead: {cpu: 100m}}
  - {/spec/runtimeClassName: heavy}
  - {/spec/runtimeClassName: heavy, /spec/overhead: {cpu: 100m}}
  - {/spec/runtimeClassName: heavy, /spec/overhead: {cpu: 200m}}
  - {/spec/runtimeClassName: heavy, /spec/nodeSelector: {a: c}}
  - {/spec/runtimeClassName: heavy, /spec/nodeSelector: {a: b, c: d}}
  - {/spec/priorityClassName: pc}
  - {/spec/priorityClassName: pc, /spec/priority: 6}
  - {/spec/priorityClassName: pc, /spec/preemptionPolicy: Never}
  - {/spec/priorityClassName: system-what}
  - {/spec/shareProcessNamespace: true, /spec/hostPID: true}
  - {/spec/hostUsers: false}
  - {/spec/hostUsers: false, /spec/hostNetwork: true}
  - {/spec/schedulerName: a b}
  - {/spec/readinessGates: [{conditionType: a b}]}
  - {/spec/schedulingGates: [{name: a b}]}
  - {/spec/schedulingGates: [{name: a}, {name: a}]}
  - {/spec/schedulingGates: [{name: a}], /spec/nodeName: node1}
  - {/spec/os: {name: dos}}
  - {/spec/os: {name: windows}, /spec/hostPID: true}
  - {/spec/os: {name: linux}, /spec/securityContext: {windowsOptions: {runAsUserName: a}}}
  - {/spec/os: {name: windows}, /spec/securityContext: {runAsUser: 1, fsGroup: 1}}
  - {/spec/os: {name: windows}, /spec/containers/0/securityContext: {privileged: true, runAsUser: 1, capabilities: {add: [A]}}}
  - {/spec/enableServiceLinks: x}
  - {/spec/resourceClaims: [{name: a}]}
  - {/spec/resourceClaims: [{name: a, resourceClaimName: b, resourceClaimTemplateName: c}]}
  - {/spec/resourceClaims: [{name: a, resourceClaimName: b}, {name: a, resourceClaimName: b}]}
  # Tolerations, affinity, spreading
  - {/spec/tolerations: [{key: a, operator: Gt, value: "1"}]}
  - {/spec/tolerations: [{key: a, operator: Exists, value: b}]}
  - {/spec/tolerations: [{operator: Equal, value: b}]}
  - {/spec/tolerations: [{key: a b, operator: Exists}]}
  - {/spec/tolerations: [{key: a, effect: What}]}
  - {/spec/tolerations: [{key: a, effect: NoSchedule, tolerationSeconds: 1}]}
  - {/spec/tolerations: [{key: a, value: a b}]}
  - {/spec/topologySpreadConstraints: [{maxSkew: 0, topologyKey: a, whenUnsatisfiable: DoNotSchedule}]}
  - {/spec/topologySpreadConstraints: [{maxSkew: 1, topologyKey: "", whenUnsatisfiable: DoNotSchedule}]}
  - {/spec/topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: What}]}
  - {/spec/topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: ScheduleAnyway, minDomains: 2}]}
  - {/spec/topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, minDomains: 0}]}
  - {/spec/topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: What}]}
  - {/spec/topologySpreadConstraints: [{maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, matchLabelKeys: [app]}]}
  - /spec/topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: a}}, matchLabelKeys: [app]}
  - /spec/topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule}
    - {maxSkew: 1, topologyKey: a, whenUnsatisfiable: DoNotSchedule}
  - /spec/affinity:
      nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: []}}
  - /spec/affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In}]}]
  - /spec/affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists, values: [b]}]}]
  - /spec/affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Gt, values: [b]}]}]
  - /spec/affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: a b, operator: What, values: [b c]}]}]
  - /spec/affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchExpressions: [{key: beta.kubernetes.io/os, operator: In, values: [a b]}]}]
  - /spec/affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchFields: [{key: metadata.uid, operator: In, values: [a]}]}]
  - /spec/affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [a, b]}]}]
  - /spec/affinity:
      nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 0, preference: {}}]}
  - /spec/affinity:
      nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 101, preference: {}}]}
  - {/spec/affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{}]}}}
  - {/spec/affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a}]}}}
  - {/spec/affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a b}]}}}
  - {/spec/affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a, namespaces: [A_]}]}}}
  - /spec/affinity:
      podAntiAffinity:
        preferredDuringSchedulingIgnoredDuringExecution: [{weight: 101, podAffinityTerm: {topologyKey: a}}]
  - /spec/affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: a, labelSelector: {matchExpressions: [{key: a, operator: What}]}}
  - /spec/affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: a, labelSelector: {matchLabels: {a: b c}}, matchLabelKeys: [a b]}
  # Security
  - {/spec/securityContext: {runAsUser: -1}}
  - {/spec/securityContext: {runAsGroup: -1}}
  - {/spec/securityContext: {fsGroup: 9999999999}}
  - {/spec/securityContext: {supplementalGroups: [-1]}}
  - {/spec/securityContext: {supplementalGroupsPolicy: What}}
  - {/spec/securityContext: {fsGroupChangePolicy: What}}
  - {/spec/securityContext: {sysctls: [{name: a b, value: c}]}}
  - {/spec/securityContext: {sysctls: [{name: kernel.shm_rmid_forced, value: "1"}, {name: kernel.shm_rmid_forced, value: "1"}]}}
  - {/spec/securityContext: {seccompProfile: {type: What}}}
  - {/spec/securityContext: {seccompProfile: {type: Localhost}}}
  - {/spec/securityContext: {seccompProfile: {type: RuntimeDefault, localhostProfile: a}}}
  - {/spec/securityContext: {appArmorProfile: {type: Localhost}}}
  - {/spec/securityContext: {appArmorProfile: {type: What}}}
  - {/spec/securityContext: {appArmorProfile: {type: Localhost, localhostProfile: " a"}}}
  - {/spec/securityContext: {seLinuxChangePolicy: What}}
  - {/spec/securityContext: {windowsOptions: {gmsaCredentialSpecName: A_, runAsUserName: ""}}}
  - {/spec/containers/0/securityContext: {privileged: true, allowPrivilegeEscalation: false}}
  - {/spec/containers/0/securityContext: {capabilities: {add: [CAP_SYS_ADMIN]}, allowPrivilegeEscalation: false}}
  - {/spec/containers/0/securityContext: {runAsUser: -1}}
  - {/spec/containers/0/securityContext: {procMount: What}}
  - {/spec/containers/0/securityContext: {procMount: Unmasked}}
  - {/spec/containers/0/securityContext: {seccompProfile: {type: Localhost, localhostProfile: ../a}}}
  update:
  - {/spec/containers/0/image: other}
  - {/spec/containers/0/image: ""}
  - {/spec/containers/0/image: " other"}
  - {/spec/containers/0/name: d}
  - {/spec/containers/0/command: [a]}
  - {/spec/containers/0/lifecycle: {preStop: {}}}
  - {/spec/volumes/0: {name: v, csi: {}}}
  - {/spec/volumes/0: {name: v, persistentVolumeClaim: {}}}
  - {/spec/affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: []}}}}
  - {/spec/schedulingGates: [{name: a}, {name: a}]}
  - {/spec/containers/0/env/0/value: c}
  - {/spec/containers/0/resources: {requests: {cpu: 1}}}
  - {/spec/containers/9: {name: d, image: i}}
  - {/spec/initContainers: [{name: d, image: i}]}
  - {/spec/activeDeadlineSeconds: 5}
  - {/spec/activeDeadlineSeconds: -5}
  - {/spec/terminationGracePeriodSeconds: 5}
  - {/spec/tolerations/9: {key: a, operator: Exists}}
  - {/spec/tolerations/0/tolerationSeconds: 5}
  - {/spec/tolerations: []}
  - {/spec/nodeName: node1}
  - {/spec/nodeSelector: {a: b}}
  - {/spec/serviceAccountName: other}
  - {/spec/schedulingGates: [{name: a}]}
  - {/spec/restartPolicy: Never}
  - {/spec/hostNetwork: true}
  - {/spec/priority: 7}
  - {/metadata/name: q}
  - {/metadata/namespace: other}
  - {/metadata/labels: {a b: c}}
  - {/metadata/labels: {a: b}}
  - {/metadata/uid: other}
  - {/metadata/resourceVersion: "1"}
  - /metadata/resourceVersion: x
  - {/metadata/resourceVersion: ~}
  - {/metadata/creationTimestamp: "2020-01-01T00:00:00Z"}
  - {/metadata/creationTimestamp: x}
  - {/metadata/deletionTimestamp: "2020-01-01T00:00:00Z"}
  - {/metadata/generation: 7}
  - {/metadata/annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}
  - {/metadata/annotations: {kubernetes.io/config.mirror: x}}
