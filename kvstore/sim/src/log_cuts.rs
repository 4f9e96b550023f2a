//! The fault that takes the end of the log from several members at once, while one whole copy remains.

use crate::cluster::{Cluster, segments};
use crate::rng::Rng;
use keelson_mvcc::StateMachine;
use std::path::Path;
use std::rc::Rc;
use std::{fs, io};

/// Crashes some voters, cuts their logs, and starts them again. One voter that has every entry keeps its log.
pub fn cut_logs(cluster: &Rc<Cluster>) {
    let Some(voters) = settled_voters(cluster) else {
        return;
    };
    // What is queued would reach only some disks, so that no log might be as long as all others.
    for disk in voters.iter().filter_map(|id| cluster.disk(*id)) {
        while disk.step() == keelson_wal::Step::Wrote {}
    }
    let last_entry = |id: &u64| cluster.node(*id).and_then(|node| node.last_log_entry());
    let spared = voters.iter().copied().max_by_key(last_entry);
    let mut rng = Rng::new(cluster.executor.random());
    for id in voters {
        if Some(id) == spared {
            // Without it, the others must not elect a leader that lacks its entries.
            if rng.chance(1, 2) {
                cluster.crash(id);
            }
        } else if rng.chance(2, 3)
            && let Err(error) = cut_member(cluster, id, &mut rng)
        {
            cluster.executor.fail(format!("cut the log of member {id}: {error}"));
        }
    }
}

/// Returns the voters if there are several, all of them run with whole logs, and no change of members is open.
fn settled_voters(cluster: &Cluster) -> Option<Vec<u64>> {
    let voters = cluster.node(cluster.leader()?)?.voters();
    let is_settled = |id: &u64| {
        let has_applied = cluster.store(*id).is_some_and(|store| store.applied_state().index > 1);
        let is_whole = cluster
            .node(*id)
            .is_some_and(|node| !node.is_recovering() && node.voters() == voters);
        has_applied && is_whole && !cluster.may_fail(*id)
    };
    (voters.len() > 1 && cluster.open_changes.get() == 0 && voters.iter().all(is_settled)).then_some(voters)
}

fn cut_member(cluster: &Rc<Cluster>, id: u64, rng: &mut Rng) -> io::Result<()> {
    let (Some(disk), Some(directory)) = (cluster.disk(id), cluster.log_directory(id)) else {
        return Ok(());
    };
    // A loss that is newer than the end mark on the disk is outside the promise.
    disk.write_back();
    cluster.crash(id);
    let how = cut_files(&directory, rng)?;
    cluster
        .executor
        .note(format!("the end of the log of member {id} is {how}"));
    cluster.history.lock().counts.log_cuts += 1;
    cluster.start(id);
    Ok(())
}

/// Cuts the log, and says how.
fn cut_files(directory: &Path, rng: &mut Rng) -> io::Result<&'static str> {
    const SEGMENT_HEADER_BYTES: usize = 128;
    let segments = segments(directory)?;
    let newest = segments.last().ok_or(io::ErrorKind::NotFound)?;
    let mut bytes = fs::read(newest)?;
    let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    let kept = rng.index(used);
    match rng.below(5) {
        0 | 1 => {
            bytes[kept.max(SEGMENT_HEADER_BYTES)..].fill(0);
            fs::write(newest, bytes).map(|()| "zeroed")
        }
        2 | 3 => fs::write(newest, &bytes[..kept]).map(|()| "truncated"),
        _ => segments[rng.index(segments.len())..]
            .iter()
            .try_for_each(fs::remove_file)
            .map(|()| "deleted"),
    }
}
