//! The life of a cluster: up, crash, down, two clusters beside each other, and images.

use crate::harness::{Cluster, Flow, Printed, WAIT, cluster_flow, eventually, flow_before_start};
use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Once, OnceLock};

/// What the kernel held before the cluster was made.
static BEFORE: OnceLock<Traces> = OnceLock::new();
/// What the first `keelson up` printed.
static FIRST_OUTPUT: OnceLock<String> = OnceLock::new();

pub fn first() -> Vec<Flow> {
    vec![
        flow_before_start("a taken port is one clear line and leaves nothing", taken_port),
        cluster_flow("up", up),
        cluster_flow("up again finds the cluster", up_again),
        cluster_flow("status tells every component", status),
        cluster_flow("keys are root's alone", modes),
        cluster_flow("anonymous sees health and version, nothing else", anonymous),
        cluster_flow("each component has metrics of its own", metrics),
    ]
}

pub fn last() -> Vec<Flow> {
    vec![
        cluster_flow("images are imported, listed and removed", images),
        cluster_flow("the Debian package brings what a machine needs", package),
        cluster_flow("a second cluster runs beside the first", second),
        cluster_flow("kill -9 loses nothing and containers go on", crash),
        cluster_flow("down leaves nothing and up brings the cluster back", down_and_up),
        cluster_flow(
            "flags of the API server are checked and remembered",
            crate::apiserver_args::remembered,
        ),
        cluster_flow(
            "the kubelet's configuration is checked and remembered",
            crate::kubelet_config::remembered,
        ),
        cluster_flow("purge forgets the cluster", purge),
    ]
}

/// Everything of the kernel's that a cluster could leave behind.
#[derive(Debug, PartialEq, Eq, Clone)]
struct Traces {
    links: BTreeSet<String>,
    namespaces: BTreeSet<String>,
    mounts: BTreeSet<String>,
    cgroups: BTreeSet<String>,
    rules: String,
    routes: String,
    processes: BTreeSet<String>,
}

fn names(dir: &str) -> BTreeSet<String> {
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|e| e.file_name().to_string_lossy().into_owned())
        .collect()
}

fn run(program: &str, args: &[&str]) -> String {
    String::from_utf8_lossy(&Command::new(program).args(args).output().unwrap().stdout).into_owned()
}

fn traces() -> Traces {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let cgroup_roots = fs::read_dir("/sys/fs/cgroup")
        .unwrap()
        .flatten()
        .map(|e| e.path())
        .filter(|p| p.is_dir());
    let mut processes = BTreeSet::new();
    for p in names("/proc").iter().filter(|p| p.bytes().all(|b| b.is_ascii_digit())) {
        let line = fs::read(Path::new("/proc").join(p).join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        // The machines of a lab have their own clusters.
        let is_here = fs::read_to_string(format!("/proc/{p}/cgroup")).is_ok_and(|groups| !groups.contains(":/lab-"));
        // Only the program and its first argument count: other suites have the names of tests among theirs.
        let command = line.split(' ').take(2).collect::<Vec<_>>().join(" ");
        if is_here
            && ["containerd", "keelson up", "pause"]
                .iter()
                .any(|w| command.contains(w))
        {
            processes.insert(line);
        }
    }
    Traces {
        links: names("/sys/class/net"),
        namespaces: names("/run/netns"),
        mounts: mounts
            .lines()
            .filter_map(|l| l.split(' ').nth(1))
            // The kubelet's unit tests run at the same time, and mount volumes in their temporary directories.
            .filter(|path| !Path::new(path).starts_with(std::env::temp_dir()))
            .map(str::to_owned)
            .collect(),
        cgroups: cgroup_roots
            .flat_map(|r| names(&r.to_string_lossy()))
            .filter(|n| n.contains("keelson") || n == "kubepods")
            .collect(),
        rules: run("nft", &["-s", "list", "ruleset"]),
        routes: run("ip", &["route", "list", "table", "all"]),
        processes,
    }
}

fn taken_port(c: &Cluster) {
    let before = traces();
    let held = TcpListener::bind("0.0.0.0:0").unwrap();
    let port = held.local_addr().unwrap().port().to_string();
    let p = c.keelson(&["up", "--api-port", &port]);
    assert!(!p.ok);
    assert_eq!(p.err.lines().count(), 1, "{}", p.err);
    assert!(p.err.contains(&port) && p.err.contains("--api-port"), "{}", p.err);
    assert_eq!(traces(), before);
    assert!(!Path::new("/var/lib/keelson").join(&c.name).exists());
}

/// Starts the cluster, unless an earlier flow has. If that start has failed, this panics at once.
pub fn start_once(c: &Cluster) {
    static START: Once = Once::new();
    START.call_once(|| {
        BEFORE.set(traces()).unwrap();
        // The user's own entry must survive.
        fs::write(
            c.kubeconfig(),
            "apiVersion: v1\nkind: Config\nclusters:\n- name: mine\n  cluster: {server: 'https://203.0.113.1'}\n",
        )
        .unwrap();
        FIRST_OUTPUT.set(c.keelson_ok(&["up"])).unwrap();
    });
}

fn up(c: &Cluster) {
    let out = FIRST_OUTPUT.get().unwrap();
    assert!(
        out.contains("node Ready") && out.matches("  kubectl").count() == 3,
        "{out}"
    );
    let contexts = c.kubectl("config get-contexts -o name");
    assert_eq!(contexts.trim(), c.name);
    assert!(c.kubectl("config view").contains("203.0.113.1"));
    let nodes = c.kubectl("get nodes --no-headers");
    assert_eq!(nodes.split_whitespace().nth(1), Some("Ready"), "{nodes}");
}

fn up_again(c: &Cluster) {
    let p = c.keelson(&["up"]);
    assert!(p.ok && p.out.contains("is up already"), "{}{}", p.out, p.err);
}

fn status(c: &Cluster) {
    let s = c.status();
    assert_eq!(s["ready"], true, "{s}");
    for name in [
        "kvstore",
        "apiserver",
        "controller-manager",
        "scheduler",
        "kubelet",
        "proxy",
        "dns",
        "containerd",
    ] {
        assert_eq!(s["components"][name]["healthy"], true, "{name}: {s}");
        let pid = s["pids"][name].as_i64().unwrap();
        assert!(Path::new(&format!("/proc/{pid}")).exists(), "{name}");
    }
    assert!(s["server"].as_str().unwrap().starts_with("https://127.0.0.1:"));
    let text = c.keelson(&["status"]);
    assert!(text.ok && text.out.contains("ready"), "{}", text.out);
    for args in [&["status"][..], &["status", "-o", "json"], &["images", "list"], &["up"]] {
        let p = c.keelson_unread(args);
        assert!(p.ok && has_no_error(&p.err), "{args:?}: {}", p.err);
    }
}

/// Returns whether a command's standard error holds at most the note about the tests' unoptimized build.
fn has_no_error(standard_error: &str) -> bool {
    standard_error
        .lines()
        .all(|line| line.starts_with("This is an unoptimized build"))
}

fn modes(c: &Cluster) {
    let pki = Path::new("/var/lib/keelson").join(&c.name).join("pki");
    assert_eq!(fs::metadata(&pki).unwrap().permissions().mode() & 0o777, 0o700);
    for e in fs::read_dir(&pki).unwrap().flatten() {
        let mode = e.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, 0o600, "{}", e.path().display());
    }
}

fn anonymous(c: &Cluster) {
    let server = c.status()["server"].as_str().unwrap().to_owned();
    // Not kubectl: without credentials it asks for a password.
    let code = |path: &str| {
        let url = format!("{server}{path}");
        run("curl", &["-sk", "-o", "/dev/null", "-w", "%{http_code}", &url])
    };
    for path in ["/healthz", "/livez", "/readyz", "/version"] {
        assert_eq!(code(path), "200", "{path}");
    }
    for path in [
        "/api",
        "/apis",
        "/metrics",
        "/openapi/v3",
        "/api/v1/secrets",
        "/api/v1/nodes",
    ] {
        assert_eq!(code(path), "403", "{path}");
    }
}

fn metrics(c: &Cluster) {
    let pages = [
        ("/metrics", "apiserver_request_total{"),
        (
            "/metrics?component=kube-controller-manager",
            "running_managed_controllers{",
        ),
        ("/metrics?component=kube-scheduler", "scheduler_pending_pods{"),
    ];
    for (path, own) in pages {
        let text = c.kubectl(&format!("get --raw {path}"));
        for (_, series) in pages {
            assert_eq!(text.contains(series), series == own, "{series} in {path}");
        }
    }
}

fn images(c: &Cluster) {
    let listed = c.keelson(&["images", "list"]).out;
    assert!(listed.contains("localhost/keelson/demo:1.0"), "{listed}");
    let tar = c.dir.join("image.tar");
    let socket = format!("/run/keelson/{}/containerd.sock", c.name);
    let export = [
        "-a",
        &socket,
        "-n",
        "k8s.io",
        "images",
        "export",
        tar.to_str().unwrap(),
        "localhost/keelson/demo:2.0",
    ];
    assert!(Command::new("ctr").args(export).status().unwrap().success());
    assert!(c.keelson(&["images", "remove", "localhost/keelson/demo:2.0"]).ok);
    assert!(!c.keelson(&["images", "list"]).out.contains("demo:2.0"));
    let again = c.keelson(&["images", "remove", "localhost/keelson/demo:2.0"]);
    assert!(!again.ok && again.err.contains("no image"), "{}", again.err);
    let out = c.keelson_ok(&["images", "import", tar.to_str().unwrap()]);
    assert!(out.contains("imported localhost/keelson/demo:2.0"), "{out}");
    assert!(c.keelson(&["images", "list"]).out.contains("demo:2.0"));
}

/// The package that `cluster/package.sh` makes of this binary, unpacked as dpkg would.
fn package(c: &Cluster) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("package.sh");
    let made = Command::new(script)
        .env("KEELSON_BINARY", env!("CARGO_BIN_EXE_keelson"))
        .env("KEELSON_TARGET", &c.dir)
        // Its size is nobody's concern here.
        .env("DPKG_DEB_COMPRESSOR_TYPE", "none")
        .output()
        .unwrap();
    let file = Printed::of(made).success("package.sh").trim().to_owned();
    let depends = run("dpkg-deb", &["--field", &file, "Depends"]);
    for package in [
        "libc6 (",
        "containerd",
        "runc",
        "containernetworking-plugins",
        "nftables",
        "busybox-static",
    ] {
        assert!(depends.contains(package), "{package}: {depends}");
    }
    let root = c.dir.join("package");
    let at = |path: &str| root.join(path).to_string_lossy().into_owned();
    assert!(
        Command::new("dpkg-deb")
            .args(["--extract", &file, &at("")])
            .status()
            .unwrap()
            .success()
    );
    assert!(run(&at("usr/bin/keelson"), &["--version"]).starts_with("keelson "));
    let unit = fs::read_to_string(at("lib/systemd/system/keelson.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/bin/keelson up --foreground"), "{unit}");
    let completion = at("usr/share/bash-completion/completions/keelson");
    let offered = format!(
        ". {completion}; COMP_WORDS=(keelson st) COMP_CWORD=1; _keelson keelson st keelson; echo ${{COMPREPLY[*]}}"
    );
    assert_eq!(run("bash", &["-c", &offered]).trim(), "status");
    let pages = names(&at("usr/share/man/man1"));
    assert!(
        pages.contains("keelson.1.gz") && pages.contains("keelson-up.1.gz"),
        "{pages:?}"
    );
    fs::remove_file(file).unwrap();
}

fn second(c: &Cluster) {
    let name = format!("{}-b", c.name);
    let kubeconfig = c.kubeconfig();
    Cluster::keelson_named(&name, &kubeconfig, &["up"]).success(&name);
    let both = c.kubectl("config get-contexts -o name");
    assert_eq!(both.lines().count(), 2, "{both}");
    let other = c.kubectl(&format!("--context {name} create configmap only-there"));
    assert!(other.contains("created"));
    let here = c.try_kubectl(&format!("--context {} get configmap only-there", c.name));
    assert!(here.err.contains("NotFound"), "{}", here.err);
    let nodes = c.kubectl(&format!("--context {name} get nodes --no-headers"));
    assert!(nodes.contains(" Ready"), "{nodes}");
    Cluster::keelson_named(&name, &kubeconfig, &["down", "--purge"]).success(&name);
    assert_eq!(c.kubectl("config get-contexts -o name").trim(), c.name);
    c.kubectl(&format!("config use-context {}", c.name));
    assert_eq!(c.status()["ready"], true, "the first goes on");
}

/// Pids of running containers' first processes, which must outlive us.
fn container_pids(c: &Cluster) -> BTreeSet<String> {
    let socket = format!("/run/keelson/{}/containerd.sock", c.name);
    run("ctr", &["-a", &socket, "-n", "k8s.io", "tasks", "list"])
        .lines()
        .skip(1)
        .filter(|l| l.contains("RUNNING"))
        .filter_map(|l| l.split_whitespace().nth(1).map(str::to_owned))
        .collect()
}

/// Ends the cluster's process with `kill -9`.
pub fn kill(c: &Cluster) {
    // The callers change files and start the cluster themselves.
    fs::remove_file(format!("/run/keelson/{}/watchdog.pid", c.name)).unwrap();
    let pid = c.status()["pids"]["apiserver"].as_i64().unwrap().to_string();
    assert!(Command::new("kill").args(["-9", &pid]).status().unwrap().success());
    // The lock and the ports are free only when the last thread has ended.
    eventually("the process is gone", WAIT, || {
        match fs::read_to_string(format!("/proc/{pid}/status")) {
            Ok(status) if !(status.contains("(zombie)") && status.contains("Threads:\t1\n")) => Err(status),
            _ => Ok(()),
        }
    });
}

fn crash(c: &Cluster) {
    let stderr = fs::read_link(format!("/proc/{}/fd/2", c.status()["pids"]["apiserver"])).unwrap();
    assert!(
        stderr.ends_with("log/keelson.log"),
        "the reason of a crash would go to {stderr:?}"
    );
    // The containers of earlier flows would end in the middle of the comparison.
    c.await_output("get pods --all-namespaces -o name", str::is_empty);
    c.kubectl("create deployment steady --image=localhost/keelson/demo:1.0 --replicas=2");
    c.kubectl("rollout status deployment/steady --timeout=60s");
    let containers = container_pids(c);
    assert!(containers.len() >= 4, "{containers:?}");
    let mut last = 0;
    for round in 0..3 {
        let name = format!("written-{round}");
        let made: serde_json::Value =
            serde_json::from_str(&c.kubectl(&format!("create configmap {name} -o json"))).unwrap();
        let version: u64 = made["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap();
        assert!(version > last, "{version} after {last}");
        last = version;
        kill(c);
        assert_eq!(container_pids(c), containers, "containers go on");
        if round == 1 {
            have_another_address(c);
        }
        c.keelson_ok(&["up"]);
        let read = c.get(&format!("configmap {name}"));
        assert_eq!(read["metadata"], made["metadata"], "acknowledged, so kept");
        let endpoints = c.get("endpoints kubernetes")["subsets"][0]["addresses"].to_string();
        assert!(!endpoints.contains(GONE), "{endpoints}");
        assert!(
            !c.get("nodes")["items"][0]["status"]["addresses"]
                .to_string()
                .contains(GONE)
        );
    }
    c.kubectl("wait deployment/steady --for=condition=Available --timeout=60s");
    assert_eq!(container_pids(c), containers, "adopted, not started again");
    c.kubectl("delete deployment steady");
}

/// An address that this machine has not.
const GONE: &str = "192.0.2.77";

/// As if the last start had been with the address of an earlier lease.
fn have_another_address(c: &Cluster) {
    let path = Path::new("/var/lib/keelson").join(&c.name).join("cluster.json");
    let mut state: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    assert!(state["nodeIp"].is_string(), "{state}");
    state["nodeIp"] = GONE.into();
    fs::write(&path, state.to_string()).unwrap();
}

fn down_and_up(c: &Cluster) {
    let uid = c.get("namespace kube-system")["metadata"]["uid"].clone();
    c.kubectl("create deployment returns --image=localhost/keelson/demo:1.0");
    c.kubectl("rollout status deployment/returns --timeout=60s");
    c.keelson_ok(&["down"]);
    assert_eq!(Some(&traces()), BEFORE.get());
    assert!(!Path::new("/run/keelson").join(&c.name).exists());
    let s = c.keelson(&["status"]);
    assert!(!s.ok && s.err.contains("not running"), "{}", s.err);
    let p = c.keelson_unread(&["up"]);
    assert!(p.ok && has_no_error(&p.err), "nobody reads, and it goes on: {}", p.err);
    assert_eq!(c.status()["ready"], true);
    assert_eq!(
        c.get("namespace kube-system")["metadata"]["uid"],
        uid,
        "the same cluster"
    );
    c.await_text("exec deployment/returns -- echo running", "running");
    c.kubectl("delete deployment returns");
}

fn purge(c: &Cluster) {
    let volume = format!("/var/lib/keelson/{}/volumes/pvc-retained", c.name);
    fs::create_dir_all(format!("{volume}/data")).unwrap();
    let p = c.keelson(&["down", "--purge"]);
    assert!(p.out.contains(&format!("deleting volume {volume}")), "{p:?}");
    assert!(p.ok, "{}{}", p.out, p.err);
    assert_eq!(Some(&traces()), BEFORE.get());
    for dir in ["/var/lib/keelson", "/run/keelson"] {
        let left: PathBuf = Path::new(dir).join(&c.name);
        assert!(!left.exists(), "{}", left.display());
    }
    let config = fs::read_to_string(c.kubeconfig()).unwrap();
    assert!(!config.contains(&c.name) && config.contains("203.0.113.1"), "{config}");
}
