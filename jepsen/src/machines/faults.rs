//! What each fault does to a machine, and what its operator does afterwards.

use super::MASTERS;
use super::lab::Lab;
use super::plan::{Fault, Step};
use crate::runner::RunError;
use keelson_print::println;

const DATA: &str = "/var/lib/keelson/keelson";
/// Keelson's data has a small disk of its own, which can be filled.
const MOUNT_DISK: &str = "mount -o loop /var/lib/disk /var/lib/keelson";
/// Without a CA's key a master only warns.
const START_WHOLE: &str = "keelson up; keelson status; keelson status | grep -q '^certificates *ok'";
/// Ways to damage the file `$F`.
const DAMAGE: [&str; 4] = [
    "rm $F",
    ": >$F",
    "truncate -s $(($(stat -Lc %s $F) / 2)) $F",
    "yes garbage | head -c 64 | dd of=$F bs=1 seek=$(($(stat -Lc %s $F) % 50000 / 2)) conv=notrunc status=none",
];

/// Gives a new machine its disk. Returns the flags for `up` or `join`.
pub fn prepare(lab: &Lab, machine: &str) -> Result<&'static str, RunError> {
    // A node that had no room would take no Pod for five minutes.
    let kubelet =
        "{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, evictionPressureTransitionPeriod: 5s}";
    let disk = "mkfs.ext4 -q -m 0 /var/lib/disk 2G; mkdir /var/lib/keelson";
    lab.sh(
        machine,
        &format!("{disk}; {MOUNT_DISK}; echo '{kubelet}' >/var/lib/kubelet.yaml"),
    )?;
    Ok("--kubelet-config /var/lib/kubelet.yaml")
}

/// Runs the line of a new token on `machine`.
pub fn join(lab: &Lab, machine: &str, flags: &str) -> Result<String, RunError> {
    let role = if MASTERS.contains(&machine) { "--master" } else { "" };
    let other = MASTERS[usize::from(machine == MASTERS[0])];
    let line = lab.sh(other, &format!("keelson token create {role}"))?;
    lab.sh(machine, &format!("{line} {flags}"))
}

fn boot(lab: &Lab, machine: &str) -> Result<String, RunError> {
    lab.call("boot", &[machine]).and_then(|_| lab.sh(machine, MOUNT_DISK))
}

/// Damages one of the files that make the machine what it is: its datastore, keys and state.
fn damage(lab: &Lab, machine: &str, choice: usize) -> Result<String, RunError> {
    let find = format!("cd {DATA}; find *.json version pki $(ls -d store) -size +0 ! -type d ! -name 'LOG*' | sort");
    let listed = lab.sh(machine, &find)?;
    // Half of a master's damage goes to its datastore.
    let (store, others): (Vec<_>, Vec<_>) = listed.lines().partition(|file| file.starts_with("store/"));
    let files = if choice.is_multiple_of(2) && !store.is_empty() {
        store
    } else {
        others
    };
    let (choice, harm) = (choice / 2 / DAMAGE.len(), DAMAGE[choice / 2 % DAMAGE.len()]);
    let file = choice.checked_rem(files.len()).map(|at| files[at]);
    let file = file.ok_or_else(|| RunError::Setup(format!("{machine} has no files")))?;
    println!("  F={file}; {harm}");
    lab.sh(machine, &format!("F={DATA}/{file}; {harm}"))
}

/// Begins the fault.
pub fn strike(lab: &Lab, machine: &str, step: &Step) -> Result<String, RunError> {
    match step.fault {
        Fault::Cut | Fault::Off => lab.call(step.fault.name(), &[machine]),
        Fault::Damage => {
            lab.call("off", &[machine])?;
            boot(lab, machine)?;
            damage(lab, machine, step.choice)
        }
        Fault::DiskFull => {
            // `fallocate` takes what there is before it fails, and `cat` the last blocks.
            lab.sh(
                machine,
                "cd /var/lib/keelson; ! fallocate -l 2G filler; ! cat /dev/zero >>filler",
            )?;
            if step.choice.is_multiple_of(2) {
                return Ok(String::new());
            }
            println!("  its process is killed and started again");
            let kill = "lock=/run/keelson/keelson/up.lock; kill -KILL $(cat $lock); flock $lock true";
            lab.sh(machine, &format!("{kill}; timeout 20 keelson up || true"))
        }
    }
}

/// Ends the fault. A start that damage has stopped is mended by a join, which is the remedy for every file.
pub fn heal(lab: &Lab, machine: &str, fault: Fault) -> Result<String, RunError> {
    match fault {
        Fault::Cut => lab.call("heal", &[machine]),
        Fault::Off => boot(lab, machine).and_then(|_| lab.sh(machine, "keelson up")),
        Fault::Damage => lab.sh(machine, START_WHOLE).or_else(|error| {
            println!("  {error}");
            join(lab, machine, "")
        }),
        Fault::DiskFull => lab.sh(
            machine,
            "rm /var/lib/keelson/filler; ! flock -n /run/keelson/keelson/up.lock true || keelson up
            timeout 90 sh -c 'until keelson status; do sleep 1; done' >/dev/null 2>&1 || keelson status",
        ),
    }
}
