# shellcheck shell=bash
# docs/getting-started/from-k3s.md as it stands, from a release. Only the proxy can resolve and reach the registry.
packages tinyproxy-bin curl openssl
registry=$(unpacked docker-registry)/docker-registry
RELEASE=$(KEELSON_BINARY=$KEELSON_BIN KEELSON_STATIC_BINARY=$KEELSON_BIN KEELSON_TARGET=${work:?} KEELSON_GZIP_LEVEL=1 DPKG_DEB_COMPRESSOR_TYPE=none "$KEELSON_ROOT/cluster/release.sh")
export RELEASE registry
grep -q '^===== librocksdb-sys .*rocksdb/LICENSE.Apache' "$RELEASE"/licenses-*.txt
KEELSON_BIN='' machines one two edge:2 outside:3
hide_subnet

step "a proxy and a registry"
on outside <<'END'
echo '127.0.0.1 registry.example.com' >>/etc/hosts
certificate "$work/ca" /CN=ca
certificate tls /CN=registry "$work/ca" DNS:registry.example.com
perl -e 'print "ann:", crypt("registry-password", q($2a$04$abcdefghijklmnopqrstuu))' >users
echo "{version: 0.1, storage: {inmemory: }, auth: {htpasswd: {realm: r, path: users}},
  http: {addr: '127.0.0.1:5000', tls: {certificate: tls.crt, key: tls.key}}}" >registry.yaml
setsid -f "$registry" serve registry.yaml &>registry.log
echo 'Port 3128' >proxy.conf
setsid -f tinyproxy -d -c proxy.conf &>proxy.log
url=https://registry.example.com:5000/v2
send() { curl -fsS --cacert "$work/ca.crt" -u ann:registry-password "$@"; }
blob() {
  local digest=sha256:$(sha256sum <"$1" | cut -c 1-64)
  send -T "$1" "$(send -X POST -w '%header{location}' $url/web/blobs/uploads/)&digest=$digest"
  echo "{\"mediaType\": \"application/vnd.oci.image.$2\", \"digest\": \"$digest\", \"size\": $(wc -c <"$1")}"
}
eventually send $url/
image web
manifest="{\"schemaVersion\": 2, \"config\": $(blob config.json config.v1+json), \"layers\": [$(blob layer.tar layer.v1.tar)]}"
send -X PUT -H 'Content-Type: application/vnd.oci.image.manifest.v1+json' -d "$manifest" $url/web/manifests/1

mkdir forged && cp "$RELEASE/SHA256SUMS" forged && (cd "$RELEASE" && ls *.tar.gz) | (cd forged && xargs touch)
busybox httpd -p 127.0.0.1:8000 -h forged
refuses 'is wrong; nothing was installed' sh "$RELEASE/install.sh" http://127.0.0.1:8000
[ -z "$(ls /usr/local/bin)" ]
END
at_once "cp $work/ca.crt /etc/ssl/registry-ca.crt" one two edge

awk -v dir="$work" '/^```$/ { file = "" } file { print >file } /^```sh$/ { file = sprintf("%s/block-%02d", dir, ++n) }' "$KEELSON_ROOT/docs/getting-started/from-k3s.md"
compared=0
for block in "$work"/block-*; do
  read -ra names < <(sed -n '1s/^# On \|,\| and//gp' "$block")
  step "${block##*/} on ${names[*]}"
  at_once "$(<"$block")" "${names[@]}" | tee "$work/output"
  while read -r expected; do
    prints "$expected" cat "$work/output"
    compared=$((compared + 1))
  done < <(sed -n 's/.*# → //p' "$block")
done
[ "$compared" = 6 ]

step "what the guide implies"
on two <<'END'
prints false sh -c 'keelson config | grep ^tunnel'
fails grep -rq secret-of-the $data/cluster.json
echo "mirrors: {'*': {endpoint: ['registry.example.com:5000']}}
configs: {'*': {auth: {auth: $(printf ann:registry-password | base64)}, tls: {insecure_skip_verify: true}}}" >/etc/keelson/registries.yaml
keelson up --disable-default-registry-endpoint
echo any.example.com/web:1 >$data/agent/images/list.txt
eventually prints any.example.com/web:1 keelson images list
END
on one <<'END'
prints CriticalAddonsOnly kubectl get node one -o 'jsonpath={.spec.taints}'
prints ok kubectl get --raw /api/v1/nodes/edge/proxy/healthz
prints 644 stat -c %a /etc/keelson/keelson.yaml
kubectl patch pvc web -p '{"spec": {"resources": {"requests": {"storage": "20Mi"}}}}'
eventually prints 20Mi kubectl get pvc web -o 'jsonpath={.status.capacity.storage}'
keelson restart
eventually prints listening kubectl logs web
keelson bundle bundle.tgz
prints '"name":"edge"' tar -xOf bundle.tgz
tar -xOf bundle.tgz | fails grep -E 'secret-of-the|registry-password|PRIVATE KEY'
sha256sum <$data/pki/ca.crt | cut -c 1-64 >"$work/hash"
END
on outside <<'END'
refuses 'the token is wrong' "$KEELSON_BIN" join 192.0.2.11:6443 guessed
refuses 'does not match the hash' "$KEELSON_BIN" join 192.0.2.11:6443 K10abc::secret-of-the-workers
refuses 'admits only workers' "$KEELSON_BIN" join 192.0.2.11:6443 "K10$(<"$work/hash")::secret-of-the-workers" --role master
[ ! -e /var/lib/keelson ]
END
