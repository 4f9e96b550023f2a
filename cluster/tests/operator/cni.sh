# shellcheck shell=bash
# Another CNI, installed by a pod, with addresses of its own choice; and another proxy.
machines one two
on one <<'END'
printf '%s\n' 'token: shared' 'flannel-backend: none' 'disable-kube-proxy: true' 'disable: [local-storage, metrics-server]' >/etc/keelson/config.yaml
refuses disable-network-policy keelson up
echo 'disable-network-policy: true' >>/etc/keelson/config.yaml
sysctl net.bridge.bridge-nf-call-iptables=0
keelson up
prints NotReady kubectl get node one
prints 'No resources' kubectl get storageclasses
fails kubectl get --raw /apis/metrics.k8s.io/v1beta1
fails nft list table inet keelson
keelson kubeconfig >"$work/admin"
END
on two <<<'keelson up --server 192.0.2.11 --token shared --role worker --etcd-port 2400; ip route add 10.244.11.0/24 via 192.0.2.11'
at_once "setsid -f ${KUBE_PROXY:-keelson kube-proxy} --kubeconfig ${work:?}/admin --proxy-mode nftables --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 &>proxy.log" one two
on one <<'END'
ip route add 10.244.12.0/24 via 192.0.2.12
kubectl apply -f - <<'FILE'
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cni}
spec:
  selector: {matchLabels: {app: cni}}
  template:
    metadata: {labels: {app: cni}}
    spec:
      hostNetwork: true
      tolerations: [{operator: Exists}]
      volumes: [{name: cni, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}]
      containers:
      - name: install
        image: localhost/keelson/demo:1.0
        env: [{name: IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}]
        volumeMounts: [{name: cni, mountPath: /cni}]
        command:
        - sh
        - -c
        - |
          echo '{"cniVersion": "0.4.0", "name": "other", "type": "bridge", "isDefaultGateway": true,
            "ipam": {"type": "host-local", "subnet": "10.244.'${IP##*.}'.0/24"}}' >/cni/10-other.conf
          exec sleep 9999
FILE
kubectl wait --for=condition=Ready nodes --all --timeout=2m
pod web '"nodeName": "one"'
pod client '"nodeName": "two"'
prints 10.244.12. kubectl get pod client -o wide
kubectl expose pod web --port 8080
eventually prints 'hello from web' kubectl exec client -- timeout 3 wget -qO- http://web.default.svc.cluster.local:8080
# The CNI's policies can select these pods, and each client reaches the one on its own node.
kubectl -n kube-system rollout status daemonset keelson-dns --timeout=2m
eventually prints 'No resources' kubectl -n kube-system get endpointslices -l endpointslice.kubernetes.io/managed-by=keelson
dns_pod() { kubectl -n kube-system get pods -l k8s-app=kube-dns --field-selector spec.nodeName=two -o "jsonpath={.items[0].$1}"; }
resolves() { prints 10.96.0.1 kubectl exec client -- nslookup -type=a kubernetes.default.svc.cluster.local "$@"; }
resolves "$(dns_pod status.podIP)"
prints coredns_dns_requests_total kubectl exec client -- wget -qO- "http://$(dns_pod status.podIP):9153/metrics"
kubectl -n kube-system delete pods -l k8s-app=kube-dns
eventually resolves
prints 1 sysctl -n net.bridge.bridge-nf-call-iptables
keelson status
refuses 'cannot change' keelson up --flannel-backend vxlan
END
