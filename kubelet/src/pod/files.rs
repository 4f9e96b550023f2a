//! The files outside of volumes that a pod's containers can write. They are all named here, so that all are counted as
//! its ephemeral storage.
use crate::volumes::pod_dir;
use std::path::{Path, PathBuf};

/// An entry of the pod's directory.
#[derive(Clone, Copy)]
pub enum Writable {
    Hosts,
    Hostname,
    ResolvConf,
    /// A directory, with one below it for each container.
    TerminationLogs,
}

impl Writable {
    pub const ALL: [Writable; 4] = [
        Writable::Hosts,
        Writable::Hostname,
        Writable::ResolvConf,
        Writable::TerminationLogs,
    ];

    /// Where it is on the node.
    pub fn path(self, root: &Path, uid: &str) -> PathBuf {
        pod_dir(root, uid).join(match self {
            Writable::Hosts => "etc-hosts",
            Writable::Hostname => "etc-hostname",
            Writable::ResolvConf => "etc-resolv.conf",
            Writable::TerminationLogs => "containers",
        })
    }
}
