//! From `config.yaml`, its drop-ins, variables and flags to the [`Settings`] of one start. Later sources win.
//!
//! Invariants: a key acts, is reported as having no effect, or is refused by name. A key that leaves the files returns to
//! its default. What a flag has set is remembered until a flag or a file sets that key again.

pub mod arguments;
pub mod command_line;
pub mod etcd_args;
pub mod k3s;
mod layer;
pub mod table;

pub use command_line::CommandLine;
pub use layer::{drop_ins, parse_yaml, read_text};
pub use table::Settings;

use super::data::place::{self, NewLink};
use super::layout::Layout;
use super::token::Token;
use super::{Role, State};
use arguments::name_of;
use clap::error::ContextKind;
use clap::{Arg, ArgAction, Args, Command, FromArgMatches};
use keelson_stdx::failure::{Context, Failure, Result};
use layer::{Entry, Layer};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::path::PathBuf;
use std::sync::LazyLock;
use table::{OF_CLUSTER, OF_MASTER};

/// The directory of a machine's settings.
pub const FOLDER: &str = "/etc/keelson";
const FLAG: &str = "command line";
/// They keep their value when they leave the files, like all whose flag needs one.
pub const FIXED: [&str; 5] = [
    "cluster-dns",
    "cluster-domain",
    "snapshotter",
    "default-local-storage-path",
    "etcd-snapshot-dir",
];
/// The exceptions: their flag needs a value, and this is the default.
const DEFAULTS: [(&str, &str); 5] = [
    ("tls-min-version", ""),
    ("logging-format", "text"),
    ("snapshot-interval", "12h"),
    ("snapshot-retention", "5"),
    ("quota-backend-bytes", "0"),
];

static TABLE: LazyLock<Command> =
    LazyLock::new(|| Settings::augment_args(Command::new("keelson").no_binary_name(true)));

/// The flags of all keys.
pub fn flags() -> impl Iterator<Item = &'static Arg> {
    TABLE.get_arguments()
}

/// A flag's key.
pub fn key(flag: &Arg) -> &str {
    flag.get_long().unwrap_or_default()
}

/// What the help calls a flag's value. `SECRET` is never shown.
pub fn value_name(flag: &Arg) -> &str {
    flag.get_value_names().and_then(<[_]>::first).map_or("", |name| name)
}

/// Whether a worker has no use for it.
pub fn is_for_masters(flag: &Arg) -> bool {
    matches!(flag.get_help_heading(), Some(OF_CLUSTER | OF_MASTER)) || ["etcd-port", "console"].contains(&key(flag))
}

pub fn flag(name: &str) -> Option<&'static Arg> {
    flags().find(|flag| key(flag) == name || flag.get_all_aliases().is_some_and(|all| all.contains(&name)))
}

fn is_list(flag: &Arg) -> bool {
    matches!(flag.get_action(), ArgAction::Append)
}

fn suggestion(name: &str) -> String {
    let error = TABLE
        .clone()
        .try_get_matches_from([format!("--{}", name.trim_start_matches('-'))])
        .err();
    let similar = error.and_then(|error| Some(error.get(ContextKind::SuggestedArg)?.to_string()));
    similar
        .map(|flag| format!(" (did you mean {}?)", flag.trim_start_matches('-')))
        .unwrap_or_default()
}

/// The words of a command line that give a key these values. Without any, they restore its default.
fn words(flag: &Arg, values: &[String]) -> Vec<String> {
    let key = key(flag);
    let with = |value: &str| format!("--{key}={value}");
    match DEFAULTS.iter().find(|(known, _)| *known == key) {
        _ if !values.is_empty() => values.iter().map(|value| with(value)).collect(),
        Some((_, default)) => vec![with(default)],
        None if value_name(flag) == "BOOL" => vec![with("false")],
        None if flag.get_num_args().is_some_and(|count| count.min_values() == 0) && !FIXED.contains(&key) => {
            vec![format!("--{key}")]
        }
        None => Vec::new(),
    }
}

/// Parses flags of the table.
pub fn parse(words: &[String]) -> Result<Settings, String> {
    let matches = TABLE.clone().try_get_matches_from(words);
    matches
        .and_then(|matches| Settings::from_arg_matches(&matches))
        .map_err(arguments::without_usage)
}

/// Where a setting came from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// The paths of files, a variable, or the command line.
    pub source: String,
    /// What the files said of the key, if they had it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_files: Option<Vec<String>>,
}

/// The settings of one start.
pub struct Config {
    pub settings: Settings,
    /// That of this machine, now or after its join.
    pub role: Role,
    /// The master that this machine is to join, if it is new.
    pub joins: Option<String>,
    pub origins: BTreeMap<String, Origin>,
    /// The file, unless it is the usual one.
    pub file: Option<PathBuf>,
    /// For the user: what has no effect.
    pub notes: Vec<String>,
    _link: Option<NewLink>,
}

/// The file of a cluster for which none is named.
pub fn usual_file(layout: &Layout) -> PathBuf {
    PathBuf::from(FOLDER)
        .join(if layout.name == "keelson" { "" } else { &layout.name })
        .join("config.yaml")
}

fn variable(names: &[&str]) -> Option<Entry> {
    let (name, value) = names.iter().find_map(|name| Some((name, std::env::var(name).ok()?)))?;
    Some(Entry {
        values: Vec::from_iter(Some(value).filter(|value| !value.is_empty())),
        source: format!("${name}"),
    })
}

impl Config {
    /// Reads all sources, and links the data directory into place. The proxies of a service are those of its own file, so
    /// they are not remembered.
    pub fn load(layout: &Layout, command_line: &CommandLine, is_service: bool) -> Result<Config> {
        let (mut command_line, mut ambient) = (command_line.clone(), Layer::new());
        for (key, name) in [("server", "KEELSON_URL"), ("token", "KEELSON_TOKEN")] {
            if let Some(entry) = variable(&[name]).filter(|entry| !entry.values.is_empty()) {
                command_line.layer.entry(key.into()).or_insert(entry);
            }
        }
        for name in PROXY_VARIABLES.into_iter().filter(|_| !is_service) {
            let lower = name.to_lowercase();
            ambient.extend(variable(&[name, &lower]).map(|entry| (lower.replace('_', "-"), entry)));
        }
        let resolve = || {
            Config::resolve(
                layout,
                State::load_or_copy(layout).as_ref(),
                &command_line,
                ambient.clone(),
            )
        };
        let config = resolve()?;
        match config
            .settings
            .data_dir
            .as_ref()
            .map(|dir| place::data_dir(layout, dir))
            .transpose()?
            .flatten()
        {
            // The directory may hold a cluster that was moved there.
            Some(link) => Ok(Config {
                _link: Some(link),
                ..resolve()?
            }),
            None => Ok(config),
        }
    }

    /// `merged` starts with the settings that all other sources override.
    pub fn resolve(
        layout: &Layout,
        known: Option<&State>,
        command_line: &CommandLine,
        mut merged: Layer,
    ) -> Result<Config> {
        let file = command_line.file.clone().unwrap_or_else(|| known?.config.clone());
        let mut files = layer::from_files(&file.clone().unwrap_or_else(|| usual_file(layout)), file.is_some())?;
        let (mut line, mut notes) = (command_line.layer.clone(), Vec::new());
        if known.is_some_and(|known| !known.is_master()) {
            // It may have been deleted after the join.
            files.retain(|key, entry| {
                key != "token-file" || entry.values.iter().all(|path| std::path::Path::new(path).exists())
            });
        }
        layer::translate(&mut files, &[], &mut notes)?;
        let remembered =
            || keelson_machinery::tree::strings(&serde_json::json!(known.map(|known| &known.cluster.disabled)));
        layer::translate(
            &mut line,
            &files
                .get("disable")
                .map_or_else(remembered, |entry| entry.values.clone()),
            &mut notes,
        )?;
        for (key, entry) in files.iter().chain(&line) {
            let words = flag(key).map(|flag| words(flag, &entry.values)).unwrap_or_default();
            parse(&words).context(|| format!("{}: {key}", entry.source))?;
        }
        let (role, joins) = place_in_cluster(known, &files, &line, &mut notes)?;
        for (key, _) in files.extract_if(.., |key, _| {
            role == Role::Worker && flag(key).is_some_and(is_for_masters)
        }) {
            notes.push(format!("{key} has no effect on a worker"));
        }
        if joins.is_some() && role == Role::Worker && line.remove("etcd-port").is_some() {
            notes.push("etcd-port has no effect on a worker".into());
        }
        let (mut origins, mut all) = (known.map(|known| known.origins.clone()).unwrap_or_default(), Vec::new());
        for flag in flags() {
            let key = key(flag);
            let (before, of_files) = (origins.remove(key).unwrap_or_default(), files.remove(key));
            let chosen = line
                .remove(key)
                .or_else(|| merged.remove(key).filter(|_| of_files.is_none()));
            let values = choose(flag, known, &before, of_files.as_ref(), chosen.as_ref());
            let words = values.as_ref().map(|values| words(flag, values)).unwrap_or_default();
            let source = match chosen.or(of_files.clone()) {
                Some(entry) => entry.source,
                None if words.is_empty() => before.source,
                None => String::new(),
            };
            let in_files = of_files.map(|entry| {
                if value_name(flag) == "SECRET" {
                    Vec::new()
                } else {
                    entry.values
                }
            });
            origins.extend((!source.is_empty()).then(|| (key.to_owned(), Origin { source, in_files })));
            all.extend(words);
        }
        Ok(Config {
            settings: parse(&all)?,
            role,
            joins,
            origins,
            file,
            notes,
            _link: None,
        })
    }
}

/// The values that one key gets now. `None` leaves it as it is remembered.
fn choose(
    flag: &Arg,
    known: Option<&State>,
    before: &Origin,
    files: Option<&Entry>,
    line: Option<&Entry>,
) -> Option<Vec<String>> {
    let (now, earlier) = (files.map(|entry| entry.values.clone()), before.in_files.clone());
    let line = line.map(|entry| entry.values.clone());
    if key(flag).ends_with("-arg") {
        // Each of a component's flags is a setting of its own.
        let (mut now, line) = (now.unwrap_or_default(), line.unwrap_or_default());
        now.retain(|old| line.iter().all(|new| name_of(new) != name_of(old)));
        return Some(
            earlier
                .iter()
                .flatten()
                .map(|arg| format!("{}-", name_of(arg)))
                .chain(now)
                .chain(line)
                .collect(),
        );
    }
    let was_of_files = earlier.is_some() && before.source != FLAG;
    match known {
        _ if line.is_some() => line,
        _ if now.is_none() && !was_of_files => None,
        // Masters whose files disagree must not restart the cluster at each of their starts.
        _ if flag.get_help_heading() == Some(OF_CLUSTER) && was_of_files && now == earlier => None,
        // Each master's file may name its own.
        Some(known) if key(flag) == "tls-san" => {
            let (gone, mut names) = (known.own_sans(), known.cluster.tls_sans.clone());
            names.retain(|name| !gone.contains(name));
            Some(names.into_iter().chain(now.unwrap_or_default()).collect())
        }
        _ => Some(now.unwrap_or_default()),
    }
}

/// The machine's role, and the master that it is to join.
fn place_in_cluster(
    known: Option<&State>,
    files: &Layer,
    line: &Layer,
    notes: &mut Vec<String>,
) -> Result<(Role, Option<String>)> {
    let word = |key: &str| Some(format!("--{key}={}", line.get(key).or(files.get(key))?.values.first()?));
    let settings = parse(&Vec::from_iter(
        ["server", "role", "token"].into_iter().filter_map(word),
    ))?;
    let of_token = settings
        .token
        .flatten()
        .and_then(|text| Token::parse(&text).ok())
        .map(|token| token.role());
    // One file may serve all masters, the first one too.
    let is_own = |server: &String| {
        let mut addresses = server.to_socket_addrs().into_iter().flatten();
        settings.role != Some(Role::Worker)
            && of_token.is_none()
            && addresses.any(|address| keelson_process::machine::has_address(address.ip()))
    };
    let refuse = |why: String| Err(Failure::new(why));
    if let Some(known) = known {
        if known.joined.is_none() && settings.server.is_some_and(|server| !is_own(&server)) {
            notes.push(
                "server has no effect: this machine has created its cluster; `keelson down --purge` deletes that"
                    .into(),
            );
        }
        return match settings.role {
            Some(role) if role != known.role => {
                refuse("role cannot change: run `keelson leave`, and join again".into())
            }
            _ => Ok((known.role, None)),
        };
    }
    let of_masters = files
        .keys()
        .chain(line.keys())
        .find(|key| flag(key).is_some_and(is_for_masters));
    match (
        settings.server.filter(|server| !is_own(server)),
        settings.role.or(of_token),
        of_masters,
    ) {
        (None, Some(Role::Worker), _) => refuse("a worker needs `server: https://HOST:6443`".into()),
        (None, ..) => Ok((Role::Master, None)),
        (Some(_), None, Some(key)) => refuse(format!(
            "`{key}` is for masters, and `server` alone makes a worker: add `role: master` or `role: worker`"
        )),
        (server, role, _) => Ok((role.unwrap_or(Role::Worker), server)),
    }
}

/// In lowercase they count too.
pub const PROXY_VARIABLES: [&str; 6] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "CONTAINERD_HTTP_PROXY",
    "CONTAINERD_HTTPS_PROXY",
    "CONTAINERD_NO_PROXY",
];

/// The value of each key but `data-dir`, secrets too.
pub fn values(state: &State) -> BTreeMap<String, Value> {
    let cluster = &state.cluster;
    let others = [
        (
            "server",
            json!(state.joined.as_ref().map(|address| format!("https://{address}"))),
        ),
        ("role", json!(state.role)),
        ("token", json!(state.token)),
        ("node-name", json!(state.node_name)),
        ("node-ip", json!(state.node_ips)),
        ("api-port", json!(state.api_port)),
        ("etcd-port", json!(state.etcd_port)),
        ("kubelet-port", json!(state.kubelet_port)),
        ("kubelet-config", json!(state.kubelet_config)),
        (
            "image-credential-provider-config",
            json!(state.image_credential_provider_config),
        ),
        (
            "image-credential-provider-bin-dir",
            json!(state.image_credential_provider_bin_dir),
        ),
        ("selinux", json!(state.selinux)),
        ("console", json!(state.console)),
        ("logging-format", json!(state.log_format.unwrap_or_default())),
        ("snapshotter", json!(state.snapshotter())),
        ("cluster-cidr", json!(cluster.pod_cidrs)),
        (
            "add-cluster-cidr",
            cluster
                .extra_pod_cidrs
                .iter()
                .map(|extra| format!("{}@{}", extra.cidr, extra.node_prefix))
                .collect(),
        ),
        ("service-cidr", json!(cluster.service_cidrs)),
        ("cluster-dns", json!(state.dns_service_ips())),
        ("cluster-domain", json!(cluster.domain())),
        ("pod-network", json!(cluster.options.pod_network.unwrap_or_default())),
        ("tls-san", json!(cluster.tls_sans)),
        ("tls-min-version", json!(cluster.tls_min_version)),
        ("tls-cipher-suites", json!(cluster.tls_cipher_suites)),
        ("load-balancer-range", json!(cluster.load_balancer_ranges)),
        ("vxlan", json!(cluster.vxlan)),
        ("disable", json!(cluster.disabled)),
        (
            "snapshot-interval",
            keelson_stdx::duration::format(state.snapshots.interval().unwrap_or_default()).into(),
        ),
        ("snapshot-retention", json!(state.snapshots.retention())),
        ("kubeconfig", json!(state.kubeconfig)),
        ("quota-backend-bytes", json!(state.quota_bytes)),
        ("kube-apiserver-arg", json!(state.apiserver_args)),
    ];
    let all = [
        cluster.options.values(),
        state.node.values(),
        state.master.values(),
        others.into(),
    ]
    .concat();
    all.into_iter()
        .map(|(name, value)| (name.replace('_', "-"), value))
        .collect()
}

/// The part of a setting that is secret: all of it, or the login in a URL.
pub fn secret_part<'a>(flag: &clap::Arg, value: &'a Value) -> Option<&'a str> {
    match value_name(flag) {
        "SECRET" => value.as_str(),
        "URL" => value.as_str()?.rsplit_once('@')?.0.rsplit("://").next(),
        _ => None,
    }
}
