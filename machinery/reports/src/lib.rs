//! What kubelets report for `insight.keelson.io`: logs of many pods, usage over time, and findings. No I/O.

pub mod logs;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Where a kubelet serves its [`Usage`]. The parameters `namespace` and `pod` narrow it, and `node=true` leaves all pods out.
pub const USAGE_PATH: &str = "/stats/history";
/// The annotation of a Node with a JSON list of [`Finding`]s. It is absent while there are none.
pub const FINDINGS: &str = "insight.keelson.io/findings";
/// Findings of one node.
pub const FINDINGS_MAX: usize = 64;

/// The time in seconds since the epoch, the millionths of a core used since the sample before, and the working set in bytes.
pub type Sample = (u32, u32, u64);

/// The last hour of a node and its pods, oldest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    pub node: Vec<Sample>,
    /// By `NAMESPACE/NAME`.
    pub pods: BTreeMap<String, Vec<Sample>>,
    /// The uid of each of these pods. A node of an earlier release sends none.
    #[serde(default)]
    pub uids: BTreeMap<String, String>,
}

/// Trouble that only the node can see. Pods stand by uid and volumes by position, since a Node has other readers than a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "reason")]
pub enum Finding {
    /// `role` is `client` or `server`.
    CertificateExpiring {
        role: String,
        at: jiff::Timestamp,
    },
    /// The node's own disk has claims on it, and is so full.
    DiskFillingUp {
        percent: u8,
    },

    /// At least `percent` of its bytes or of its inodes are used.
    VolumeFillingUp {
        pod: String,
        volume: usize,
        percent: u8,
        inodes: bool,
    },
    MemoryNearLimit {
        pod: String,
    },
    CpuThrottled {
        pod: String,
    },
}

/// Whether a certificate is in its last week, and past the time at which it is usually renewed.
pub fn is_expiring([not_before, not_after]: [jiff::Timestamp; 2], now: jiff::Timestamp) -> bool {
    const WEEK_SECONDS: i64 = 7 * 24 * 3600;
    not_after.duration_since(now).as_secs() < WEEK_SECONDS.min(not_after.duration_since(not_before).as_secs() / 10)
}
