//! Nothing that a user had is destroyed or replaced unless they asked for it by name.

use crate::database::{DATA, Database, NO_WARNING, STOP_PROCESS};
use crate::harness::{Case, Lab, alone};

pub fn cases() -> Vec<Case> {
    vec![
        alone(
            "data: the user's disks stay mounted, and a missing one is no new cluster",
            disks,
        ),
        alone("data: a backup brings back only what is damaged", lost_keys),
    ]
}

fn disks() {
    let lab = Lab::new();
    let master = lab.add("master");
    let sh = |lines: &str| master.sh(&format!("D={DATA}; {lines}"));
    let mounts = || sh("grep -o \" $D[^ ]* \" /proc/mounts | grep -v /pods/ | sort");
    sh("mkdir -p $D; echo \"/dev/sdz $D ext4 nofail 0 2\" >/etc/fstab");
    master.refuses("keelson up", "is not mounted");
    sh(
        "for folder in '' store volumes containerd kubelet snapshots log pki pod-logs container-logs; do
            mkdir -p /var/lib/disk-$folder/lost+found $D/$folder; mount --bind /var/lib/disk-$folder $D/$folder
        done
        mkdir $D/other; mount -t tmpfs other $D/other; touch $D/other/theirs $D/snapshots/theirs",
    );
    let before = mounts();
    sh("keelson up --snapshot-interval 1s");
    let database = Database::start(&master, &master);
    let snapshot = master.sh_eventually(&format!(
        "kubectl get configmap kept >/dev/null; rm -f {DATA}/snapshots/*.db; until ls {DATA}/snapshots/*.db; do sleep 0.2; done; \
         keelson up --snapshot-interval 0 >/dev/null"
    ));

    // As when a disk does not mount at a boot.
    sh(&format!("{STOP_PROCESS}; umount $D/store"));
    master.refuses("keelson up", "store/identity.json does not exist");
    master.refuses(
        "keelson status",
        "keelson up --restore /var/lib/keelson/keelson/snapshots/scheduled-",
    );
    sh("mount --bind /var/lib/disk-store $D/store; : >$D/cluster.json");
    master.refuses("keelson up", "cluster.json.copy");
    sh("rm $D/cluster.json");
    master.refuses("keelson up", "cluster.json.copy");
    database.assert_untouched();
    sh("keelson down --now; cp $D/cluster.json.copy $D/cluster.json");
    assert_eq!(mounts(), before);
    sh("keelson up; kubectl get configmap kept; kubectl delete configmap kept");

    let snapshot = snapshot.lines().last().unwrap();
    sh(&format!(
        "{STOP_PROCESS}; keelson up --restore {snapshot}; kubectl get configmap kept; ls $D/store/before-restore-*/log"
    ));
    sh("keelson down --purge --now");
    assert_eq!(mounts(), before);
    assert_eq!(
        sh("cd $D; find . -type f | sort"),
        "./other/theirs\n./snapshots/theirs\n"
    );
    sh("keelson up; ! kubectl get configmap kept");
}

fn lost_keys() {
    let lab = Lab::new();
    let master = lab.add("master");
    let sh = |lines: &str| master.sh(&format!("D={DATA}; cd /run; {lines}"));
    let restore = "keelson up --restore backup --passphrase-file secret";
    sh("keelson up; echo right >secret; keelson backup backup --passphrase-file secret");
    let database = Database::start(&master, &master);
    let keys = sh("cat $D/pki/*ca.??? $D/pki/service-account.key");

    // Some keep this key off the machine.
    assert!(
        sh("mv $D/pki/ca.key ca.key; keelson restart; kubectl get configmap kept; keelson status").contains("ca.key")
    );
    master.refuses("keelson status --strict", "ca.key");
    master.refuses("keelson token create --master", "put the file back");
    sh("echo garbage >$D/pki/ca.key");
    master.refuses("keelson backup /run/backup --passphrase-file /run/secret", "ca.key");
    sh(&format!(
        "{STOP_PROCESS}; rm $D/pki/service-account.key $D/cluster.json*"
    ));
    master.refuses("keelson up", "keelson up --restore BACKUP");
    // The ConfigMap is newer than the backup.
    sh(&format!("{restore}; kubectl get configmap kept; {NO_WARNING}"));
    assert_eq!(sh("cat $D/pki/*ca.??? $D/pki/service-account.key"), keys);
    database.assert_untouched();

    sh(&format!("{STOP_PROCESS}; rm $D/store/log/*.wal"));
    master.refuses("keelson up", "keelson up --restore FILE");
    sh(&format!(
        "{restore}; ! kubectl get configmap kept; ls $D/volumes/pvc-*/log $D/store.before-restore-*/identity.json"
    ));
}
