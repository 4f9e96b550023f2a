#!/usr/bin/env bash
# Runs the console's tests in Chromium, against a cluster in the lab. It needs root.
# Usage: KEELSON_BIN=FILE console/test.sh [PLAYWRIGHT'S ARGUMENTS]
# With LAB=NAME the lab stays, and the next run uses it. With DIST=1 the pages come from console/dist, not from the program.
set -euo pipefail
KEELSON_BIN=$(realpath -e "${KEELSON_BIN:?name the program}")
# shellcheck source=/dev/null
. "$(dirname "$0")/../cluster/lib.sh"
cd "$KEELSON_ROOT/console"
packages chromium curl openssl
[ -d node_modules ] || need_console_modules
[ -n "${KUBE_APISERVER:-}" ] || need_peers
lab=$KEELSON_ROOT/cluster/lab name=${LAB:-console-$$} owner=()
on() { "$lab" exec "$name" "$1" bash -ec "$2"; }
if [ -z "${LAB:-}" ]; then
  owner=(--owner $$)
  trap '"$lab" destroy "$name"' EXIT
fi

# The browser has a machine of its own: Chromium drops its connections whenever a pod adds an interface.
if ! on desk 'test -e ~/.kube/config' 2>/dev/null; then
  "$lab" create "$name" "${owner[@]}" one two desk >/dev/null
  on desk 'openssl req -x509 -newkey rsa:2048 -nodes -keyout /etc/provider.key -subj /CN=provider \
    -addext subjectAltName=IP:192.0.2.13 2>/dev/null | tee /etc/provider.crt' | on one 'cat >/etc/provider.crt'
  on one 'echo "a secret" >/etc/client-secret
    keelson up --console --kube-apiserver-arg={oidc-{issuer-url=https://192.0.2.13:9443,client-id=console,ca-file=/etc/provider.crt,username-prefix=-},console-oidc-client-secret-file=/etc/client-secret}' |
    grep 'the console is at https://192.0.2.11:6443/console/'
  on two "$(on one 'keelson token create')" >/dev/null
  # A stock API server on the same datastore has the same pods.
  on one "cd /var/lib/keelson/keelson/pki; openssl pkey -pubout -in service-account.key -out /etc/accounts.pub
    '$KUBE_APISERVER' --secure-port 7443 --endpoint-reconciler-type none --service-account-key-file /etc/accounts.pub \
    --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/16 --etcd-servers https://127.0.0.1:2379 --etcd-cafile etcd-ca.crt \
    --etcd-certfile etcd-client.crt --etcd-keyfile etcd-client.key --tls-cert-file apiserver.crt --tls-private-key-file apiserver.key \
    --client-ca-file ca.crt --service-account-signing-key-file service-account.key --enable-priority-and-fairness=false \
    --service-account-issuer https://kubernetes.default.svc.cluster.local --kubelet-preferred-address-types InternalIP \
    --kubelet-client-certificate apiserver-kubelet-client.crt --kubelet-client-key apiserver-kubelet-client.key >/var/log/stock 2>&1 &"
  on one 'curl -fsk --retry 180 --retry-delay 1 --retry-all-errors https://127.0.0.1:7443/readyz >/dev/null || ! tail /var/log/stock'
  on one 'kubectl config view --flatten' | on desk 'mkdir ~/.kube; sed s/127.0.0.1/192.0.2.11/ >~/.kube/config'
fi
"$lab" exec "$name" desk "$(node -p process.execPath)" node_modules/.bin/playwright test "$@"
