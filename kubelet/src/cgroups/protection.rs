//! Protects the requested memory of pods from reclaim (`memoryReservationPolicy: TieredReservation`).
//!
//! A cgroup is protected only as far as all of its ancestors are, so they get the sums.
use super::{Cgroups, set};
use crate::pod::resources::pod_request;
use k8s_openapi::api::core::v1::Pod;
use keelson_pods::Qos;

impl Cgroups {
    /// `hard_bytes` are never reclaimed, and `soft_bytes` only when nothing else is left.
    fn protect(&self, path: &str, hard_bytes: i64, soft_bytes: i64) {
        if !self.protects_memory {
            return;
        }
        self.set_properties(
            path,
            &[format!("MemoryMin={hard_bytes}"), format!("MemoryLow={soft_bytes}")],
        );
        for hierarchy in &self.hierarchies {
            let directory = hierarchy.mount.join(path);
            set(&directory.join("memory.min"), &hard_bytes.to_string());
            set(&directory.join("memory.low"), &soft_bytes.to_string());
        }
    }

    pub(super) fn protect_pod(&self, pod: &Pod) {
        let requested = pod_request(pod, "memory");
        match Qos::of(pod) {
            Qos::Guaranteed => self.protect(&self.pod_path(pod), requested, 0),
            _ => self.protect(&self.pod_path(pod), 0, requested),
        }
    }

    /// Protects the cgroups above the pods, given the sum of the requests of each class.
    pub fn protect_classes(&self, guaranteed_bytes: i64, burstable_bytes: i64) {
        self.protect(&self.folder("burstable"), 0, burstable_bytes);
        self.protect(&self.kubepods(), guaranteed_bytes, burstable_bytes);
        if !self.parent.is_empty() {
            self.protect(
                &self.driver.folder(self.parent.split('/')),
                guaranteed_bytes,
                burstable_bytes,
            );
        }
    }
}
