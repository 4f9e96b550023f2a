//! Merges `config.yaml`, its drop-ins, environment variables and flags into the [`Settings`] of one start. Later
//! sources win. The [`table`] declares the settings.
//!
//! Invariants: a key takes effect, is reported as having no effect, or is refused by name. A key that is removed from
//! the files returns to its default, unless its row says that it keeps its value. What a flag has set is remembered
//! until a flag or a file sets that key again.

pub mod arguments;
mod command_line;
mod declare;
pub mod etcd_args;
pub mod hints;
pub mod k3s;
mod k3s_variables;
mod layer;
mod lists;
pub mod parsers;
pub mod setting;
pub mod shown_flags;
mod syntax;
pub mod table;

pub use command_line::CommandLine;
pub use layer::{drop_ins, parse_yaml, read_text};
pub use table::Settings;

use super::data::place::{self, NewLink};
use super::layout::Layout;
use super::token::Token;
use super::{Role, State};
use arguments::name_of;
use keelson_stdx::failure::{Context, Failure, Result};
use layer::{Entry, Layer};
use serde::{Deserialize, Serialize};
use setting::{Merge, OnWorker, Scope, Secrecy, Setting};
use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::path::PathBuf;

/// The directory of a machine's settings.
pub const FOLDER: &str = "/etc/keelson";
/// The source of a setting that a flag has set.
pub const FLAG: &str = "command line";

/// Returns whether `key` names a setting that only a control-plane node can have.
fn is_for_control_plane(key: &str) -> bool {
    setting::find(key).is_some_and(|setting| !setting.scope.is_for_workers())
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
    /// What a flag has added to the list in the files. Later starts add it too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub added_by_flag: Vec<String>,
}

impl Origin {
    /// Returns the source for the user. A list that a flag has added to has two.
    pub fn describe(&self) -> String {
        match self.source.as_str() {
            source if self.added_by_flag.is_empty() => source.into(),
            FLAG => format!("configuration files, {FLAG}"),
            files => format!("{files}, {FLAG}"),
        }
    }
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
    /// Messages for the user about settings that have no effect, or no lasting one.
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

/// The checked values of the files and of the command line, under Keelson's own keys.
struct Sources {
    /// The file, unless it is the usual one.
    file: Option<PathBuf>,
    files: Layer,
    line: Layer,
    /// What flags have added to each list in the files.
    added_by_flags: BTreeMap<String, Vec<String>>,
}

impl Sources {
    fn read(
        layout: &Layout,
        known: Option<&State>,
        command_line: &CommandLine,
        notes: &mut Vec<String>,
    ) -> Result<Sources> {
        let variables = &command_line.k3s_variables;
        let file = command_line.file.clone().unwrap_or_else(|| match known {
            Some(known) => known.config.clone(),
            None => {
                let (_, path) = variables.iter().find(|(name, _)| name == k3s_variables::CONFIG_FILE)?;
                std::path::absolute(path).ok()
            }
        });
        let mut files = layer::from_files(&file.clone().unwrap_or_else(|| usual_file(layout)), file.is_some())?;
        let mut line = command_line.layer.clone();
        for (key, entry) in k3s_variables::to_layer(variables, known.is_none(), notes) {
            // A secret and its file are one setting.
            let is_given = |other: &String| other.trim_end_matches("-file") == key.trim_end_matches("-file");
            if !files.keys().chain(command_line.layer.keys()).any(is_given) {
                line.insert(key, entry);
            }
        }
        if known.is_some_and(|known| !known.is_master()) {
            // It may have been deleted after the join.
            files.retain(|key, entry| {
                key != "token-file" || entry.values.iter().all(|path| std::path::Path::new(path).exists())
            });
        }
        for layer in [&mut files, &mut line] {
            layer::remove_unknown_parts(layer, &layout.applied_manifests(), notes)?;
        }
        layer::translate(&mut files, &[], notes)?;
        let added_by_flags = lists::combine(&mut files, &mut line, known);
        let remembered =
            || keelson_machinery::tree::strings(&serde_json::json!(known.map(|known| &known.cluster.disabled)));
        let disabled = files
            .get("disable")
            .map_or_else(remembered, |entry| entry.values.clone());
        layer::translate(&mut line, &disabled, notes)?;
        for (key, entry) in files.iter().chain(&line) {
            if let Some(setting) = setting::find(key) {
                let checked = setting.set(&mut Settings::default(), &entry.values);
                checked.context(|| format!("{}: {key}", entry.source))?;
            }
        }
        Ok(Sources {
            file,
            files,
            line,
            added_by_flags,
        })
    }
}

impl Config {
    /// Reads all sources, and links the data directory into place. The proxies of a service are those of its own file,
    /// so they are not remembered.
    pub fn load(layout: &Layout, command_line: &CommandLine, is_service: bool) -> Result<Config> {
        let mut command_line = command_line.clone();
        command_line.k3s_variables = k3s_variables::from_environment();
        let mut ambient = Layer::new();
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
        let mut notes = Vec::new();
        let Sources {
            file,
            mut files,
            mut line,
            mut added_by_flags,
        } = Sources::read(layout, known, command_line, &mut notes)?;
        let (role, joins) = place_in_cluster(known, &files, &line, &mut notes)?;
        for (key, _) in files.extract_if(.., |key, _| role == Role::Worker && is_for_control_plane(key)) {
            notes.push(format!("{key} has no effect on a worker"));
        }
        if joins.is_some() && role == Role::Worker {
            for setting in setting::all().filter(|setting| matches!(setting.on_worker, OnWorker::RefusedAfterJoin(_))) {
                if line.remove(setting.key).is_some() {
                    notes.push(format!("{} has no effect on a worker", setting.key));
                }
            }
        }
        let mut origins = known.map(|known| known.origins.clone()).unwrap_or_default();
        let mut settings = Settings::default();
        for setting in setting::all() {
            let key = setting.key;
            let before = origins.remove(key).unwrap_or_default();
            let of_files = files.remove(key);
            let chosen = line
                .remove(key)
                .or_else(|| merged.remove(key).filter(|_| of_files.is_none()));
            if let Some(values) = choose(setting, known, &before, of_files.as_ref(), chosen.as_ref()) {
                setting.set(&mut settings, &values)?;
            }
            let added_by_flag = added_by_flags.remove(key).unwrap_or_default();
            if added_by_flag.is_empty() {
                notes.extend(temporary_flag_note(setting, of_files.as_ref(), chosen.as_ref()));
            }
            let source = match chosen.or(of_files.clone()) {
                Some(entry) => entry.source,
                None if (setting.is_given)(&settings) => String::new(),
                None => before.source,
            };
            let in_files = of_files.map(|entry| {
                if setting.secret == Secrecy::Yes {
                    Vec::new()
                } else {
                    entry.values
                }
            });
            if !source.is_empty() {
                origins.insert(
                    key.to_owned(),
                    Origin {
                        source,
                        in_files,
                        added_by_flag,
                    },
                );
            }
        }
        Ok(Config {
            settings,
            role,
            joins,
            origins,
            file,
            notes,
            _link: None,
        })
    }
}

/// Returns a message for the user if the next start will replace the value of a flag by that of a file.
/// The message has no value that may be secret.
fn temporary_flag_note(setting: &Setting, file: Option<&Entry>, flag: Option<&Entry>) -> Option<String> {
    let file = file?;
    let flag = flag?;
    let is_replaced = match setting.merge {
        Merge::Replace | Merge::Union => flag.values != file.values,
        Merge::ByName => flag.values.iter().any(|argument| {
            !file.values.contains(argument) && file.values.iter().any(|other| name_of(other) == name_of(argument))
        }),
        Merge::AcrossMachines => false,
    };
    if !is_replaced || setting.scope == Scope::Joining {
        return None;
    }
    let mut note = format!(
        "{} has another value in {}, which the next start will use: change it there too",
        setting.key, file.source
    );
    let dropped = lists::dropped(setting, file, flag);
    if !dropped.is_empty() {
        note += &format!(" (this start drops {})", dropped.join(", "));
    }
    Some(note)
}

/// The values that one key gets now. `None` leaves it as it is remembered.
fn choose(
    setting: &Setting,
    known: Option<&State>,
    before: &Origin,
    files: Option<&Entry>,
    line: Option<&Entry>,
) -> Option<Vec<String>> {
    let now = files.map(|entry| entry.values.clone());
    let earlier = before.in_files.clone();
    let line = line.map(|entry| entry.values.clone());
    if setting.merge == Merge::ByName {
        // Each of a component's flags is a setting of its own.
        let mut now = now.unwrap_or_default();
        let line = line.unwrap_or_default();
        now.retain(|old| {
            line.iter()
                .all(|new| name_of(new) != name_of(old) || arguments::is_addition(new))
        });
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
        _ if setting.scope == Scope::Cluster && was_of_files && now == earlier => None,
        // Each master's file may name its own.
        Some(known) if setting.merge == Merge::AcrossMachines => {
            let gone = known.own_sans();
            let mut names = known.cluster.tls_sans.clone();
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
    let mut settings = Settings::default();
    for setting in setting::all().filter(|setting| setting.scope == Scope::Joining) {
        if let Some(entry) = line.get(setting.key).or(files.get(setting.key)) {
            setting.set(&mut settings, &entry.values)?;
        }
    }
    let of_token = settings
        .token
        .flatten()
        .and_then(|text| Token::parse(text.expose()).ok())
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
    let of_masters = files.keys().chain(line.keys()).find(|key| is_for_control_plane(key));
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

/// The environment variables that name proxies. They also count in lowercase.
pub const PROXY_VARIABLES: [&str; 6] = [
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "CONTAINERD_HTTP_PROXY",
    "CONTAINERD_HTTPS_PROXY",
    "CONTAINERD_NO_PROXY",
];
