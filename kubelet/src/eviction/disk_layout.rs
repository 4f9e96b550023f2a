//! Which of the node's file systems holds what, and so what an eviction can free on each.
use super::settings::Signal;
use crate::stats::RuntimeDisks;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// One of the three arrangements of disks that Kubernetes supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskLayout {
    /// Everything is on the kubelet's file system.
    Single,
    /// Images and writable layers share a second file system.
    SeparateRuntime,
    /// Only images are on a second file system.
    SeparateImages,
}

impl DiskLayout {
    /// Finds the layout by comparing the devices of the directories.
    pub fn detect(kubelet_root: &Path, disks: Option<&RuntimeDisks>) -> DiskLayout {
        let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
        let is_separate = |path: &Path| device(path).is_some_and(|found| Some(found) != device(kubelet_root));
        match disks.filter(|disks| is_separate(&disks.images)) {
            None => DiskLayout::Single,
            Some(disks) if is_separate(&disks.writable_layers) => DiskLayout::SeparateRuntime,
            Some(_) => DiskLayout::SeparateImages,
        }
    }

    /// Returns whether the file system that a signal measures holds the images.
    pub fn holds_images(self, signal: Signal) -> bool {
        self == DiskLayout::Single || matches!(signal, Signal::ImageFs | Signal::ImageFsInodes)
    }

    /// Returns whether it holds the logs and volumes of pods.
    pub fn holds_pod_files(self, signal: Signal) -> bool {
        self == DiskLayout::Single || !self.holds_images(signal)
    }

    /// Returns whether it holds the writable layers of containers.
    pub fn holds_writable_layers(self, signal: Signal) -> bool {
        match self {
            DiskLayout::SeparateImages => self.holds_pod_files(signal),
            DiskLayout::Single | DiskLayout::SeparateRuntime => self.holds_images(signal),
        }
    }
}
