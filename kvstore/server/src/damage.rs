//! Looks for damage in a running member's files, and is the one place that reports it.
//!
//! The store and the log record the damage that any operation meets. The scrub makes sure that some operation meets it:
//! it reads all files after the start and then daily. `/readyz`, the metrics, `Status` and [`crate::Kv::damage`] all
//! call [`Core::damage`].

use crate::core::Core;
use crate::identity::{self, Identity};
use keelson_metrics::{Counter, Gauge};
use keelson_raft::runtime;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio_util::sync::CancellationToken;

/// The first scrub waits this long, so that it does not compete with the start.
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(1);
const SCRUB_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The wait after a scrub that failed without finding damage, for example for lack of file descriptors.
const SCRUB_RETRY: Duration = Duration::from_secs(300);
/// The scrub rests after each step, which limits it to about 30 MiB a second.
const STEP_BYTES: usize = 128 << 10;
const STEP_REST: Duration = Duration::from_millis(4);
/// A row or frame counts as this many bytes more than it has, since small ones cost processor time too.
const ITEM_OVERHEAD_BYTES: usize = 64;
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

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
        stop.run_until_cancelled(purge_damaged_log(&core)).await;
    }
}

/// Reads all files once. Damage is a result, and not an error.
fn scrub(core: &Core, identity: &Identity, data_dir: &Path, stop: &CancellationToken) -> Result<(), String> {
    let mut step_bytes = 0;
    let mut pace = |bytes: usize| {
        step_bytes += bytes + ITEM_OVERHEAD_BYTES;
        while step_bytes >= STEP_BYTES {
            step_bytes -= STEP_BYTES;
            if stop.is_cancelled() {
                return ControlFlow::Break(());
            }
            std::thread::sleep(STEP_REST);
        }
        ControlFlow::Continue(())
    };
    if let Err(error) = core.store.scrub(&mut pace)
        && core.store.damage().is_none()
    {
        return Err(error.to_string());
    }
    if let Some(node) = core.log.node() {
        node.scrub_log(&mut pace).map_err(|error| error.to_string())?;
    }
    let is_identity_intact = Identity::load(data_dir).is_ok_and(|stored| stored.as_ref() == Some(identity));
    let damage = core.damage();
    if damage.is_some() || !is_identity_intact {
        core.scrubs.found_damage.inc();
    }
    if let Some(damage) = damage {
        tracing::error!(damage, "the scrub has found damage");
    } else if !is_identity_intact {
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

/// Removes damaged segments from the log. Their entries are not needed once an intact state holds them.
async fn purge_damaged_log(core: &Core) {
    let Some(node) = core.log.node().filter(|node| node.log_damage().is_some()) else {
        return;
    };
    while node.log_damage().is_some() {
        // The log may be the only copy of what a damaged table held. A failure of Raft ends the member by itself.
        if core.store.damage().is_some() || node.purge_damaged_log().await.is_err() {
            return;
        }
        tokio::time::sleep(PURGE_INTERVAL).await;
    }
    tracing::warn!("set the damaged log segments aside; the state holds all of their entries");
}
