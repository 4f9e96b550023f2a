//! The flags: one row each. The command line, the variables, the help text and the file all read this table.

use crate::gates::Gates;
use crate::settings::{Settings, Span};
use crate::urls::Url;

type Field<T> = fn(&mut Settings) -> &mut T;

/// What kind of value a flag takes, and where it goes.
#[derive(Clone, Copy)]
pub enum Kind {
    Text(Field<String>),
    Bool(Field<bool>),
    Uint(Field<u64>),
    Uint32(Field<u32>),
    Int(Field<i64>),
    Span(Field<Span>),
    Urls(Field<Vec<Url>>),
    /// URLs, or `*` for all.
    Origins(Field<Vec<String>>),
    /// Sorted, each once.
    Set(Field<Vec<String>>),
    /// In the order given.
    List(Field<Vec<String>>),
    Choice(&'static [&'static str], Field<String>),
    /// Several of them, comma-separated.
    Choices(&'static [&'static str], Field<Vec<String>>),
    Gates(Field<Gates>),
    /// Flags of long ago, taken with or without a value and forgotten.
    Ignored,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Group {
    Member,
    Clustering,
    Security,
    Auth,
    Monitoring,
    Logging,
    Tracing,
    Features,
    Unsafe,
    /// Not in the help text.
    Hidden,
}

/// Whether the flag does something here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    Full,
    /// Accepted, with a warning that says why it has none.
    None(&'static str),
}

#[derive(Clone, Copy)]
pub struct Flag {
    pub name: &'static str,
    pub group: Group,
    pub kind: Kind,
    /// As the help text shows it.
    pub default: &'static str,
    pub help: &'static str,
    pub effect: Effect,
    /// The values that an error suggests. The flags of etcd have none, because their errors are etcd's.
    pub accepted_values: Option<&'static str>,
}

const fn flag(group: Group, name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag {
        name,
        group,
        kind,
        default,
        help,
        effect: Effect::Full,
        accepted_values: None,
    }
}

impl Flag {
    const fn without_effect(mut self, why: &'static str) -> Flag {
        self.effect = Effect::None(why);
        self
    }
    const fn accepting(mut self, values: &'static str) -> Flag {
        self.accepted_values = Some(values);
        self
    }
    /// Needs no value: `--flag` alone says yes.
    pub fn is_switch(&self) -> bool {
        matches!(self.kind, Kind::Bool(_) | Kind::Ignored)
    }
}

const BBOLT: &str = "the store is not bbolt";
const LOG_FILES: &str = "the log keeps what it needs and no more";
const NO_V2: &str = "there is no v2 store";
const NO_PPROF: &str = "there are no Go profiles; `perf record -g -p PID` profiles a member";

use Group::{Auth, Clustering, Features, Hidden, Logging, Member, Monitoring, Security, Tracing, Unsafe};
use Kind::{Bool, Choice, Choices, Ignored, Int, List, Origins, Set, Text, Uint, Uint32, Urls};

#[rustfmt::skip]
pub static FLAGS: &[Flag] = &[
    flag(Member, "name", Text(|s| &mut s.name), "default", "Name of this member. It must be unique in its cluster."),
    flag(Member, "data-dir", Text(|s| &mut s.data_dir), "${name}.etcd", "Directory for the data."),
    flag(Member, "wal-dir", Text(|s| &mut s.wal_dir), "", "Directory for the write-ahead log, if that has a disk of its own."),
    flag(Member, "snapshot-count", Uint(|s| &mut s.snapshot_count), "10000", "Number of applied entries after which the state is flushed and the log is truncated. A value below the default is followed exactly; from the default on, the size of the entries counts too."),
    flag(Member, "snapshot-catchup-entries", Uint(|s| &mut s.snapshot_catchup_entries), "5000", "Number of entries to keep in the log for members that lag behind."),
    flag(Member, "serving-threads", Uint(|s| &mut s.serving_threads), "0", "Number of threads that serve clients, at most 256. With 2 or more, Raft and apply also get their own threads. 0 means one for each core; on two cores, the second one serves only while the first is overloaded. Only Keelson has this flag.").accepting("a number of threads, or 0 for one on each core"),
    flag(Member, "value-cache-bytes", Int(|s| &mut s.value_cache_bytes), "-1", "Number of bytes of memory for the newest value of each key, which reads and lists then need not fetch from the disk. -1 means a tenth of the memory limit of the cgroup or the machine, and 0 turns the cache off. Only Keelson has this flag.").accepting(crate::VALUE_CACHE_SIZES),
    flag(Member, "heartbeat-interval", Uint(|s| &mut s.heartbeat_ms), "100", "Time between the leader's heartbeats, in milliseconds."),
    flag(Member, "election-timeout", Uint(|s| &mut s.election_ms), "1000", "Time without a heartbeat after which a member starts an election, in milliseconds."),
    flag(Member, "initial-election-tick-advance", Bool(|s| &mut s.initial_election_tick_advance), "true", "Start an election sooner right after the member starts.").without_effect("a member that starts waits a full election timeout unless it is alone"),
    flag(Member, "listen-peer-urls", Urls(|s| &mut s.listen_peer_urls), "http://localhost:2380", "Comma-separated URLs to listen on for other members."),
    flag(Member, "listen-client-urls", Urls(|s| &mut s.listen_client_urls), "http://localhost:2379", "URLs to listen on for clients. They serve gRPC, and also HTTP unless --listen-client-http-urls is set."),
    flag(Member, "listen-client-http-urls", Urls(|s| &mut s.listen_client_http_urls), "", "URLs that serve only HTTP. The other client URLs then serve only gRPC."),
    flag(Member, "max-snapshots", Uint(|s| &mut s.max_snapshots), "5", "Number of snapshot files to keep. Deprecated.").without_effect(LOG_FILES),
    flag(Member, "max-wals", Uint(|s| &mut s.max_wals), "5", "Number of write-ahead log files to keep.").without_effect(LOG_FILES),
    flag(Member, "memory-mlock", Bool(|s| &mut s.memory_mlock), "false", "Keep the database's pages in memory.").without_effect(BBOLT),
    flag(Member, "quota-backend-bytes", Int(|s| &mut s.quota_bytes), "0", "Size of the data in bytes at which writes are refused. 0 means 2 GiB, and a negative value means no limit."),
    flag(Member, "backend-bbolt-freelist-type", Text(|s| &mut s.freelist_type), "map", "Type of bbolt's freelist.").without_effect(BBOLT),
    flag(Member, "backend-batch-interval", Kind::Span(|s| &mut s.backend_batch_interval), "", "Maximum time between bbolt's commits.").without_effect(BBOLT),
    flag(Member, "backend-batch-limit", Int(|s| &mut s.backend_batch_limit), "0", "Maximum number of operations between bbolt's commits.").without_effect(BBOLT),
    flag(Member, "max-txn-ops", Uint(|s| &mut s.max_txn_ops), "128", "Maximum number of operations in each list of a transaction."),
    flag(Member, "max-request-bytes", Uint(|s| &mut s.max_request_bytes), "1572864", "Maximum size of a client request, in bytes."),
    flag(Member, "max-concurrent-streams", Uint32(|s| &mut s.max_concurrent_streams), "4294967295", "Maximum number of concurrent streams on one connection."),
    flag(Member, "grpc-keepalive-min-time", Kind::Span(|s| &mut s.keepalive_min_time), "5s", "Minimum time between a client's pings. A client that pings more often is disconnected.").without_effect("the HTTP/2 library answers pings by itself and counts none"),
    flag(Member, "grpc-keepalive-interval", Kind::Span(|s| &mut s.keepalive_interval), "2h", "Time after which an idle client is pinged. 0 turns pings off."),
    flag(Member, "grpc-keepalive-timeout", Kind::Span(|s| &mut s.keepalive_timeout), "20s", "How long a client may take to respond to a ping. 0 means no limit."),
    flag(Member, "socket-reuse-port", Bool(|s| &mut s.reuse_port), "false", "Open ports with SO_REUSEPORT."),
    flag(Member, "socket-reuse-address", Bool(|s| &mut s.reuse_address), "false", "Open ports with SO_REUSEADDR.").without_effect("ports are always opened with SO_REUSEADDR"),
    flag(Member, "enable-grpc-gateway", Bool(|s| &mut s.grpc_gateway), "true", "Serve the JSON gateway under /v3/."),
    flag(Member, "raft-read-timeout", Kind::Span(|s| &mut s.raft_read_timeout), "5s", "Timeout for reading from another member.").without_effect("connections between members are watched by HTTP/2 pings"),
    flag(Member, "raft-write-timeout", Kind::Span(|s| &mut s.raft_write_timeout), "5s", "Timeout for writing to another member.").without_effect("connections between members are watched by HTTP/2 pings"),
    flag(Member, "feature-gates", Kind::Gates(|s| &mut s.gates), "", "Feature gates, as comma-separated Name=true pairs:"),

    flag(Clustering, "initial-advertise-peer-urls", Urls(|s| &mut s.advertise_peer_urls), "http://localhost:2380", "URLs at which other members reach this member."),
    flag(Clustering, "initial-cluster", Text(|s| &mut s.initial_cluster), "default=http://localhost:2380", "Members of the cluster to create or join, as comma-separated name=peer-url pairs."),
    flag(Clustering, "initial-cluster-state", Choice(&["new", "existing"], |s| &mut s.initial_cluster_state), "new", "'new' creates a cluster, and 'existing' joins one. A member that has data ignores it."),
    flag(Clustering, "initial-cluster-token", Text(|s| &mut s.initial_cluster_token), "etcd-cluster", "Token that distinguishes clusters with the same URLs."),
    flag(Clustering, "advertise-client-urls", Urls(|s| &mut s.advertise_client_urls), "http://localhost:2379", "URLs at which clients reach this member."),
    flag(Clustering, "discovery-token", Text(|s| &mut s.discovery.token), "", "Discovery token of the cluster to create."),
    flag(Clustering, "discovery-endpoints", Set(|s| &mut s.discovery.endpoints), "", "Comma-separated endpoints of the discovery service: the etcd that keeps the list of members."),
    flag(Clustering, "discovery-dial-timeout", Kind::Span(|s| &mut s.discovery.dial_timeout), "2s", "Timeout for connecting to the discovery service."),
    flag(Clustering, "discovery-request-timeout", Kind::Span(|s| &mut s.discovery.request_timeout), "5s", "Timeout of one request to the discovery service."),
    flag(Clustering, "discovery-keepalive-time", Kind::Span(|s| &mut s.discovery.keepalive_time), "2s", "Idle time after which the discovery service is pinged."),
    flag(Clustering, "discovery-keepalive-timeout", Kind::Span(|s| &mut s.discovery.keepalive_timeout), "6s", "How long the discovery service may take to respond to a ping."),
    flag(Clustering, "discovery-insecure-transport", Bool(|s| &mut s.discovery.insecure_transport), "true", "Connect to the discovery service without TLS."),
    flag(Clustering, "discovery-insecure-skip-tls-verify", Bool(|s| &mut s.discovery.insecure_skip_verify), "false", "Do not verify the discovery service's certificate. Use it only for tests."),
    flag(Clustering, "discovery-cert", Text(|s| &mut s.discovery.cert), "", "Client certificate file for the discovery service."),
    flag(Clustering, "discovery-key", Text(|s| &mut s.discovery.key), "", "Private key file for --discovery-cert."),
    flag(Clustering, "discovery-cacert", Text(|s| &mut s.discovery.cacert), "", "CA file that verifies the discovery service's certificate."),
    flag(Clustering, "discovery-user", Text(|s| &mut s.discovery.user), "", "User for the discovery service, as user or user:password."),
    flag(Clustering, "discovery-password", Text(|s| &mut s.discovery.password), "", "Password for the discovery service, if --discovery-user has none."),
    flag(Clustering, "discovery-fallback", Choice(&["exit", "proxy"], |s| &mut s.discovery_fallback), "exit", "What to do when discovery fails. Only 'exit' is still supported."),
    flag(Clustering, "discovery-srv", Text(|s| &mut s.discovery_srv), "", "DNS domain whose SRV records list the members."),
    flag(Clustering, "discovery-srv-name", Text(|s| &mut s.discovery_srv_name), "", "Suffix of the service name in the SRV records."),
    flag(Clustering, "strict-reconfig-check", Bool(|s| &mut s.strict_reconfig_check), "true", "Refuse membership changes that would lose the quorum."),
    flag(Clustering, "pre-vote", Bool(|s| &mut s.pre_vote), "true", "Check whether an election could be won before starting it."),
    flag(Clustering, "auto-compaction-retention", Text(|s| &mut s.auto_compaction_retention), "0", "How much history automatic compaction keeps. 0 turns it off."),
    flag(Clustering, "auto-compaction-mode", Text(|s| &mut s.auto_compaction_mode), "periodic", "With 'periodic', the retention is a duration, in hours if it has no unit. With 'revision', it is a number of revisions."),
    flag(Clustering, "v2-deprecation", Choices(&["write-only", "write-only-skip-check", "write-only-drop-data", "gone"], |s| &mut s.v2_deprecation), "write-only", "Stage of the v2 store's removal. Deprecated: the value is not used.").without_effect(NO_V2),

    flag(Security, "cert-file", Text(|s| &mut s.client_tls.cert_file), "", "Serving certificate file for clients."),
    flag(Security, "key-file", Text(|s| &mut s.client_tls.key_file), "", "Private key file for --cert-file."),
    flag(Security, "client-cert-auth", Bool(|s| &mut s.client_tls.client_cert_auth), "false", "Require a certificate from clients."),
    flag(Security, "client-cert-file", Text(|s| &mut s.client_tls.client_cert_file), "", "Client certificate file for when this server connects to itself."),
    flag(Security, "client-key-file", Text(|s| &mut s.client_tls.client_key_file), "", "Private key file for --client-cert-file."),
    flag(Security, "client-crl-file", Text(|s| &mut s.client_tls.crl_file), "", "Certificate revocation list for client certificates."),
    flag(Security, "client-cert-allowed-hostname", List(|s| &mut s.client_tls.allowed_hostnames), "", "Comma-separated host names. A client's certificate must have one of them."),
    flag(Security, "trusted-ca-file", Text(|s| &mut s.client_tls.trusted_ca_file), "", "CA file that verifies client certificates."),
    flag(Security, "auto-tls", Bool(|s| &mut s.client_tls.auto), "false", "Generate a certificate for the client ports."),
    flag(Security, "peer-cert-file", Text(|s| &mut s.peer_tls.cert_file), "", "Certificate file for connections with other members."),
    flag(Security, "peer-key-file", Text(|s| &mut s.peer_tls.key_file), "", "Private key file for --peer-cert-file."),
    flag(Security, "peer-client-cert-auth", Bool(|s| &mut s.peer_tls.client_cert_auth), "false", "Require a certificate from other members."),
    flag(Security, "peer-client-cert-file", Text(|s| &mut s.peer_tls.client_cert_file), "", "Client certificate file for when this member connects to others. The default is --peer-cert-file."),
    flag(Security, "peer-client-key-file", Text(|s| &mut s.peer_tls.client_key_file), "", "Private key file for --peer-client-cert-file."),
    flag(Security, "peer-trusted-ca-file", Text(|s| &mut s.peer_tls.trusted_ca_file), "", "CA file that verifies the certificates of members."),
    flag(Security, "peer-cert-allowed-cn", List(|s| &mut s.peer_tls.allowed_cns), "", "Comma-separated common names. A member's certificate must have one of them."),
    flag(Security, "peer-cert-allowed-hostname", List(|s| &mut s.peer_tls.allowed_hostnames), "", "Comma-separated host names. A member's certificate must have one of them."),
    flag(Security, "peer-auto-tls", Bool(|s| &mut s.peer_tls.auto), "false", "Generate a certificate for the peer ports."),
    flag(Security, "peer-skip-client-san-verification", Bool(|s| &mut s.peer_tls.skip_client_san_verify), "false", "Do not check the names in a member's certificate against the address that it connects from."),
    flag(Security, "self-signed-cert-validity", Uint(|s| &mut s.self_signed_validity_years), "1", "Validity in years of the certificates that --auto-tls and --peer-auto-tls generate."),
    flag(Security, "peer-crl-file", Text(|s| &mut s.peer_tls.crl_file), "", "Certificate revocation list for the certificates of members."),
    flag(Security, "cipher-suites", List(|s| &mut s.cipher_suites), "", "Comma-separated cipher suites for TLS 1.2. If it is empty, all secure suites are allowed."),
    flag(Security, "cors", Origins(|s| &mut s.cors), "*", "Comma-separated origins from which browsers may send requests."),
    flag(Security, "host-whitelist", Set(|s| &mut s.host_whitelist), "*", "Comma-separated host names that HTTP requests without TLS may use."),
    flag(Security, "tls-min-version", Text(|s| &mut s.tls_min_version), "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3."),
    flag(Security, "tls-max-version", Text(|s| &mut s.tls_max_version), "", "Maximum TLS version: TLS1.2 or TLS1.3. If it is empty, the newest is allowed."),

    flag(Auth, "auth-token", Text(|s| &mut s.auth_token), "simple", "Type of authentication token: 'simple', or 'jwt' with its options, as in jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m."),
    flag(Auth, "bcrypt-cost", Uint(|s| &mut s.bcrypt_cost), "10", "Cost of hashing a password, from 4 to 31."),
    flag(Auth, "auth-token-ttl", Uint(|s| &mut s.auth_token_ttl_s), "300", "Seconds after which an unused simple token expires."),

    flag(Monitoring, "enable-pprof", Bool(|s| &mut s.pprof), "false", "Serve Go profiles.").without_effect(NO_PPROF),
    flag(Monitoring, "metrics", Text(|s| &mut s.metrics), "basic", "Level of detail of the metrics. 'extensive' adds histograms for every gRPC method."),
    flag(Monitoring, "listen-metrics-urls", Urls(|s| &mut s.listen_metrics_urls), "", "Additional URLs that serve /metrics and /health. An https URL uses the certificate of the client ports."),

    flag(Logging, "logger", Text(|s| &mut s.log.logger), "zap", "Logger to use. Only 'zap' is still supported."),
    flag(Logging, "log-outputs", Set(|s| &mut s.log.outputs), "default", "Comma-separated destinations of the log: 'stdout', 'stderr', 'systemd/journal' or files."),
    flag(Logging, "log-level", Text(|s| &mut s.log.level), "info", "Log level: debug, info, warn, error, panic or fatal."),
    flag(Logging, "log-format", Text(|s| &mut s.log.format), "json", "Format of the log: json or console."),
    flag(Logging, "enable-log-rotation", Bool(|s| &mut s.log.rotation), "false", "Rotate the log file. --log-outputs must name exactly one file."),
    flag(Logging, "log-rotation-config-json", Text(|s| &mut s.log.rotation_json), crate::settings::LOG_ROTATION_DEFAULT, "Log rotation, as JSON: the megabytes per file, the days and the number of old files to keep (0 keeps all), whether names use local time, and whether to compress with gzip."),
    flag(Logging, "warning-unary-request-duration", Kind::Span(|s| &mut s.warning_unary), "300ms", "Log a warning for requests that take longer than this."),

    flag(Tracing, "enable-distributed-tracing", Bool(|s| &mut s.tracing.enabled), "false", "Export spans with OpenTelemetry."),
    flag(Tracing, "distributed-tracing-address", Text(|s| &mut s.tracing.address), "localhost:4317", "Address of the OpenTelemetry collector."),
    flag(Tracing, "distributed-tracing-service-name", Text(|s| &mut s.tracing.service_name), "etcd", "Name of the service in spans."),
    flag(Tracing, "distributed-tracing-instance-id", Text(|s| &mut s.tracing.instance_id), "", "Name of the instance in spans."),
    flag(Tracing, "distributed-tracing-sampling-rate", Int(|s| &mut s.tracing.samples_per_million), "0", "Number of spans to sample per million."),

    flag(Features, "corrupt-check-time", Kind::Span(|s| &mut s.corrupt_check_time), "0s", "Time between corruption checks, which compare the data of all members. 0 turns them off."),
    flag(Features, "compact-hash-check-time", Kind::Span(|s| &mut s.compact_hash_check_time), "1m", "Time between comparisons of the members' compaction hashes."),
    flag(Features, "compaction-batch-limit", Int(|s| &mut s.compaction_batch_limit), "1000", "Number of revisions that a compaction deletes in one batch.").without_effect("compaction sets its own pace, off the path of requests"),
    flag(Features, "compaction-sleep-interval", Kind::Span(|s| &mut s.compaction_sleep_interval), "", "Pause between the batches of a compaction.").without_effect("compaction sets its own pace, off the path of requests"),
    flag(Features, "watch-progress-notify-interval", Kind::Span(|s| &mut s.progress_interval), "10m", "Time between progress notifications to watchers that request them."),
    flag(Features, "warning-apply-duration", Kind::Span(|s| &mut s.warning_apply), "100ms", "Log a warning for entries that take longer than this to apply."),
    flag(Features, "bootstrap-defrag-threshold-megabytes", Uint(|s| &mut s.bootstrap_defrag_threshold_mb), "0", "Defragment the database at the start if that frees at least this many megabytes. 0 means never."),
    flag(Features, "max-learners", Int(|s| &mut s.max_learners), "1", "Maximum number of learners in the cluster."),
    flag(Features, "downgrade-check-time", Kind::Span(|s| &mut s.downgrade_check_time), "5s", "Time between checks of a downgrade in progress.").without_effect("the leader looks every four seconds, downgrade or not"),

    flag(Unsafe, "accept-log-loss", Bool(|s| &mut s.accept_log_loss), "false", "If the log has lost its end, continue without the lost writes. Use it for one start, and only if no other member has them. etcd does not have this flag."),
    flag(Unsafe, "force-new-cluster", Bool(|s| &mut s.force_new_cluster), "false", "Keep the data, and remove all other members from the cluster."),
    flag(Unsafe, "unsafe-no-fsync", Bool(|s| &mut s.unsafe_no_fsync), "false", "Never call fsync. A crash of the machine then loses data."),

    flag(Hidden, "config-file", Text(|s| &mut s.config_file), "", ""),
    flag(Hidden, "version", Bool(|s| &mut s.print_version), "false", ""),
    flag(Hidden, "cluster-active-size", Ignored, "", ""),
    flag(Hidden, "cluster-remove-delay", Ignored, "", ""),
    flag(Hidden, "cluster-sync-interval", Ignored, "", ""),
    flag(Hidden, "config", Ignored, "", ""),
    flag(Hidden, "force", Ignored, "", ""),
    flag(Hidden, "max-result-buffer", Ignored, "", ""),
    flag(Hidden, "max-retry-attempts", Ignored, "", ""),
    flag(Hidden, "peer-heartbeat-interval", Ignored, "", ""),
    flag(Hidden, "peer-election-timeout", Ignored, "", ""),
    flag(Hidden, "retry-interval", Ignored, "", ""),
    flag(Hidden, "snapshot", Ignored, "", ""),
    flag(Hidden, "v", Ignored, "", ""),
    flag(Hidden, "vv", Ignored, "", ""),
    flag(Hidden, "test.coverprofile", Ignored, "", ""),
    flag(Hidden, "test.outputdir", Ignored, "", ""),
];

pub fn find(name: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|f| f.name == name)
}
