//! The faults that damage the files of several members at once, while one whole copy of each thing remains.

use crate::cluster::{Cluster, segments};
use crate::executor::WORLD;
use crate::options::Bug;
use crate::rng::Rng;
use bytes::Buf;
use keelson_mvcc::{MemoryDisk, StateMachine};
use keelson_raft::runtime;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use std::{fs, io};

const SEGMENT_HEADER_BYTES: usize = 128;
const FRAME_HEADER_BYTES: usize = 32;

/// What happens to the files of a member that is down.
#[derive(Clone, Copy, Debug)]
enum Harm {
    CutLog,
    /// A bit flips anywhere in the log.
    FlipBit,
    /// A bit flips in the payload of the entry with this index.
    FlipEntry(u64),
    LoseState,
}

/// Damages the files of several voters, if all are whole.
pub fn damage_several(cluster: &Rc<Cluster>) {
    let Some(voters) = settled_voters(cluster) else {
        return;
    };
    // What is queued would reach only some disks, so that no log might be as long as all others.
    for disk in voters.iter().filter_map(|id| cluster.disk(*id)) {
        while disk.step() == keelson_wal::Step::Wrote {}
    }
    let mut rng = Rng::new(cluster.executor.random());
    match rng.below(4) {
        0 => spoil_rows(cluster, &voters, &mut rng),
        1 => {
            // Every voter has these entries, and each loses another one.
            let applied = voters
                .iter()
                .filter_map(|id| cluster.node(*id))
                .map(|node| node.applied_index())
                .min()
                .unwrap_or(0);
            for (id, index) in voters.into_iter().zip((1..=applied).rev()) {
                harm_member(cluster, id, Harm::FlipEntry(index), &mut rng);
            }
        }
        _ => harm_all_but_one(cluster, &voters, &mut rng),
    }
}

/// Writes while one of three voters is down. Then one holder of those writes is harmed and the other is away, so an
/// election among the first two would lose them.
pub async fn harm_last_running_holder(cluster: &Rc<Cluster>) {
    let (Some(mut followers), Some(leader)) = (settled_voters(cluster), cluster.leader()) else {
        return;
    };
    followers.retain(|id| *id != leader);
    let [behind, harmed] = followers[..] else { return };
    cluster.crash(behind);
    for number in 0..8 {
        crate::client::write(cluster, leader, &format!("held-by-two-{number}")).await;
    }
    let mut rng = Rng::new(cluster.executor.random());
    let harm = if rng.chance(1, 2) {
        Harm::CutLog
    } else {
        Harm::LoseState
    };
    cluster.crash(leader);
    harm_member(cluster, harmed, harm, &mut rng);
    cluster.start(behind);
    runtime::sleep(Duration::from_secs(1)).await;
}

/// Spoils records on all voters while they run. Each revision is spared on one of them.
fn spoil_rows(cluster: &Cluster, voters: &[u64], rng: &mut Rng) {
    let stores = voters.iter().filter_map(|id| cluster.store(*id));
    let on_all_disks = stores
        .map(|store| store.flush().map_or(0, |()| store.revision()))
        .min()
        .unwrap_or(0);
    for (position, id) in voters.iter().enumerate() {
        let chosen_bits = rng.next();
        let is_chosen = |revision: i64| {
            revision <= on_all_disks
                && revision as usize % voters.len() != position
                && chosen_bits >> (revision % 64) & 1 == 1
        };
        cluster.damage(*id, |disk| {
            cluster.history.lock().counts.spoiled_rows += disk.spoil_records(is_chosen) as u64
        });
    }
    cluster
        .executor
        .note(format!("rows up to revision {on_all_disks} are spoiled"));
}

/// Harms some voters in any way. One that has every entry keeps its files.
fn harm_all_but_one(cluster: &Rc<Cluster>, voters: &[u64], rng: &mut Rng) {
    let last_entry = |id: &u64| cluster.node(*id).and_then(|node| node.last_log_entry());
    let spared = voters.iter().copied().max_by_key(last_entry);
    for &id in voters {
        if Some(id) == spared {
            // Without it, the others must not elect a leader that lacks its entries.
            if rng.chance(1, 2) {
                cluster.crash(id);
            }
        } else if let Some(&harm) = [Harm::CutLog, Harm::CutLog, Harm::FlipBit, Harm::LoseState].get(rng.index(5)) {
            harm_member(cluster, id, harm, rng);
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
            .is_some_and(|node| cluster.is_whole(*id) && node.voters() == voters);
        has_applied && is_whole && !cluster.may_fail(*id)
    };
    (voters.len() > 1 && cluster.open_changes.get() == 0 && voters.iter().all(is_settled)).then_some(voters)
}

/// Crashes a member, damages its files, and starts it again.
fn harm_member(cluster: &Rc<Cluster>, id: u64, harm: Harm, rng: &mut Rng) {
    let (Some(disk), Some(directory)) = (cluster.disk(id), cluster.log_directory(id)) else {
        return;
    };
    // A loss that is newer than the end mark on the disk is outside the promise.
    disk.write_back();
    cluster.crash(id);
    cluster.damage(id, |state| {
        if let Harm::LoseState = harm {
            *state = MemoryDisk::default();
        }
    });
    let mut history = cluster.history.lock();
    let counts = &mut history.counts;
    let (count, outcome) = match harm {
        Harm::CutLog => (&mut counts.log_cuts, cut_files(&directory, rng).map(str::to_owned)),
        Harm::FlipBit => (&mut counts.flipped_bits, flip_bit(&directory, rng)),
        Harm::FlipEntry(index) => (&mut counts.flipped_bits, flip_entry(&directory, index)),
        Harm::LoseState if cluster.options.bug == Bug::RepairForgetsVote => (
            &mut counts.lost_states,
            fs::remove_dir_all(&directory).map(|()| "with the log".to_owned()),
        ),
        Harm::LoseState => (&mut counts.lost_states, Ok("without the log".to_owned())),
    };
    *count += 1;
    drop(history);
    match outcome {
        Ok(how) => cluster.executor.note(format!("member {id} suffers {harm:?}: {how}")),
        Err(error) => cluster.executor.fail(format!("{harm:?} on member {id}: {error}")),
    }
    cluster.start(id);
    if rng.chance(1, 2) {
        // The repair must survive a crash at any point.
        let pause = Duration::from_millis(rng.below(100));
        let cluster = cluster.clone();
        cluster.executor.clone().spawn(WORLD, async move {
            runtime::sleep(pause).await;
            if !cluster.is_whole(id) {
                cluster.crash(id);
                cluster.start(id);
            }
        });
    }
}

fn used_bytes(segment: &[u8]) -> usize {
    segment.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Flips a bit of any segment, and says where.
fn flip_bit(directory: &Path, rng: &mut Rng) -> io::Result<String> {
    let segments = segments(directory)?;
    let path = rng.pick(&segments).ok_or(io::ErrorKind::NotFound)?;
    let mut bytes = fs::read(path)?;
    let offset = rng.index(used_bytes(&bytes));
    bytes[offset] ^= 1 << rng.below(8);
    fs::write(path, bytes).map(|()| format!("{} at {offset}", path.display()))
}

/// Flips a bit in the payload of every frame with this index, and says how many there were.
fn flip_entry(directory: &Path, index: u64) -> io::Result<String> {
    let mut frames = 0;
    for path in segments(directory)? {
        let mut bytes = fs::read(&path)?;
        let mut offset = SEGMENT_HEADER_BYTES;
        // A frame's header begins with the length of its payload, and ends with its index.
        while let Some([header @ .., first_of_payload]) = bytes.get_mut(offset..=offset + FRAME_HEADER_BYTES) {
            let length = (&header[..]).get_u32_le() as usize;
            if length > 0 && header.ends_with(&index.to_le_bytes()) {
                *first_of_payload ^= 1;
                frames += 1;
            }
            offset += FRAME_HEADER_BYTES + length.next_multiple_of(8);
        }
        fs::write(path, bytes)?;
    }
    Ok(format!("{frames} frames"))
}

/// Cuts the log, and says how.
fn cut_files(directory: &Path, rng: &mut Rng) -> io::Result<&'static str> {
    let segments = segments(directory)?;
    let newest = segments.last().ok_or(io::ErrorKind::NotFound)?;
    let mut bytes = fs::read(newest)?;
    let kept = rng.index(used_bytes(&bytes));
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
