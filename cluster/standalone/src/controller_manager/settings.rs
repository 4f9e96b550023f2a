//! The flags of single controllers.

use crate::flags;
use clap::{ArgAction, Args};
use keelson_client::config::Source;
use keelson_controllers::{NodeEviction, NodeRanges, Options};
use keelson_stdx::duration;
use keelson_stdx::failure::{Context, Failure, Result};
use std::time::Duration;

#[derive(Args)]
pub struct Settings {
    /// Run the garbage collector (garbage-collector-controller)
    #[arg(long, default_value_t = true, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    enable_garbage_collector: bool,
    /// Number of terminated pods to keep. 0 or less keeps all
    #[arg(long, default_value_t = 12_500)]
    terminated_pod_gc_threshold: i64,
    /// CA file to publish in the ConfigMap kube-root-ca.crt (default: the CA in the kubeconfig)
    #[arg(long, value_name = "FILE")]
    root_ca_file: Option<String>,
    /// How often a PersistentVolumeClaim that waits for a volume is checked again
    #[arg(long, default_value = "15s", value_parser = duration::parse)]
    pvclaimbinder_sync_period: Duration,
    /// Do not force-detach a mounted volume from an unhealthy node after six minutes
    #[arg(long, default_value_t = false, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    disable_force_detach_on_timeout: bool,
    #[command(flatten, next_help_heading = "Certificates and tokens")]
    keys: super::keys::Keys,
    #[command(flatten, next_help_heading = "Nodes")]
    nodes: Nodes,
}

#[derive(Args)]
struct Nodes {
    /// Assign each node a pod range from --cluster-cidr
    #[arg(long, default_value_t = false, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    allocate_node_cidrs: bool,
    /// IP range for pods. For dual-stack, give an IPv4 and an IPv6 range, separated by a comma
    #[arg(long)]
    cluster_cidr: Option<String>,
    /// IP ranges of Services, which are never assigned to a node
    #[arg(long, value_delimiter = ',')]
    service_cluster_ip_range: Vec<String>,
    /// Prefix length of a node's pod range in a single-stack cluster
    #[arg(long, conflicts_with_all = ["node_cidr_mask_size_ipv4", "node_cidr_mask_size_ipv6"])]
    node_cidr_mask_size: Option<u8>,
    /// Prefix length of a node's IPv4 pod range
    #[arg(long, default_value_t = 24)]
    node_cidr_mask_size_ipv4: u8,
    /// Prefix length of a node's IPv6 pod range
    #[arg(long, default_value_t = 64)]
    node_cidr_mask_size_ipv6: u8,
    /// How long a node may be unresponsive before its status becomes Unknown
    #[arg(long, default_value = "50s", value_parser = duration::parse)]
    node_monitor_grace_period: Duration,
    /// How long a node that has never reported may be unresponsive before its status becomes Unknown
    #[arg(long, default_value = "1m", value_parser = duration::parse)]
    node_startup_grace_period: Duration,
    /// Number of failed nodes per second, in each zone, whose pods are evicted
    #[arg(long, default_value_t = 0.1)]
    node_eviction_rate: f64,
    /// Number of failed nodes per second whose pods are evicted in an unhealthy zone
    #[arg(long, default_value_t = 0.01)]
    secondary_node_eviction_rate: f64,
    /// Fraction of failed nodes that makes a zone unhealthy. At least three nodes must have failed
    #[arg(long, default_value_t = 0.55)]
    unhealthy_zone_threshold: f64,
    /// Number of nodes up to which an unhealthy zone evicts no pods
    #[arg(long, default_value_t = 50)]
    large_cluster_size_threshold: usize,
}

impl Settings {
    pub fn apply(&self, options: &mut Options) -> Result<()> {
        if !self.enable_garbage_collector {
            options.controllers.insert(0, "-garbage-collector-controller".into());
        }
        options.terminated_pod_gc_threshold = self.terminated_pod_gc_threshold;
        if let Some(path) = flags::file(&self.root_ca_file) {
            options.root_ca_pem = root_ca(&Source::File(path)).context(|| "use --root-ca-file")?;
        }
        options.claim_binder_sync_period = self.pvclaimbinder_sync_period;
        if self.disable_force_detach_on_timeout {
            options.force_detach_after = None;
        }
        self.keys.apply(options)?;
        self.nodes.apply(options)
    }
}

impl Nodes {
    fn apply(&self, options: &mut Options) -> Result<()> {
        if self.allocate_node_cidrs {
            let Some(cidr) = &self.cluster_cidr else {
                return Err(Failure::new("--allocate-node-cidrs needs --cluster-cidr"));
            };
            if cidr.contains(',') && self.node_cidr_mask_size.is_some() {
                return Err(Failure::new(
                    "usage of --node-cidr-mask-size is not allowed with dual-stack clusters",
                ));
            }
            options.cluster_cidr = Some(cidr.clone());
        }
        let services = self.service_cluster_ip_range.iter().filter(|text| !text.is_empty());
        let reserved: Result<_, _> = services.map(|text| text.trim().parse::<ipnet::IpNet>()).collect();
        options.node_ranges = NodeRanges {
            extra: Vec::new(),
            ipv4_mask_size: self.node_cidr_mask_size.unwrap_or(self.node_cidr_mask_size_ipv4),
            ipv6_mask_size: self.node_cidr_mask_size.unwrap_or(self.node_cidr_mask_size_ipv6),
            reserved: reserved.context(|| "use --service-cluster-ip-range")?,
        };
        options.node_monitor_grace_period = self.node_monitor_grace_period;
        options.node_startup_grace_period = self.node_startup_grace_period;
        options.node_eviction = NodeEviction {
            rate: self.node_eviction_rate,
            secondary_rate: self.secondary_node_eviction_rate,
            unhealthy_zone_threshold: self.unhealthy_zone_threshold,
            small_zone_nodes_max: self.large_cluster_size_threshold,
        };
        Ok(())
    }
}

/// The bundle that every namespace gets. It is checked, so that a key named by mistake is not published.
pub fn root_ca(source: &Source) -> Result<String, String> {
    let pem = source.read().map_err(|e| e.to_string())?;
    keelson_pki::Roots::from_pem(&pem).map_err(|e| format!("it holds no certificate: {e}"))?;
    String::from_utf8(pem).map_err(|e| e.to_string())
}
