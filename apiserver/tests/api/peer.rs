//! The stock kube-apiserver, on a store of ours that listens, to be asked what our server is asked.
use super::harness::{Cluster, Store, User, store_options, write};
use keelson_upstream::KubernetesVersion;
use rcgen::KeyPair;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// From the start until it serves, on a busy machine.
const START_MAX: Duration = Duration::from_secs(180);

pub struct Peer {
    child: Child,
    store: Option<keelson_kvstore::Server>,
    dir: tempfile::TempDir,
    pub admin: User,
    pub address: std::net::SocketAddr,
}

impl Drop for Peer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!(
                "kube-apiserver's last lines:\n{}",
                lines[lines.len().saturating_sub(5)..].join("\n")
            );
        }
    }
}

fn flags(certificates: &Path, own: &Path, store: &str, port: u16) -> Vec<String> {
    let at = |name: &str| certificates.join(name).display().to_string();
    vec![
        format!("--etcd-servers={store}"),
        "--bind-address=127.0.0.1".into(),
        "--advertise-address=192.0.2.1".into(),
        format!("--secure-port={port}"),
        format!("--tls-cert-file={}", at("server.pem")),
        format!("--tls-private-key-file={}", at("server.key")),
        format!("--client-ca-file={}", at("ca.pem")),
        "--authorization-mode=Node,RBAC".into(),
        "--allow-privileged=true".into(),
        "--enable-admission-plugins=NodeRestriction".into(),
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local".into(),
        format!("--service-account-signing-key-file={}", at("sa.key")),
        format!("--service-account-key-file={}", own.join("sa.pub").display()),
        "--service-cluster-ip-range=10.96.0.0/16".into(),
    ]
}

impl Peer {
    /// Starts it with the certificates of `ours`, and as our server is started.
    pub async fn start(ours: &Cluster) -> Peer {
        Self::start_with(ours, &[]).await
    }

    /// The same with further flags.
    pub async fn start_with(ours: &Cluster, more: &[String]) -> Peer {
        let dir = tempfile::tempdir().unwrap();
        let options = store_options(&dir.path().join("store"), Store::Remote);
        let store = keelson_kvstore::Server::start(options).await.unwrap();
        let endpoint = format!("http://{}", store.client_addr().unwrap());
        let mut peer = Self::start_on(ours, dir, &endpoint, more).await;
        peer.store = Some(store);
        peer
    }

    /// Starts it on the store at `endpoint`, with further flags.
    pub async fn start_on(ours: &Cluster, dir: tempfile::TempDir, endpoint: &str, more: &[String]) -> Peer {
        let name = match ours.options.features.version() {
            KubernetesVersion::NEWEST => "kube-apiserver-newest",
            _ => "kube-apiserver",
        };
        let variable = name.to_uppercase().replace('-', "_");
        let binary = std::env::var_os(&variable)
            .unwrap_or_else(|| panic!("set {variable} to what `bench/peers/build {name}` prints"));
        let certificates = ours.dir.path();
        // Upstream takes no private key of this form for a public one.
        let key = std::fs::read_to_string(certificates.join("sa.key")).unwrap();
        write(dir.path(), "sa.pub", &KeyPair::from_pem(&key).unwrap().public_key_pem());
        let port = crate::free::port();
        let log = std::fs::File::create(dir.path().join("log")).unwrap();
        let child = Command::new(binary)
            .args(flags(certificates, dir.path(), endpoint, port))
            .args(more)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        let mut peer = Peer {
            child,
            store: None,
            address: (Ipv4Addr::LOCALHOST, port).into(),
            dir,
            admin: User::remote_admin(certificates, (Ipv4Addr::LOCALHOST, port).into()),
        };
        peer.wait().await;
        peer
    }

    async fn wait(&mut self) {
        let end = Instant::now() + START_MAX;
        loop {
            let request = http::Request::get("/readyz")
                .body(keelson_client::transport::empty())
                .unwrap();
            if self.admin.0.send(request).await.is_ok_and(|a| a.status() == 200) {
                return;
            }
            assert!(self.child.try_wait().unwrap().is_none(), "kube-apiserver ended");
            assert!(Instant::now() < end, "kube-apiserver does not become ready");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
