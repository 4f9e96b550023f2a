//! The table of the settings of `up` and `join`.
//!
//! Each row is a flag, a key of `config.yaml`, its help, its line in `keelson config`, and its row in the manual. The
//! fields of [`Setting`] explain the columns. To add a setting, add a row here and a sample to the table's test.
//!
//! The order of the rows in a section with a struct is the order of that struct's JSON, which the hash of a running
//! process's settings covers. Do not reorder them.

use super::arguments;
use super::declare::{first, place, settings, stored_struct};
use super::etcd_args::EtcdArgs;
use super::parsers::{
    absolute, checked, parse_address, parse_cron, parse_label_value, parse_mode, parse_name, parse_quota,
    parse_retention, parse_san, parse_seconds, parse_server, parse_socket,
};
use super::setting::{Merge, OnWorker, Removal, Scope, Secrecy, Setting, Stage};
use super::syntax::{Syntax, flags_of, lenient_list, list, optional, required, required_list, secret, switch, text};
use crate::state::settings::{ExtraRange, PodNetwork};
use crate::state::{Part, Role, State};
use clap::builder::{EnumValueParser, PathBufValueParser, PossibleValuesParser};
use clap::value_parser;
use ipnet::IpNet;
use keelson_process::logs::Format;
use keelson_standalone::kube_proxy::KubeProxyArgs;
use keelson_standalone::kubelet::{self, KubeletArgs};
use keelson_standalone::{ApiserverArgs, ControllerManagerArgs, SchedulerArgs};
use keelson_stdx::{Secret, duration};
use keelson_upstream::KubernetesVersion;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::path::PathBuf;
use std::str::FromStr;

const NO_SNAPSHOTS: &str = "a worker has no datastore to take snapshots of";

settings! {
    // Settings that say which cluster a machine joins.
    Stage::Machine in () {
        /// URL of a control-plane node, as https://HOST:6443. A new machine waits for that node and joins it, unless
        /// the address is its own
        server: String = required("URL", parse_server),
            scope: Joining, mutable: true, secret: InUrl, removal: Keeps, default: "none",
            store: by_hand,
            show: |state| json!(state.joined.as_ref().map(|address| format!("https://{address}")));

        /// Role in which this machine joins
        role: Role = required("ROLE", EnumValueParser::new()),
            scope: Joining, mutable: false, secret: No, removal: Keeps, default: "worker",
            store: by_hand;

        /// A secret of your choice. A control-plane node admits the machines that have it, in either role
        token: Option<Secret> = optional("SECRET", secret()),
            scope: Joining, mutable: true, secret: Yes, removal: Resets, default: "none",
            store: by_hand;
    }

    // Settings of one machine that have a field in `State`.
    Stage::Machine in () {
        /// Directory of the datastore, keys, images and volumes. Existing data is not moved
        data_dir: PathBuf = required("DIR", absolute).path(),
            scope: Node, mutable: true, secret: No, removal: Keeps, default: "/var/lib/keelson/NAME",
            store: by_hand,
            show: |_| Value::Null;

        /// Name of this machine's Node
        node_name: String = required("NODE_NAME", parse_name).lowercase(),
            scope: Node, mutable: false, secret: No, removal: Keeps, default: "the host name",
            store: by_hand;

        /// IP address at which other machines reach this one, or one address of each family. If the machine loses the
        /// address, Keelson waits for it to return
        node_ip: Vec<IpAddr> = required_list("IP", IpAddr::from_str),
            scope: Node, mutable: true, secret: No, removal: Keeps, default: "chosen by the routing table",
            store: by_hand,
            show: |state| json!(state.node_ips);

        /// Port of the API server
        api_port: u16 = required("API_PORT", value_parser!(u16)).alias("https-listen-port"),
            scope: Node, mutable: true, secret: No, removal: Keeps, default: "6443, or the next free port",
            store: |state, port| set_port(&mut state.api_port, *port);

        /// Port of the datastore, on the loopback interface
        etcd_port: u16 = required("ETCD_PORT", value_parser!(u16)),
            scope: ControlPlane, mutable: true, secret: No, removal: Keeps, default: "2379, or the next free port",
            worker: RefusedAfterJoin("--etcd-port: a worker runs no datastore"),
            store: |state, port| set_port(&mut state.etcd_port, *port);

        /// Port of the kubelet
        kubelet_port: u16 = required("KUBELET_PORT", value_parser!(u16)),
            scope: Node, mutable: true, secret: No, removal: Keeps, default: "10250, or the next free port",
            store: |state, port| set_port(&mut state.kubelet_port, *port);

        /// KubeletConfiguration file that sets pod limits, resource reservations, eviction and node shutdown
        kubelet_config: Option<PathBuf> = optional("FILE", absolute).path(),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "none";

        /// CredentialProviderConfig file, or a directory of them. It names the plugins that return credentials for
        /// image registries
        image_credential_provider_config: Option<PathBuf> = optional("PATH", absolute).path(),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "none",
            store: set_credential_providers;

        /// Directory of the binaries of the image credential providers
        image_credential_provider_bin_dir: PathBuf = required("DIR", absolute).path(),
            scope: Node, mutable: true, secret: No, removal: Keeps, default: "none",
            store: |state, directory| state.image_credential_provider_bin_dir = Some(directory.clone());

        /// Let containerd label containers and their volumes, on a machine with SELinux
        selinux: bool = switch(),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "false";

        /// Serve the console at /console/ on the API server, for users who sign in with OpenID Connect or a token
        console: bool = switch(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "false",
            worker: RefusedIfChanged("--console: a worker runs no API server");

        /// Format of Keelson's own log
        logging_format: Format = required("FORMAT", EnumValueParser::new()).alias("log-format"),
            scope: Node, mutable: true, secret: No, removal: ResetsTo("text"), default: "text",
            store: |state, format| state.log_format = Some(*format),
            show: |state| json!(state.log_format.unwrap_or_default());
    }

    /// The other settings of a machine in either role.
    Stage::Machine in (node) as NodeOptions {
        /// Network interface whose addresses become the node's addresses, instead of --node-ip
        node_interface: Option<String> = optional("LINK", text()).alias("flannel-iface"),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "none";

        /// The only address on which the API server listens. The kubelet then listens only on the node's address
        bind_address: Option<IpAddr> = optional("IP", IpAddr::from_str),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "all addresses";

        /// File with the mirrors, credentials and certificates of image registries
        private_registry: Option<PathBuf> = optional("FILE", absolute).path(),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "/etc/keelson/registries.yaml";

        /// Container runtime for pods without a RuntimeClass
        default_runtime: Option<String> = optional("HANDLER", text()),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "runc";

        /// Snapshotter that containerd uses, such as native or zfs
        snapshotter: Option<String> = optional("NAME", parse_name),
            scope: Node, mutable: false, secret: No, removal: Keeps, default: "overlayfs",
            show: |state| json!(state.snapshotter());

        /// Directory for the volumes of the default StorageClass
        default_local_storage_path: Option<PathBuf> = optional("DIR", absolute).path(),
            scope: Node, mutable: true, secret: No, removal: Keeps, default: "`volumes` in the data directory";

        /// File with the name servers that the cluster DNS forwards to, and that pods with dnsPolicy Default use
        resolv_conf: Option<PathBuf> = optional("FILE", absolute).path(),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "the machine's own";

        /// Proxy for HTTP requests
        http_proxy: Option<Secret> = optional("URL", secret()),
            scope: Node, mutable: true, secret: InUrl, removal: Resets,
            default: "$HTTP_PROXY of the command, which is remembered";

        /// Proxy for HTTPS requests
        https_proxy: Option<Secret> = optional("URL", secret()),
            scope: Node, mutable: true, secret: InUrl, removal: Resets,
            default: "$HTTPS_PROXY of the command, which is remembered";

        /// Hosts that are reached without a proxy, in addition to the cluster's ranges and domain
        no_proxy: Option<String> = optional("HOSTS", text()).joined(),
            scope: Node, mutable: true, secret: No, removal: Resets,
            default: "$NO_PROXY of the command, which is remembered";

        /// Proxy for the HTTP requests of containerd only
        containerd_http_proxy: Option<Secret> = optional("URL", secret()),
            scope: Node, mutable: true, secret: InUrl, removal: Resets,
            default: "$CONTAINERD_HTTP_PROXY of the command, which is remembered";

        /// Proxy for the HTTPS requests of containerd only
        containerd_https_proxy: Option<Secret> = optional("URL", secret()),
            scope: Node, mutable: true, secret: InUrl, removal: Resets,
            default: "$CONTAINERD_HTTPS_PROXY of the command, which is remembered";

        /// Hosts that containerd reaches without a proxy
        containerd_no_proxy: Option<String> = optional("HOSTS", text()).joined(),
            scope: Node, mutable: true, secret: No, removal: Resets,
            default: "$CONTAINERD_NO_PROXY of the command, which is remembered";

        /// Do not fall back to a registry itself when its mirrors fail
        disable_default_registry_endpoint: bool = switch(),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "false";

        /// On a worker, carry logs and exec over connections that the worker opens to the control plane. A join from
        /// behind NAT turns this on
        tunnel: bool = switch(),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "false";

        /// ExternalIP of the Node. It does not have to be on a network interface
        node_external_ip: Vec<IpAddr> = list("IP", parse_address),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "none";

        /// Labels with which the Node is created
        node_label: Vec<String> = list("KEY=VALUE", checked(kubelet::label)).merged(Merge::Union),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "none";

        /// Taints with which the Node is created
        node_taint: Vec<String> = list("KEY=VALUE:EFFECT", checked(kubelet::taint)).merged(Merge::Union),
            scope: Node, mutable: true, secret: No, removal: Resets, default: "none";

        /// Pass a flag of `keelson kubelet`, such as cloud-provider=external. NAME- removes the flag
        kubelet_arg: Vec<String> = flags_of::<KubeletArgs>(),
            scope: Node, mutable: true, secret: InFlags, removal: Resets, default: "none",
            store: |state, flags| merge_flags(&mut state.node.kubelet_arg, flags);

        /// Pass a flag of `keelson kube-proxy`. NAME- removes the flag
        kube_proxy_arg: Vec<String> = flags_of::<KubeProxyArgs>(),
            scope: Node, mutable: true, secret: InFlags, removal: Resets, default: "none",
            store: |state, flags| merge_flags(&mut state.node.kube_proxy_arg, flags);

        /// Socket of a container runtime that you manage yourself, such as unix:///run/containerd/containerd.sock
        container_runtime_endpoint: Option<PathBuf> = optional("SOCKET", parse_socket),
            scope: Node, mutable: false, secret: No, removal: Keeps, default: "Keelson starts a containerd";
    }

    // Settings of the whole cluster that have a field in `ClusterSettings`.
    Stage::Cluster in (cluster) {
        /// IP range for pods, or one range of each address family. Each node gets a /24 or a /64 of it
        cluster_cidr: Vec<IpNet> = required_list("CIDR", IpNet::from_str),
            scope: Cluster, mutable: false, secret: No, removal: Keeps,
            default: "10.244.0.0/16 and then 10.192.0.0/11, or the next free ranges",
            store: by_hand,
            show: |state| json!(state.cluster.pod_cidrs);

        /// Add an IP range for pods to make room for more nodes, also on a running cluster. With @25, each node gets a
        /// /25 of it. A range cannot be removed
        add_cluster_cidr: Vec<ExtraRange> = required_list("CIDR[@PREFIX]", ExtraRange::from_str),
            scope: Cluster, mutable: true, secret: No, removal: Keeps, default: "none",
            store: |state, ranges| state.cluster.add_pod_ranges(ranges),
            show: |state| state.cluster.extra_pod_cidrs.iter().map(ToString::to_string).collect();

        /// Kubernetes version of a new cluster: 1.35, 1.36 or 1.37. `keelson upgrade --kubernetes` changes it later
        kubernetes: KubernetesVersion = required("VERSION", KubernetesVersion::from_str),
            scope: Cluster, mutable: true, secret: No, removal: Keeps, default: "1.37",
            store: by_hand,
            show: |state| json!(state.cluster.kubernetes());

        /// IP range for Services, or one range of each address family
        service_cidr: Vec<IpNet> = required_list("CIDR", IpNet::from_str),
            scope: Cluster, mutable: false, secret: No, removal: Keeps,
            default: "10.96.0.0/16, or the next free range",
            store: by_hand,
            show: |state| json!(state.cluster.service_cidrs);

        /// Additional host names and IP addresses for the API server's certificate
        tls_san: Vec<String> = list("NAME", parse_san).lowercase().merged(Merge::AcrossMachines),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "none",
            store: |state, names| state.cluster.set_sans(names),
            show: |state| json!(state.cluster.tls_sans);

        /// Minimum TLS version on every port: VersionTLS12 or VersionTLS13
        tls_min_version: String = required("VERSION", text()),
            scope: Cluster, mutable: true, secret: No, removal: ResetsTo(""), default: "VersionTLS12";

        /// Cipher suites for TLS 1.2 on every port, by their IANA names
        tls_cipher_suites: Vec<String> = list("SUITE", text()),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "all suites with ECDHE and AEAD";

        /// IP ranges on the nodes' network for Services of type LoadBalancer
        load_balancer_range: Vec<IpNet> = list("CIDR", IpNet::from_str),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "the nodes' own addresses",
            store: |state, ranges| state.cluster.load_balancer_ranges.clone_from(ranges),
            show: |state| json!(state.cluster.load_balancer_ranges);

        /// Use VXLAN even between nodes on the same subnet, as most clouds require
        vxlan: bool = switch(),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "false";

        /// Built-in parts to turn off
        disable: Vec<Part> = lenient_list("PART").merged(Merge::Union),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "none",
            store: |state, parts| state.cluster.disabled = parts.iter().copied().collect(),
            show: |state| json!(state.cluster.disabled);
    }

    /// The other settings that are the same on every machine.
    Stage::Cluster in (cluster.options) as SharedOptions {
        /// DNS domain of Services
        cluster_domain: Option<String> = optional("DOMAIN", parse_name),
            scope: Cluster, mutable: false, secret: No, removal: Keeps, default: "cluster.local",
            show: |state| json!(state.cluster.domain());

        /// How pods on different nodes reach each other
        pod_network: Option<PodNetwork> = optional("KIND", EnumValueParser::new()),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "routed",
            show: |state| json!(state.cluster.options.pod_network.unwrap_or_default());

        /// Virtual IP address of the API: a free address on the subnet of the control-plane nodes. One healthy node
        /// holds it at a time
        virtual_ip: Option<IpAddr> = optional("IP", parse_address),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "none";

        /// Value of the label node-role.kubernetes.io/control-plane on control-plane nodes. k3s uses "true"
        role_label_value: Option<String> = optional("VALUE", parse_label_value),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "empty";

        /// Send VXLAN and WireGuard traffic to the nodes' external addresses
        pod_network_external_ip: bool = switch().alias("flannel-external-ip"),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "false";

        /// UDP port of WireGuard on every node
        wireguard_port: Option<u16> = optional("PORT", value_parser!(u16).range(1..)),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "51820",
            show: |state| json!(state.cluster.wireguard_port());

        /// Encrypt Secrets at rest in the datastore, including the existing ones
        secrets_encryption: bool = switch(),
            scope: Cluster, mutable: true, secret: No, removal: Resets, default: "false";

        /// Cluster IP of the Service kube-dns
        cluster_dns: Vec<IpAddr> = list("IP", IpAddr::from_str),
            scope: Cluster, mutable: false, secret: No, removal: Keeps, default: "the tenth address of --service-cidr",
            show: |state| json!(state.dns_service_ips());

        /// Let an Ingress reach only what NetworkPolicies allow a pod of its namespace to reach, and act only on the
        /// hosts of its namespace
        ingress_isolation: bool = switch(),
            scope: Cluster, mutable: true, secret: No, removal: Keeps,
            default: "true for a new cluster, false for one that was upgraded or imported";
    }

    // Settings of a control-plane node that have a field in `State`.
    Stage::ControlPlane in () {
        /// Time between local snapshots of the datastore. 0 turns them off
        snapshot_interval: u32 = required("DURATION", parse_seconds),
            scope: ControlPlane, mutable: true, secret: No, removal: ResetsTo("12h"), default: "12h",
            worker: Refused(NO_SNAPSHOTS),
            store: |state, seconds| state.snapshots.interval_seconds = Some(*seconds),
            show: |state| json!(duration::format(state.snapshots.interval().unwrap_or_default()));

        /// Number of local snapshots to keep. 0 means 65535, the most
        snapshot_retention: u16 = required("COUNT", parse_retention).alias("etcd-snapshot-retention"),
            scope: ControlPlane, mutable: true, secret: No, removal: ResetsTo("5"), default: "5",
            worker: Refused(NO_SNAPSHOTS),
            store: |state, count| state.snapshots.retention = Some(*count),
            show: |state| json!(state.snapshots.retention());

        /// Kubeconfig file to which the cluster's context is added
        kubeconfig: PathBuf = required("KUBECONFIG", PathBufValueParser::new()).path(),
            scope: ControlPlane, mutable: true, secret: No, removal: Keeps,
            default: "$KUBECONFIG, or else ~/.kube/config",
            worker: Ignored,
            store: by_hand;

        /// Size at which the datastore stops accepting new data, such as 4Gi. 0 means half of its disk, up to 8Gi
        quota_backend_bytes: u64 = required("SIZE", parse_quota),
            scope: ControlPlane, mutable: true, secret: No, removal: ResetsTo("0"), default: "0",
            worker: Refused("--quota-backend-bytes: a worker runs no datastore"),
            store: |state, bytes| state.quota_bytes = Some(*bytes).filter(|bytes| *bytes > 0),
            show: |state| json!(state.quota_bytes);

        /// Pass a flag of `keelson kube-apiserver`. Repeat this for more flags. Later starts remember each flag until
        /// NAME- removes it
        kube_apiserver_arg: Vec<String> = flags_of::<ApiserverArgs>(),
            scope: ControlPlane, mutable: true, secret: InFlags, removal: Resets, default: "none",
            worker: Refused("--kube-apiserver-arg: a worker runs no API server"),
            store: |state, flags| merge_flags(&mut state.apiserver_args, flags),
            show: |state| json!(state.apiserver_args);
    }

    /// The other settings of a control-plane node.
    Stage::ControlPlane in (master) as MasterOptions {
        /// A secret that admits only workers. They pass it as their --token
        agent_token: Option<Secret> = optional("SECRET", secret()),
            scope: ControlPlane, mutable: true, secret: Yes, removal: Resets, default: "none";

        /// IP address at which pods and workers reach this API server
        advertise_address: Option<IpAddr> = optional("IP", parse_address),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets,
            default: "--node-external-ip, --bind-address, or the node's address";

        /// Port range for Services of type NodePort
        service_node_port_range: Option<String> = optional("FIRST-LAST", text()),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "30000-32767";

        /// Keep a copy of the administrator's kubeconfig in this file
        write_kubeconfig: Option<PathBuf> = optional("FILE", absolute).path(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets,
            default: "/etc/keelson/NAME.yaml, if a mode or group is set";

        /// File mode of the copy of the kubeconfig, such as 0644
        write_kubeconfig_mode: Option<String> = optional("MODE", checked(parse_mode)),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "0600";

        /// Group that owns the copy of the kubeconfig, by name or number
        write_kubeconfig_group: Option<String> = optional("GROUP", text()),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "none";

        /// Directory for the local snapshots
        etcd_snapshot_dir: Option<PathBuf> = optional("DIR", absolute).path(),
            scope: ControlPlane, mutable: true, secret: No, removal: Keeps,
            default: "`snapshots` in the data directory";

        /// Cron schedule for snapshots, such as "0 */12 * * *", instead of --snapshot-interval
        etcd_snapshot_schedule_cron: Option<String> = optional("SCHEDULE", checked(parse_cron)),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "none";

        /// File whose first line is the passphrase for the backups in S3
        backup_passphrase_file: Option<PathBuf> = optional("FILE", absolute).path(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "--token is the passphrase";

        /// S3 server, as HOST[:PORT] or as a URL
        etcd_s3_endpoint: Option<Secret> = optional("HOST", secret()),
            scope: ControlPlane, mutable: true, secret: InUrl, removal: Resets,
            default: "Amazon's endpoint for the region";

        /// CA file that verifies the S3 server's certificate
        etcd_s3_endpoint_ca: Option<PathBuf> = optional("FILE", absolute).path(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "the system's CAs";

        /// Name of the S3 bucket, which must exist
        etcd_s3_bucket: Option<String> = optional("NAME", text()),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "none";

        /// Where requests name the bucket: `path` in the path, `dns` in the host name, and `auto` in the host name only
        /// at Amazon
        etcd_s3_bucket_lookup_type: Option<String> = optional("KIND", PossibleValuesParser::new(["auto", "dns", "path"])),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "auto";

        /// Folder in the S3 bucket that holds the backups
        etcd_s3_folder: Option<String> = optional("NAME", text()),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "none";

        /// Region of the S3 bucket
        etcd_s3_region: Option<String> = optional("NAME", text()),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "us-east-1";

        /// Access key for S3
        etcd_s3_access_key: Option<Secret> = optional("SECRET", secret()),
            scope: ControlPlane, mutable: true, secret: Yes, removal: Resets,
            default: "$AWS_ACCESS_KEY_ID of the command, which is remembered";

        /// Secret key for S3
        etcd_s3_secret_key: Option<Secret> = optional("SECRET", secret()),
            scope: ControlPlane, mutable: true, secret: Yes, removal: Resets,
            default: "$AWS_SECRET_ACCESS_KEY of the command, which is remembered";

        /// Session token for temporary S3 credentials
        etcd_s3_session_token: Option<Secret> = optional("SECRET", secret()),
            scope: ControlPlane, mutable: true, secret: Yes, removal: Resets, default: "none";

        /// Proxy for S3 requests only, or `none` to use no proxy
        etcd_s3_proxy: Option<Secret> = optional("URL", secret()),
            scope: ControlPlane, mutable: true, secret: InUrl, removal: Resets, default: "none";

        /// Timeout of one S3 request
        etcd_s3_timeout: Option<String> = optional("DURATION", checked(duration::parse)),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "5m";

        /// Number of this node's scheduled backups to keep in S3. 0 means 65535, the most
        etcd_s3_retention: Option<u16> = optional("COUNT", parse_retention),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "--snapshot-retention";

        /// Name of a Secret in kube-system with etcd-s3-* keys. It supplies the S3 settings that are not set here
        etcd_s3_config_secret: Option<String> = optional("NAME", parse_name),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "none";

        /// Upload each scheduled snapshot to S3 as an encrypted backup, with the keys and settings
        etcd_s3: bool = switch(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "false";

        /// Connect to S3 over HTTP instead of HTTPS
        etcd_s3_insecure: bool = switch(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "false";

        /// Do not verify the S3 server's certificate
        etcd_s3_skip_ssl_verify: bool = switch(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "false";

        /// Pass a flag of `keelson kube-controller-manager`. NAME- removes the flag
        kube_controller_manager_arg: Vec<String> = flags_of::<ControllerManagerArgs>().alias("kube-controller-arg"),
            scope: ControlPlane, mutable: true, secret: InFlags, removal: Resets, default: "none",
            store: |state, flags| merge_flags(&mut state.master.kube_controller_manager_arg, flags);

        /// Pass a flag of `keelson kube-scheduler`. NAME- removes the flag
        kube_scheduler_arg: Vec<String> = flags_of::<SchedulerArgs>(),
            scope: ControlPlane, mutable: true, secret: InFlags, removal: Resets, default: "none",
            store: |state, flags| merge_flags(&mut state.master.kube_scheduler_arg, flags);

        /// Pass a flag to the datastore: heartbeat-interval, election-timeout, quota-backend-bytes, max-request-bytes,
        /// max-txn-ops, serving-threads or value-cache-bytes. NAME- removes the flag
        etcd_arg: Vec<String> = flags_of::<EtcdArgs>(),
            scope: ControlPlane, mutable: true, secret: InFlags, removal: Resets, default: "none",
            store: |state, flags| merge_flags(&mut state.master.etcd_arg, flags);

        /// Do not install the charts of HelmChart objects, so that a helm-controller of your own can
        disable_helm_controller: bool = switch(),
            scope: ControlPlane, mutable: true, secret: No, removal: Resets, default: "false",
            worker: Ignored,
            store: |state, is_disabled| state.master.disable_helm_controller = *is_disabled && state.is_master();
    }
}

/// Stores nothing. The setting depends on others or on the machine, so the code that reads it from [`Settings`] stores
/// it.
fn by_hand<T>(_: &mut State, _: &T) {}

/// Stores a port. The port 0 keeps the present one, or lets the first start choose.
fn set_port(stored: &mut u16, port: u16) {
    if port != 0 {
        *stored = port;
    }
}

/// Stores the configuration of the credential providers. Without one, the directory of their binaries is forgotten too.
fn set_credential_providers(state: &mut State, config: &Option<PathBuf>) {
    state.image_credential_provider_config.clone_from(config);
    if config.is_none() {
        state.image_credential_provider_bin_dir = None;
    }
}

fn merge_flags(stored: &mut Vec<String>, given: &[String]) {
    *stored = arguments::merge(stored, given);
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
