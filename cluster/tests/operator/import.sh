# shellcheck shell=bash
# A stock API server's objects and credentials move in, from etcd as kubeadm has it and from SQLite as k3s has it, and out again.
# $MANIFESTS may name a directory of further manifests, and $KINE a kine that writes the SQLite file itself.
packages jq openssl sqlite3
machines one two
cat >"${work:?}/stock.sh" <<'END'
# stock CLIENT-CA SERVING PRIVATE-KEY [FLAG]...
stock() {
  openssl pkey -in "$3" -pubout -out public.pem
  "$KUBE_APISERVER" --etcd-servers http://127.0.0.1:2479 --service-cluster-ip-range 10.43.0.0/16 --authorization-mode RBAC --allow-privileged \
    --client-ca-file "$1" --tls-cert-file "$2.crt" --tls-private-key-file "$2.key" --service-account-signing-key-file "$3" \
    --service-account-key-file public.pem --service-account-issuer https://kubernetes.default.svc.cluster.local "${@:4}" &>stock.log &
  server=$!
  eventually old get --raw /readyz
}
etcd() {
  "$ETCD" --data-dir "$1" --listen-client-urls http://127.0.0.1:2479 --advertise-client-urls http://127.0.0.1:2479 &>etcd.log &
  datastore=$!
}
end() { kill -9 "$1"; wait "$1" 2>/dev/null || true; }
old() { kubectl --kubeconfig /dev/null -s https://api.example.com:6443 --certificate-authority "$ca" --client-certificate admin.crt --client-key admin.key "$@"; }
minor() { old get --raw /version | jq -r .minor; }
# All but what controllers and servers write by themselves.
objects() {
  [ -e kinds ] || old api-resources --verbs list,create -o name 2>/dev/null | grep -vE '^(events|leases|ipaddresses|endpoint)' | paste -sd , >kinds
  old get "$(<kinds)" -A -o json 2>/dev/null | jq -cS '.items[] | [.kind, (.metadata | .name, .uid, .creationTimestamp)] +
    if .metadata.annotations["kubectl.kubernetes.io/last-applied-configuration"] and (.kind | test("^(Node|PersistentVolume.*|Pod)$") | not)
      and .metadata.name != "helmcharts.helm.cattle.io"
    then [(.spec | del(.replicas)), .data, .subjects] else [] end' | LC_ALL=C sort
}
fill() {
  old create configmap gone && old delete configmap gone
  old apply -f - <<FILE
{apiVersion: v1, kind: List, items: [
  {apiVersion: v1, kind: Node, metadata: {name: one, finalizers: [wrangler.cattle.io/node]}, spec: {podCIDRs: [10.42.3.0/24]}},
  {apiVersion: v1, kind: Node, metadata: {name: two}, spec: {podCIDRs: [10.42.0.0/24]},
    status: {addresses: [{type: InternalIP, address: 192.0.2.12}], daemonEndpoints: {kubeletEndpoint: {Port: 10250}}}},
  {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}},
  {apiVersion: v1, kind: Secret, metadata: {name: precious}, data: {key: dmFsdWU=}},
  {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}},
  {apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {nodeName: two, containers: [{name: web, image: '$demo'}]}},
  {apiVersion: v1, kind: Event, metadata: {name: once}, involvedObject: {namespace: default}},
  {apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: helmcharts.helm.cattle.io},
    spec: {group: helm.cattle.io, scope: Namespaced, names: {plural: helmcharts, kind: HelmChart},
      versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}]}
FILE
  cat >chart.yaml <<'FILE'
{apiVersion: helm.cattle.io/v1, kind: HelmChart, spec: {chart: a, repo: "http://192.0.2.11:9"}, status: {jobName: helm-install-chart},
  metadata: {name: chart, annotations: {helmcharts.cattle.io/managed-by: k3s}, finalizers: [wrangler.cattle.io/on-helm-chart-remove]}}
---
{apiVersion: v1, kind: Secret, metadata: {name: sh.helm.release.v1.chart.v1, labels: {owner: helm, name: chart, version: "1", status: deployed}}}
---
{apiVersion: helm.cattle.io/v1, kind: HelmChart, spec: {chart: "https://%{KUBERNETES_API}%/static/charts/traefik-37.1.0.tgz"},
  metadata: {name: traefik, namespace: kube-system, finalizers: [wrangler.cattle.io/on-helm-chart-remove]}}
FILE
  eventually old apply -f chart.yaml
  old -n kube-system create deployment coredns --image $demo --replicas 0
  old -n kube-system create configmap kube-root-ca.crt --from-file ca.crt="$ca"
  old -n kube-system create service clusterip kube-dns --clusterip 10.43.0.10 --tcp 53
  old -n kube-system patch service kube-dns --type merge \
    -p '{"spec": {"selector": {"app": null, "k8s-app": "kube-dns"}, "ports": [{"name": "dns", "port": 53, "protocol": "UDP"}]}}'
  old -n kube-system create configmap coredns --from-literal NodeHosts='192.0.2.77 old.example' --from-literal Corefile='.:53 {
    kubernetes cluster.local
    hosts /etc/coredns/NodeHosts {
      fallthrough
    }
  }'
  old -n kube-system create configmap kubeadm-config --from-literal ClusterConfiguration='apiServer: {extraArgs: [{name: audit-log-maxage, value: "7"}]}'
  old create token default >token
  minor >minor
  [ ! -e "$work/further.yaml" ] || old apply -f "$work/further.yaml"
  for file in ${MANIFESTS:+"$MANIFESTS"/*.yaml}; do
    # A namespace each, since they have quotas and policies. Some need a webhook or a definition that is not there.
    space=of-$(basename "$file" .yaml)
    echo "{current-context: c, contexts: [{name: c, context: {namespace: $space}}]}" >context
    { old create namespace "$space" && old --kubeconfig context apply --validate=false -f "$file"; } &>>applied || true
  done
  objects >before
  grep -q dmFsdWU= before
}
is_as_before() {
  minor | cmp - minor
  objects >after
  LC_ALL=C comm -23 before after | cut -c 1-300 | fails grep .
  echo "$(wc -l <before) objects are as before"
  refuses NotFound old get configmap gone
  prints system:serviceaccount:default:default kubectl --kubeconfig /dev/null -s https://api.example.com:6443 --certificate-authority "$ca" --token "$(<token)" auth whoami
}
grep -q api.example.com /etc/hosts || echo '127.0.0.1 api.example.com' >>/etc/hosts
END

step "from k3s, with two CAs and encrypted Secrets"
on one <<'END'
. "$work/stock.sh"
mkdir -p k3s/server/{tls,db,cred} && cd k3s
tls=server/tls ca=server/tls/server-ca.crt
for name in server client request-header; do certificate $tls/$name-ca /CN=k3s-$name-ca; done
certificate $tls/serving-kube-apiserver /CN=kube-apiserver $tls/server-ca DNS:api.example.com,DNS:one
certificate admin /O=system:masters/CN=system:admin $tls/client-ca
openssl genrsa -traditional -out $tls/service.key
echo '{"kind": "EncryptionConfiguration", "apiVersion": "apiserver.config.k8s.io/v1", "resources": [{"resources": ["secrets"],
  "providers": [{"aescbc": {"keys": [{"name": "aescbckey", "secret": "'"$(openssl rand -base64 32)"'"}]}}, {"identity": {}}]}]}' >encryption-config.json
if [ -z "${KINE:-}" ]; then etcd etcd; else
  "$KINE" --listen-address 127.0.0.1:2479 --endpoint 'sqlite://server/db/state.db?_journal=WAL&_busy_timeout=30000&_txlock=immediate' &>kine.log &
  datastore=$!
fi
stock $tls/client-ca.crt $tls/serving-kube-apiserver $tls/service.key --encryption-provider-config encryption-config.json
fill
end $server
[ -n "${KINE:-}" ] || {
  echo 'CREATE TABLE kine (id INTEGER PRIMARY KEY, name INTEGER, created, deleted, create_revision, prev_revision, lease, value BLOB, old_value);'
  # Each key has an earlier row, and one key ends with a deletion.
  "$ETCDCTL" --endpoints 127.0.0.1:2479 get --prefix / --hex --sort-by modify | sed 's/\\x//g' | paste - - |
    sed -E "s/(.*)\t(.*)/INSERT INTO kine VALUES (NULL, CAST(x'\1' AS TEXT), 1, 0, 0, 0, 0, x'00', NULL), (NULL, CAST(x'\1' AS TEXT), 0, 0, 1, 0, 0, x'\2', NULL);/"
  echo "INSERT INTO kine (name, created, deleted) VALUES ('/registry/configmaps/default/gone', 1, 0), ('/registry/configmaps/default/gone', 0, 1); COMMIT;"
} | sqlite3 -cmd BEGIN server/db/state.db
end $datastore
# The key has been rotated since the token was made.
openssl genrsa -traditional -out $tls/service.current.key
refuses 'encrypted with aescbc:v1:aescbckey' keelson import server/db/state.db --yes
mv encryption-config.json server/cred
for line in 'takes over Node "one"' 'cluster-cidr: 10.42.0.0/16' deployments/kube-system/coredns helmcharts/kube-system/traefik \
  'k3s refuses anonymous requests' '--kube-apiserver-arg audit-log-maxage=7'; do
  prints "$line" keelson import server/db/state.db
done
[ ! -e /var/lib/keelson ]
# What k3s leaves on a machine. Its killall script unmounts the volumes, and keeps the files.
mkdir -p /var/lib/kubelet/{pods/old/volume,plugins_registry} /var/log/pods/old /var/lib/rancher/k3s/server/manifests
touch /var/lib/kubelet/cpu_manager_state /var/log/pods/old/0.log
echo '{}' | tee /var/lib/rancher/k3s/server/manifests/{own,traefik}.yaml
mount -t tmpfs none /var/lib/kubelet/pods/old/volume
prints '/var/lib/kubelet is not available' keelson import server/db/state.db
umount /var/lib/kubelet/pods/old/volume
keelson import server/db/state.db | fails grep /var/lib/kubelet
# Helm must not run for a release that exists, so any program will do.
ln -s /bin/false /usr/local/bin/helm
prints 'manifests/own.yaml of k3s is not read' keelson import server/db/state.db --yes
[ /var/lib/kubelet -ef $data/kubelet ]
is_as_before
kubectl wait --for=condition=Ready helmchart/chart
prints true kubectl -n kube-system get helmchart traefik -o jsonpath='{.metadata.annotations.helmcharts\.helm\.cattle\.io/unmanaged}'
kubectl get helmcharts -A -o jsonpath='{..finalizers}' | fails grep wrangler
eventually prints keelson-1 stored precious
keelson token create >"$work/join"
END
on two <"$work/join"
on one <<'END'
eventually prints 'hello from web' kubectl exec web -- timeout 3 wget -qO- http://web.default.svc.cluster.local:8080
prints 192.0.2.77 kubectl exec web -- nslookup -type=a old.example.
store snapshot save k3s/back.db
cp -r $data/pki k3s
keelson down --purge --now
END
lab off two

step "back to etcd, and in again as from kubeadm"
on one <<'END'
. "$work/stock.sh"
cd k3s
ca=server/tls/server-ca.crt
"$ETCDUTL" snapshot restore back.db --data-dir restored 2>/dev/null
etcd restored
openssl pkey -in server/tls/service.key -pubout -out pki/sa.pub
stock pki/ca.crt pki/apiserver pki/service-account.key --encryption-provider-config pki/keyring-providers.json --service-account-key-file pki/sa.pub
is_as_before
old create configmap gone && old delete configmap gone
end $server
"$ETCDCTL" --endpoints 127.0.0.1:2479 snapshot save snapshot.db 2>/dev/null
end $datastore
refuses --pki keelson import snapshot.db
mkdir -p /etc/kubernetes other && cp -r pki /etc/kubernetes
openssl pkey -in pki/service-account.key | tee other/sa.key >/etc/kubernetes/pki/sa.key
certificate other/ca /CN=other
refuses 'not that of this datastore' keelson import snapshot.db --pki other --yes
head -c 50000 snapshot.db >cut.db
refuses cut.db keelson import cut.db --yes
keelson import snapshot.db --yes --kube-apiserver-arg encryption-provider-config=pki/keyring-providers.json
is_as_before
END
