# resolv.conf, hosts, host names and ports. The node's resolv.conf is in ../run.
policy-default: {spec: {dnsPolicy: Default}}
policy-none: {spec: {dnsPolicy: None, dnsConfig: {nameservers: [192.0.2.53]}}}
host: {spec: {hostNetwork: true}}
host-with-cluster-dns: {spec: {hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet, hostname: mine}}
cluster-dns-without-host: {spec: {dnsPolicy: ClusterFirstWithHostNet}}
merged: {spec: {dnsConfig: {nameservers: [192.0.2.53, 10.96.0.10], searches: [a.example., cluster.local, _b.example, .], options: [{name: ndots, value: "2"}]}}}
options: {spec: {dnsPolicy: Default, dnsConfig: {options: [{name: timeout}, {name: rotate, value: ""}, {name: attempts, value: "1"}, {name: attempts, value: "2"}]}}}
config-empty: {spec: {dnsConfig: {}}}
too-many-servers: {spec: {dnsConfig: {nameservers: [192.0.2.51, 192.0.2.52, "2001:db8::53"]}}}
too-many-searches: {spec: {dnsConfig: {searches: [a0, a1, a2, a3, a4, a5, a6, a7, a8, a9, b0, b1, b2, b3, b4, b5, b6, b7, b8, b9, c0, c1, c2, c3, c4, c5, c6, c7, c8, c9]}}}
aliases: {quick: true, spec: {hostname: db-0, subdomain: db, hostAliases: &aliases [{ip: 192.0.2.7, hostnames: [a.example, b]}, {ip: "::1", hostnames: [c]}, {ip: 192.0.2.8}]}}
aliases-on-host: {spec: {hostNetwork: true, hostAliases: *aliases}}
subdomain-only: {spec: {subdomain: db}}
fqdn: {spec: {hostname: a, subdomain: db, setHostnameAsFQDN: true}}
fqdn-without-subdomain: {spec: {setHostnameAsFQDN: true}}
fqdn-too-long: {spec: {hostname: a-rather-long-name-of-a-host, subdomain: db, setHostnameAsFQDN: true}}
override: {spec: {hostnameOverride: mine.example, hostname: a, subdomain: db}}
long-name: {metadata: {name: a.12345678901234567890123456789012345678901234567890123456789--cut}}
ports: {c: {ports: [{name: web, containerPort: 80}, {containerPort: 80, protocol: UDP}, {containerPort: 81}, {containerPort: 81}]}}
host-ports: {c: {ports: [{containerPort: 80, hostPort: 18080}, {containerPort: 53, hostPort: 18053, protocol: UDP, hostIP: 127.0.0.1}]}}
