//! Machines are mended in place, with their volumes.

use crate::database::{DATA, Database, STOP_PROCESS};
use crate::harness::{Case, Lab, Machine, alone};
use crate::masters::{THREE, wait_for_roles};

pub fn cases() -> Vec<Case> {
    vec![
        alone("repair: a worker's certificate, files and Node", worker),
        alone(
            "repair: a master's datastore, keys and Node, and a disk that went back",
            master,
        ),
        alone("repair: masters that have all moved find each other", moved),
    ]
}

fn worker() {
    let lab = Lab::new();
    let [master, worker] = ["master", "worker"].map(|name| lab.add(name));
    master.sh("keelson up");
    let line = master.keelson(&["token", "create"]);
    let sh = |lines: &str| worker.sh(&format!("D={DATA}; {lines}"));

    // Volumes that were copied in outlive a join that fails.
    sh("mkdir -p $D/volumes/pvc-copied; touch $D/volumes/pvc-copied/data
        nft 'add table inet wall; add chain inet wall in { type filter hook input priority 0; tcp dport 10250 reject with tcp reset; }'");
    worker.refuses(&line, "cannot reach the kubelet");
    worker.refuses("keelson up", "pvc-copied belongs to a cluster");
    assert_eq!(
        sh("cd $D; find . | sort | xargs"),
        ". ./volumes ./volumes/pvc-copied ./volumes/pvc-copied/data\n"
    );
    sh("nft delete table inet wall; rm -r $D/volumes/pvc-copied");
    worker.join(&master, &[]);
    let database = Database::start(&master, &worker);

    for damage in [
        "echo garbage >$D/pki/kubelet-client-current.pem",
        "rm -r $D/pki $D/cluster.json; : >$D/version",
    ] {
        sh(&format!("{STOP_PROCESS}; {damage}; ! keelson up"));
        sh(&format!("{line}keelson status"));
        master.sh_eventually("kubectl exec db-worker-0 -- true");
        database.assert_untouched();
    }

    for (flag, why) in [
        ("--cluster-domain other.test", "in the cluster"),
        ("--quota-backend-bytes 9000000000", "a worker runs no"),
    ] {
        worker.refuses(&format!("{} {flag}", line.trim_end()), why);
    }

    master.cut();
    worker.refuses("keelson status", "run `keelson status` on the masters");
    master.heal();
    master.sh_eventually("kubectl delete node worker --ignore-not-found");
    worker.sh_eventually("! test -e /run/keelson/keelson");
    for command in ["keelson status", "keelson up"] {
        worker.refuses(command, "Node was deleted");
    }
    sh(&line);
    let database = Database::adopt(&worker);
    assert!(database.log().ends_with("term clean start"), "{}", database.log());

    // Without any state file.
    sh(&format!("keelson down --now; rm $D/cluster.json*; {line}"));
    Database::adopt(&worker);
    worker.power_off();
    master.sh_eventually(
        "keelson status --strict 2>&1 | grep 'describe node worker'; keelson status | grep 'worker *NotReady'",
    );
}

pub fn three_masters(lab: &Lab) -> [Machine; 3] {
    let [a, b, c] = ["a", "b", "c"].map(|name| lab.add(name));
    a.sh("keelson up");
    b.join(&a, &["--master"]);
    c.join(&a, &["--master"]);
    wait_for_roles(&a, &THREE);
    [a, b, c]
}

fn master() {
    let lab = Lab::new();
    let [a, b, c] = three_masters(&lab);
    let database = Database::start(&a, &c);
    let sh = |machine: &Machine, lines: &str| machine.sh(&format!("D={DATA}; {lines}"));
    let stopped = |machine: &Machine, lines: &str| sh(machine, &format!("{STOP_PROCESS}; {lines}"));
    let is_whole = |machine: &Machine| {
        wait_for_roles(machine, &THREE);
        machine.sh_eventually("kubectl get configmap kept; keelson status");
    };

    stopped(&b, "cp -a $D/store /var/lib/earlier; keelson up");
    b.sh_eventually("kubectl create configmap later || kubectl get configmap later");
    let leader = wait_for_roles(&a, &THREE);
    stopped(
        &b,
        "rm -r $D/store; mv /var/lib/earlier $D/store; keelson up; kubectl get configmap later",
    );
    assert_eq!(wait_for_roles(&a, &THREE), leader);
    a.sh("keelson logs | grep -i 'log is reverted'");

    stopped(&b, "rm $D/store/log/*.wal; keelson up; kubectl get configmap later");
    b.sh_eventually("keelson logs | grep 'the log is whole again'");
    stopped(
        &b,
        "echo garbage | tee $D/store/state*/MANIFEST-*; keelson up; kubectl get configmap later; ls $D/store/state.damaged-1",
    );

    stopped(&b, "echo garbage >$D/masters.json");
    b.refuses("keelson up", "rm /var/lib/keelson/keelson/masters.json");
    sh(&b, "rm $D/masters.json; keelson up");
    is_whole(&b);

    let line = a.keelson(&["token", "create", "--master"]);
    for (damage, is_refilled) in [("rm -r $D/pki", false), ("rm -r $D/store", true)] {
        stopped(&c, damage);
        c.refuses("keelson up", "keelson token create --master");
        a.sh_eventually("keelson status --strict 2>&1 | grep 'cannot reach c'");
        assert_eq!(c.sh(&line).contains("joining the masters again"), is_refilled);
        is_whole(&c);
        database.assert_untouched();
    }

    // The first master has the reserved pod range, and has never joined.
    let line = b.keelson(&["token", "create", "--master"]);
    b.sh("kubectl delete node a");
    a.sh_eventually("! test -e /run/keelson/keelson");
    a.refuses("keelson status", "Node was deleted");
    a.sh(&line);
    is_whole(&a);
    sh(&a, "ls $D/store.before-join-*/identity.json");
}

fn moved() {
    let lab = Lab::new();
    let [a, b, c] = three_masters(&lab);
    let worker = lab.add("worker");
    worker.join(&a, &[]);
    let database = Database::start(&a, &worker);
    std::thread::scope(|scope| {
        for (machine, host) in [(&a, 21), (&b, 22), (&c, 23)] {
            machine.power_off();
            scope.spawn(move || {
                machine.boot();
                machine.sh(&format!(
                    "ip address delete {}/24 dev eth0; ip address add 192.0.2.{host}/24 dev eth0; ip route replace default via 192.0.2.1
                     keelson up </dev/null >/dev/null 2>&1 &",
                    machine.ip
                ));
            });
        }
    });
    b.sh_eventually("keelson status 2>&1 | grep 'keelson reconnect'");
    b.refuses("keelson reconnect x=192.0.2.21", "the others are");
    b.sh("keelson reconnect a=192.0.2.21 c=192.0.2.23");
    for machine in [&a, &b, &c] {
        machine.sh_eventually("kubectl get configmap kept; keelson status | grep -c '192.0.2.2.:2380' | grep -x 3");
    }
    worker.sh("keelson reconnect b=192.0.2.22; keelson status");
    database.assert_untouched();
}
