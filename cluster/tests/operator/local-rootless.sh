# shellcheck shell=bash
# A local cluster of an ordinary user, on a machine that has a name server and a web server on its network.
packages uidmap slirp4netns passt curl dnsmasq-base
machines laptop
on router <<'END'
echo outside >index.html
busybox httpd -p 192.0.2.1:80
dnsmasq --conf-file=/dev/null --no-resolv --local=/test/ --host-record=web.example.test,192.0.2.1
END

step "everything that is missing is named at once"
as_user_on laptop <<<true
on laptop <<'END'
refusal=$(fails setpriv --reuid nobody --regid nogroup --clear-groups --inh-caps +dac_read_search --ambient-caps +dac_read_search keelson up 2>&1)
for part in 'usermod --add-subuids 165536-231071' 'no cgroup is delegated' 'keelson test up'; do prints "$part" echo "$refusal"; done
END

step "a first start that fails leaves nothing"
as_user_on laptop <<'END'
refuses 'does not apply to a local cluster' keelson up --node-name mine
refuses 'use a port from 1024' keelson up --publish 80:80
refuses 'owns --root-dir' keelson up --kubelet-arg root-dir=/x
test ! -e .local/share/keelson
test "$(pgrep -c catatonit)" = 1
END

step "pods on three nodes reach each other and the network, and not the machine's loopback"
as_user_on laptop <<'END'
umask 077
keelson up --nodes 3 --publish 8080:80,5353:30053/udp --kubelet-arg max-pods=42 --node-label team=a,tier=b
image example.test/app:dev
gzip <image.tar | prints 'imported example.test/app:dev' keelson images import -
refuses 'it is empty' keelson images import /dev/null
for number in 1 2 3; do demo=example.test/app:dev pod "app-$number" "\"nodeName\": \"node-$number\""; done
kubectl expose pod app-3 --name app --port 8080
kubectl create ingress app --rule '/*=app:8080'
eventually prints hello curl -fsS http://127.0.0.1:8080
prints hello kubectl exec app-2 -- busybox wget -qO- app:8080
prints outside kubectl exec app-2 -- busybox wget -qO- web.example.test.
fails kubectl exec app-2 -- busybox nc -w 2 10.191.1.2 8080 -e ls
fails curl -fs http://192.0.2.11:8080
kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Service", "metadata": {"name": "names"},
  "spec": {"type": "NodePort", "ports": [{"port": 53, "nodePort": 30053, "protocol": "UDP"}]}}
  {"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "names"},
  "subsets": [{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 53, "protocol": "UDP"}]}]}'
eventually prints 192.0.2.1 busybox nslookup -type=a web.example.test 127.0.0.1:5353
kubectl create -f - <<<'{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
  "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}}'
pod keeper '"securityContext": {"runAsUser": 65534}, "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
  "containers": [{"name": "keeper", "image": "'"$demo"'", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]'
kubectl exec keeper -- sh -c 'mkdir -m 700 /data/own; echo kept >/data/own/file'
END

step "the commands for a machine work, and changes restart no pod"
as_user_on laptop <<'END'
keelson status
prints max-pods=42 keelson config
keelson kubeconfig >copy
prints node-3 kubectl --kubeconfig copy get nodes
echo secret >passphrase
keelson backup backup.keelson --passphrase-file passphrase
refuses 'is a local cluster' keelson leave
refuses 'has 3 nodes' keelson up --nodes 2
refuses 'listen on 127.0.0.1:81' keelson up --publish 81:80
prints hello curl -fsS http://127.0.0.1:8080
keelson up --publish 0.0.0.0:8081:80
fails curl -fs http://127.0.0.1:8080
keelson restart
eventually prints hello curl -fsS http://192.0.2.11:8081
test "$(kubectl get pods -o 'jsonpath={..restartCount}')" = '0 0 0 0'
END

step "a proxy that cannot write its rules says so"
as_user_on laptop <<'END'
keelson node exec node-1 -- sh -ec 'cp /usr/sbin/nft /run; mount --bind /bin/false /usr/sbin/nft; /run/nft delete table inet keelson'
eventually refuses 'write the rules of Services' keelson status
keelson node exec node-1 -- umount /usr/sbin/nft
eventually keelson status
END

step "a new node has the settings and images, and nodes fail and return"
as_user_on laptop <<'END'
keelson node add
prints '42 b' kubectl get node node-4 -o 'jsonpath={.status.capacity.pods} {.metadata.labels.tier}'
demo=example.test/app:dev pod app-4 '"nodeName": "node-4"'
for failure in cut off; do
  keelson node $failure node-3
  fails curl -fs -m 2 http://127.0.0.1:8081
  keelson node list | grep "node-3 *$failure"
  image example.test/other:$failure
  keelson images import image.tar
  keelson node on node-3
  prints other:$failure keelson node exec node-3 -- keelson images list
  eventually prints hello curl -fsS -m 2 http://127.0.0.1:8081
done
keelson node off node-4
kubectl delete node node-4
keelson node on node-4
kubectl get node node-4
refuses 'your local clusters are keelson' keelson down --name typo
keelson node exec node-2 -- sh -c 'exit 7' || status=$?
test "$status" = 7
END

step "data and ports survive down, damaged files and a power failure; pasta stands in for slirp4netns"
as_user_on laptop <<'END'
cluster=.local/share/keelson/keelson
keelson down --now
refuses 'is down' keelson status
prints INFO keelson logs
cp $cluster/local.json .
for file in $cluster/local.json $cluster/run/*; do echo 1 >"$file"; done
refuses 'local.json is damaged' keelson up
cp local.json $cluster
keelson up
eventually prints kept kubectl exec keeper -- cat /data/own/file
END
lab off laptop
lab boot laptop
on laptop <<<'mount --bind /dev/null /usr/bin/slirp4netns'
as_user_on laptop <<'END'
keelson up
eventually prints kept kubectl exec keeper -- cat /data/own/file
eventually prints hello curl -fsS -m 2 http://127.0.0.1:8081
eventually prints outside kubectl exec app-2 -- busybox wget -qO- web.example.test.
fails kubectl exec app-2 -- busybox nc -w 2 10.191.1.2 8081 -e ls
keelson images remove example.test/app:dev
keelson images list | fails grep example.test/app
keelson down --purge --now
fails grep keelson .kube/config
keelson up --nodes 2 --restore backup.keelson --passphrase-file passphrase
kubectl get ingress app
keelson down --purge --now
test ! -e .local/share/keelson
END
on laptop <<'END'
eventually fails pgrep -u laptop-user
test -z "$(find /sys/fs/cgroup -name 'local-*')"
END
