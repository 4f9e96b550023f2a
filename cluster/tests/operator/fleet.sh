# shellcheck shell=bash
# Three masters and a worker behind NAT, started at once from one file: new keys, a new CA and a new program while a client calls.
packages curl
KEELSON_BIN='' machines one two three edge:2 client
hide_subnet
strip -o "${work:?}/keelson" "$KEELSON_BIN"
at_once "$(cat <<'END'
cp "$work/keelson" /usr/local/bin
printf '%s\n' 'server: https://192.0.2.11:6443' 'token: shared' 'virtual-ip: 192.0.2.100' 'secrets-encryption: true' \
  "role: $([ "$HOSTNAME" = edge ] && echo worker || echo master)" >/etc/keelson/config.yaml
# As the service does it.
[ "$HOSTNAME" != three ] || { setsid -f keelson up --foreground &>log; eventually keelson status; exit; }
keelson up
END
)" edge three two one
on two <<'END'
eventually prints 'all 3 are reachable' keelson status
echo 'tls-san: [two.example.com]' >>/etc/keelson/config.yaml
keelson up
END
at_once 'eventually prints two.example.com keelson config; eventually keelson status' one two three edge
on one <<'END'
pod web '"nodeName": "edge"'
kubectl create secret generic old --from-literal key=value
keelson kubeconfig >"$work/leaked"
kubectl --kubeconfig "$work/leaked" create clusterrolebinding view --clusterrole view --serviceaccount default:default
kubectl create token default >"$work/token"
cp $data/pki/ca.crt "$work"
END
# Like a pod, it has a token, and has read the CA once.
on client <<'END'
setsid -f sh -c 'while sleep 0.1; do
  curl -sS -m 30 -o /dev/null -w "%{http_code}\n" --cacert "$work/ca.crt" --oauth2-bearer "$(cat "$work/token")" https://192.0.2.100:6443/api/v1/pods
done' &>"$work/calls"
END

step "a new key for Secrets, and a new CA"
on two <<'END'
prints 'Active Key: keelson-2' keelson secrets-encrypt rotate-keys
prints secretbox:v1:keelson-2 stored old
keelson certificate rotate-ca --keep-old
kubectl --kubeconfig "$work/leaked" get nodes
END
on one <<'END'
keelson certificate rotate-ca
refuses 'logged in' kubectl --kubeconfig "$work/leaked" get nodes
prints kubernetes-ca@ keelson certificate check
keelson kubeconfig >"$work/admin"
END
at_once 'eventually kubectl exec web -- true; prints dmFsdWU= kubectl get secret old -o json' one two three

step "an upgrade stops at the first failure, and goes on"
echo another build >>"$work/keelson"
on two <<<'mount -o remount,bind,ro /usr/local'
on one <<'END'
install "$work/keelson" /usr/local/bin
refuses 'Read-only file system' keelson upgrade --all
END
is_new="cmp -s $work/keelson /proc/\$(</run/keelson/keelson/up.lock)/exe"
on three <<<"$is_new"
on edge <<<"fails $is_new"
on two <<<'mount -o remount,bind,rw /usr/local'
on one <<<'keelson upgrade --all; prints "Running   0" kubectl get pod web'
at_once "$is_new; cmp $work/keelson /usr/local/bin/keelson; [ \$(ls /usr/local/bin) = keelson ]" one two three edge
sort "$work/calls" | uniq -c
grep -q 200 "$work/calls"
fails grep -qv 200 "$work/calls"

step "the address moves, and the token still joins"
for master in one two three; do
  if on $master <<<'ip address' | grep 192.0.2.100; then lab off $master && break; fi
done
on client <<'END'
eventually kubectl --kubeconfig "$work/admin" --request-timeout 5s logs web
KEELSON_URL=https://192.0.2.100:6443 KEELSON_TOKEN=shared "$work/keelson" up
END
