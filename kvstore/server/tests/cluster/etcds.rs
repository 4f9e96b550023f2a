//! Real etcds, several of them as one cluster.

use crate::common::etcd::{Etcd, connect};
use crate::common::free;
use tonic::transport::Channel;

pub struct Etcds {
    pub members: Vec<Etcd>,
    _root: tempfile::TempDir,
    pub channels: Vec<Channel>,
}

impl Etcds {
    /// All of them up.
    pub async fn start(size: usize) -> Etcds {
        let root = tempfile::tempdir().unwrap();
        let peers: Vec<_> = (0..size).map(|n| (format!("e{n}"), free::url())).collect();
        let listed: Vec<_> = peers.iter().map(|(name, url)| format!("{name}={url}")).collect();
        let start = |(name, url): &(String, String)| {
            let flags = ["--name", name, "--initial-cluster", &listed.join(",")];
            Etcd::spawn(&root.path().join(name), url, &flags)
        };
        let members: Vec<Etcd> = peers.iter().map(start).collect();
        let channels = futures::future::join_all(members.iter().map(|etcd| connect(&etcd.url))).await;
        Etcds {
            members,
            _root: root,
            channels,
        }
    }
}
