use super::plan;
use crate::state::config::{CommandLine, Config, FIXED, arguments, flag, flags, k3s, key, value_name, values};
use crate::state::layout::Layout;
use crate::state::{Role, State};
use clap::Arg;
use keelson_stdx::failure::Result;
use serde_json::json;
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

    fn start(&mut self, text: impl AsRef<[u8]>, flags: &[&str]) -> Result<BTreeMap<String, serde_json::Value>> {
        let state = plan::state(Some(&self.state), &self.resolve(Some(&self.state), text, flags)?, true)?;
        self.state = State::parse(&serde_json::to_vec(&state).unwrap())?;
        assert_eq!(self.state, state);
        Ok(values(&self.state))
    }
}

/// They name the machine and its place, and stay when they leave the file.
const STAYING: &str = "server role data-dir node-name node-ip node-interface tunnel api-port etcd-port kubelet-port kubeconfig \
    cluster-cidr add-cluster-cidr service-cidr image-credential-provider-bin-dir";

fn sample(flag: &Arg) -> &'static str {
    match (key(flag), value_name(flag)) {
        ("pod-network", _) => "wireguard",
        ("etcd-arg", _) => "max-txn-ops=200",
        (_, "NAME=VALUE") => "v=2",
        (_, "BOOL") => "yes",
        (_, "IP") => "192.0.2.9",
        (_, "CIDR") => "192.0.2.64/28",
        (_, "KEY=VALUE") => "a=b",
        (_, "KEY=VALUE:EFFECT") => "a=b:NoSchedule",
        (_, "COUNT" | "MODE") => "0644",
        (_, "DURATION") => "1h",
        (_, "SIZE") => "1Gi",
        (_, "SCHEDULE") => "0 3 * * *",
        (_, "FORMAT") => "json",
        (_, "PART") => "traefik",
        (_, "VERSION") => "VersionTLS13",
        (_, "SUITE") => "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        _ => "dns",
    }
}

#[test]
fn every_key_acts_is_shown_and_returns_to_its_default() {
    let mut machine = Machine::new();
    let defaults = values(&machine.state);
    assert_eq!(defaults.len() + ["data-dir"].len(), flags().count());
    for flag in flags().filter(|flag| !STAYING.split(' ').chain(FIXED).any(|name| name == key(flag))) {
        let key = key(flag);
        let set = machine.start(format!("{key}: {}", sample(flag)), &[]).unwrap();
        assert_eq!(
            Vec::from_iter(set.keys().filter(|name| set[*name] != defaults[*name])),
            [key]
        );
        assert!(machine.state.origins[key].source.ends_with("config.yaml"), "{key}");
        assert_eq!(machine.start("", &[]).unwrap(), defaults, "{key}");
        assert_eq!(machine.state.origins, BTreeMap::new());
    }
}

#[test]
fn every_key_of_k3s_acts_or_is_named() {
    for (name, verdict) in k3s::all() {
        let mut machine = Machine::new();
        assert!(flag(name).is_none(), "{name}");
        machine.write("secret", "s\r\n");
        let value = match verdict {
            k3s::Verdict::FileOf(_) => "secret",
            k3s::Verdict::Sets(rows) => rows[0][0],
            _ => "true",
        };
        let (text, before) = (format!("{name}: {value}"), values(&machine.state));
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
fn mistakes_are_named() {
    let machine = Machine::new();
    for (text, message) in [
        (
            "node-labels: a=b",
            "node-labels: there is no such key (did you mean node-label?)",
        ),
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
