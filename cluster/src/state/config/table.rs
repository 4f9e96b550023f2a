//! The settings of `up` and `join`. Each line here is a flag, a key of `config.yaml`, its help, and its row in the manual.

use super::arguments;
use crate::state::flags::parse_name;
use crate::state::snapshots::Schedule;
use crate::state::{ClusterFlags, MachineFlags, Role};
use keelson_standalone::kube_proxy::KubeProxyArgs;
use keelson_standalone::kubelet::{self, KubeletArgs};
use keelson_standalone::{ApiserverArgs, ControllerManagerArgs, SchedulerArgs};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::path::PathBuf;

/// The headings of the help. They also say which machines a key is for.
pub const OF_CLUSTER: &str = "The whole cluster";
pub const OF_MASTER: &str = "A master";
const OF_MACHINE: &str = "This machine";
const OF_JOINING: &str = "Joining";

/// All keys.
#[derive(clap::Args, Clone)]
pub struct Settings {
    /// https://HOST:6443 of a master. A new machine waits for it and joins, unless the address is its own
    #[arg(long, value_name = "URL", value_parser = parse_server, help_heading = OF_JOINING)]
    pub server: Option<String>,
    /// What a machine joins as (default: worker)
    #[arg(long, value_enum, help_heading = OF_JOINING)]
    pub role: Option<Role>,
    /// Any secret. A master admits the machines that have it, in either role
    #[arg(long, value_name = "SECRET", help_heading = OF_JOINING)]
    pub token: Option<Option<String>>,
    /// Directory of the datastore, keys, images and volumes (default: /var/lib/keelson/NAME)
    #[arg(long, value_name = "DIR", value_parser = absolute, help_heading = OF_MACHINE)]
    pub data_dir: Option<PathBuf>,
    #[command(flatten, next_help_heading = OF_MACHINE)]
    pub machine: MachineFlags,
    #[command(flatten, next_help_heading = OF_CLUSTER)]
    pub cluster: ClusterFlags,
    #[command(flatten, next_help_heading = OF_MASTER)]
    pub snapshots: Schedule,
    /// Kubeconfig to merge the context into (default: $KUBECONFIG, else ~/.kube/config)
    #[arg(long)]
    pub kubeconfig: Option<PathBuf>,
    /// Size of a master's datastore at which it takes no new data, such as 4Gi; 0 for half of its disk, at most 8Gi
    #[arg(long, value_name = "SIZE", value_parser = parse_quota)]
    pub quota_backend_bytes: Option<u64>,
    /// A flag of `keelson kube-apiserver`; may be repeated. Later starts remember it, until NAME- removes it
    #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true, value_parser = arguments::parse::<ApiserverArgs>)]
    pub kube_apiserver_arg: Vec<String>,
    #[command(flatten)]
    pub master: MasterFlags,
}

/// Declares flags, and the struct that remembers them. A flag without a value returns to the default.
macro_rules! settings {
    (
        #[doc = $doc:literal] $flags:ident => $stored:ident;
        values { $(#[doc = $value_doc:literal] $value:ident: $value_type:ty [$($value_arg:tt)*];)* }
        switches { $(#[doc = $switch_doc:literal] $switch:ident [$($switch_arg:tt)*];)* }
        lists { $(#[doc = $list_doc:literal] $list:ident: $list_type:ty [$($list_arg:tt)*];)* }
        arguments { $(#[doc = $args_doc:literal] $args:ident: $component:ty;)* }
    ) => {
        #[derive(clap::Args, Clone, Debug, Default, PartialEq)]
        pub struct $flags {
            $(#[doc = $value_doc] #[arg(long, $($value_arg)*)] pub $value: Option<Option<$value_type>>,)*
            $(#[doc = $switch_doc]
            #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", $($switch_arg)*)]
            pub $switch: Option<bool>,)*
            $(#[doc = $list_doc]
            #[arg(long, value_delimiter = ',', num_args = 0..=1, $($list_arg)*)]
            pub $list: Option<Vec<$list_type>>,)*
            $(#[doc = $args_doc]
            #[arg(long, value_name = "NAME=VALUE", allow_hyphen_values = true, value_parser = arguments::parse::<$component>)]
            pub $args: Vec<String>,)*
        }

        #[doc = $doc]
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        pub struct $stored {
            $(#[serde(skip_serializing_if = "Option::is_none")] pub $value: Option<$value_type>,)*
            $(#[serde(skip_serializing_if = "std::ops::Not::not")] pub $switch: bool,)*
            $(#[serde(skip_serializing_if = "Vec::is_empty")] pub $list: Vec<$list_type>,)*
            $(#[serde(skip_serializing_if = "Vec::is_empty")] pub $args: Vec<String>,)*
        }

        impl $flags {
            /// Changes what was given.
            pub fn apply(&self, stored: &mut $stored) {
                $(self.$value.iter().for_each(|given| stored.$value.clone_from(given));)*
                $(stored.$switch = self.$switch.unwrap_or(stored.$switch);)*
                $(self.$list.iter().for_each(|given| stored.$list.clone_from(given));)*
                $(stored.$args = arguments::merge(&stored.$args, &self.$args);)*
            }
        }

        impl $stored {
            /// The values, by the names of their fields.
            pub fn values(&self) -> Vec<(&'static str, serde_json::Value)> {
                vec![
                    $((stringify!($value), serde_json::json!(self.$value)),)*
                    $((stringify!($switch), self.$switch.into()),)*
                    $((stringify!($list), serde_json::json!(self.$list)),)*
                    $((stringify!($args), serde_json::json!(self.$args)),)*
                ]
            }
        }
    };
}

/// How the pods of different nodes reach each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "camelCase")]
pub enum PodNetwork {
    #[default]
    Routed,
    Wireguard,
    None,
}

settings! {
    /// Settings that are the same on every machine.
    SharedFlags => SharedOptions;
    values {
        /// DNS domain of Services. It cannot change (default: cluster.local)
        cluster_domain: String [value_name = "DOMAIN", value_parser = parse_name];
        /// `routed` (the default), `wireguard` to encrypt between nodes, or `none` for a new cluster with another CNI
        pod_network: PodNetwork [value_name = "KIND", value_enum];
        /// A free address of the masters' subnet, which one working master holds at a time
        virtual_ip: IpAddr [value_name = "IP", value_parser = parse_address];
        /// Value of the masters' label node-role.kubernetes.io/control-plane; k3s has "true" (default: empty)
        role_label_value: String [value_name = "VALUE", value_parser = parse_label_value];
    }
    switches {
        /// VXLAN and WireGuard send to the nodes' external addresses
        pod_network_external_ip [alias = "flannel-external-ip"];
        /// Encrypt Secrets in the datastore, the existing ones too
        secrets_encryption [];
    }
    lists {
        /// Address of the Service kube-dns. It cannot change (default: the tenth of --service-cidr)
        cluster_dns: IpAddr [value_name = "IP"];
    }
    arguments {}
}

settings! {
    /// Settings of a machine in either role.
    NodeFlags => NodeOptions;
    values {
        /// The link whose addresses are the node's, in place of --node-ip
        node_interface: String [value_name = "LINK", alias = "flannel-iface"];
        /// The API server listens only here, and the kubelet only on the node's address (default: all addresses)
        bind_address: IpAddr [value_name = "IP"];
        /// Mirrors, logins and certificates of registries (default: /etc/keelson/registries.yaml)
        private_registry: PathBuf [value_name = "FILE", value_parser = absolute];
        /// Runtime of pods without a RuntimeClass (default: runc)
        default_runtime: String [value_name = "HANDLER"];
        /// containerd's snapshotter, such as native or zfs. It cannot change (default: overlayfs)
        snapshotter: String [value_name = "NAME", value_parser = parse_name];
        /// Directory of the volumes of the default StorageClass (default: `volumes` in the data directory)
        default_local_storage_path: PathBuf [value_name = "DIR", value_parser = absolute];
        /// The name servers behind cluster DNS, and of pods with dnsPolicy Default (default: the machine's)
        resolv_conf: PathBuf [value_name = "FILE", value_parser = absolute];
        /// Proxy for HTTP (default: $HTTP_PROXY of the command, which is remembered)
        http_proxy: String [value_name = "URL"];
        /// Proxy for HTTPS (default: $HTTPS_PROXY, likewise)
        https_proxy: String [value_name = "URL"];
        /// Reached without a proxy, beside the cluster's ranges and domain (default: $NO_PROXY, likewise)
        no_proxy: String [value_name = "HOSTS"];
        /// For containerd alone (default: $CONTAINERD_HTTP_PROXY, likewise)
        containerd_http_proxy: String [value_name = "URL"];
        /// For containerd alone (default: $CONTAINERD_HTTPS_PROXY, likewise)
        containerd_https_proxy: String [value_name = "URL"];
        /// For containerd alone (default: $CONTAINERD_NO_PROXY, likewise)
        containerd_no_proxy: String [value_name = "HOSTS"];
    }
    switches {
        /// Do not try a registry itself after its mirrors
        disable_default_registry_endpoint [];
        /// On a worker: logs and exec use connections that it opens to the masters. A join from behind NAT turns it on
        tunnel [];
    }
    lists {
        /// The Node's ExternalIP, which need not be on a link
        node_external_ip: IpAddr [value_name = "IP", value_parser = parse_address];
        /// Labels with which the Node is created
        node_label: String [value_name = "KEY=VALUE", value_parser = |text: &str| kubelet::label(text).map(|_| text.to_owned())];
        /// Taints with which the Node is created
        node_taint: String [value_name = "KEY=VALUE:EFFECT", value_parser = |text: &str| kubelet::taint(text).map(|_| text.to_owned())];
    }
    arguments {
        /// A flag of `keelson kubelet`, such as cloud-provider=external; NAME- removes one
        kubelet_arg: KubeletArgs;
        /// A flag of `keelson kube-proxy`; NAME- removes one
        kube_proxy_arg: KubeProxyArgs;
    }
}

settings! {
    /// Settings of a master.
    MasterFlags => MasterOptions;
    values {
        /// Like --token, but it admits only workers, which have it as their --token
        agent_token: String [value_name = "SECRET"];
        /// Where pods and workers reach this API server (default: --node-external-ip, --bind-address, or the node's address)
        advertise_address: IpAddr [value_name = "IP", value_parser = parse_address];
        /// The ports of Services of type NodePort (default: 30000-32767)
        service_node_port_range: String [value_name = "FIRST-LAST"];
        /// Keep a copy of the administrator's kubeconfig here (default: /etc/keelson/NAME.yaml, if a mode or group is set)
        write_kubeconfig: PathBuf [value_name = "FILE", value_parser = absolute];
        /// Its mode, such as 0644 (default: 0600)
        write_kubeconfig_mode: String [value_name = "MODE", value_parser = |text: &str| parse_mode(text).map(|_| text.to_owned())];
        /// Its group, by name or number
        write_kubeconfig_group: String [value_name = "GROUP"];
        /// Directory of the local snapshots (default: `snapshots` in the data directory)
        etcd_snapshot_dir: PathBuf [value_name = "DIR", value_parser = absolute];
        /// When snapshots are taken, such as "0 */12 * * *", in place of --snapshot-interval
        etcd_snapshot_schedule_cron: String [value_name = "SCHEDULE", value_parser = |text: &str| parse_cron(text).map(|_| text.to_owned())];
        /// File whose first line is the passphrase of the backups in S3 (default: --token is the passphrase)
        backup_passphrase_file: PathBuf [value_name = "FILE", value_parser = absolute];
        /// HOST[:PORT] or URL of the S3 server (default: Amazon's for the region)
        etcd_s3_endpoint: String [value_name = "HOST"];
        /// The CA of its certificate (default: the system's)
        etcd_s3_endpoint_ca: PathBuf [value_name = "FILE", value_parser = absolute];
        /// The bucket, which must exist
        etcd_s3_bucket: String [value_name = "NAME"];
        /// `path`, `dns` for the bucket in the host name, or `auto` for that only at Amazon (the default)
        etcd_s3_bucket_lookup_type: String [value_name = "KIND", value_parser = ["auto", "dns", "path"]];
        /// The folder in the bucket
        etcd_s3_folder: String [value_name = "NAME"];
        /// The region (default: us-east-1)
        etcd_s3_region: String [value_name = "NAME"];
        /// The access key (default: $AWS_ACCESS_KEY_ID)
        etcd_s3_access_key: String [value_name = "SECRET"];
        /// The secret key (default: $AWS_SECRET_ACCESS_KEY)
        etcd_s3_secret_key: String [value_name = "SECRET"];
        /// The token of temporary keys
        etcd_s3_session_token: String [value_name = "SECRET"];
        /// A proxy for S3 alone
        etcd_s3_proxy: String [value_name = "URL"];
        /// How long one request may take (default: 5m)
        etcd_s3_timeout: String [value_name = "DURATION", value_parser = |text: &str| keelson_stdx::duration::parse(text).map(|_| text.to_owned())];
        /// How many of this master's scheduled backups S3 keeps (default: --snapshot-retention)
        etcd_s3_retention: u16 [value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..)];
        /// A Secret in kube-system with these keys, for those that are not set here
        etcd_s3_config_secret: String [value_name = "NAME", value_parser = parse_name];
    }
    switches {
        /// Send each scheduled snapshot to S3, with the keys and settings, as an encrypted backup
        etcd_s3 [];
        /// Use HTTP for S3
        etcd_s3_insecure [];
        /// Accept any certificate of the S3 server
        etcd_s3_skip_ssl_verify [];
    }
    lists {}
    arguments {
        /// A flag of `keelson kube-controller-manager`; NAME- removes one
        kube_controller_manager_arg: ControllerManagerArgs;
        /// A flag of `keelson kube-scheduler`; NAME- removes one
        kube_scheduler_arg: SchedulerArgs;
        /// heartbeat-interval, election-timeout, quota-backend-bytes, max-request-bytes or max-txn-ops; NAME- removes one
        etcd_arg: crate::state::config::etcd_args::EtcdArgs;
    }
}

fn absolute(text: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(text)
}

/// Returns `HOST:PORT`.
pub fn parse_server(text: &str) -> Result<String, &'static str> {
    let rest = text.strip_prefix("https://");
    let authority = rest
        .unwrap_or(text)
        .trim_end_matches('/')
        .parse::<http::uri::Authority>();
    match authority.map_err(|_| "use https://HOST:PORT")? {
        given if given.as_str() != given.host() => Ok(given.to_string()),
        host => Ok(format!("{host}:{}", if rest.is_some() { 443 } else { 6443 })),
    }
}

fn parse_address(text: &str) -> Result<IpAddr, &'static str> {
    let is_reachable = |ip: &IpAddr| !(ip.is_loopback() || ip.is_unspecified() || ip.is_multicast());
    text.trim()
        .parse()
        .ok()
        .filter(is_reachable)
        .ok_or("use an IP address that other machines can reach")
}

fn parse_label_value(text: &str) -> Result<String, String> {
    kubelet::label(&format!("role={text}")).map(|(_, value)| value)
}

/// Reads a file's mode.
pub fn parse_mode(text: &str) -> Result<u32, &'static str> {
    u32::from_str_radix(text, 8)
        .ok()
        .filter(|mode| *mode <= 0o777)
        .ok_or("use an octal mode such as 0644")
}

/// Reads a schedule in the machine's time zone.
pub fn parse_cron(text: &str) -> Result<keelson_cron::Schedule, String> {
    let schedule = keelson_cron::Schedule::parse(text, jiff::tz::TimeZone::system())?;
    schedule
        .next(jiff::Timestamp::now())
        .map(|_| schedule)
        .ok_or_else(|| "this time never comes".into())
}

/// A new cluster has a few megabytes, and the datastore counts its buffers too.
const QUOTA_BYTES_MIN: u64 = 16 << 20;

/// Reads the size of the datastore.
pub fn parse_quota(text: &str) -> Result<u64, String> {
    let bytes = keelson_machinery::quantity::Quantity::parse(text)
        .ok()
        .and_then(|size| u64::try_from(size.value()).ok());
    let bytes = bytes.filter(|bytes| *bytes == 0 || *bytes >= QUOTA_BYTES_MIN);
    bytes.ok_or_else(|| format!("use a size of at least {}Mi, such as 4Gi, or 0", QUOTA_BYTES_MIN >> 20))
}
