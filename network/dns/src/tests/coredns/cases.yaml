# What both servers get. CoreDNS gets its kubeconfig in place of the comment "API".
corefile: |
  . {
      kubernetes cluster.local in-addr.arpa ip6.arpa {
          # API
          pods insecure
          fallthrough in-addr.arpa ip6.arpa
      }
      rewrite name shop.test web.default.svc.cluster.local
      rewrite name suffix .short. .default.svc.cluster.local. answer auto
      template IN A nip.test {
          match ^ip-(?P<host>[0-9]+)[.]
          answer "{{ .Name }} 60 IN A 192.0.2.{{ .Group.host }}"
          fallthrough
      }
      template ANY ANY blocked.test {
          rcode NXDOMAIN
      }
      forward . 127.0.0.5 {
          except private.test
      }
      loadbalance
  }
  second.local {
      kubernetes {
          # API
          ttl 600
      }
  }
  hosts.test {
      hosts {
          192.0.2.7 printer.hosts.test both.hosts.test
          2001:db8::7 both.hosts.test
      }
  }
  tcp.test {
      forward . 127.0.0.5 {
          force_tcp
      }
  }

# Services in `default`, with their EndpointSlices. A number stands for so many endpoints.
services:
  web:
    spec:
      clusterIP: 10.96.0.5
      ports: &ports [{name: http, port: 80}, {name: dns, port: 53, protocol: UDP}, {name: sig, port: 53, protocol: SCTP}]
    slices:
    - &v4
      addressType: IPv4
      ports: &targets [{name: http, port: 8080}, {name: dns, port: 5353, protocol: UDP}]
      endpoints:
      - {addresses: [10.244.0.1], hostname: pod-0}
      - {addresses: [10.244.0.2], conditions: {ready: true}, targetRef: {kind: Pod, name: target}}
      - &unready {addresses: [10.244.0.3], hostname: unready, conditions: {ready: false}}
      - {addresses: [10.244.0.4], conditions: {ready: false, serving: true, terminating: true}}
  six:
    spec: {clusterIP: "fd00:96::5", ipFamilies: [IPv6], ports: *ports}
    slices:
    - &v6
      addressType: IPv6
      ports: *targets
      endpoints: [{addresses: ["fd00::1"], hostname: pod-0}, {addresses: ["fd00::2"]}, {addresses: ["fd00:1::"]}]
  dual:
    spec: {clusterIP: 10.96.0.6, clusterIPs: [10.96.0.6, "fd00:96::6"], ipFamilyPolicy: RequireDualStack, ports: *ports}
    slices: [*v4, *v6]
  node-port: {spec: {type: NodePort, clusterIP: 10.96.0.7, ports: [{port: 80}]}, slices: [*v4]}
  balancer: {spec: {type: LoadBalancer, clusterIP: 10.96.0.8, externalIPs: [192.0.2.8], ports: *ports}}
  headless: {spec: &headless {clusterIP: None, ports: *ports}, slices: [*v4]}
  headless-dual: {spec: *headless, slices: [*v4, *v6]}
  headless-empty: {spec: *headless, slices: [{addressType: IPv4, endpoints: []}]}
  published:
    spec: {clusterIP: None, publishNotReadyAddresses: true}
    slices:
    - addressType: IPv4
      ports: *targets
      endpoints: [*unready, {addresses: [10.244.0.1], hostname: pod-0, conditions: {ready: true, serving: false}}]
  portless: {spec: {clusterIP: None}, slices: [{<<: *v4, ports: []}]}
  numberless: {spec: {clusterIP: None}, slices: [{<<: *v4, ports: [{name: http}]}]}
  overlapping:
    spec: *headless
    slices:
    - *v4
    - addressType: IPv4
      ports: [{name: http, port: 9090}]
      endpoints: [{addresses: [10.244.0.1, 10.244.0.5], hostname: pod-0}, {addresses: [10.96.0.5]}]
  by-name: {spec: *headless, slices: [{addressType: FQDN, ports: *targets, endpoints: [{addresses: [glue.example]}]}]}
  many: {spec: *headless, slices: [{<<: *v4, endpoints: 120}]}
  deleted: {slices: [{<<: *v4, endpoints: 1}]}
  outside: {spec: {type: ExternalName, externalName: all.example, ports: *ports}, slices: [*v4]}
  outside-alias: {spec: {type: ExternalName, externalName: www.example.}}
  outside-absent: {spec: {type: ExternalName, externalName: absent.example}}
  outside-failing: {spec: {type: ExternalName, externalName: failing.example}}
  inside: {spec: {type: ExternalName, externalName: web.default.svc.cluster.local}}
  inside-alias: {spec: {type: ExternalName, externalName: outside-alias.default.svc.cluster.local}}
  inside-absent: {spec: {type: ExternalName, externalName: absent.default.svc.cluster.local}}
  circle: {spec: {type: ExternalName, externalName: circle.default.svc.cluster.local}}
  number: {spec: {type: ExternalName, externalName: 192.0.2.1}}
  kube-dns:
    namespace: kube-system
    spec: {clusterIP: 10.96.0.10, ports: *ports}
    slices: [{<<: *v4, endpoints: [{addresses: [192.0.2.53]}]}]

# In a name, `$` is each Service, `~` is `.default.svc.cluster.local.`, and an address stands for its reverse name.
# After a type come the options of the query; a number is its UDP payload.
queries:
- types: A+1232 AAAA SRV+4096
  names: >
    $~ pod-0.$~ POD-0.$.Default.SVC.Cluster.Local. unready.$~ target.$~ 10-244-0-1.$~ 10-244-0-2.$~ 10-244-0-4.$~ fd00--2.$~
    fd00-1--0.$~ _http._tcp.$~ _dns._udp.$~ _sig._sctp.$~ _http._udp.$~ _80._tcp.$~ http.tcp.$~ _._tcp.$~ _._.$~ _tcp.$~
    _http._tcp.pod-0.$~ *.$~ $.empty.svc.cluster.local.
- types: A AAAA SRV CNAME TXT MX NS SOA PTR ANY HTTPS
  names: >
    $~ pod-0.web~ _http._tcp.web~ *~ any~ web.default.cluster.local. cluster.local. svc.cluster.local. pod.cluster.local.
    default.svc.cluster.local. empty.svc.cluster.local. absent.svc.cluster.local. empty.pod.cluster.local.
    dns-version.cluster.local. ns.dns.cluster.local. 10-1-2-3.default.pod.cluster.local. 10.96.0.5 in-addr.arpa.
    all.example. ALL.Example. www.example. glue.example. absent.example. failing.example. refused.example. .
- types: A AAAA
  names: >
    10-1-2-3.empty.pod.cluster.local. 10-1-2-3.absent.pod.cluster.local. 10-1-2.default.pod.cluster.local.
    10-1-2-256.default.pod.cluster.local. 010-1-2-3.default.pod.cluster.local. 10.1.2.3.default.pod.cluster.local.
    fd00--9.default.pod.cluster.local. fd00-0-0-0-0-0-0-9.default.pod.cluster.local. fd00-1--9.default.pod.cluster.local.
    0--ffff-a01-203.default.pod.cluster.local. target.default.pod.cluster.local. a.10-1-2-3.default.pod.cluster.local.
    a.b.c.10-1-2-3.default.pod.cluster.local. absent.pod.cluster.local. all.example~ all.example.svc.cluster.local.
    all.example.cluster.local. kube-dns.kube-system.svc.cluster.local.
- types: A AAAA SRV
  names: >
    web.default.svc.second.local. absent.default.svc.second.local. 10-1-2-3.default.pod.second.local. default.pod.second.local.
    shop.test. web.short. outside-absent.short. ip-9.nip.test. all.nip.test. a.blocked.test. a.private.test. printer.hosts.test.
    both.hosts.test. absent.hosts.test. all.tcp.test.
- types: PTR
  names: >
    10.96.0.6 10.96.0.7 10.96.0.8 10.96.0.10 10.96.0.99 fd00:96::5 fd00:96::6 192.0.2.8 192.0.2.77 10.244.0.1 10.244.0.2 10.244.0.3
    10.244.0.4 10.244.0.5 10.245.1.1 10.245.120.9 fd00::1 fd00::2 fd00:1:: fd00::99 0.96.10.in-addr.arpa. 05.0.96.10.in-addr.arpa.
    5.0.96.10.IN-ADDR.ARPA. 1.5.0.96.10.in-addr.arpa. d.f.ip6.arpa.
- types: A A+512 A+1232 A+4096
  names: many~ large.example. cut.example. cut-silently.example. large.tcp.test.
- types: A+ad A+cd A+do A+norecurse A+v1 A+status A+twice
  names: web~ absent~ outside~ all.example.
- {types: AXFR, names: cluster.local.}
- {types: TXT+chaos, names: all.example.}
