//! A datastore and an API server as processes, with keys for the components that join them.

pub use crate::free::port;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// How long anything may take here.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(200);

/// A process that ends with the test.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn keelson() -> Command {
    Command::new(env!("CARGO_BIN_EXE_keelson"))
}

fn start(dir: &Path, name: &str, command: &mut Command) -> Running {
    let log = std::fs::File::create(dir.join(format!("{name}.log"))).unwrap();
    let child = command
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn()
        .unwrap();
    Running(child)
}

fn subject(name: &str, group: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec!["localhost".into(), "127.0.0.1".into()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.distinguished_name.push(DnType::OrganizationName, group);
    params
}

/// For each identity: `.pem` with certificate and key, and `.conf`, its kubeconfig.
fn keys(dir: &Path, port: u16) {
    let write =
        |name: &str, ending: &str, text: &str| std::fs::write(dir.join(name).with_extension(ending), text).unwrap();
    let [ca, front_proxy_ca] = ["ca", "front-proxy-ca"].map(|name| {
        let (mut params, key) = (subject(name, "test"), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        write(name, "crt", &params.self_signed(&key).unwrap().pem());
        write(name, "key", &key.serialize_pem());
        Issuer::new(params, key)
    });
    for (file, name, group, issuer) in [
        ("tls", "apiserver", "test", &ca),
        ("admin", "admin", "system:masters", &ca),
        ("monitor", "monitor", "system:monitoring", &ca),
        ("proxy", "proxy", "system:masters", &front_proxy_ca),
        ("kube-scheduler", "system:kube-scheduler", "test", &ca),
        ("kube-controller-manager", "system:kube-controller-manager", "test", &ca),
    ] {
        let key = KeyPair::generate().unwrap();
        let certificate = subject(name, group).signed_by(&key, issuer).unwrap();
        write(file, "pem", &(certificate.pem() + &key.serialize_pem()));
        let user = match file {
            "admin" => json!({"token": "admin-token"}),
            _ => json!({"client-certificate": format!("{file}.pem"), "client-key": format!("{file}.pem")}),
        };
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "t",
            "clusters": [{"name": "t",
                "cluster": {"server": format!("https://127.0.0.1:{port}"), "certificate-authority": "ca.crt"}}],
            "users": [{"name": "t", "user": user}],
            "contexts": [{"name": "t", "context": {"cluster": "t", "user": "t"}}],
        });
        write(file, "conf", &kubeconfig.to_string());
    }
    let key = KeyPair::generate().unwrap();
    write("sa", "key", &key.serialize_pem());
    write("sa", "pub", &key.public_key_pem());
    write("tokens", "csv", "admin-token,admin,1,system:masters\n");
}

/// Runs `command` until it succeeds and what it prints will do.
pub fn eventually(what: &str, command: &mut Command, will_do: impl Fn(&str) -> bool) -> String {
    let end = Instant::now() + PATIENCE;
    loop {
        let Output { status, stdout, stderr } = command.output().unwrap();
        let (out, err) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
        if status.success() && will_do(&out) {
            return out.into_owned();
        }
        assert!(Instant::now() < end, "{what}: {out}{err}");
        std::thread::sleep(LOOK);
    }
}

pub struct Plane {
    _server: Running,
    _store: Running,
    store_url: String,
    /// The API server's.
    pub port: u16,
    dir: tempfile::TempDir,
}

impl Plane {
    /// With Keelson's API server and no further flags.
    pub fn ours() -> Plane {
        Plane::start(keelson().arg("kube-apiserver"))
    }

    /// Starts `apiserver`, ours or a stock one, and waits until it is ready. Its own flags replace the usual ones.
    pub fn start(apiserver: &mut Command) -> Plane {
        let dir = tempfile::tempdir().unwrap();
        let [client, peer] = [(); 2].map(|()| crate::free::url());
        let api = port();
        keys(dir.path(), api);
        let store = format!(
            "kvstore --data-dir=data --listen-client-urls={client} --advertise-client-urls={client}
             --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --initial-cluster=default={peer}"
        );
        let server = format!(
            "--etcd-servers={client} --bind-address=127.0.0.1 --advertise-address=192.0.2.1 --secure-port={api}
             --service-account-issuer=https://kubernetes.default.svc --authorization-mode=Node,RBAC
             --tls-cert-file=tls.pem --tls-private-key-file=tls.pem --client-ca-file=ca.crt --token-auth-file=tokens.csv
             --service-account-signing-key-file=sa.key --service-account-key-file=sa.pub
             --kubelet-client-certificate=tls.pem --kubelet-client-key=tls.pem"
        );
        let given = format!("{apiserver:?}").replace("--authorization-config=", "--authorization-mode=");
        let defaults = server
            .split_whitespace()
            .filter(|flag| !given.contains(flag.split_inclusive('=').next().unwrap()));
        let plane = Plane {
            _store: start(dir.path(), "store", keelson().args(store.split_whitespace())),
            _server: start(dir.path(), "apiserver", apiserver.args(defaults)),
            store_url: client,
            port: api,
            dir,
        };
        plane.until("get --raw=/readyz", "ok");
        plane
    }

    /// Starts a component under upstream's program name, with the flags that kubeadm gives to each and with `flags`.
    pub fn component(&self, name: &str, port: u16, flags: &str) -> Running {
        let link = self.path(name);
        if !link.exists() {
            std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_keelson"), &link).unwrap();
        }
        // A loaded machine must not cost the leader its Lease.
        let line = format!(
            "--kubeconfig={name}.conf --authentication-kubeconfig={name}.conf --authorization-kubeconfig={name}.conf
             --leader-elect-lease-duration=10m --leader-elect-renew-deadline=5m
             --bind-address=127.0.0.1 --secure-port={port} {flags}"
        );
        self.spawn(
            &format!("{name}-{port}"),
            Command::new(link).args(line.split_whitespace()),
        )
    }

    /// A file in the folder of all processes.
    pub fn path(&self, name: &str) -> std::path::PathBuf {
        self.dir.path().join(name)
    }

    /// Starts any program in that folder.
    pub fn spawn(&self, name: &str, command: &mut Command) -> Running {
        start(self.dir.path(), name, command)
    }

    pub fn kubectl(&self, line: &str) -> Command {
        let mut command = Command::new(std::env::var_os("KUBECTL").unwrap_or_else(|| "kubectl".into()));
        command.arg("--kubeconfig=admin.conf").args(line.split_whitespace());
        command.current_dir(self.dir.path()).env("HOME", self.dir.path());
        command
    }

    /// Every key in the datastore, by etcdctl.
    pub fn stored_keys(&self) -> Vec<String> {
        let mut etcdctl = Command::new(std::env::var_os("ETCDCTL").unwrap_or_else(|| "etcdctl".into()));
        etcdctl.args(["--endpoints", &self.store_url, "get", "/", "--prefix", "--keys-only"]);
        let keys = eventually("the keys", &mut etcdctl, |out| !out.is_empty());
        keys.split_whitespace().map(str::to_owned).collect()
    }

    /// Runs kubectl once.
    pub fn run(&self, line: &str) {
        let out = self.kubectl(line).output().unwrap();
        assert!(out.status.success(), "{line}: {}", String::from_utf8_lossy(&out.stderr));
    }

    /// Creates a ServiceAccount in `default` and returns the header that authenticates it.
    pub fn bearer(&self, account: &str) -> String {
        self.run(&format!("create serviceaccount {account}"));
        let token = eventually(
            "a token",
            &mut self.kubectl(&format!("create token {account}")),
            |out| !out.is_empty(),
        );
        format!("Authorization: Bearer {}", token.trim())
    }

    pub fn create(&self, object: &Value) {
        std::fs::write(self.path("object.json"), object.to_string()).unwrap();
        self.run("create --validate=false -f object.json");
    }

    /// Runs kubectl until it prints `wanted`.
    pub fn until(&self, line: &str, wanted: &str) {
        eventually(line, &mut self.kubectl(line), |out| out.trim() == wanted);
    }

    /// Runs `keelson explain` until its output contains `wanted`.
    pub fn explains(&self, line: &str, wanted: &str) {
        let mut command = keelson();
        command
            .arg("explain")
            .args(line.split_whitespace())
            .env("KUBECONFIG", self.path("admin.conf"));
        eventually(line, &mut command, |out| out.contains(wanted));
    }

    /// Waits until one of `candidates` holds the Lease, and returns its index.
    pub fn leader(&self, lease: &str, candidates: &[Running]) -> usize {
        let find = |holder: &str| {
            candidates
                .iter()
                .position(|c| holder.contains(&format!("_{}-", c.0.id())))
        };
        let line = format!("-n kube-system get lease {lease} -o jsonpath={{.spec.holderIdentity}}");
        find(&eventually(&line, &mut self.kubectl(&line), |out| find(out).is_some())).unwrap()
    }

    /// A request to a component's own port.
    pub fn curl(&self, port: u16, path: &str, args: &[&str]) -> Command {
        let mut command = Command::new("curl");
        command
            .current_dir(self.dir.path())
            .args(["-sSk", "--noproxy", "127.0.0.1"]);
        command.args(args).arg(format!("https://127.0.0.1:{port}{path}"));
        command
    }

    /// Repeats a request until the answer contains `text`; returns that answer.
    pub fn answers(&self, port: u16, path: &str, args: &[&str], text: &str) -> String {
        eventually(text, &mut self.curl(port, path, args), |out| out.contains(text))
    }

    /// The logs of the processes whose name begins so.
    pub fn logs(&self, prefix: &str) -> Vec<String> {
        let names = std::fs::read_dir(self.dir.path())
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap());
        let logs = names.filter(|name| name.starts_with(prefix) && name.ends_with(".log"));
        logs.map(|name| std::fs::read_to_string(self.path(&name)).unwrap_or_default())
            .collect()
    }
}

impl Drop for Plane {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for log in self.logs("") {
                let lines: Vec<&str> = log.lines().collect();
                keelson_print::eprintln!("{}\n", lines[lines.len().saturating_sub(15)..].join("\n"));
            }
        }
    }
}
