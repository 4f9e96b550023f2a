# shellcheck shell=bash
# Scheduled backups to SeaweedFS, which checks signatures, and a restore on an empty machine. $WEED is its program.
export WEED=${WEED:-$(command -v weed || echo "$KEELSON_CACHE/seaweedfs/bin/weed")}
[ -x "$WEED" ] || ! command -v micromamba || micromamba create -y -q -p "$KEELSON_CACHE/seaweedfs" -c conda-forge seaweedfs
[ -x "$WEED" ] || die "this test needs SeaweedFS: put its program weed on the PATH, or name it in WEED"
packages curl openssl
machines one empty storage
on storage <<'END'
certificate "$work/ca" /CN=ca
certificate tls /CN=s3 "$work/ca" IP:192.0.2.13
echo '{"identities": [{"name": "a", "credentials": [{"accessKey": "access", "secretKey": "se/cr+et"}], "actions": ["Admin", "Read", "Write", "List"]}]}' >users.json
setsid -f "$WEED" server -dir . -ip 192.0.2.13 -master.volumeSizeLimitMB 256 -volume.max 50 -s3 -s3.config users.json -s3.cert.file tls.crt -s3.key.file tls.key &>log
eventually prints 'created bucket' timeout 10 sh -c 'echo s3.bucket.create -name backups | "$WEED" shell -master 192.0.2.13:9333'
eventually curl -sS --cacert "$work/ca.crt" https://192.0.2.13:8333
END
at_once "printf '%s\n' 'token: shared' 'etcd-s3: true' 'etcd-s3-endpoint: 192.0.2.13:8333' \
  'etcd-s3-bucket: backups' 'etcd-s3-folder: my cluster/a' 'etcd-s3-access-key: access' >/etc/keelson/config.yaml" one empty
on one <<'END'
refuses etcd-s3-secret-key keelson up
keelson up --etcd-s3-config-secret s3 --etcd-snapshot-schedule-cron '@every 3s' --etcd-snapshot-retention 2 --etcd-snapshot-dir /opt/snapshots --secrets-encryption
kubectl -n kube-system create configmap s3-ca --from-file "$work/ca.crt"
kubectl -n kube-system create secret generic s3 --from-literal etcd-s3-secret-key=wrong --from-literal etcd-s3-endpoint-ca-name=s3-ca
eventually prints SignatureDoesNotMatch keelson status
ls /opt/snapshots/scheduled-*
kubectl -n kube-system patch secret s3 -p '{"stringData": {"etcd-s3-secret-key": "se/cr+et"}}'
eventually prints scheduled-one keelson backup --list
first=$(keelson backup --list | head -n 1)
is_replaced() { keelson backup --list >list && [ "$(wc -l <list)" = 2 ] && ! grep -F "$first" list; }
eventually is_replaced
keelson up --etcd-snapshot-schedule-cron
# More than one part.
head -c 900000 /dev/urandom >random
for n in $(seq 11); do kubectl create configmap "big-$n" --from-file random; done
kubectl create secret generic precious --from-literal key=value
keelson secrets-encrypt rotate-keys
keelson backup --s3
keelson backup --check s3:latest
# The proxy `none` overrides that of the environment, on whose port nothing listens.
list_with_proxy() { no_proxy=127.0.0.1 NO_PROXY=127.0.0.1 HTTPS_PROXY=http://127.0.0.1:9 keelson backup --list; }
refuses 'list s3://backups' list_with_proxy
kubectl -n kube-system patch secret s3 -p '{"stringData": {"etcd-s3-proxy": "none"}}'
prints manual-one list_with_proxy
keelson kubeconfig --server 192.0.2.12 >"$work/admin"
END
lab off one
on storage <<<'fails grep -rqa /registry/ .'
on empty <<'END'
printf '%s\n' 'etcd-s3-secret-key: se/cr+et' "etcd-s3-endpoint-ca: $work/ca.crt" >>/etc/keelson/config.yaml
refuses passphrase keelson up --restore s3:latest --token other
refuses NoSuchKey keelson up --restore s3://backups/nothing
[ ! -e /var/lib/keelson ]
keelson up --restore s3:latest
prints dmFsdWU= kubectl --kubeconfig "$work/admin" get secret precious -o json
END
