//! A real etcd and its tools. Without them there is nothing to compare with, and that is a failure.

use super::free;
use super::requests::get;
use keelson_proto::etcdserverpb as pb;
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tonic::transport::Channel;

const BOUND: Duration = Duration::from_secs(60);

fn program(variable: &str) -> String {
    std::env::var(variable)
        .unwrap_or_else(|_| panic!("set {variable} to what `bench/peers/build etcd` prints beside the server"))
}

/// What a tool said; it must succeed.
pub fn tool(variable: &str, args: &[&str]) -> String {
    let output = Command::new(program(variable)).args(args).output().unwrap();
    assert!(
        output.status.success(),
        "{variable} {args:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

pub fn etcdctl(url: &str, args: &[&str]) -> String {
    tool("ETCDCTL", &[&["--endpoints", url], args].concat())
}

pub fn etcdutl(args: &[&str]) -> String {
    tool("ETCDUTL", args)
}

/// A folder as recovery runbooks make it.
pub fn restore_with_etcdutl(file: &Path, data_dir: &Path, extra: &[&str]) {
    let always = ["snapshot", "restore", text(file), "--data-dir", text(data_dir)];
    etcdutl(&[&always, extra].concat());
}

pub fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// A real etcd, killed when it goes.
pub struct Etcd {
    process: Child,
    pub url: String,
    pub peer_url: String,
    _dir: Option<tempfile::TempDir>,
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Etcd {
    /// A new cluster of one, with more flags.
    pub fn fresh(more: &[&str]) -> Etcd {
        let (dir, peer_url) = (tempfile::tempdir().unwrap(), free::url());
        let cluster = format!("--initial-cluster=default={peer_url}");
        let mut etcd = Etcd::spawn(dir.path(), &peer_url, &[&[cluster.as_str()], more].concat());
        etcd._dir = Some(dir);
        etcd
    }

    /// On a folder that was made for this peer URL.
    pub fn start(data: &Path, peer_url: &str) -> Etcd {
        Etcd::spawn(data, peer_url, &["--initial-cluster", &format!("default={peer_url}")])
    }

    /// On what etcdutl makes of a file, with more flags.
    pub fn restored(file: &Path, data: &Path, more: &[&str]) -> Etcd {
        let peer_url = free::url();
        let cluster = format!("--initial-cluster=default={peer_url}");
        let own = format!("--initial-advertise-peer-urls={peer_url}");
        restore_with_etcdutl(file, data, &[more, &[&cluster, &own]].concat());
        Etcd::start(data, &peer_url)
    }

    /// A member of the cluster that the flags name.
    pub fn spawn(data: &Path, peer_url: &str, flags: &[&str]) -> Etcd {
        let url = free::url();
        let process = Command::new(program("ETCD"))
            .args(["--data-dir", text(data), "--unsafe-no-fsync"])
            .args(["--listen-client-urls", &url, "--advertise-client-urls", &url])
            .args(["--listen-peer-urls", peer_url])
            .args(["--initial-advertise-peer-urls", peer_url])
            .args(flags)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        Etcd {
            process,
            url,
            peer_url: peer_url.to_owned(),
            _dir: None,
        }
    }
}

/// Connects when the server answers.
pub async fn connect(url: &str) -> Channel {
    let deadline = tokio::time::Instant::now() + BOUND;
    loop {
        if let Ok(channel) = Channel::from_shared(url.to_owned()).unwrap().connect().await {
            // With authentication on, a refusal is an answer too.
            match KvClient::new(channel.clone()).range(get("ready")).await {
                Err(status) if status.code() != tonic::Code::InvalidArgument => {}
                _ => return channel,
            }
        }
        assert!(tokio::time::Instant::now() < deadline, "{url} does not come up");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The hash of the keys at a revision, the last compaction, and the revision that was hashed.
pub async fn hash(channel: &Channel, revision: i64) -> (u32, i64, i64) {
    let asked = MaintenanceClient::new(channel.clone())
        .hash_kv(pb::HashKvRequest { revision })
        .await;
    let hashed = asked.unwrap().into_inner();
    (hashed.hash, hashed.compact_revision, hashed.hash_revision)
}
