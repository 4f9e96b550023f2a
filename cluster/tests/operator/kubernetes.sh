# shellcheck shell=bash
# Two machines go from Kubernetes 1.35 to 1.37, give a pod a certificate from OpenSSL, and go back.
packages jq openssl
machines one two
on one <<<'keelson up --kubernetes 1.35 --token shared --kube-apiserver-arg feature-gates=SidecarContainers=true,GangScheduling=false'
on two <<<'keelson up --server 192.0.2.11 --token shared --kubelet-arg feature-gates=NoSuchGate=true'

# Prints what no change of the version may touch.
workloads() {
  kubectl get pods -l app -o 'jsonpath={..metadata.uid} {..containerID}'
  kubectl get deployments,statefulsets -o 'jsonpath={..metadata.generation} {..updateRevision}'
}
roles() { kubectl get clusterroles -o json | jq -c '.items[] | [.metadata.name, (.rules // [] | sort)]'; }
# Prints the request of the pod `tls` that has no response yet.
pending_request() { kubectl get podcertificaterequests -o json | jq -e 'first(.items[] | select(.status.conditions == null))'; }
# sign CERTIFICATE: responds to request.json.
sign() {
  local start end
  start=$(date -d "$(openssl x509 -in "$1" -noout -startdate | cut -d = -f 2)" +%s)
  end=$(date -d "$(openssl x509 -in "$1" -noout -enddate | cut -d = -f 2)" +%s)
  jq --rawfile chain "$1" --argjson first "$start" --argjson last "$end" '.status = {certificateChain: $chain,
    notBefore: ($first | todate), beginRefreshAt: ($first + 3600 | todate), notAfter: ($last | todate),
    conditions: [{type: "Issued", status: "True", reason: "Signed", lastTransitionTime: (now | todate)}]}' request.json |
    kubectl replace --validate=false --subresource=status -f -
}
export -f workloads roles pending_request sign

step "a node with an invalid file postpones a new setting"
on two <<<'echo "{" >/etc/keelson/registries.yaml'
on one <<<'keelson up --tls-min-version VersionTLS13'
on two <<'END'
eventually prints 'a restart would fail' keelson logs
rm /etc/keelson/registries.yaml
eventually prints 'settings have changed; starting again' keelson logs
eventually keelson status
END

step "up to 1.37"
on one <<'END'
kubectl create deployment web --image="$demo" --replicas=2
kubectl create deployment db --image="$demo" --dry-run=client -o json | jq '.kind = "StatefulSet"' | kubectl create --validate=false -f -
echo '{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: loose},
  spec: {podSelector: {matchLabels: {a: b}}, ingress: [{from: [{ipBlock: {cidr: 10.1.2.3/8}}]}]}}' | kubectl create --validate=false -f -
kubectl rollout status deployment/web statefulset/db
workloads >workloads.txt
roles >roles.txt
refuses 'from 1.35 to 1.37' keelson upgrade --kubernetes 1.99
refuses 'keelson upgrade --kubernetes 1.37' keelson up --kubernetes 1.37
prints 'NetworkPolicy default/loose' keelson upgrade --kubernetes 1.37 --check
prints '"minor": "35"' kubectl get --raw /version
# This Lease holds up the control-plane node, and the worker must wait for it.
echo '{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: keelson-upgrade, namespace: kube-system},
  spec: {holderIdentity: other, renewTime: "2200-01-01T00:00:00.000000Z"}}' | kubectl apply --validate=false -f -
setsid -f keelson upgrade --kubernetes 1.37 </dev/null >/dev/null 2>&1
END
on two <<<"eventually prints 'waiting for the API server to speak Kubernetes 1.37' keelson logs"
on one <<'END'
prints v1.35 kubectl get node two
kubectl -n kube-system delete lease keelson-upgrade --wait=false
eventually prints '"minor": "37"' kubectl get --raw /version
keelson upgrade --kubernetes 1.37
prints '"minor": "37"' kubectl get --raw /version
eventually prints v1.37 kubectl get node two
prints '"maxUnavailable": 1' kubectl get statefulset db -o json
END
on two <<<"refuses 'on a control-plane node' keelson upgrade --kubernetes 1.35"

step "a pod's certificate and trust bundles"
on one <<'END'
certificate signer /CN=signer
kubectl run tls --image="$demo" --overrides='{"spec": {"nodeName": "two", "terminationGracePeriodSeconds": 1,
  "containers": [{"name": "tls", "image": "'"$demo"'", "volumeMounts": [{"name": "tls", "mountPath": "/tls"}]}],
  "volumes": [{"name": "tls", "projected": {"sources": [
    {"podCertificate": {"signerName": "example.com/signer", "keyType": "ED25519", "credentialBundlePath": "own.pem"}},
    {"clusterTrustBundle": {"signerName": "kubernetes.io/kube-apiserver-serving", "labelSelector": {}, "path": "api.pem"}},
    {"clusterTrustBundle": {"name": "later", "optional": true, "path": "later.pem"}}]}}]}}'
eventually prints 'example.com/signer has not responded' kubectl get events
pending_request >request.json
jq -r .spec.stubPKCS10Request request.json | base64 -d | openssl req -inform DER |
  openssl x509 -req -subj /CN=tls -CA signer.crt -CAkey signer.key -days 1 -out issued.crt
refuses 'not issued to the requested public key' sign signer.crt
sign issued.crt
kubectl wait --for=condition=Ready pod/tls --timeout=120s
kubectl exec tls -- cat /tls/own.pem >own.pem
openssl verify -CAfile signer.crt own.pem
cmp <(openssl pkey -in own.pem -pubout) <(openssl x509 -in own.pem -pubkey -noout)
kubectl exec tls -- cat /tls/api.pem | cmp - "$data/pki/ca.crt"
jq -Rs '{apiVersion: "certificates.k8s.io/v1", kind: "ClusterTrustBundle", metadata: {name: "later"}, spec: {trustBundle: .}}' signer.crt |
  kubectl create -f -
kubectl label clustertrustbundle later mistake=true
eventually prints mistake keelson history clustertrustbundle/later
keelson undo clustertrustbundle/later --yes
kubectl get clustertrustbundle later --show-labels | fails grep mistake
eventually prints "$(cat signer.crt)" kubectl exec tls -- cat /tls/later.pem
END
on two <<<'keelson restart; keelson logs | fails grep "PRIVATE KEY"'

step "back to 1.35"
on one <<'END'
# The restarted kubelet asks again, and the pod keeps its files meanwhile.
eventually pending_request
kubectl exec tls -- cat /tls/own.pem | cmp - own.pem
refuses 'Pod default/tls: it sets spec.volumes' keelson upgrade --kubernetes 1.35
kubectl delete pod tls
refuses 'ClusterTrustBundle later' keelson upgrade --kubernetes 1.35
kubectl delete clustertrustbundle later
echo '{"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": "disks"}, "spec": {}}' | kubectl create -f -
prints preventPodScheduling kubectl get csidriver disks -o json
keelson upgrade --kubernetes 1.35
prints '"minor": "35"' kubectl get --raw /version
fails kubectl get --raw /apis/certificates.k8s.io/v1/clustertrustbundles
eventually refuses NotFound kubectl get apiservice v1.storagemigration.k8s.io
kubectl get statefulset db -o json | fails grep maxUnavailable
kubectl get csidriver disks -o json | fails grep preventPodScheduling
workloads | cmp - workloads.txt
roles | diff - roles.txt
END
