//! Changing a setting restarts no pod, and stopping gives each pod its time.

use crate::database::{DATA, Database};
use crate::harness::{Case, IMAGE, Lab, alone};
use serde_json::json;

pub fn cases() -> Vec<Case> {
    vec![
        alone(
            "settings: a change restarts no pod, and `down` gives pods their time",
            change_and_stop,
        ),
        alone(
            "settings: a named address is waited for, and the kernel's state is kept",
            address,
        ),
        alone("settings: the user of sudo gets a kubeconfig of their own", sudo),
    ]
}

fn change_and_stop() {
    const PIDS: &str = "cd /run/keelson/keelson; cat up.lock containerd.pid";
    let lab = Lab::new();
    let master = lab.add("master");
    master.sh("keelson up");
    let (database, pids) = (Database::start(&master, &master), master.sh(PIDS));
    let pods = |count: u32| {
        let head = "apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration";
        master.sh(&format!(
            "echo '{{{head}, maxPods: {count}}}' >/run/kubelet.yaml; keelson up --kubelet-config /run/kubelet.yaml"
        ));
        master.sh_eventually(&format!(
            "kubectl get node master -o jsonpath={{.status.capacity.pods}} | grep -x {count}"
        ));
    };
    pods(42);
    pods(43);
    master.sh("keelson up --tls-san api.example --api-port 7443 --kube-apiserver-arg event-ttl=2h --disable ingress");
    master.sh("kubectl get --raw /readyz --tls-server-name api.example; kubectl config view | grep :7443");
    // Only a real start creates the audit log, so this passes the check and is rolled back.
    master.sh("echo '{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}' >/etc/policy");
    master.refuses(
        "keelson up --kube-apiserver-arg audit-policy-file=/etc/policy --kube-apiserver-arg audit-log-path=/proc/none",
        "the previous ones apply again",
    );
    assert!(master.sh("keelson restart").contains("event-ttl=2h\n"));
    assert!(master.sh("keelson up").contains("is up already"));
    assert_eq!(master.sh(PIDS), pids);
    assert_eq!(master.sh("keelson logs -n 3 | wc -l"), "3\n");
    // containerd takes the setting without a policy too. It is started again for it, and its containers go on.
    for (flag, lines) in [("--selinux", 1), ("--selinux=false", 0)] {
        let before = master.sh("cat /run/keelson/keelson/containerd.pid");
        master.sh(&format!("keelson up {flag}"));
        master.sh_eventually(&format!(
            "cd /run/keelson/keelson; test $(cat containerd.pid) != {}
            test $(grep -c 'enable_selinux = true' containerd.toml) = {lines}",
            before.trim()
        ));
    }
    let version: serde_json::Value = master.sh("keelson version -o json").parse().unwrap();
    assert_eq!(version["keelson"], env!("CARGO_PKG_VERSION"));
    assert_eq!(
        version["kubernetes"],
        master.get(&["node", "master"])["status"]["nodeInfo"]["kubeletVersion"]
    );
    database.assert_untouched();

    let logs = |name: &str, pause: u32| {
        let script = format!("trap 'sleep {pause}; echo {name} >>/order; exit' TERM; echo up; sleep 999 & wait");
        json!({"name": name, "image": IMAGE, "command": ["sh", "-c", script], "volumeMounts": [{"name": "v", "mountPath": "/order"}]})
    };
    let mut sidecar = logs("sidecar", 0);
    sidecar["restartPolicy"] = "Always".into();
    master.apply(
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "two"}, "spec": {
            "initContainers": [sidecar], "containers": [logs("main", 1)],
            "volumes": [{"name": "v", "hostPath": {"path": "/var/lib/order", "type": "FileOrCreate"}}],
        }}),
    );
    master.sh_eventually("kubectl logs two -c main | grep up");
    // An `up` that comes while pods are ending waits its turn.
    let said = master.sh(&format!(
        "keelson down >/run/down &
         until grep -q term {DATA}/volumes/pvc-*/log; do sleep 0.05; done; keelson up 2>&1; wait $!; keelson status; cat /run/down"
    ));
    for line in [
        "waiting for `keelson down`",
        "stopping pod default/db-master-0 (up to 30 s)",
        "stopped pod default/two",
    ] {
        assert!(said.contains(line), "{said}");
    }
    assert_eq!(master.sh("cat /var/lib/order"), "main\nsidecar\n");
    Database::adopt(&master);
    master.sh("keelson down --now");
    assert_eq!(database.log(), "start prestop term clean start term");
}

fn address() {
    const ADD: &str = "ip address add 172.31.0.5/24 dev private";
    let lab = Lab::new();
    let master = lab.add("master");
    master.sh(&format!(
        "ip link add private up type bridge; {ADD}; keelson up --node-ip 172.31.0.5"
    ));
    let database = Database::start(&master, &master);
    let reaches_service = || {
        master.sh_eventually("curl -ksm 2 https://10.96.0.1/readyz; kubectl exec db-master-0 -- nslookup kubernetes.default.svc.cluster.local")
    };
    master.sh("sysctl -w net.ipv4.ip_forward=0; ip link delete keelson0; rm /etc/cni/net.d/*");
    master.sh_eventually("grep -x 1 /proc/sys/net/ipv4/ip_forward; ls /etc/cni/net.d/*.conflist");
    reaches_service();

    master.sh("ip address flush dev private");
    master.sh_eventually("keelson status 2>&1 | grep \"waiting for the node's address 172.31.0.5\"");
    // The start serves the API, and returns when the address is back.
    master.sh(&format!(
        "{}; keelson up >/run/up &
         until kubectl get configmap kept; do sleep 0.2; done; {ADD}; wait $!",
        crate::database::STOP_PROCESS
    ));
    master.sh("keelson status | grep -F '(master, 172.31.0.5)'");
    reaches_service();
    database.assert_untouched();
}

fn sudo() {
    let lab = Lab::new();
    let master = lab.add("master");
    master.sh(
        "echo user:x:4321:4321::/run/user-home:/bin/sh >>/etc/passwd; install -d -o 4321 /run/user-home
        install -m 755 $(command -v kubectl) /run/kubectl",
    );
    let as_user = |line: &str| {
        master.sh(&format!(
            "setpriv --reuid 4321 --regid 4321 --clear-groups env HOME=/run/user-home {line}"
        ))
    };
    master.sh("SUDO_UID=4321 keelson up; kubectl get nodes");
    as_user("/run/kubectl get nodes");
    as_user("/run/kubectl config set-context mine");
    // As `sudo -E` does.
    master.sh("SUDO_UID=4321 HOME=/run/user-home keelson up --api-port 7443");
    as_user("/run/kubectl get nodes");
    // A link in the home gives no way to root's files.
    master
        .sh("echo '{}' >/run/roots; cd /run/user-home/.kube; mv config own; ln -s /run/roots config; keelson restart");
    assert_eq!(
        master.sh("cat /run/roots; mv /run/user-home/.kube/own /run/user-home/.kube/config"),
        "{}\n"
    );
    master.sh("keelson down --purge");
    assert_eq!(as_user("/run/kubectl config get-contexts -o name"), "mine\n");
}
