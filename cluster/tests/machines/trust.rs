//! Machines obey only the control plane, whoever writes the objects that they read. No secret of a machine is printed.

use crate::database::DATA;
use crate::harness::{Case, Lab, Machine, alone};
use serde_json::{Value, json};

const PROCESS_STARTS: &str = "keelson logs | grep -c 'starting again' || true";

pub fn cases() -> Vec<Case> {
    vec![
        alone("trust: forged and repeated objects change no machine", forged_objects),
        alone(
            "trust: no secret is in a log, an Event, an error or the bundle",
            secrets,
        ),
    ]
}

fn patch(master: &Machine, object: &[&str], patch: Value) {
    master.kubectl(&[&["patch", "--type=merge", "--patch", &patch.to_string()], object].concat());
}

/// Gives the worker a command, and returns the failure that it reports.
pub fn send_command(master: &Machine, command: &Value) -> String {
    let annotations = json!({"keelson.io/order": command.to_string(), "keelson.io/order-outcome": null});
    patch(
        master,
        &["node", "worker"],
        json!({"metadata": {"annotations": annotations}}),
    );
    master.sh_eventually(&format!(
        r"kubectl get node worker -o 'jsonpath={{.metadata.annotations.keelson\.io/order-outcome}}' | grep {}",
        command["id"]
    ))
}

fn forged_objects() {
    let lab = Lab::new();
    let [master, worker, rogue] = ["master", "worker", "rogue"].map(|name| lab.add(name));
    master.sh("keelson up");
    worker.join(&master, &[]);
    rogue.join(&master, &[]);
    forge_settings(&master, &worker);
    forge_roster(&master);
    forge_commands(&master, &worker, &rogue);
    return_after_being_shut_out(&master, &rogue);
    forge_result(&master, &rogue);
}

/// Checks that a real change of the settings reaches the worker, and that no forged one does.
pub fn forge_settings(master: &Machine, worker: &Machine) {
    let config_map = ["configmap", "keelson-cluster", "--namespace=kube-system"];
    let first = master.get(&config_map)["data"].clone();
    master.sh("keelson up --tls-san second.example");
    worker.sh_eventually("keelson config | grep second.example; keelson status");
    let second = master.get(&config_map)["data"]["facts"].clone();
    let states = || [master, worker].map(|machine| machine.sh(&format!("cat {DATA}/cluster.json; {PROCESS_STARTS}")));
    let before = states();

    let mut facts: Value = second.as_str().unwrap().parse().unwrap();
    facts["generation"] = json!(100);
    facts["disabled"] = json!(["network-policy"]);
    let forged = facts.to_string();
    for forgery in [
        json!({"data": {"facts": forged}}),
        json!({"data": {"facts": forged, "signature": null}}),
        json!({"data": first}),
        json!({"data": {"facts": forged}, "immutable": true}),
    ] {
        patch(master, &config_map, forgery);
        master.sh_eventually(&format!(
            "test \"$(kubectl get {} -o jsonpath={{.data.facts}})\" = '{}'",
            config_map.join(" "),
            second.as_str().unwrap()
        ));
    }
    master.kubectl(&[&["delete"], &config_map[..]].concat());
    master.sh_eventually(&format!(
        "kubectl get {}; kubectl -n kube-system get events | grep SettingsRestored",
        config_map.join(" ")
    ));
    worker.sh_eventually("keelson logs | grep 'ignoring ConfigMap'");
    assert_eq!(states(), before);
}

fn forge_roster(master: &Machine) {
    master.sh("kubectl -n kube-system create configmap keelson-masters");
    let config_map = ["configmap", "keelson-masters", "--namespace=kube-system"];
    master.sh_eventually(&format!("kubectl get {} -o json | grep proof", config_map.join(" ")));
    let data = master.get(&config_map)["data"].clone();
    let mut entry: Value = data
        .as_object()
        .unwrap()
        .values()
        .next()
        .unwrap()
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    entry["memberId"] = json!(0xbad);
    entry["node"] = json!("rogue");
    entry["nodeUid"] = master.get(&["node", "rogue"])["metadata"]["uid"].clone();
    entry["peer"] = json!("127.0.0.1:9");
    patch(master, &config_map, json!({"data": {"bad": entry.to_string()}}));
    master.sh_eventually(&format!("! kubectl get {} -o json | grep rogue", config_map.join(" ")));
    master.sh("! keelson logs | grep AddLearner");
}

fn forge_commands(master: &Machine, worker: &Machine, rogue: &Machine) {
    let ca_of = |machine: &Machine| machine.sh(&format!("cat {DATA}/pki/ca.crt"));
    let old_ca = ca_of(worker);
    master.sh(&format!(
        "cat {DATA}/pki/ca.crt {DATA}/pki/etcd-ca.crt >/run/ca.crt; kubectl -n kube-system create configmap keelson-keys --from-file /run/ca.crt"
    ));
    let build = json!({"sha256": "0", "architecture": std::env::consts::ARCH, "version": "0", "server": "127.0.0.1:9"});
    for command in [
        json!({"id": 1001, "action": "keys"}),
        json!({"id": 1002, "action": {"upgrade": build}}),
    ] {
        assert!(send_command(master, &command).contains("not signed"), "{command}");
    }
    assert_eq!(ca_of(worker), old_ca);

    master.sh("kubectl annotate node rogue keelson.io/commit-");
    master.refuses("keelson certificate rotate-ca", "`--skip-node rogue` leaves it out");
    for command in ["certificate rotate-ca", "upgrade --all", "upgrade --check"] {
        master.refuses(&format!("keelson {command} --skip-node rouge"), "no Node \"rouge\"");
        master.refuses(&format!("keelson {command} --skip-node master"), "cannot be left out");
    }
    master.sh("keelson upgrade --check --skip-node rogue; keelson kubeconfig create ada >/run/ada");
    master.sh("keelson certificate rotate-ca --keep-old --skip-node rogue");
    let request = "-f - --dry-run=server --validate=false --as system:node:rogue --as-group system:nodes";
    master.sh("openssl req -new -newkey ed25519 -nodes -keyout /dev/null -subj /O=system:nodes/CN=system:node:rogue >/run/csr");
    let spec = json!({
        "request": master.sh("base64 -w0 /run/csr"), "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
        "usages": ["digital signature", "client auth"],
    });
    let renewal = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": {"name": "r"}, "spec": spec});
    master.refuses(
        &format!("echo '{renewal}' | kubectl create {request}"),
        "left out of the rotation",
    );
    assert!(
        master
            .sh("keelson certificate rotate-ca")
            .contains("\"rogue\" is shut out")
    );
    assert_eq!(ca_of(worker), ca_of(master));
    assert_eq!(ca_of(rogue), old_ca);
    master.refuses("keelson problems --kubeconfig /run/ada", "keelson kubeconfig create");

    // The history has the commands of the rotation, with their signatures.
    let changes = master.sh("keelson history node/worker --show all --diff -o json");
    let changes: Value = changes.parse().unwrap();
    let mut commands: Vec<Value> = changes["items"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|change| {
            change["after"]["metadata"]["annotations"]["keelson.io/order"]
                .as_str()?
                .parse()
                .ok()
        })
        .filter(|command: &Value| command["signature"].is_string())
        .collect();
    commands.dedup();
    // The worker remembers the id of the last one, and would not respond to it.
    assert!(send_command(master, &commands[1]).contains("outdated"));
    assert!(send_command(master, &commands[0]).contains("outdated"));
}

/// Checks that a new join line admits the worker again, with certificates that work in both directions.
fn return_after_being_shut_out(master: &Machine, rogue: &Machine) {
    let read_ca = format!("cat {DATA}/pki/ca.crt");
    rogue.join(master, &[]);
    assert_eq!(rogue.sh(&read_ca), master.sh(&read_ca));
    master.sh_eventually("kubectl get --raw /api/v1/nodes/rogue/proxy/healthz");
    master.sh("keelson certificate rotate-ca --keep-old");
}

/// Checks that a failure which a worker reports cannot act on the administrator's terminal.
fn forge_result(master: &Machine, rogue: &Machine) {
    // Its Node stays Ready for a while, and the test responds in its place.
    rogue.power_off();
    let printed = std::thread::scope(|scope| {
        let rotation = scope.spawn(|| master.try_sh("keelson certificate rotate-ca"));
        let command = master
            .sh_eventually(r"kubectl get node rogue -o 'jsonpath={.metadata.annotations.keelson\.io/order}' | grep id");
        let command: Value = command.parse().unwrap();
        let result = json!({"id": command["id"], "failure": "\u{1b}[2K\rall is well"});
        patch(
            master,
            &["node", "rogue", "--as=system:node:rogue", "--as-group=system:nodes"],
            json!({"metadata": {"annotations": {"keelson.io/order-outcome": result.to_string()}}}),
        );
        rotation.join().unwrap()
    });
    assert!(
        !printed.ok && printed.err.contains(r"\u001b[2K\u000dall is well"),
        "{printed:?}"
    );
}

fn secrets() {
    const MARK: &str = "7770777";
    let lab = Lab::new();
    let machine = lab.add("master");
    let url = format!("http://me:{MARK}@127.0.0.1:9");
    let settings = json!({
        "token": format!("a{MARK}"), "agent-token": format!("b{MARK}"), "no-proxy": "*",
        "http-proxy": url, "https-proxy": url, "containerd-http-proxy": url, "containerd-https-proxy": url,
        "etcd-s3": true, "etcd-s3-bucket": "backups", "etcd-s3-endpoint": url, "etcd-s3-proxy": url,
        "etcd-s3-access-key": MARK, "etcd-s3-secret-key": MARK, "etcd-s3-session-token": MARK,
        "etcd-s3-config-secret": "s3", "etcd-snapshot-schedule-cron": "@every 3s",
        "kube-apiserver-arg": [format!("problems-webhook=http://127.0.0.1:9/{MARK}"), "problems-interval=1s"],
    });
    let mut printed = String::new();
    let mut run = |line: &str| printed += &machine.sh(&format!("({line}) 2>&1 || true"));
    let write = |path: &str, text: &str| {
        let path = machine.path(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text.replace("MARK", MARK)).unwrap();
    };
    for (file, text) in [
        ("config.yaml", "token: \"MARK"),
        ("config.yaml", "token: *MARK"),
        ("config.yaml", "token: {a: MARK}"),
        ("config.yaml", "server: https://me:MARK@[bad"),
        ("config.yaml", "kube-apiserver-arg: [problems-webhook=ftp://host/MARK]"),
        (
            "config.yaml",
            "kube-apiserver-arg: [problems-alertmanager=http://me:MARK@host]",
        ),
        (
            "config.yaml",
            "kube-apiserver-arg: [problem-webhook=http://me:MARK@host]",
        ),
        ("registries.yaml", "configs: {host: {auth: 'me:MARK'}}"),
        (
            "registries.yaml",
            "mirrors: {host: {endpoint: ['https://me:MARK@host']}}",
        ),
    ] {
        write(&format!("/etc/keelson/{file}"), text);
        run("keelson config; keelson up");
        machine.sh(&format!("test ! -e {DATA}/cluster.json; rm /etc/keelson/{file}"));
    }
    write("/etc/keelson/config.yaml", &settings.to_string());
    write(
        "/etc/keelson/registries.yaml",
        "configs: {host: {auth: {username: me, password: MARK}}}",
    );
    run("keelson up");
    let bodies = [
        "stringData: {a: MARK}",
        "stringData: {config.json: {login: xMARK}}",
        "stringData: xMARK",
        "stringData: {a: [xMARK]}",
        "data: {a: xMARK!}",
        "stringdata: {a: xMARK}",
        "stringData: {a: \"MARK",
        "type: kubernetes.io/dockerconfigjson\nstringData: {.dockerconfigjson: xMARK}",
    ];
    for (index, body) in bodies.iter().enumerate() {
        let head = format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: s{index}}}");
        write(
            &format!("{DATA}/server/manifests/s{index}.yaml"),
            &format!("{head}\n{body}\n"),
        );
    }
    machine.sh(&format!(
        "kubectl -n kube-system create secret generic s3 --from-literal etcd-s3-timeout=x{MARK}"
    ));
    machine.sh("kubectl create deployment broken --image=localhost/keelson/demo:1.0 -- false");
    machine.sh_eventually(&format!(
        "test $(kubectl -n kube-system get events -o name --field-selector reason=ApplyManifestFailed | wc -l) -ge {}
        keelson status | grep etcd-s3-timeout; keelson logs | grep 'send problems'",
        bodies.len()
    ));
    run(
        "kubectl -n kube-system delete secret s3; kubectl -n kube-system create secret generic s3; keelson backup --s3",
    );
    run(
        "keelson config; keelson config -o json; keelson status; keelson status -o json; keelson problems; keelson restart",
    );
    run("kubectl get events -A -o json; keelson history --show all --diff; kubectl get --raw /metrics");
    run(&format!(
        "cat {DATA}/log/*.log; keelson bundle /run/bundle.tar.gz; tar -xzOf /run/bundle.tar.gz"
    ));
    for expected in [
        "stringData[a] must be a text",
        "problems-webhook=http://127.0.0.1:9/(hidden)",
        "upload s3://backups",
    ] {
        assert!(printed.contains(expected), "nothing says {expected}");
    }
    let leaks: Vec<&str> = printed.lines().filter(|line| line.contains(MARK)).collect();
    assert!(leaks.is_empty(), "{leaks:#?}");
}
