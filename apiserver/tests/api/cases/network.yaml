- path: /api/v1/namespaces/default/services
  object:
    apiVersion: v1
    kind: Service
    metadata: {name: s}
    spec: {selector: {app: a}, ports: [{name: web, port: 80}]}
  create:
  - {/metadata/name: A_}
  - {/metadata/name: 1a}
  - {/metadata/name: a.b}
  - {/metadata/name: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa}
  - {/spec: ~}
  - {/spec/ports: []}
  - {/spec/ports: ~}
  - {/spec/ports: [], /spec/clusterIP: None}
  - {/spec/ports/0/port: 0}
  - {/spec/ports/0/port: 65536}
  - {/spec/ports/0/port: ~}
  - {/spec/ports/0/name: A_}
  - {/spec/ports/0/name: a.b}
  - {/spec/ports/0/name: ""}
  - {/spec/ports/0/protocol: HTTP}
  - {/spec/ports/0/targetPort: 0}
  - {/spec/ports/0/targetPort: 70000}
  - {/spec/ports/0/targetPort: A_}
  - {/spec/ports/0/targetPort: ""}
  - {/spec/ports/0/targetPort: "80"}
  - {/spec/ports/0/appProtocol: a b}
  - {/spec/ports/0/appProtocol: kubernetes.io/h2c}
  - {/spec/ports/0/nodePort: 30000}
  - /spec/ports/0/nodePort: 80
    /spec/type: NodePort
  - {/spec/ports/0/nodePort: 30000, /spec/type: NodePort}
  - {/spec/ports/1: {port: 81}}
  - {/spec/ports/1: {name: web, port: 81}}
  - {/spec/ports/1: {name: other, port: 80}}
  - {/spec/ports/1: {name: other, port: 80, protocol: UDP}}
  - {/spec/type: NodePort, /spec/ports/0/nodePort: 30001, /spec/ports/1: {name: b, port: 81, nodePort: 30001}}
  - {/spec/selector: {a b: c}}
  - {/spec/selector: {a: b c}}
  - {/spec/type: What}
  - {/spec/type: ExternalName}
  - {/spec/type: ExternalName, /spec/externalName: A_}
  - {/spec/type: ExternalName, /spec/externalName: a.example.com}
  - {/spec/type: ExternalName, /spec/externalName: a.example.com, /spec/clusterIP: 10.96.0.9}
  - {/spec/type: ExternalName, /spec/externalName: a.example.com, /spec/clusterIP: None}
  - {/spec/externalName: a b}
  - {/spec/clusterIP: a}
  - {/spec/clusterIP: 10.0.0.1}
  - /spec/clusterIP: 10.96.0.1
  - {/spec/clusterIP: 10.96.0.77}
  - {/spec/clusterIP: 010.096.0.77}
  - {/spec/clusterIP: None, /spec/type: NodePort}
  - {/spec/clusterIP: None, /spec/type: LoadBalancer}
  - {/spec/clusterIPs: [10.96.0.77]}
  - {/spec/clusterIP: 10.96.0.78, /spec/clusterIPs: [10.96.0.77]}
  - {/spec/clusterIP: 10.96.0.78, /spec/clusterIPs: [10.96.0.78, 10.96.0.79]}
  - {/spec/clusterIPs: [a]}
  - {/spec/ipFamilies: [IPv6]}
  - {/spec/ipFamilies: [IPv5]}
  - {/spec/ipFamilies: [IPv4, IPv4]}
  - {/spec/ipFamilies: [IPv4, IPv6]}
  - {/spec/ipFamilyPolicy: What}
  - {/spec/ipFamilyPolicy: RequireDualStack}
  - {/spec/ipFamilyPolicy: PreferDualStack}
  - {/spec/externalIPs: [a]}
  - {/spec/externalIPs: [127.0.0.1]}
  - {/spec/externalIPs: [0.0.0.0]}
  - {/spec/externalIPs: [01.2.3.4]}
  - {/spec/externalIPs: [1.2.3.4]}
  - {/spec/externalIPs: ["::ffff:1.2.3.4"]}
  - {/spec/loadBalancerIP: a}
  - {/spec/loadBalancerIP: a, /spec/type: LoadBalancer}
  - {/spec/loadBalancerIP: 1.2.3.4, /spec/type: LoadBalancer}
  - {/spec/loadBalancerIP: 01.2.3.4, /spec/type: LoadBalancer}
  - {/spec/loadBalancerSourceRanges: [a]}
  - {/spec/loadBalancerSourceRanges: [a], /spec/type: LoadBalancer}
  - {/spec/loadBalancerSourceRanges: [1.2.3.4/33], /spec/type: LoadBalancer}
  - {/spec/loadBalancerSourceRanges: [1.2.3.4/8], /spec/type: LoadBalancer}
  - {/spec/loadBalancerSourceRanges: [" 1.0.0.0/8"], /spec/type: LoadBalancer}
  - {/metadata/annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: a}, /spec/type: LoadBalancer}
  - {/spec/loadBalancerClass: a b, /spec/type: LoadBalancer}
  - {/spec/loadBalancerClass: a}
  - {/spec/allocateLoadBalancerNodePorts: true}
  - {/spec/externalTrafficPolicy: Local}
  - {/spec/externalTrafficPolicy: What, /spec/type: NodePort}
  - {/spec/internalTrafficPolicy: What}
  - {/spec/healthCheckNodePort: 30005}
  - {/spec/healthCheckNodePort: 30005, /spec/type: LoadBalancer, /spec/externalTrafficPolicy: Cluster}
  - /spec/healthCheckNodePort: 5
    /spec/type: LoadBalancer
    /spec/externalTrafficPolicy: Local
  - {/spec/sessionAffinity: What}
  - {/spec/sessionAffinity: ClientIP}
  - {/spec/sessionAffinity: ClientIP, /spec/sessionAffinityConfig: {clientIP: {timeoutSeconds: 0}}}
  - {/spec/sessionAffinity: ClientIP, /spec/sessionAffinityConfig: {clientIP: {timeoutSeconds: 100000}}}
  - {/spec/sessionAffinity: None, /spec/sessionAffinityConfig: {clientIP: {timeoutSeconds: 5}}}
  - {/spec/trafficDistribution: What}
  - {/spec/trafficDistribution: PreferClose}
  - {/spec/trafficDistribution: PreferSameNode}
  - {/metadata/annotations: {service.kubernetes.io/topology-mode: Auto}, /spec/trafficDistribution: PreferClose}
  - {/metadata/annotations: {service.kubernetes.io/topology-aware-hints: Auto}}
  - {/spec/publishNotReadyAddresses: x}
  refused:
  - {/spec/clusterIP: 10.96.0.1}
  - {/spec/clusterIP: 10.95.0.1}
  - {/spec/clusterIP: 10.96.0.0}
  - {/spec/clusterIP: 10.96.255.255}
  - {/spec/ports/0/nodePort: 80, /spec/type: NodePort}
  - {/spec/ports/0/nodePort: -1, /spec/type: NodePort}
  - {/spec/healthCheckNodePort: 5, /spec/type: LoadBalancer, /spec/externalTrafficPolicy: Local}
  - {/metadata/name: kubernetes}
  update:
  - {/spec/clusterIP: 10.96.0.99}
  - {/spec/clusterIP: ""}
  - {/spec/clusterIP: None}
  - {/spec/clusterIP: ~, /spec/clusterIPs: ~}
  - {/spec/clusterIPs: [10.96.0.99]}
  - {/spec/type: ExternalName, /spec/externalName: a.b}
  - {/spec/type: ExternalName, /spec/externalName: a.b, /spec/clusterIP: ~, /spec/clusterIPs: ~}
  - {/spec/type: NodePort}
  - {/spec/type: LoadBalancer, /spec/loadBalancerClass: example.com/a}
  - {/spec/ports/0/port: 0}
  - {/spec/ports: []}
  - {/spec/selector: ~}
  - {/metadata/resourceVersion: ~}
- path: /api/v1/namespaces/default/services
  object:
    apiVersion: v1
    kind: Service
    metadata: {name: fixed}
    spec: {selector: {app: a}, ports: [{name: web, port: 80}], clusterIP: 10.96.0.55}
  update:
  - {/spec/ipFamilies: [IPv6]}
  - {/spec/ipFamilies: [IPv4, IPv6]}
  - {/spec/ipFamilies: [IPv4, IPv6], /spec/ipFamilyPolicy: PreferDualStack}
  - {/spec/ipFamilyPolicy: RequireDualStack}
  - {/spec/ipFamilyPolicy: ~}
  - {/spec/clusterIP: 10.96.0.56}
  - {/spec/clusterIP: 10.0.0.1}
  - {/spec/type: What}
  - {/spec/clusterIP: ""}
  - {/spec/clusterIP: ~}
  - {/spec/clusterIPs: ~}
  - {/spec/clusterIPs: []}
  - {/spec/clusterIPs: [10.96.0.56]}
  - {/spec/clusterIPs: [10.96.0.55, 10.96.0.56]}
  - {/spec/clusterIP: 10.96.0.56, /spec/clusterIPs: [10.96.0.56]}
  - {/spec/clusterIP: 10.96.0.56, /spec/clusterIPs: ~}
  - {/spec/clusterIP: None, /spec/clusterIPs: [None]}
  - {/spec/type: ExternalName, /spec/externalName: a.b}
- path: /api/v1/namespaces/default/endpoints
  object:
    apiVersion: v1
    kind: Endpoints
    metadata: {name: e}
    subsets: [{addresses: [{ip: 1.2.3.4}], ports: [{name: web, port: 80}]}]
  create:
  - {/metadata/name: A_}
  - {/subsets/0/addresses: []}
  - {/subsets/0/ports: []}
  - {/subsets/0/addresses/0/ip: a}
  - {/subsets/0/addresses/0/ip: ""}
  - {/subsets/0/addresses/0/ip: 127.0.0.1}
  - {/subsets/0/addresses/0/ip: 169.254.1.1}
  - {/subsets/0/addresses/0/ip: 224.0.0.1}
  - {/subsets/0/addresses/0/ip: 0.0.0.0}
  - {/subsets/0/addresses/0/ip: 01.2.3.4}
  - {/subsets/0/addresses/0/hostname: A_}
  - {/subsets/0/addresses/0/nodeName: A_}
  - {/subsets/0/ports/0/port: 0}
  - {/subsets/0/ports/0/name: A_}
  - {/subsets/0/ports/0/protocol: What}
  - {/subsets/0/ports/1: {port: 81}}
  - {/subsets/0/ports/0/appProtocol: a b}
  update:
  - {/subsets/0/addresses/0/ip: a}
  - {/subsets/0/addresses/0/nodeName: node1}
- path: /apis/discovery.k8s.io/v1/namespaces/default/endpointslices
  object:
    apiVersion: discovery.k8s.io/v1
    kind: EndpointSlice
    metadata: {name: es}
    addressType: IPv4
    endpoints: [{addresses: [1.2.3.4]}]
    ports: [{name: web, port: 80}]
  create:
  - {/metadata/name: A_}
  - {/addressType: ~}
  - {/addressType: What}
  - {/addressType: IPv6}
  - {/addressType: FQDN}
  - {/addressType: FQDN, /endpoints/0/addresses: [a.example.com]}
  - {/addressType: FQDN, /endpoints/0/addresses: [A_]}
  - {/endpoints: ~}
  - {/endpoints/0/addresses: []}
  - {/endpoints/0/addresses: [a]}
  - {/endpoints/0/addresses: [127.0.0.1]}
  - {/endpoints/0/addresses: [01.2.3.4]}
  - {/endpoints/0/hostname: A_}
  - {/endpoints/0/nodeName: A_}
  - {/endpoints/0/deprecatedTopology: {a: b}}
  - {/endpoints/0/deprecatedTopology: {a b: c}}
  - {/endpoints/0/hints: {forZones: [{name: ""}]}}
  - {/endpoints/0/hints: {forZones: [{name: a}, {name: a}]}}
  - {/endpoints/0/hints: {forNodes: [{name: A_}]}}
  - {/ports/0/port: 0}
  - {/ports/0/port: 70000}
  - {/ports/0/name: A_}
  - {/ports/0/protocol: What}
  - {/ports/0/appProtocol: a b}
  - {/ports/1: {name: web, port: 81}}
  update:
  - {/addressType: IPv6}
  - {/addressType: ~}
  - {/endpoints/0/addresses: [a]}
- path: /apis/networking.k8s.io/v1/namespaces/default/ingresses
  object:
    apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: {name: i}
    spec:
      rules:
      - host: a.example.com
        http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: s, port: {number: 80}}}}]}
  create:
  - {/metadata/name: A_}
  - {/spec: ~}
  - {/spec/rules: []}
  - {/spec/rules/0/host: A_}
  - {/spec/rules/0/host: 1.2.3.4}
  - {/spec/rules/0/host: "*.example.com"}
  - {/spec/rules/0/host: "a.*.com"}
  - {/spec/rules/0/http: ~}
  - {/spec/rules/0/http/paths: []}
  - {/spec/rules/0/http/paths/0/path: a}
  - {/spec/rules/0/http/paths/0/path: ""}
  - {/spec/rules/0/http/paths/0/path: /a//b}
  - {/spec/rules/0/http/paths/0/path: /a/../b}
  - {/spec/rules/0/http/paths/0/path: /a/.}
  - {/spec/rules/0/http/paths/0/path: /a%2fb}
  - {/spec/rules/0/http/paths/0/pathType: ~}
  - {/spec/rules/0/http/paths/0/pathType: What}
  - {/spec/rules/0/http/paths/0/pathType: Exact}
  - {/spec/rules/0/http/paths/0/pathType: ImplementationSpecific, /spec/rules/0/http/paths/0/path: a}
  - {/spec/rules/0/http/paths/0/backend: {}}
  - {/spec/rules/0/http/paths/0/backend: {service: {name: ""}}}
  - {/spec/rules/0/http/paths/0/backend: {service: {name: A_, port: {number: 80}}}}
  - {/spec/rules/0/http/paths/0/backend: {service: {name: s}}}
  - {/spec/rules/0/http/paths/0/backend: {service: {name: s, port: {number: 80, name: a}}}}
  - {/spec/rules/0/http/paths/0/backend: {service: {name: s, port: {number: 70000}}}}
  - {/spec/rules/0/http/paths/0/backend: {service: {name: s, port: {name: A_}}}}
  - {/spec/rules/0/http/paths/0/backend: {resource: {kind: "", name: ""}}}
  - {/spec/rules/0/http/paths/0/backend/resource: {kind: a, name: b}}
  - {/spec/defaultBackend: {}}
  - {/spec/defaultBackend: {service: {name: s, port: {name: a}}}}
  - {/spec/tls: [{hosts: [A_]}]}
  - {/spec/tls: [{hosts: ["*.a.com"], secretName: A_}]}
  - {/spec/ingressClassName: A_}
  - {/spec/ingressClassName: none}
  - {/metadata/annotations: {kubernetes.io/ingress.class: a}}
  - {/metadata/annotations: {kubernetes.io/ingress.class: a}, /spec/ingressClassName: a}
  - {/metadata/annotations: {kubernetes.io/ingress.class: a}, /spec/ingressClassName: b}
  update:
  - {/spec/rules/0/http/paths/0/path: a}
  - {/spec/ingressClassName: A_}
- path: /apis/networking.k8s.io/v1/ingressclasses
  object:
    apiVersion: networking.k8s.io/v1
    kind: IngressClass
    metadata: {name: ic}
    spec: {controller: example.com/a}
  create:
  - {/metadata/name: A_}
  - {/spec: ~}
  - {/spec/controller: ""}
  - {/spec/controller: a}
  - {/spec/controller: example.com/a b}
  - {/spec/parameters: {}}
  - {/spec/parameters: {kind: a, name: b}}
  - {/spec/parameters: {kind: a, name: b, scope: What}}
  - {/spec/parameters: {kind: a, name: b, scope: Namespace}}
  - {/spec/parameters: {kind: a, name: b, scope: Cluster, namespace: c}}
  - {/spec/parameters: {apiGroup: A_, kind: a/b, name: b/c}}
  - {/metadata/annotations: {ingressclass.kubernetes.io/is-default-class: maybe}}
  update:
  - {/spec/controller: example.com/b}
  - {/spec: ~}
  - {/spec/parameters: {kind: a, name: b, scope: What}}
- path: /apis/networking.k8s.io/v1/namespaces/default/networkpolicies
  object:
    apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: np}
    spec: {podSelector: {}, ingress: [{from: [{podSelector: {}}], ports: [{port: 80}]}]}
  create:
  - {/metadata/name: A_}
  - {/spec: ~}
  - {/spec/podSelector: {matchLabels: {a b: c}}}
  - {/spec/podSelector: {matchExpressions: [{key: a, operator: What}]}}
  - {/spec/ingress/0/from/0: {}}
  - {/spec/ingress/0/from/0: {podSelector: {matchLabels: {a: b c}}}}
  - {/spec/ingress/0/from/0: {namespaceSelector: {matchLabels: {a: b c}}}}
  - {/spec/ingress/0/from/0/ipBlock: {cidr: 1.0.0.0/8}}
  - {/spec/ingress/0/from/0: {ipBlock: {}}}
  - {/spec/ingress/0/from/0: {ipBlock: {cidr: a}}}
  - {/spec/ingress/0/from/0: {ipBlock: {cidr: 1.2.3.4/8}}}
  - {/spec/ingress/0/from/0: {ipBlock: {cidr: 1.0.0.0/8, except: [2.0.0.0/8]}}}
  - {/spec/ingress/0/from/0: {ipBlock: {cidr: 1.0.0.0/8, except: [a]}}}
  - {/spec/ingress/0/from/0: {ipBlock: {cidr: 1.0.0.0/8, except: [1.0.0.0/8]}}}
  - {/spec/ingress/0/ports/0: {port: 0}}
  - {/spec/ingress/0/ports/0: {port: A_}}
  - {/spec/ingress/0/ports/0: {port: 80, protocol: What}}
  - {/spec/ingress/0/ports/0: {port: 80, endPort: 70}}
  - {/spec/ingress/0/ports/0: {port: a, endPort: 70}}
  - {/spec/ingress/0/ports/0: {endPort: 70}}
  - {/spec/egress: [{to: [{}]}]}
  - {/spec/egress: [{to: [{podSelector: {}}], ports: [{port: 99999}]}]}
  - {/spec/policyTypes: [What]}
  - {/spec/policyTypes: [Ingress, Egress, Ingress]}
  update:
  - {/spec/ingress/0/ports/0/port: 0}
- path: /apis/networking.k8s.io/v1/servicecidrs
  object:
    apiVersion: networking.k8s.io/v1
    kind: ServiceCIDR
    metadata: {name: sc}
    spec: {cidrs: [10.97.0.0/16]}
  create:
  - {/spec/cidrs: []}
  - {/spec/cidrs: [a]}
  - {/spec/cidrs: [10.97.0.1/16]}
  - {/spec/cidrs: [10.97.0.0/16, 10.98.0.0/16]}
  - {/spec/cidrs: [10.97.0.0/16, "fd00::/64", "fd01::/64"]}
  update:
  - {/spec/cidrs: [10.98.0.0/16]}
- path: /apis/networking.k8s.io/v1/ipaddresses
  object:
    apiVersion: networking.k8s.io/v1
    kind: IPAddress
    metadata: {name: 10.96.3.3}
    spec: {parentRef: {resource: services, namespace: default, name: s}}
  create:
  - {/metadata/name: a}
  - {/metadata/name: 010.96.3.3}
  - {/spec/parentRef: ~}
  - {/spec/parentRef: {resource: "", name: ""}}
  - {/spec/parentRef: {group: A_, resource: a/b, namespace: a/b, name: a/b}}
  update:
  - {/spec/parentRef/name: other}
  - {/spec/parentRef/name: ""}
  - {/spec/parentRef: ~}
