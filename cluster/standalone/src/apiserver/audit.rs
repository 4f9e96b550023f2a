//! The `--audit-*` flags.

use clap::{ArgAction, Args};
use keelson_apiserver::audit::{
    API_VERSION, Batching, Delivery, LogOptions, Mode, Options, Truncation, WebhookOptions,
};
use keelson_stdx::duration;
use keelson_upstream::KubernetesVersion;
use std::path::PathBuf;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Declares the flags that both backends have, each under its own prefix and with its own defaults.
macro_rules! delivery_args {
    ($name:ident, $prefix:literal, mode: $mode:literal, batch: $size:literal, $wait:literal, throttle: $on:literal) => {
        #[derive(Args)]
        struct $name {
            /// Whether a request waits until its audit events are written. With blocking-strict, it fails if its first
            /// event cannot be written
            #[arg(id = concat!($prefix, "mode"), long = concat!($prefix, "mode"))]
            #[arg(value_name = "MODE", default_value = $mode)]
            #[arg(value_parser = ["batch", "blocking", "blocking-strict"])]
            mode: String,
            /// Number of events to buffer in batch mode. Further events are dropped
            #[arg(id = concat!($prefix, "batch-buffer-size"), long = concat!($prefix, "batch-buffer-size"))]
            #[arg(value_name = "EVENTS", default_value = "10000")]
            buffer: usize,
            /// Maximum number of events in a batch
            #[arg(id = concat!($prefix, "batch-max-size"), long = concat!($prefix, "batch-max-size"))]
            #[arg(value_name = "EVENTS", default_value = $size)]
            size: usize,
            /// How long to wait for a batch to fill before it is written
            #[arg(id = concat!($prefix, "batch-max-wait"), long = concat!($prefix, "batch-max-wait"))]
            #[arg(value_name = "DURATION", default_value = $wait)]
            #[arg(value_parser = duration::parse)]
            wait: Duration,
            /// Limit the rate of batches
            #[arg(id = concat!($prefix, "batch-throttle-enable"), long = concat!($prefix, "batch-throttle-enable"))]
            #[arg(value_name = "BOOL", default_value = $on)]
            #[arg(default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
            throttles: bool,
            /// Maximum average number of batches per second
            #[arg(id = concat!($prefix, "batch-throttle-qps"), long = concat!($prefix, "batch-throttle-qps"))]
            #[arg(value_name = "RATE", default_value = "10")]
            qps: f64,
            /// Maximum number of batches sent at once after a pause
            #[arg(id = concat!($prefix, "batch-throttle-burst"), long = concat!($prefix, "batch-throttle-burst"))]
            #[arg(value_name = "BATCHES", default_value = "15")]
            burst: u32,
            /// Limit the size of events and batches
            #[arg(id = concat!($prefix, "truncate-enabled"), long = concat!($prefix, "truncate-enabled"))]
            #[arg(value_name = "BOOL", default_value = "false")]
            #[arg(default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
            truncates: bool,
            /// Maximum size of an event. A larger event loses its request and response bodies, and is dropped if it is
            /// still too large
            #[arg(id = concat!($prefix, "truncate-max-event-size"), long = concat!($prefix, "truncate-max-event-size"))]
            #[arg(value_name = "BYTES")]
            #[arg(default_value = "102400")]
            event_bytes: usize,
            /// Maximum size of a batch. A larger batch is split
            #[arg(id = concat!($prefix, "truncate-max-batch-size"), long = concat!($prefix, "truncate-max-batch-size"))]
            #[arg(value_name = "BYTES")]
            #[arg(default_value = "10485760")]
            batch_bytes: usize,
            /// API version of the audit events
            #[arg(id = concat!($prefix, "version"), long = concat!($prefix, "version"))]
            #[arg(value_name = "VERSION", value_parser = [API_VERSION])]
            _version: Option<String>,
        }

        impl $name {
            fn delivery(&self) -> Result<Delivery, String> {
                let throttle = self.throttles.then_some((self.qps, self.burst));
                let mode = match self.mode.as_str() {
                    "batch" => batching(self.buffer, self.size, self.wait, throttle).map(Mode::Batch),
                    "blocking" => Ok(Mode::Blocking),
                    _ => Ok(Mode::BlockingStrict),
                };
                let truncation = self
                    .truncates
                    .then(|| truncation(self.event_bytes, self.batch_bytes));
                let named = |why| format!("--{}{why}", $prefix);
                Ok(Delivery {
                    mode: mode.map_err(named)?,
                    truncation: truncation.transpose().map_err(named)?,
                })
            }
        }
    };
}

delivery_args!(LogDelivery, "audit-log-", mode: "blocking", batch: "1", "0", throttle: "false");
delivery_args!(WebhookDelivery, "audit-webhook-", mode: "batch", batch: "400", "30s", throttle: "true");

fn batching(
    buffer: usize,
    size: usize,
    wait_max: Duration,
    throttle: Option<(f64, u32)>,
) -> Result<Batching, &'static str> {
    let (qps, burst) = throttle.unwrap_or((f64::INFINITY, 1));
    match (buffer, size, burst, Duration::try_from_secs_f64(qps.recip())) {
        (0, ..) => Err("batch-buffer-size must be a positive number"),
        (_, 0, ..) => Err("batch-max-size must be a positive number"),
        (.., 0, _) => Err("batch-throttle-burst must be a positive number"),
        (.., Err(_)) => Err("batch-throttle-qps must be a positive number"),
        (.., Ok(interval)) => Ok(Batching {
            buffered_events_max: buffer,
            events_max: size,
            wait_max,
            interval,
            burst,
        }),
    }
}

fn truncation(event_bytes_max: usize, batch_bytes_max: usize) -> Result<Truncation, &'static str> {
    if event_bytes_max == 0 || event_bytes_max > batch_bytes_max {
        return Err("truncate-max-event-size must be positive, and at most the size of a batch");
    }
    Ok(Truncation {
        event_bytes_max,
        batch_bytes_max,
    })
}

#[derive(Args)]
pub struct AuditArgs {
    /// Audit Policy file. Without it, nothing is audited
    #[arg(long)]
    audit_policy_file: Option<PathBuf>,
    /// File to write audit events to, or - for standard output
    #[arg(long)]
    audit_log_path: Option<PathBuf>,
    /// Format of the audit log
    #[arg(long, default_value = "json", value_parser = ["json", "legacy"])]
    audit_log_format: String,
    /// Size in megabytes at which the audit log is rotated. 0 means never, and 100 in Kubernetes 1.35
    #[arg(long, default_value_t = 100)]
    audit_log_maxsize: u32,
    /// Number of rotated audit logs to keep. 0 keeps all (default: 100, and 0 in Kubernetes 1.35)
    #[arg(long)]
    audit_log_maxbackup: Option<usize>,
    /// Number of days to keep rotated audit logs. 0 means no limit (default: 366, and 0 in Kubernetes 1.35)
    #[arg(long)]
    audit_log_maxage: Option<u32>,
    /// Compress rotated audit logs with gzip
    #[arg(long, default_value_t = false, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    audit_log_compress: bool,
    #[command(flatten)]
    log: LogDelivery,
    /// Kubeconfig file of the webhook that receives audit events
    #[arg(long)]
    audit_webhook_config_file: Option<PathBuf>,
    /// How long to wait before the first retry of a failed request
    #[arg(long, alias = "audit-webhook-batch-initial-backoff", default_value = "10s", value_parser = duration::parse)]
    audit_webhook_initial_backoff: Duration,
    #[command(flatten)]
    webhook: WebhookDelivery,
}

impl AuditArgs {
    pub fn options(self, version: KubernetesVersion) -> Result<Options, String> {
        let is_1_35 = version == KubernetesVersion::V1_35;
        let (log, webhook) = (self.log.delivery()?, self.webhook.delivery()?);
        Ok(Options {
            policy: self.audit_policy_file,
            log: self.audit_log_path.map(|path| LogOptions {
                path,
                is_legacy: self.audit_log_format == "legacy",
                bytes_max: match self.audit_log_maxsize {
                    0 if !is_1_35 => u64::MAX,
                    megabytes => u64::from(megabytes) << 20,
                },
                backups_max: self.audit_log_maxbackup.unwrap_or(if is_1_35 { 0 } else { 100 }),
                age_max: DAY * self.audit_log_maxage.unwrap_or(if is_1_35 { 0 } else { 366 }),
                compresses: self.audit_log_compress,
                delivery: log,
            }),
            webhook: self.audit_webhook_config_file.map(|kubeconfig| WebhookOptions {
                kubeconfig,
                initial_backoff: self.audit_webhook_initial_backoff,
                delivery: webhook,
            }),
        })
    }
}
