# shellcheck shell=bash
# A local cluster of root, beside the machine's own cluster.
packages slirp4netns curl
machines laptop
on laptop <<'END'
traces() { ip -brief link; nft list tables; cat /proc/mounts /proc/sys/net/ipv4/ip_forward; ls -R /etc/keelson /opt; }
keelson up
pod own
traces >before
refuses 'choose another --name' keelson up --nodes 3
keelson up --name three --nodes 3 --publish 8080:8000
pod web '"nodeName": "node-3"'
kubectl expose pod web --type LoadBalancer --port 8000 --target-port 8080
eventually curl -fsS -m 2 http://127.0.0.1:8080
traces | diff before -
refuses 'a file of the node' keelson backup --name three /var/lib/three.backup
keelson bundle --name three
ls keelson-bundle-*
keelson upgrade --name three
keelson down --name three
keelson up --name three --kubeconfig /var/log/kubeconfig
prints node-3 kubectl --kubeconfig /var/log/kubeconfig get nodes
eventually curl -fsS -m 2 http://127.0.0.1:8080
keelson down --name three --purge
test ! -e /var/lib/keelson-local
test -z "$(find /sys/fs/cgroup -name 'local-*')"
prints 0 kubectl --context keelson get pod own -o 'jsonpath={..restartCount}'
END
as_user_on laptop <<<"refuses 'run the command with sudo' keelson up"
