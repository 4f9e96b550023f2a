//! `keelson backup`, `keelson up --restore`, and scheduled snapshots.

use crate::database::{DATA, Database};
use crate::harness::{Case, IMAGE, Lab, Machine, alone};
use std::fs;

pub fn cases() -> Vec<Case> {
    vec![
        alone(
            "backup: a cluster comes back on an empty machine, and from a snapshot",
            restore,
        ),
        alone("backup: local volumes come along", volumes),
    ]
}

const ENCRYPTION: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: k, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}]}]";

fn restore() {
    let lab = Lab::new();
    let [old, new, worker] = ["old", "new", "worker"].map(|spec| lab.add(spec));
    fs::write(old.path("/etc/encryption.yaml"), ENCRYPTION).unwrap();
    old.sh("keelson up --kube-apiserver-arg encryption-provider-config=/etc/encryption.yaml");
    old.sh_eventually(&format!("kubectl run web --image {IMAGE}"));
    old.sh_eventually("kubectl get pod web -o jsonpath={.spec.nodeName} | grep old");
    worker.join(&old, &[]);
    old.sh(&format!(
        r#"kubectl run stays --image {IMAGE} --overrides '{{"spec": {{"nodeName": "worker"}}}}'"#
    ));
    old.sh_eventually("kubectl exec stays -- touch /tmp/same-container");
    old.sh("kubectl create secret generic saved --from-literal k=v
        echo right >/run/right
        keelson backup /run/backup --passphrase-file /run/right
        kubectl create secret generic later");
    old.refuses(
        "keelson backup /run/right --passphrase-file /run/right",
        "is not a backup",
    );
    old.refuses("keelson up --restore /run/backup", "exists on this machine");
    let (token, last_revision) = (old.sh("kubectl create token default"), revision(&old));
    fs::copy(old.path("/run/backup"), new.path("/run/backup")).unwrap();
    old.power_off();

    new.sh("cd /run; echo right >right; echo wrong >wrong; head -c -1 backup >short");
    for command in ["cd /run; keelson backup --check", "cd /run; keelson up --restore"] {
        new.refuses(&format!("{command} backup"), "a passphrase is needed");
        new.refuses(
            &format!("{command} backup --passphrase-file wrong"),
            "passphrase is wrong",
        );
        new.refuses(&format!("{command} short --passphrase-file right"), "truncated");
    }
    assert_eq!(new.sh("find /var/lib -mindepth 2"), "");
    new.sh("cd /run; keelson backup --check backup --passphrase-file right
        keelson up --restore backup --passphrase-file right --snapshot-interval 2s --snapshot-retention 1");
    assert_eq!(new.get(&["secret", "saved"])["data"]["k"], "dg==");
    new.refuses("kubectl get secret later", "NotFound");
    assert!(revision(&new) > last_revision + 1_000_000);
    new.sh(&format!(
        "curl -fsS --cacert /var/lib/keelson/keelson/pki/ca.crt https://{}:6443/api --oauth2-bearer {token}",
        new.ip
    ));
    new.sh_eventually("kubectl exec web -- true");
    worker.join(&new, &[]);
    new.sh_eventually("kubectl exec stays -- ls /tmp/same-container");
    worker.power_off();
    roll_back(&new);
}

fn roll_back(master: &Machine) {
    let snapshots = "cd /var/lib/keelson/keelson/snapshots";
    let first = master.sh_eventually(&format!("{snapshots}; set -- *.db; cp $1 /run/first.db; printf $1"));
    master.sh("kubectl delete secret saved");
    master.sh_eventually(&format!("{snapshots}; test ! -e {first}"));
    master.refuses("keelson up --restore /run/first.db", "keelson down");
    master.sh("cd /run; keelson down
        keelson backup backup --snapshot first.db --passphrase-file right
        keelson up --restore first.db --snapshot-interval 0
        kubectl get secret saved");
}

fn revision(master: &Machine) -> u64 {
    let list: serde_json::Value = serde_json::from_str(&master.sh("kubectl get --raw /api/v1/secrets")).unwrap();
    list["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}

fn volumes() {
    let lab = Lab::new();
    let [old, new] = ["old", "new"].map(|name| lab.add(name));
    old.sh("keelson up");
    Database::start(&old, &old);
    old.sh(&format!(
        "cd {DATA}/volumes/pvc-*; mkdir -m 750 data; cd data; head -c 999999 /dev/urandom >'a b'; chown 1234:56 'a b'
         ln 'a b' hard; ln -s /etc/shadow link; truncate -s 1G sparse; mkfifo pipe
         echo secret >/run/passphrase; keelson backup /run/backup --volumes --passphrase-file /run/passphrase"
    ));
    let describe = format!(
        "cd {DATA}/volumes/pvc-*; find . ! -name log -printf '%p %y %m %U %G %n %l\\n' | sort; cksum data/hard; du data/sparse"
    );
    let saved = old.sh(&describe);
    fs::copy(old.path("/run/backup"), new.path("/run/backup")).unwrap();
    old.power_off();

    new.sh("cd /run; echo secret >passphrase; head -c -1 backup >short");
    for command in ["backup --check", "up --restore"] {
        new.refuses(
            &format!("keelson {command} /run/short --passphrase-file /run/passphrase"),
            "truncated",
        );
    }
    assert_eq!(new.sh("find /var/lib -mindepth 2"), "");
    new.sh("keelson up --restore /run/backup --passphrase-file /run/passphrase");
    assert_eq!(new.sh(&describe), saved);
    new.sh_eventually("kubectl exec db-old-0 -- ls /data/data/hard");
}
