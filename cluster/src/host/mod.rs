//! What Keelson makes and checks on the machine, and how a command reaches the cluster's process.

pub mod api;
pub mod cgroups;
pub mod child;
pub mod containerd;
pub mod control;
pub mod data_directory;
pub mod handover;
pub mod images;
pub mod kernel_settings;
pub mod kubeconfig;
pub mod local_nodes;
pub mod lock;
pub mod network;
pub mod packages;
pub mod pods;
pub mod preflight;
pub mod previous_binary;
pub mod progress;
pub mod proxies;
pub mod quota;
pub mod requests;
pub mod standard_paths;
pub mod start_request;
pub mod systemd;
pub mod test_clusters;
pub mod watchdog;
