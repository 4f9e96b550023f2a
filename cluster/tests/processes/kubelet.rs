//! `kubelet` joins a cluster with a token, on a containerd of its own. It needs root.

use crate::plane::{Plane, Running, eventually, port};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// The signer dates certificates five minutes back, so that these are due for renewal at once.
const MANAGER: &str = "--controllers=csrapproving,csrsigning --use-service-account-credentials
    --cluster-signing-cert-file=ca.crt --cluster-signing-key-file=ca.key --cluster-signing-duration=33s";
const CONFIG: &str = "apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: 127.0.0.1
authentication: {x509: {clientCAFile: ca.crt}}
podLogsDir: pod-logs
failSwapOn: false
maxPods: 7";

/// A node without pods. Its cgroups go with it.
pub struct Machine<'a> {
    plane: &'a Plane,
    cgroup: String,
    /// Further variables of the kubelet, as `NAME=VALUE`.
    environment: &'static str,
    _containerd: Running,
}

impl<'a> Machine<'a> {
    pub fn new(plane: &'a Plane) -> Self {
        let dir = plane.path("containerd").display().to_string();
        let config = format!(
            "version = 2\nroot = '{dir}/root'\nstate = '{dir}/state'\n\
             disabled_plugins = ['io.containerd.internal.v1.opt']\n[grpc]\naddress = '{dir}/sock'\n\
             [plugins.'io.containerd.grpc.v1.cri'.cni]\nconf_dir = '{dir}/cni'\n"
        );
        std::fs::write(plane.path("containerd.toml"), config).unwrap();
        std::fs::write(plane.path("kubelet.yaml"), CONFIG).unwrap();
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_keelson"), plane.path("kubelet")).unwrap();
        // The kubelet finds this one, and leaves the machine's systemd alone.
        std::fs::write(plane.path("systemctl"), "#!/bin/sh\necho \"$@\" >> systemctl.log\n").unwrap();
        std::fs::set_permissions(plane.path("systemctl"), PermissionsExt::from_mode(0o755)).unwrap();
        let containerd = plane.spawn("containerd", Command::new("containerd").arg("--config=containerd.toml"));
        Machine {
            plane,
            cgroup: format!("kubelet_test_{}", containerd.0.id()),
            environment: "",
            _containerd: containerd,
        }
    }

    /// Returns when the kubelet is healthy, with its port. Its mounts end with its mount namespace.
    pub fn kubelet(&self, flags: &str) -> (Running, u16) {
        let (https, health) = (port(), port());
        let line = format!(
            "--mount env PATH=. {} ./kubelet --config=kubelet.yaml
             --hostname-override=N1 --node-ip=127.0.0.1 --root-dir=root
             --cert-dir=pki --kubeconfig=kubelet.conf --bootstrap-kubeconfig=bootstrap.conf --port={https}
             --healthz-port={health} --cgroup-root=/{} --container-runtime-endpoint={} {flags}",
            self.environment,
            self.cgroup,
            self.plane.path("containerd/sock").display()
        );
        let running = self
            .plane
            .spawn("kubelet", Command::new("unshare").args(line.split_whitespace()));
        let url = format!("http://127.0.0.1:{health}/healthz");
        eventually(
            "health",
            Command::new("curl").args(["-sS", "--noproxy", "*", &url]),
            |out| out == "ok",
        );
        (running, https)
    }

    /// Gives the kubelet credentials, so that it needs no signer to start.
    pub fn act_as_administrator(&self) {
        std::fs::copy(self.plane.path("admin.conf"), self.plane.path("kubelet.conf")).unwrap();
    }
}

impl Drop for Machine<'_> {
    fn drop(&mut self) {
        let own = format!(
            "cd /sys/fs/cgroup && find {0} {0}.slice */{0} */{0}.slice -type d -delete",
            self.cgroup
        );
        // The paths of the other cgroup version are missing.
        let _ = Command::new("sh").args(["-c", &own]).output();
    }
}

/// Writes the bootstrap kubeconfig, and has client certificates approved as kubeadm does.
pub fn invite(plane: &Plane) {
    let header = plane.bearer("joiner");
    let mut kubeconfig: Value = serde_json::from_slice(&std::fs::read(plane.path("admin.conf")).unwrap()).unwrap();
    kubeconfig["users"][0]["user"] = json!({"token": header.rsplit(' ').next()});
    std::fs::write(plane.path("bootstrap.conf"), kubeconfig.to_string()).unwrap();
    let (requests, joiner) = (
        "system:certificates.k8s.io:certificatesigningrequests",
        "--serviceaccount=default:joiner",
    );
    for binding in [
        format!("ask --clusterrole=system:node-bootstrapper {joiner}"),
        format!("first --clusterrole={requests}:nodeclient {joiner}"),
        format!("renew --clusterrole={requests}:selfnodeclient --group=system:nodes"),
    ] {
        plane.run(&format!("create clusterrolebinding {binding}"));
    }
}

#[test]
fn a_kubelet_bootstraps_and_rotates_its_certificates() {
    let plane = Plane::ours();
    let machine = Machine::new(&plane);
    invite(&plane);
    // It is healthy before anyone signs: the control plane may be its own static pods.
    let (kubelet, https) = machine.kubelet(
        "--rotate-certificates --rotate-server-certificates --node-labels=rack=r7 --register-with-taints=new:NoSchedule",
    );
    let _manager = plane.component("kube-controller-manager", 0, MANAGER);
    plane.until(
        "get node n1 -o jsonpath={.metadata.labels.rack},{.spec.taints[0].key},{.status.capacity.pods}",
        "r7,new,7",
    );

    // A request names the certificate that its sender showed. Two of them prove that the first was replaced in use.
    let senders = r#"get csr -o jsonpath={.items[?(@.spec.username=="system:node:n1")].spec.extra.*}"#;
    eventually("renewals", &mut plane.kubectl(senders), |out| {
        out.split(' ').min() != out.split(' ').max()
    });

    assert!(!plane.curl(https, "/healthz", &[]).output().unwrap().status.success());
    let serving = "get csr --field-selector=spec.signerName=kubernetes.io/kubelet-serving -o name";
    let pending = eventually("a request", &mut plane.kubectl(serving), |out| !out.is_empty());
    plane.run(&format!("certificate approve {pending}"));
    plane.answers(
        https,
        "/configz",
        &["--no-insecure", "--cacert", "ca.crt", "--cert", "admin.pem"],
        r#""maxPods":7"#,
    );
    plane.answers(https, "/pods", &[], "Unauthorized");
    plane.answers(https, "/pods", &["--cert", "kube-scheduler.pem"], "Forbidden");
    drop(kubelet);

    // The next start finds the kubeconfig, and signs its serving certificate itself.
    let (_kubelet, https) = machine.kubelet(
        "--rotate-certificates --max-pods=8 --anonymous-auth --authorization-mode=AlwaysAllow
         --enable-debugging-handlers=false --tls-min-version=VersionTLS13 --cgroup-driver=systemd",
    );
    plane.until("get node n1 -o jsonpath={.status.capacity.pods}", "8");
    plane.until("--kubeconfig=kubelet.conf get node n1 -o name", "node/n1");
    let slices = plane.logs("systemctl").concat();
    // A containerd that reports its own driver overrides the flag.
    if plane
        .logs("kubelet")
        .concat()
        .contains("using the runtime's cgroup driver")
    {
        assert_eq!(slices, "");
    } else {
        assert!(
            slices.contains(&format!("start {}-kubepods-burstable.slice", machine.cgroup)),
            "{slices}"
        );
    }
    plane.answers(https, "/pods", &[], "PodList");
    plane.answers(https, "/pods", &["-H", "Authorization: Bearer wrong"], "Unauthorized");
    plane.answers(https, "/exec/a/b/c", &[], "Debug endpoints are disabled");
    assert!(
        !plane
            .curl(https, "/pods", &["--tls-max", "1.2"])
            .output()
            .unwrap()
            .status
            .success()
    );
}

#[test]
fn a_kubelet_feeds_the_watchdog_and_queries_the_journal() {
    let plane = Plane::ours();
    let mut machine = Machine::new(&plane);
    machine.act_as_administrator();
    machine.environment = "NOTIFY_SOCKET=notify.sock WATCHDOG_USEC=1000000";
    let systemd = std::os::unix::net::UnixDatagram::bind(plane.path("notify.sock")).unwrap();
    systemd
        .set_read_timeout(Some(std::time::Duration::from_secs(20)))
        .unwrap();
    std::fs::write(
        plane.path("kubelet.yaml"),
        format!("{CONFIG}\nenableSystemLogQuery: true"),
    )
    .unwrap();
    std::os::unix::fs::symlink("/bin/echo", plane.path("journalctl")).unwrap();
    let (_kubelet, port) = machine.kubelet("--emulated-version=1.37");
    let messages = std::iter::repeat_with(|| {
        let mut message = [0; 10];
        systemd.recv(&mut message).unwrap();
        message
    });
    assert!(messages.take(3).filter(|message| message == b"WATCHDOG=1").count() >= 2);
    drop(systemd);

    let administrator = "Authorization: Bearer admin-token";
    let tenant = plane.bearer("tenant");
    for (header, path, expected) in [
        (
            administrator,
            "/logs/?query=web&tailLines=5&pattern=-x",
            "--unit=web --lines=5 --grep=-x",
        ),
        (
            administrator,
            "/logs/?query=web&sinceTime=1970-01-01T00:01:00Z",
            "--since=@60",
        ),
        (administrator, "/logs/?query=web*", "query must name"),
        (administrator, "/logs/?query=web&boot=1", "boot must be between"),
        (&tenant, "/logs/?query=web", "Forbidden"),
        (&tenant, "/flagz", "Forbidden"),
        (&tenant, "/statusz", "Forbidden"),
    ] {
        let response = String::from_utf8(plane.curl(port, path, &["-H", header]).output().unwrap().stdout).unwrap();
        assert!(response.contains(expected), "{path}: {response}");
    }
}
