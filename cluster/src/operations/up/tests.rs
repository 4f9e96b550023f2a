//! Tests how flags and files become the state of a machine.

use super::plan;
use crate::state::config::setting::{self, OnWorker, Removal, Scope, Secrecy, Setting, values};
use crate::state::config::{CommandLine, Config, Settings, arguments, k3s};
use crate::state::layout::Layout;
use crate::state::{Role, State};
use keelson_stdx::failure::Result;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A machine's files, and what its starts have remembered.
struct Machine {
    dir: tempfile::TempDir,
    state: State,
}

impl Machine {
    fn new() -> Machine {
        let state = br#"{"apiPort": 1, "etcdPort": 2, "kubeletPort": 3, "podCidr": "10.244.0.0/16", "serviceCidr": "10.96.0.0/16",
            "nodeName": "n", "nodeIp": "192.0.2.1", "kubeconfig": "/k"}"#;
        let mut machine = Machine {
            dir: tempfile::tempdir().unwrap(),
            state: State::parse(state).unwrap(),
        };
        machine.state.node_cidrs = machine.state.cluster.first_node_cidrs();
        std::fs::create_dir(machine.dir.path().join("config.yaml.d")).unwrap();
        machine.start("", &[]).unwrap();
        machine
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn resolve(&self, known: Option<&State>, text: impl AsRef<[u8]>, flags: &[&str]) -> Result<Config> {
        self.write("config.yaml", text);
        let file = format!("--config={}/config.yaml", self.dir.path().display());
        let given: CommandLine =
            arguments::from_line(flags.iter().map(|flag| flag.to_string()).chain([file]).collect())?;
        Config::resolve(&Layout::at(self.dir.path()), known, &given, Default::default())
    }

    fn with_variable(&self, known: Option<&State>, text: &str, name: &str, value: &str) -> Result<Config> {
        self.write("config.yaml", text);
        let mut given = CommandLine::for_file(Some(self.dir.path().join("config.yaml")));
        given.k3s_variables = vec![(name.into(), value.into())];
        Config::resolve(&Layout::at(self.dir.path()), known, &given, Default::default())
    }

    fn start(&mut self, text: impl AsRef<[u8]>, flags: &[&str]) -> Result<BTreeMap<&'static str, Value>> {
        let state = plan::state(Some(&self.state), &self.resolve(Some(&self.state), text, flags)?, true)?;
        self.state = State::parse(&serde_json::to_vec(&state).unwrap())?;
        assert_eq!(self.state, state);
        Ok(values(&self.state))
    }
}

/// What a start with a setting's sample does to the state of the machine in these tests.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    /// It changes that setting, or is refused if the row is immutable.
    Stored,
    /// It is accepted, but another step than the start's plan acts on it.
    Elsewhere,
    /// It is refused with this message, because the sample does not fit the machine.
    Refused(&'static str),
}

/// Returns a value for the setting that differs from its default.
fn sample(setting: &Setting) -> (&'static str, Effect) {
    let value = match setting.key {
        "server" => return ("https://192.0.2.200:6443", Effect::Elsewhere),
        "data-dir" => return ("/sample", Effect::Elsewhere),
        "node-ip" => return ("192.0.2.9", Effect::Refused("--node-ip 192.0.2.9: use an address")),
        "node-interface" => return ("no-such-link", Effect::Refused("--node-interface no-such-link")),
        "tunnel" => return ("true", Effect::Refused("--tunnel: masters must")),
        "kubernetes" => return ("1.35", Effect::Elsewhere),
        "role" => "worker",
        "api-port" | "etcd-port" | "kubelet-port" | "wireguard-port" | "snapshot-retention" | "etcd-s3-retention" => {
            "7"
        }
        "selinux"
        | "console"
        | "disable-default-registry-endpoint"
        | "disable-helm-controller"
        | "vxlan"
        | "pod-network-external-ip"
        | "secrets-encryption"
        | "ingress-isolation"
        | "etcd-s3"
        | "etcd-s3-insecure"
        | "etcd-s3-skip-ssl-verify" => "true",
        "kubelet-config"
        | "image-credential-provider-config"
        | "image-credential-provider-bin-dir"
        | "private-registry"
        | "container-runtime-endpoint"
        | "default-local-storage-path"
        | "resolv-conf"
        | "kubeconfig"
        | "write-kubeconfig"
        | "etcd-snapshot-dir"
        | "backup-passphrase-file"
        | "etcd-s3-endpoint-ca" => "/sample",
        "node-name"
        | "default-runtime"
        | "snapshotter"
        | "no-proxy"
        | "containerd-no-proxy"
        | "tls-san"
        | "cluster-domain"
        | "role-label-value"
        | "write-kubeconfig-group"
        | "etcd-s3-bucket"
        | "etcd-s3-folder"
        | "etcd-s3-region"
        | "etcd-s3-config-secret" => "sample",
        "token" | "agent-token" | "etcd-s3-access-key" | "etcd-s3-secret-key" | "etcd-s3-session-token" => PASSWORD,
        "http-proxy"
        | "https-proxy"
        | "containerd-http-proxy"
        | "containerd-https-proxy"
        | "etcd-s3-proxy"
        | "etcd-s3-endpoint" => "http://me:password@proxy.example",
        "bind-address" | "node-external-ip" | "virtual-ip" | "advertise-address" => "192.0.2.9",
        "cluster-cidr" | "add-cluster-cidr" | "service-cidr" | "load-balancer-range" => "198.51.100.0/24",
        "kubelet-arg" | "kube-proxy-arg" | "kube-controller-manager-arg" | "kube-scheduler-arg" => "v=2",
        "kube-apiserver-arg" => "problems-webhook=https://hooks.example/password",
        "etcd-arg" => "max-txn-ops=200",
        "cluster-dns" => "10.96.0.11",
        "logging-format" => "json",
        "node-label" => "a=b",
        "node-taint" => "a=b:NoSchedule",
        "tls-min-version" => "VersionTLS13",
        "tls-cipher-suites" => "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        "disable" => "traefik",
        "pod-network" => "wireguard",
        "snapshot-interval" | "etcd-s3-timeout" => "1h",
        "quota-backend-bytes" => "1Gi",
        "service-node-port-range" => "20000-21000",
        "write-kubeconfig-mode" => "0644",
        "etcd-snapshot-schedule-cron" => "0 3 * * *",
        "etcd-s3-bucket-lookup-type" => "dns",
        key => panic!("the setting {key} needs a sample value"),
    };
    (value, Effect::Stored)
}

/// The secret in the samples that have one.
const PASSWORD: &str = "password";

#[test]
fn every_row_acts_as_a_flag_and_in_a_file_and_follows_its_rule_of_removal() {
    for setting in setting::all() {
        let key = setting.key;
        let (value, effect) = sample(setting);
        let mut with_flag = Machine::new();
        let mut with_file = Machine::new();
        let defaults = values(&with_file.state);
        let by_flag = with_flag.start("", &[&format!("--{key}={value}")]);
        let by_file = with_file.start(format!("{key}: {value}"), &[]);
        let refusal = match effect {
            Effect::Refused(message) => Some(message.to_owned()),
            _ if !setting.mutable => Some(format!("{key} cannot change")),
            _ => None,
        };
        if let Some(refusal) = refusal {
            for error in [by_flag.unwrap_err(), by_file.unwrap_err()] {
                assert!(error.to_string().contains(&refusal), "{key}: {error}");
            }
            continue;
        }
        let set = by_file.unwrap();
        assert_eq!(by_flag.unwrap(), set, "{key}");
        let changed: Vec<_> = set.keys().copied().filter(|name| set[name] != defaults[name]).collect();
        assert_eq!(changed, Vec::from_iter((effect == Effect::Stored).then_some(key)));
        assert_eq!(with_flag.state.origins[key].source, "command line");
        assert!(with_file.state.origins[key].source.ends_with("config.yaml"), "{key}");

        let hidden = setting.secret_parts(&set[key]).concat();
        assert_eq!(hidden.contains(PASSWORD), value.contains(PASSWORD), "{key}");
        assert!(
            !setting.without_secrets(&set[key]).to_string().contains(PASSWORD),
            "{key}"
        );
        if setting.secret != Secrecy::InFlags {
            let stored = format!(
                "{:?} {:?} {:?}",
                with_file.state.node, with_file.state.master, with_file.state.token
            );
            assert!(!stored.contains(PASSWORD), "{key} needs the type Secret");
        }
        if setting.secret == Secrecy::Yes {
            assert_eq!(with_file.state.origins[key].in_files, Some(Vec::new()), "{key}");
        }

        assert_eq!(with_flag.start("", &[]).unwrap(), set, "--{key} is remembered");
        let after_removal = with_file.start("", &[]).unwrap();
        if setting.removal == Removal::Keeps {
            assert_eq!(after_removal, set, "{key}");
        } else {
            assert_eq!(after_removal, defaults, "{key}");
            assert_eq!(with_file.state.origins, BTreeMap::new(), "{key}");
        }
    }
}

#[test]
fn every_row_is_parsed_alike_from_flag_and_file_on_a_new_machine() {
    for setting in setting::all() {
        let key = setting.key;
        let (value, _) = sample(setting);
        let mut machine = Machine::new();
        let joining = "server: 192.0.2.200\nrole: master\n";
        machine.write("config.yaml.d/sample.yaml", "");
        let flag = format!("--{key}={value}");
        let by_flag = machine.resolve(None, joining, &[&flag]).unwrap();
        machine.write("config.yaml.d/sample.yaml", format!("{key}: {value}"));
        let by_file = machine.resolve(None, joining, &[]).unwrap();
        assert_eq!(by_flag.settings, by_file.settings, "{key}");

        // This also covers the rows that an existing machine refuses to change.
        machine.write("config.yaml.d/sample.yaml", "");
        machine.state.role = by_file.role;
        machine.state.origins = BTreeMap::from([(key.to_owned(), by_file.origins[key].clone())]);
        let removed = machine.resolve(Some(&machine.state), "", &[]).unwrap();
        assert_eq!(
            removed.settings == Settings::default(),
            setting.removal == Removal::Keeps,
            "{key}"
        );
    }
}

#[test]
fn a_start_chooses_the_kubernetes_version_only_of_a_new_cluster() {
    let mut machine = Machine::new();
    let config = machine.resolve(None, "node-name: n\nkubernetes: 1.36", &[]).unwrap();
    assert_eq!(
        State::choose(&config.settings).unwrap().cluster.kubernetes().minor(),
        36
    );
    let typed = machine
        .resolve(Some(&machine.state), "", &["--kubernetes=1.37"])
        .unwrap();
    let refusal = plan::state(Some(&machine.state), &typed, false)
        .unwrap_err()
        .to_string();
    assert!(refusal.contains("keelson upgrade --kubernetes 1.37"), "{refusal}");
    assert_eq!(machine.start("kubernetes: 1.37", &[]).unwrap()["kubernetes"], "1.35");
}

#[test]
fn ingress_isolation_is_on_only_for_a_new_cluster() {
    let mut upgraded = Machine::new();
    assert_eq!(upgraded.start("", &[]).unwrap()["ingress-isolation"], false);
    for (file, expected) in [("", true), ("ingress-isolation: false", false)] {
        let config = upgraded.resolve(None, format!("node-name: n\n{file}"), &[]).unwrap();
        let state = State::choose(&config.settings).unwrap();
        assert_eq!(state.cluster.options.ingress_isolation, expected, "{file}");
    }
}

#[test]
fn a_worker_treats_every_row_by_its_scope() {
    for setting in setting::all().filter(|setting| setting.scope != Scope::Joining) {
        let key = setting.key;
        let (value, effect) = sample(setting);
        let mut worker = Machine::new();
        worker.state.role = Role::Worker;
        let before = values(&worker.state);
        let file = format!("{key}: {value}");
        let notes = worker.resolve(Some(&worker.state), &file, &[]).unwrap().notes;
        if setting.scope == Scope::Node {
            assert!(notes.is_empty(), "{key}: {notes:?}");
            if setting.mutable && (effect == Effect::Stored || key == "tunnel") {
                assert_ne!(worker.start(&file, &[]).unwrap()[key], before[key], "{key}");
            }
            continue;
        }
        assert_eq!(notes, [format!("{key} has no effect on a worker")]);
        assert_eq!(worker.start(&file, &[]).unwrap(), before, "{key}");

        let flag = format!("--{key}={value}");
        let by_flag = worker.start("", &[&flag]);
        let refusal = match setting.on_worker {
            // No start changes it, on any machine.
            _ if key == "kubernetes" => continue,
            _ if !setting.mutable => "cannot change",
            _ if setting.scope == Scope::Cluster => "change the cluster's settings on a master",
            OnWorker::Refused(why) | OnWorker::RefusedIfChanged(why) | OnWorker::RefusedAfterJoin(why) => why,
            OnWorker::Ignored => {
                assert_eq!(by_flag.unwrap(), before, "{key}");
                continue;
            }
        };
        let error = by_flag.unwrap_err().to_string();
        assert!(error.contains(refusal), "{key}: {error}");

        let joining = worker
            .resolve(None, "server: 192.0.2.200\nrole: worker", &[&flag])
            .unwrap();
        assert_eq!(
            joining.notes.is_empty(),
            !matches!(setting.on_worker, OnWorker::RefusedAfterJoin(_)),
            "{key}"
        );
    }
}

#[test]
fn every_key_of_k3s_acts_or_is_named() {
    for (name, verdict) in k3s::all() {
        let mut machine = Machine::new();
        assert!(setting::find(name).is_none(), "{name}");
        machine.write("secret", "s\r\n");
        let value = match verdict {
            k3s::Verdict::FileOf(_) => "secret",
            _ if name == "disable-selinux" => "false",
            // Only a new cluster can have it.
            _ if name == "no-flannel" => continue,
            k3s::Verdict::Sets(rows) => rows[0][0],
            _ => "true",
        };
        let text = format!("{name}: {value}");
        let before = values(&machine.state);
        match machine.resolve(Some(&machine.state), &text, &[]) {
            Err(error) => assert!(
                error
                    .to_string()
                    .contains(&format!("config.yaml: {name}: not supported: ")),
                "{error}"
            ),
            Ok(config) if config.notes.is_empty() => assert_ne!(machine.start(&text, &[]).unwrap(), before, "{name}"),
            Ok(config) => assert!(config.notes[0].starts_with(name)),
        }
    }
}

#[test]
fn every_name_of_k3s_acts_or_is_reported_and_only_a_harmful_one_stops_the_start() {
    for row in include_str!("k3s_names.txt")
        .lines()
        .filter(|row| !row.starts_with('#'))
    {
        let columns: Vec<&str> = row.split(' ').collect();
        let [verdict, key, value, other_forms @ ..] = &columns[..] else {
            panic!("{row}")
        };
        let machine = Machine::new();
        machine.write("secret", "secret");
        let value = value.replace("FILE", &format!("{}/secret", machine.dir.path().display()));
        let flag = format!("--{key}={value}");
        let mut outcomes = vec![
            machine.resolve(None, format!("{key}: '{value}'"), &[]),
            machine.resolve(None, "", &[&flag]),
            machine.resolve(None, "", &[&flag, &flag]),
        ];
        for form in other_forms {
            if let Some(letter) = form.strip_prefix('-') {
                outcomes.push(machine.resolve(None, "", &[form, &value]));
                outcomes.push(machine.resolve(None, format!("{letter}: '{value}'"), &[]));
            } else {
                outcomes.push(machine.with_variable(None, "", form, &value));
            }
        }
        for outcome in outcomes {
            match outcome {
                Err(error) => assert!(
                    *verdict == "stops" && error.to_string().contains("not supported: "),
                    "{row}: {error}"
                ),
                Ok(config) => {
                    let is_reported = config.notes.iter().any(|note| note.starts_with(key));
                    assert!(
                        *verdict == "starts" && (is_reported || !config.origins.is_empty()),
                        "{row}"
                    );
                }
            }
        }
    }
}

#[test]
fn a_variable_of_k3s_yields_to_files_and_changes_no_existing_machine() {
    let machine = Machine::new();
    let token = |known, file| {
        let config = machine.with_variable(known, file, "K3S_TOKEN", "of-variable").unwrap();
        let token = config.settings.token.flatten();
        (token.map(|token| token.expose().to_owned()), config.notes.len())
    };
    assert_eq!(token(None, ""), (Some("of-variable".into()), 0));
    assert_eq!(token(None, "token: of-file"), (Some("of-file".into()), 0));
    assert_eq!(token(Some(&machine.state), ""), (None, 1));
    let unknown = machine.with_variable(None, "", "K3S_OTHER", "1").unwrap();
    assert_eq!(unknown.notes, ["$K3S_OTHER has no effect"]);
}

#[test]
fn a_flag_adds_to_a_list_in_the_files_also_at_later_starts() {
    let mut machine = Machine::new();
    let file = "node-taint: ['a=b:NoExecute']\ndisable: [traefik, flannel]\ntls-san: [a.example]";
    let flags = [
        "--node-taint=c=d:NoSchedule",
        "--disable=servicelb",
        "--tls-san=b.example",
    ];
    let mut lists = |file: &str, flags: &[&str]| {
        let set = machine.start(file, flags).unwrap();
        json!(["node-taint", "disable", "tls-san"].map(|key| &set[key]))
    };
    let both = json!([
        ["a=b:NoExecute", "c=d:NoSchedule"],
        ["ingress", "load-balancer"],
        ["a.example", "b.example"]
    ]);
    assert_eq!(lists(file, &flags), both);
    assert_eq!(lists(file, &[]), both);
    assert_eq!(lists(file, &[]), both);
    assert_eq!(
        lists("", &[]),
        json!([["c=d:NoSchedule"], ["load-balancer"], ["b.example"]])
    );
    assert_eq!(lists(file, &flags)[1], both[1]);
    assert_eq!(lists(file, &["--disable"])[1], json!([]));
    assert_eq!(lists(file, &[])[1], json!(["ingress"]));

    let combined = machine.resolve(None, file, &flags).unwrap();
    assert_eq!(
        combined.origins["node-taint"].describe(),
        "configuration files, command line"
    );

    let replaced = machine.resolve(None, "node-external-ip: 192.0.2.8", &["--node-external-ip=192.0.2.9"]);
    assert!(replaced.unwrap().notes[0].ends_with("drops 192.0.2.8)"));
    let set = machine.start("kubelet-arg: [node-labels=a=1]", &["--kubelet-arg=node-labels+=b=2"]);
    assert_eq!(
        set.unwrap()["kubelet-arg"],
        json!(["node-labels=a=1", "node-labels=b=2"])
    );
}

#[test]
fn disabling_a_manifest_by_its_name_is_refused_until_it_is_skipped() {
    let machine = Machine::new();
    std::fs::create_dir_all(Layout::at(machine.dir.path()).applied_manifests()).unwrap();
    machine.write("data/server/manifests/shop.yaml", "");
    let error = machine.resolve(None, "disable: shop", &[]).err().unwrap();
    assert!(error.to_string().ends_with("shop.yaml.skip"), "{error}");
    machine.write("data/server/manifests/shop.yaml.skip", "");
    assert_eq!(machine.resolve(None, "disable: shop", &[]).unwrap().notes.len(), 1);
}

#[test]
fn later_sources_win_and_a_plus_appends() {
    let mut machine = Machine::new();
    machine.write("config.yaml.d/20.yml", "node-label+: c=3\nhttps-listen-port: 7");
    machine.write("config.yaml.d/10.yaml", "node-label: [b=2]\napi-port: 6");
    machine.write("config.yaml.d/30.yaml~", "nonsense");
    let file = "node-label: [a=1]\nkubelet-arg: [--max-pods=5, v=1]\nvxlan: true\ndisable: servicelb\ntls-san:";
    let set = machine
        .start(
            file,
            &["--kubelet-arg=max-pods=6", "--vxlan=false", "--disable-kube-proxy"],
        )
        .unwrap();
    let keys = ["node-label", "api-port", "kubelet-arg", "vxlan", "disable"];
    assert_eq!(
        json!(keys.map(|key| &set[key])),
        json!([
            ["b=2", "c=3"],
            7,
            ["max-pods=6", "v=1"],
            false,
            ["load-balancer", "proxy"]
        ])
    );
    assert_eq!(machine.start(file, &["--selinux"]).unwrap()["vxlan"], true);
    assert_eq!(machine.start("", &[]).unwrap()["selinux"], true);
}

#[test]
fn a_master_leaves_what_another_has_changed() {
    let mut machine = Machine::new();
    machine.start("tls-san: [mine]\nvxlan: true", &[]).unwrap();
    machine.state.cluster.add_sans(&["theirs".into()]);
    machine.state.cluster.vxlan = false;
    let set = machine.start("tls-san: [new]\nvxlan: true", &[]).unwrap();
    assert_eq!(json!([set["tls-san"], set["vxlan"]]), json!([["theirs", "new"], false]));
}

#[test]
fn files_work_as_editors_save_them() {
    let text = "\u{feff}---\r\n# ours\r\ntoken: 007\r\nselinux: True";
    for bytes in [
        text.as_bytes().to_vec(),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ] {
        let set = Machine::new().start(bytes, &[]).unwrap();
        assert_eq!(json!([set["token"], set["selinux"]]), json!(["007", true]));
    }
}

#[test]
fn a_wrong_value_names_its_file() {
    let machine = Machine::new();
    let layout = Layout::at(machine.dir.path());
    let failure = |text: &str, flags: &[&str]| {
        let config = machine.resolve(Some(&machine.state), text, flags).unwrap();
        let state = plan::state(Some(&machine.state), &config, true);
        let checked = state.and_then(|state| plan::settings(&layout, &state));
        checked.map(drop).unwrap_err().to_string()
    };
    let file = machine.dir.path().join("config.yaml");
    let mut unchecked_keys: Vec<_> = setting::all()
        .filter(|setting| setting.key.ends_with("-arg"))
        .map(|setting| setting.key)
        .collect();
    for (key, value) in [
        ("etcd-arg", "value-cache-bytes=64Mi"),
        ("kube-apiserver-arg", "max-requests-inflight=many"),
        ("kube-controller-manager-arg", "terminated-pod-gc-threshold=many"),
        ("kube-proxy-arg", "masquerade-all=perhaps"),
        ("kube-scheduler-arg", "config=/no/such/file"),
        ("kubelet-arg", "max-pods=many"),
        ("node-interface", "no-such-link"),
    ] {
        unchecked_keys.retain(|unchecked| *unchecked != key);
        let from_file = failure(&format!("{key}: {value}"), &[]);
        let hint = format!("({key} is set in {})", file.display());
        assert!(from_file.ends_with(&hint), "{from_file}");
        let from_flag = failure("", &[&format!("--{key}={value}")]);
        assert!(!from_flag.contains("set in"), "{from_flag}");
    }
    assert_eq!(unchecked_keys, [""; 0]);
    let from_both = failure("etcd-arg: max-txn-ops=1", &["--etcd-arg=serving-threads=2"]);
    assert!(from_both.contains("also set in the configuration files"), "{from_both}");
}

#[test]
fn mistakes_are_named() {
    let machine = Machine::new();
    for (text, message) in [
        (
            "node-labels: a=b",
            "node-labels: there is no such key (did you mean node-label?)",
        ),
        ("value-cache-bytes: 1", "put value-cache-bytes=VALUE into etcd-arg"),
        ("node-label: {a: b}", "node-label: use a value, or a list"),
        ("node-taint: a=b:Never", "node-taint: invalid value"),
        ("token: [a, b]", "token: use one value"),
        ("restore: x", "no such key"),
        ("token: a\ntoken: b", "\"token\""),
        ("token: a\n---\nvxlan: true", "`---`"),
        (
            "flannel-backend: ipsec",
            "use one of vxlan, host-gw, wireguard-native, none",
        ),
        ("- a", "one `KEY: VALUE` a line"),
        ("role: agent", "a worker needs `server"),
        ("server: http://192.0.2.200:6443", "use https://"),
        ("server: https://192.0.2.200:6443\ntls-san: a", "add `role: master`"),
    ] {
        let error = machine.resolve(None, text, &[]).err().unwrap().to_string();
        assert!(error.contains(message), "{text}: {error}");
    }
    let place = |text| {
        machine
            .resolve(None, text, &[])
            .map(|config| (config.role, config.joins, config.notes.len()))
            .unwrap()
    };
    assert_eq!(
        place("server: 192.0.2.200\nrole: worker\ntls-san: a"),
        (Role::Worker, Some("192.0.2.200:6443".into()), 1)
    );
    assert_eq!(place("server: https://127.0.0.1:6443"), (Role::Master, None, 0));
}

#[test]
fn a_flag_that_the_next_start_replaces_is_reported() {
    let cases = [
        ("snapshot-retention: 3", "--snapshot-retention=7", true),
        ("snapshot-retention: 7", "--snapshot-retention=7", false),
        ("", "--snapshot-retention=7", false),
        ("kubelet-arg: [v=1]", "--kubelet-arg=v=2", true),
        ("kubelet-arg: [v=2]", "--kubelet-arg=v=2", false),
    ];
    for (file, flag, is_replaced) in cases {
        let mut machine = Machine::new();
        let notes = machine.resolve(Some(&machine.state), file, &[flag]).unwrap().notes;
        let is_reported = notes
            .iter()
            .any(|note| note.contains("config.yaml, which the next start"));
        assert_eq!(is_reported, is_replaced, "{file}: {notes:?}");

        let with_flag = machine.start(file, &[flag]).unwrap();
        let without_flag = machine.start(file, &[]).unwrap();
        assert_eq!(with_flag != without_flag, is_replaced, "{file}");
    }
}
