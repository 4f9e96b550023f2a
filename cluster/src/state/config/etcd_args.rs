//! The flags that `--etcd-arg` accepts.

use crate::state::State;
use keelson_stdx::failure::Result;

/// The flags of `--etcd-arg`.
#[derive(clap::Args)]
pub struct EtcdArgs {
    #[arg(long, value_parser = clap::value_parser!(u64).range(10..=10_000))]
    pub heartbeat_interval: Option<u64>,
    #[arg(long, value_parser = clap::value_parser!(u64).range(50..=50_000))]
    pub election_timeout: Option<u64>,
    #[arg(long, value_parser = crate::state::config::parsers::parse_quota)]
    pub quota_backend_bytes: Option<u64>,
    // The API server needs at least the defaults.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1_572_864..=32 << 20))]
    pub max_request_bytes: Option<u32>,
    #[arg(long, value_parser = clap::value_parser!(u16).range(128..))]
    pub max_txn_ops: Option<u16>,
    #[arg(long, value_parser = parse_value_cache_bytes)]
    pub value_cache_bytes: Option<i64>,
    #[arg(long, value_parser = parse_serving_threads)]
    pub serving_threads: Option<u16>,
    #[arg(long, hide = true)]
    listen_metrics_urls: Option<String>,
    #[arg(long, hide = true)]
    auto_compaction_mode: Option<String>,
    #[arg(long, hide = true)]
    auto_compaction_retention: Option<String>,
    #[arg(long, hide = true)]
    snapshot_count: Option<String>,
    #[arg(long, hide = true)]
    log_level: Option<String>,
}

fn parse_value_cache_bytes(text: &str) -> std::result::Result<i64, String> {
    let bytes = text.parse().ok().filter(|bytes| *bytes >= -1);
    bytes.ok_or_else(|| format!("give {}", keelson_kvstore_cli::VALUE_CACHE_SIZES))
}

fn parse_serving_threads(text: &str) -> std::result::Result<u16, String> {
    let threads = text.parse().ok().filter(|threads| *threads <= 256);
    threads.ok_or_else(|| "give a number up to 256, or 0 for one thread per core".to_owned())
}

impl EtcdArgs {
    /// Returns a note for each given flag that is accepted without effect, and for a cache that is larger than the memory.
    pub fn notes(&self) -> Vec<String> {
        let compaction = "the API server compacts the datastore";
        let flags = [
            (
                "listen-metrics-urls",
                &self.listen_metrics_urls,
                "the ports of metrics follow `disable: [metrics-ports]`",
            ),
            ("auto-compaction-mode", &self.auto_compaction_mode, compaction),
            ("auto-compaction-retention", &self.auto_compaction_retention, compaction),
            (
                "snapshot-count",
                &self.snapshot_count,
                "the datastore shortens its log by itself",
            ),
            ("log-level", &self.log_level, super::arguments::ONE_LOG),
        ];
        let given = flags.into_iter().filter(|(_, value, _)| value.is_some());
        given
            .map(|(name, _, why)| format!("--etcd-arg {name} has no effect: {why}"))
            .chain(self.value_cache_note())
            .collect()
    }

    fn value_cache_note(&self) -> Option<String> {
        let memory_bytes = keelson_kvstore_cli::memory_bytes_below_value_cache(self.value_cache_bytes?)?;
        Some(format!(
            "--etcd-arg value-cache-bytes lets the cache outgrow the memory, which has {memory_bytes} bytes: lower it"
        ))
    }

    /// Parses this node's `--etcd-arg` flags.
    pub fn new(state: &State) -> Result<EtcdArgs> {
        crate::state::config::arguments::read("etcd-arg", &state.master.etcd_arg, "", &mut Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cache_beyond_the_memory_gets_a_note() {
        for (cache_bytes, note_count) in [(-1, 0), (1 << 20, 0), (i64::MAX, 1)] {
            let line = vec![format!("--value-cache-bytes={cache_bytes}")];
            let flags: EtcdArgs = crate::state::config::arguments::from_line(line).unwrap();
            assert_eq!(flags.notes().len(), note_count, "{cache_bytes}");
        }
    }

    #[test]
    fn another_flag_of_etcd_is_refused_with_the_accepted_ones() {
        let error = crate::state::config::arguments::parse::<EtcdArgs>("max-wals=3").unwrap_err();
        assert!(error.contains("choose one of heartbeat-interval, "), "{error}");
    }
}
