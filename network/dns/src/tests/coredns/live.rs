//! The real etcd, kube-apiserver and CoreDNS, in the test's network namespace.

use super::*;
use hyper::Method;
use keelson_client::Config;
use keelson_client::net::NetTransport;
use std::ffi::OsString;
use std::process::{Child, Command};

pub const COREDNS: &str = "127.0.0.1:1053";
/// CoreDNS finds its own Service by an address that it has.
const SETUP: &str = "ip address add 192.0.2.53/32 dev lo
    echo token,admin,1,system:masters >tokens
    openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out crt -subj /CN=api -addext subjectAltName=IP:127.0.0.1";
const API_FLAGS: &str = "--etcd-servers=http://127.0.0.1:2379 --advertise-address=192.0.2.1 --token-auth-file=tokens
    --tls-cert-file=crt --tls-private-key-file=key --service-cluster-ip-range=10.96.0.0/16,fd00:96::/112
    --service-account-issuer=test --service-account-key-file=key --service-account-signing-key-file=key";
const KUBECONFIG: &str = "{current-context: t, contexts: [{name: t, context: {cluster: t, user: t}}],
    clusters: [{name: t, cluster: {server: 'https://127.0.0.1:6443', certificate-authority: crt}}],
    users: [{name: t, user: {token: token}}]}";

/// Dropping it ends the processes.
pub struct Peers {
    pub client: Client,
    children: Vec<Child>,
    dir: tempfile::TempDir,
}

impl Drop for Peers {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Peers {
    fn spawn(&mut self, program: OsString, flags: &str) {
        let child = Command::new(program)
            .args(flags.split_whitespace())
            .current_dir(&self.dir)
            .spawn();
        self.children.push(child.unwrap());
    }

    /// Returns when CoreDNS serves the objects of `cases`.
    pub async fn start(coredns: OsString, cases: &Cases) -> Peers {
        let dir = tempfile::tempdir().unwrap();
        assert!(
            Command::new("sh")
                .args(["-ec", SETUP])
                .current_dir(&dir)
                .status()
                .unwrap()
                .success()
        );
        let corefile = cases
            .corefile()
            .replace("# API", "kubeconfig kubeconfig\nstartup_timeout 10m");
        std::fs::write(dir.path().join("Corefile"), corefile).unwrap();
        std::fs::write(dir.path().join("kubeconfig"), format!("---\n{KUBECONFIG}")).unwrap();
        let config = Config::from_kubeconfig_file(&dir.path().join("kubeconfig")).unwrap();
        let client = Client::new(Arc::new(NetTransport::new(config).unwrap()), "test");
        let mut peers = Peers {
            client: client.clone(),
            children: Vec::new(),
            dir,
        };
        for (variable, flags) in [("ETCD", "--log-level=error"), ("KUBE_APISERVER", API_FLAGS)] {
            peers.spawn(std::env::var_os(variable).expect(variable), flags);
        }
        let own_service = "/api/v1/namespaces/default/services/kubernetes";
        until("the API server", async || {
            client.json::<Value>(Method::GET, own_service, None).await.is_ok()
        })
        .await;
        for (path, object) in cases.objects() {
            if let Err(error) = client
                .json::<Value>(Method::POST, &path, Some(object.to_string().into()))
                .await
            {
                assert!(error.is_already_exists(), "{object}: {error}");
            }
        }
        peers.spawn(coredns, "-dns.port=1053");
        until("CoreDNS", async || TcpStream::connect(COREDNS).await.is_ok()).await;
        peers
    }
}
