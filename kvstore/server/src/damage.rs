//! Looks for damage in a running member's files, and is the one place that reports it.
//!
//! The store and the log record the damage that any operation meets. The scrub makes sure that some operation meets it:
//! it reads all files after the start and then daily. `/readyz`, the metrics, `Status` and [`crate::Kv::damage`] all
//! call [`Core::damage`]. `keelson-raft` repairs what is found.

use crate::core::Core;
use crate::identity::{self, Identity};
use crate::scrub_pace::{LoadReading, ScrubPace};
use crate::status;
use crate::threads::aside_if;
use keelson_metrics::{Counter, Gauge};
use keelson_mvcc::{Command, ScrubOutcome, txn};
use keelson_raft::runtime;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The first scrub waits this long, so that it does not compete with the start.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(1);
const SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The wait after a scrub that failed without finding damage, for example for lack of file descriptors.
const SCRUB_RETRY: Duration = Duration::from_secs(300);

/// What the scrubs have done since the start.
#[derive(Default)]
pub struct ScrubMetrics {
    /// When the last scrub ended, in seconds since 1970.
    pub last_finished: Gauge,
    /// The number of scrubs that found damage, even if that has been repaired since.
    pub found_damage: Counter,
}

impl Core {
    /// Describes the damage that is known in this member's files. The text names paths, and may quote keys.
    pub fn damage(&self) -> Option<String> {
        self.store.damage().or_else(|| self.log.node()?.log_damage())
    }

    /// Says why the damage has not been repaired, once an attempt has failed.
    pub fn repair_obstacle(&self) -> Option<String> {
        self.log.node()?.repair_obstacle()
    }

    /// Returns the number of repairs since the start.
    pub fn completed_repairs(&self) -> u64 {
        self.log.node().map_or(0, keelson_raft::Node::completed_repairs)
    }

    /// Refuses a command whose effect depends on a damaged record. Once it is logged, no later write is applied until the
    /// record is repaired, and a member alone may have no copy.
    pub async fn check_needed_records(&self, command: &Command) -> Result<(), Status> {
        let reads = txn::records_needed_by(command);
        if reads.is_empty() || (!self.log.decides_alone() && self.store.damage().is_none()) {
            return Ok(());
        }
        let store = self.store.clone();
        let is_long = reads.iter().any(|read| !read.range_end.is_empty());
        aside_if(is_long, move || {
            reads.iter().try_for_each(|read| store.range(read).map(drop))
        })
        .await?
        .map_err(status::read)
    }

    /// Returns whether the log has lost its end, and the member has not got it back from its group yet.
    pub fn is_recovering(&self) -> bool {
        self.log.node().is_some_and(keelson_raft::Node::is_recovering)
    }

    /// Says what is wrong with this member's files, in words that any client may read.
    pub fn public_damage_summary(&self) -> Option<&'static str> {
        if self.damage().is_some() {
            Some("a file of this member is damaged; its log output names the file")
        } else if self.is_recovering() {
            Some("this member has lost the end of its log, and is recovering it from the others")
        } else {
            None
        }
    }
}

/// Scrubs the member's files until `stop`.
pub async fn scrub_regularly(core: Arc<Core>, identity: Identity, data_dir: PathBuf, stop: CancellationToken) {
    let mut pause = FIRST_SCRUB_DELAY;
    while stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_some() {
        let scrubbing = {
            let core = core.clone();
            let identity = identity.clone();
            let data_dir = data_dir.clone();
            let stop = stop.clone();
            runtime::spawn_aside("scrub", move || scrub(&core, &identity, &data_dir, &stop))
        };
        pause = match scrubbing.await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(()) => SCRUB_INTERVAL,
            Err(error) => {
                tracing::warn!(error, "the scrub could not read all files, and will try again");
                SCRUB_RETRY
            }
        };
    }
}

/// Reads all files once. Damage is a result, and not an error.
fn scrub(core: &Core, identity: &Identity, data_dir: &Path, stop: &CancellationToken) -> Result<(), String> {
    let mut scrub_pace = ScrubPace::new(LoadReading::now());
    let mut pace = |bytes: usize| {
        for _ in 0..scrub_pace.count(bytes) {
            if stop.is_cancelled() {
                return ControlFlow::Break(());
            }
            std::thread::sleep(scrub_pace.rest(LoadReading::now()));
        }
        ControlFlow::Continue(())
    };
    // A repair begins at once, and may be over before the scrub.
    let repairs_before = core.completed_repairs();
    let tables = core.store.scrub(&mut pace).map_err(|error| error.to_string())?;
    if let Some(node) = core.log.node() {
        node.scrub_log(&mut pace).map_err(|error| error.to_string())?;
    }
    let is_identity_intact = Identity::read_file(data_dir).is_ok_and(|stored| stored.as_ref() == Some(identity));
    let has_found_damage =
        tables == ScrubOutcome::Damaged || core.damage().is_some() || core.completed_repairs() > repairs_before;
    if has_found_damage || !is_identity_intact {
        core.scrubs.found_damage.inc();
    }
    if !is_identity_intact {
        tracing::error!(
            file = identity::FILE,
            "the scrub has found damage, and writes the file again"
        );
        identity.rewrite(data_dir).map_err(|error| error.to_string())?;
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    core.scrubs.last_finished.set(now.as_secs().cast_signed());
    Ok(())
}
