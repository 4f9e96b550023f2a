//! Damages every file and folder of a master and of a worker in every way, one at a time, and starts the machine.
//!
//! The start works, or it stops soon with the file and a remedy. Either way the store, the keys, the volume and the
//! container stay as they were. Of files that differ only in an id, one is taken. Without `KEELSON_TEST_ALL` a seeded sample
//! runs; `KEELSON_DAMAGE` selects by a part of the path.

use crate::database::{DATA, Database, STOP_PROCESS};
use crate::harness::{Case, Lab, Machine, WAIT, alone};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

const SAMPLE: usize = 10;
const SAVED: &str = "/var/lib/saved";
const KEYS: &str = "cd $D; sha256sum pki/*ca.crt pki/*ca.key pki/service-account.key 2>/dev/null || true";
const STORE: &str = "cd $D; find store -type f ! -name LOCK -printf '%p %s %T@\\n' 2>/dev/null | sort";
/// The next case needs the tables that the plan names.
const RESET_STORE: &str = "[ ! -e /var/lib/store ] || { rm -r $D/store; cp -a /var/lib/store $D/store; }";
const STOP_CONTAINERD: &str = "pid=$(cat /run/keelson/keelson/containerd.pid); \
                               while grep -qs containerd.toml /proc/$pid/cmdline; do kill $pid || break; sleep 0.02; done";

pub fn cases() -> Vec<Case> {
    vec![alone(
        "damage: no file of a master or a worker costs data or a container",
        walk_both,
    )]
}

#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
enum Damage {
    Missing,
    Empty,
    Truncated,
    /// For a folder, a file in its place.
    Garbage,
    MountPoint,
}

impl Damage {
    /// Shell lines for the path `$P`. The original is moved, because running programs have it open.
    fn commands(self, is_folder: bool) -> Option<(String, String)> {
        let replacement = match (self, is_folder) {
            (Damage::MountPoint, _) => {
                // The mount must still be there, but in the folder that containerd clears at its start.
                let undo = "umount -l $P || [ $P = $D/containerd/tmpmounts ]";
                return Some(("mount --bind $P $P".into(), undo.into()));
            }
            (Damage::Missing, _) => "true",
            (Damage::Empty, true) => "mkdir $P",
            (Damage::Empty, false) => ": >$P",
            (Damage::Truncated, true) => return None,
            // The datastore's log is mostly room for later, so half of it would be all of its data.
            (Damage::Truncated, false) => {
                "size=$(stat -Lc %s $S); head -c $((size > 100000 ? 50000 : size / 2)) $S >$P"
            }
            (Damage::Garbage, true) => "echo garbage >$P",
            (Damage::Garbage, false) => "size=$(stat -Lc %s $S); yes garbage | head -c $((size ? size : 99)) >$P",
        };
        // What the start has made in its place may have mounts in it, so it is moved too.
        let undo = "[ ! -e $P ] || mv $P $(mktemp -d -p /var/lib); mv $S $P";
        Some((format!("mv $P $S; {replacement}"), undo.into()))
    }
}

fn walk_both() {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let lab = Lab::new();
            let master = lab.add("master");
            master.sh("keelson up --snapshot-interval 1s");
            let database = Database::start(&master, &master);
            // The restart writes the store's tables.
            master.sh_eventually(&format!("ls {DATA}/snapshots/*.db; keelson up --snapshot-interval 12h"));
            walk(&master, &database, "kubectl get configmap kept");
        });
        let lab = Lab::new();
        let [master, worker] = ["master", "worker"].map(|name| lab.add(name));
        master.sh("keelson up");
        worker.join(&master, &[]);
        let database = Database::start(&master, &worker);
        walk(&worker, &database, "true");
    });
}

/// A path without the ids in it.
fn shape(path: &str) -> String {
    let is_id = |word: &&str| word.len() == 64 || word.contains(|c: char| c.is_ascii_digit()) && word.len() != 2;
    let words = path.split(['/', '-', '.', '_']).filter(|word| !is_id(word));
    words.collect::<Vec<_>>().join(" ")
}

fn plan(machine: &Machine) -> Vec<(String, bool, Damage)> {
    use Damage::*;
    // What is in a volume is the user's, and its mount for a pod cannot be moved.
    let find = format!(
        "find {DATA} \\( -type d -o -type f -o -path '*/pki/*' \\) ! -path '*/pvc-*/*' ! -path '*-volume/pvc-*' -printf '%y %p\\n'"
    );
    let (listed, only) = (
        machine.sh(&format!("{find} | sort -k 2")),
        std::env::var("KEELSON_DAMAGE").ok(),
    );
    let (mut shapes, mut all) = (BTreeSet::new(), Vec::new());
    for (kind, path) in listed.lines().filter_map(|line| line.split_once(' ')) {
        // Each of the store's tables holds another column family.
        let is_new = shapes.insert((path.matches('/').count(), shape(path))) || path.ends_with(".sst");
        if is_new && only.as_ref().is_none_or(|part| path.contains(part)) {
            all.extend(
                [Missing, Empty, Truncated, Garbage, MountPoint].map(|damage| (path.to_owned(), kind == "d", damage)),
            );
        }
    }
    assert!(shapes.len() > SAMPLE, "{listed}");
    all.retain(|(_, is_folder, damage)| damage.commands(*is_folder).is_some());
    if only.is_none() && std::env::var_os("KEELSON_TEST_ALL").is_none() {
        all.retain(|(path, ..)| !path.contains("/containerd/") || path.ends_with(".db"));
        all.sort_by_cached_key(|(path, _, damage)| {
            let mut hasher = DefaultHasher::new();
            (std::env::var("KEELSON_SEED").ok(), shape(path), damage).hash(&mut hasher);
            hasher.finish()
        });
        all.truncate(SAMPLE);
    }
    // Damage to containerd's content causes an import, which no containerd can do across a mount inside that folder.
    all.sort_by_key(|(path, _, damage)| (*damage != MountPoint, path.contains("/containerd")));
    all
}

/// `read` succeeds on the machine while the cluster has its objects.
fn walk(machine: &Machine, database: &Database, read: &str) {
    machine.sh(&format!(
        "{STOP_PROCESS}; [ ! -e {DATA}/store ] || cp -a {DATA}/store /var/lib/store"
    ));
    let (plan, mut faults, mut stopped, mut slowest) = (plan(machine), 0, 0, Duration::ZERO);
    for (path, is_folder, damage) in &plan {
        let sh = |lines: &str| {
            machine.sh(&format!(
                "D={DATA} P={path} S={SAVED}\n{}",
                lines.replace("cd $D", "cd $D 2>/dev/null || exit 0")
            ))
        };
        let (harm, undo) = damage.commands(*is_folder).unwrap();
        // containerd reads its files when it starts.
        let stop = if path.contains("/containerd") {
            format!("{STOP_PROCESS}; {STOP_CONTAINERD}")
        } else {
            STOP_PROCESS.into()
        };
        // A start may have renewed or replaced it.
        if sh(&format!("[ -e $P ] || exit 0; {stop}; {harm}; echo done")).is_empty() {
            continue;
        }
        let (keys, store, began) = (sh(KEYS), sh(STORE), Instant::now());
        let started = machine.try_sh("keelson up");
        let took = began.elapsed();
        let is_read = started.ok && machine.try_sh(read).ok;
        sh(&stop);
        let top = path.split('/').take(6).collect::<Vec<_>>().join("/");
        let has_remedy = ["`", "move away", "put the file back"]
            .iter()
            .any(|sign| started.err.contains(sign));
        let has_run = started.ok || started.err.contains("keeps trying");
        let findings = [
            (started.ok && !is_read, "it works, but without its objects"),
            (
                !started.ok && *damage == Damage::MountPoint && !started.err.contains("`umount "),
                "it stops, though all is there",
            ),
            (
                !(started.ok || started.err.contains(&top) && has_remedy),
                "it names no file or no remedy",
            ),
            (took > WAIT, "it hangs"),
            (sh(KEYS) != keys, "keys have changed"),
            (!has_run && sh(STORE) != store, "the store has changed"),
        ];
        sh(&undo);
        sh(RESET_STORE);
        for (_, what) in findings.iter().filter(|(is_found, _)| *is_found) {
            println!("  {}: {path} {damage:?}: {what}: {}", machine.name, started.err.trim());
            faults += 1;
        }
        assert!(database.is_untouched(), "{path} {damage:?}: the container was touched");
        if !started.ok {
            (stopped, slowest) = (stopped + 1, slowest.max(took));
        }
    }
    println!(
        "  {}: {} cases, of which {stopped} stop, within {slowest:.1?}",
        machine.name,
        plan.len()
    );
    assert!(faults == 0, "{faults} faults, which are printed above");
    machine.sh(&format!("keelson up; {read}"));
    database.assert_untouched();
}
