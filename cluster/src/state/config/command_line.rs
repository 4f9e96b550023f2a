//! The settings on a command line. They are kept as text until the files are read.

use super::FLAG;
use super::k3s::{self, Verdict};
use super::layer::{Entry, Layer};
use super::setting::{self, Setting};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use std::path::{Path, PathBuf};

/// The settings and the configuration file that a command line names.
#[derive(Clone, Default)]
pub struct CommandLine {
    pub(super) layer: Layer,
    pub(super) file: Option<Option<PathBuf>>,
    /// The names and values of the command's [variables of k3s](super::k3s_variables).
    pub k3s_variables: Vec<(String, String)>,
}

impl CommandLine {
    /// Returns a command line that has only `--config`, if there is a file.
    pub fn for_file(file: Option<PathBuf>) -> CommandLine {
        CommandLine {
            file: file.map(Some),
            ..CommandLine::default()
        }
    }

    /// Adds a setting, as a flag would.
    pub fn set(&mut self, key: &str, value: &str) {
        self.layer.insert(
            key.into(),
            Entry {
                values: vec![value.into()],
                source: FLAG.into(),
            },
        );
    }

    /// Returns the file that `--config` names.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_ref()?.as_deref()
    }

    /// Returns this command line, with `file` in place of the machine's usual file if it names none.
    pub fn or_file(&self, file: &Path) -> CommandLine {
        CommandLine {
            file: Some(Some(self.file().unwrap_or(file).to_owned())),
            ..self.clone()
        }
    }

    /// Returns the flags that say the same to another process. `is_wanted` selects among the settings.
    pub fn flags(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let mut flags = match &self.file {
            Some(Some(file)) => vec![format!("--config={}", file.display())],
            Some(None) => vec!["--config".to_owned()],
            None => Vec::new(),
        };
        for (key, entry) in self.layer.iter().filter(|(key, _)| is_wanted(key)) {
            if entry.values.is_empty() {
                flags.push(format!("--{key}"));
            }
            flags.extend(entry.values.iter().map(|value| format!("--{key}={value}")));
        }
        flags
    }

    /// Leaves all settings out of a command's help.
    pub fn hidden(flag: Arg) -> Arg {
        let is_hidden = flag.is_hide_set() || setting_of(&flag).is_some();
        flag.hide(is_hidden)
    }

    /// Leaves the flags that workers lack out of a command's help. They are still accepted.
    pub fn for_workers(flag: Arg) -> Arg {
        let is_hidden = flag.is_hide_set() || setting_of(&flag).is_some_and(|setting| !setting.scope.is_for_workers());
        flag.hide(is_hidden)
    }
}

/// Returns the setting that a flag sets, directly or by naming a file with its value.
fn setting_of(flag: &Arg) -> Option<&'static Setting> {
    let name = flag.get_long()?;
    match k3s::all().find(|(known, _)| *known == name) {
        Some((_, Verdict::FileOf(key))) => setting::find(key),
        _ => setting::find(name),
    }
}

/// Gives a flag its short form from k3s, and lets a repeated flag of one value override itself, as it does there.
fn as_in_k3s(mut flag: Arg) -> Arg {
    let id = flag.get_id().clone();
    if let Some((short, _)) = k3s::SHORT_FLAGS.iter().find(|(_, long)| id == *long) {
        flag = flag.short_alias(*short);
    }
    if matches!(flag.get_action(), ArgAction::Append) {
        return flag;
    }
    flag.overrides_with(id)
}

impl Args for CommandLine {
    fn augment_args(command: Command) -> Command {
        let file = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .num_args(0..=1)
            .value_parser(|text: &str| std::path::absolute(text))
            .help(
                "Configuration file. Drop-in files in FILE.d override it, and flags override both (default: /etc/keelson/config.yaml)",
            );
        let of_k3s = k3s::all().map(|(name, verdict)| {
            let flag = Arg::new(name).long(name).help(verdict.describe());
            match verdict {
                Verdict::FileOf(key) => flag
                    .value_name("FILE")
                    .help_heading(setting::find(key).map(|setting| setting.scope.heading())),
                _ if name.ends_with("-arg") => flag.hide(true).allow_hyphen_values(true),
                _ => flag.hide(true).num_args(0..=1).default_missing_value("true"),
            }
        });
        let all = [file]
            .into_iter()
            .chain(setting::all().map(Setting::documented_flag))
            .chain(of_k3s);
        command.args(all.map(as_in_k3s))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for CommandLine {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        let keys = setting::all()
            .map(|setting| setting.key)
            .chain(k3s::all().map(|(name, _)| name));
        let layer = keys.filter(|key| is_given(key)).map(|key| {
            let values = matches
                .get_raw(key)
                .into_iter()
                .flatten()
                .map(|value| value.to_string_lossy().into_owned());
            (
                key.to_owned(),
                Entry {
                    values: values.collect(),
                    source: FLAG.into(),
                },
            )
        });
        Ok(CommandLine {
            layer: layer.collect(),
            file: is_given("config").then(|| matches.get_one("config").cloned()),
            k3s_variables: Vec::new(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|given| *self = given)
    }
}
