//! One row of the [table of settings](super::table), and the rules that follow from its columns.

use super::arguments;
use super::table::{self, Settings};
use crate::state::State;
use clap::Arg;
use keelson_stdx::failure::{Failure, Result};
use keelson_stdx::secret;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::LazyLock;

static TABLE: LazyLock<Vec<Setting>> = LazyLock::new(table::rows);

/// Which machines a setting applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// It says which cluster this machine joins, and how.
    Joining,
    /// It applies to this machine, in either role.
    Node,
    /// It is the same on every machine, and is changed on a control-plane node.
    Cluster,
    /// It applies to this machine, if that is a control-plane node.
    ControlPlane,
}

impl Scope {
    /// Returns whether a worker can have settings of this scope. In a worker's files, the others have no effect.
    pub fn is_for_workers(self) -> bool {
        matches!(self, Scope::Joining | Scope::Node)
    }

    /// Returns the heading of these settings in the help.
    pub(super) fn heading(self) -> &'static str {
        match self {
            Scope::Joining => "Joining a cluster",
            Scope::Node => "Settings of this machine",
            Scope::Cluster => "Settings of the whole cluster",
            Scope::ControlPlane => "Settings of a control-plane node",
        }
    }
}

/// Which part of a value must not be shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrecy {
    No,
    Yes,
    /// The value is a URL, and the credentials in it are secret.
    InUrl,
    /// The values are a component's flags, and [`arguments::secret_part`] says what is secret in each.
    InFlags,
}

/// What happens to a setting when it is removed from the files, or when its flag is given without a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// It keeps its value.
    Keeps,
    /// It becomes empty, which stands for its default.
    Resets,
    /// It cannot be empty, so it gets this value.
    ResetsTo(&'static str),
}

/// What a worker does when it is given the flag of a setting with the scope [`Scope::ControlPlane`].
#[derive(Clone, Copy, Debug)]
pub enum OnWorker {
    /// It refuses the flag with this message.
    Refused(&'static str),
    /// It refuses only a value that would change the setting.
    RefusedIfChanged(&'static str),
    /// It ignores the flag with a note while it joins, and later refuses a value that would change the setting.
    RefusedAfterJoin(&'static str),
    Ignored,
}

impl OnWorker {
    /// What a worker does unless the row says otherwise.
    pub(super) const DEFAULT: OnWorker =
        OnWorker::Refused("this machine is a worker, and was given a master's flag: see `keelson up --help`");
}

/// The step in which a setting is stored. A join or a restore takes only some of the steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The cluster's settings, which a machine that joins gets from the cluster instead.
    Cluster,
    /// The settings that are needed to choose the machine's addresses and ports.
    Machine,
    /// The remaining settings of a control-plane node.
    ControlPlane,
}

/// How a value in a file is rewritten before it is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Plain,
    /// All of YAML's spellings of a boolean are accepted.
    Switch,
    /// A relative path starts at the file's directory.
    Path,
    Lowercase,
    /// A list becomes one value, with commas between its items.
    Joined,
}

/// How the values from different sources combine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// The later source replaces the earlier one.
    Replace,
    /// A flag adds to the list in the files.
    Union,
    /// The values are a component's flags, and each is replaced or removed by itself.
    ByName,
    /// The values are the certificate's names, and the files and flags of each control-plane node add their own.
    AcrossMachines,
}

type Parser = Box<dyn Fn(&Arg, &[String], &mut Settings) -> Result<(), clap::Error> + Send + Sync>;

/// A row of the table.
pub struct Setting {
    /// The key in `config.yaml`, which is also the name of the flag.
    pub key: &'static str,
    pub scope: Scope,
    /// Whether the value can change after the first start.
    pub mutable: bool,
    pub secret: Secrecy,
    pub removal: Removal,
    pub on_worker: OnWorker,
    /// The default, in the words of the help.
    pub(super) default: &'static str,
    pub(super) help: &'static str,
    pub(super) stage: Stage,
    pub(super) form: Form,
    pub(super) merge: Merge,
    /// The flag's name and syntax, without its help.
    pub(super) flag: Arg,
    pub(super) parse: Parser,
    pub(super) is_given: fn(&Settings) -> bool,
    pub(super) store: fn(&Settings, &mut State),
    pub(super) show: fn(&State) -> Value,
}

/// Returns all rows of the table.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    TABLE.iter()
}

/// Returns the setting with this key or alias.
pub fn find(name: &str) -> Option<&'static Setting> {
    all().find(|setting| setting.key == name || setting.aliases().contains(&name))
}

/// Returns the value of each setting by its key, including secrets. The state does not know `data-dir`, which is null.
pub fn values(state: &State) -> BTreeMap<&'static str, Value> {
    all().map(|setting| (setting.key, (setting.show)(state))).collect()
}

/// Returns the key of an immutable setting that differs between the two states, if there is one.
pub fn immutable_change(state: &State, earlier: &State) -> Option<&'static str> {
    let changed = all().find(|setting| !setting.mutable && (setting.show)(state) != (setting.show)(earlier));
    changed.map(|setting| setting.key)
}

impl Setting {
    /// Returns the other names under which the setting is accepted.
    pub fn aliases(&self) -> Vec<&str> {
        self.flag.get_all_aliases().unwrap_or_default()
    }

    /// Returns the flag with its help, for a command line.
    pub(super) fn documented_flag(&self) -> Arg {
        let rule = match (self.mutable, self.removal) {
            (false, _) => ". It cannot be changed after the first start",
            (true, Removal::Keeps) if self.scope != Scope::Joining => ". Removing it from config.yaml keeps its value",
            (true, _) => "",
        };
        let help = format!("{}{rule} (default: {})", self.help, self.default);
        self.flag.clone().help(help).help_heading(self.scope.heading())
    }

    /// Returns the part of one of this setting's texts that must not be shown, if there is one.
    fn secret_part<'a>(&self, text: &'a str) -> Option<&'a str> {
        match self.secret {
            Secrecy::No => None,
            Secrecy::Yes => Some(text),
            Secrecy::InUrl => secret::url_credentials(text),
            Secrecy::InFlags => arguments::secret_part(text),
        }
    }

    /// Returns the parts of `value` that must not be shown.
    pub fn secret_parts<'a>(&self, value: &'a Value) -> Vec<&'a str> {
        let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        items
            .iter()
            .filter_map(|item| self.secret_part(item.as_str()?))
            .collect()
    }

    /// Returns `value` as it may be shown.
    pub fn without_secrets(&self, value: &Value) -> Value {
        match value {
            Value::String(text) => secret::hide(text, self.secret_part(text)).into(),
            Value::Array(items) => items.iter().map(|item| self.without_secrets(item)).collect(),
            other => other.clone(),
        }
    }

    /// Parses `texts` into this setting's field of `settings`. An empty list removes the setting.
    pub fn set(&self, settings: &mut Settings, texts: &[String]) -> Result<(), String> {
        let parsed = match self.removal {
            _ if !texts.is_empty() => (self.parse)(&self.flag, texts, settings),
            Removal::Keeps => Ok(()),
            // A component's flags are removed one by one, as `NAME-`.
            Removal::Resets if self.merge == Merge::ByName => Ok(()),
            Removal::Resets => (self.parse)(&self.flag, &[], settings),
            Removal::ResetsTo(default) => (self.parse)(&self.flag, &[default.to_owned()], settings),
        };
        let secrets = texts.iter().filter_map(|text| self.secret_part(text));
        parsed.map_err(|error| secret::hide(&arguments::without_usage(error), secrets))
    }
}

impl Settings {
    fn given(&self, stage: Stage) -> impl Iterator<Item = &'static Setting> {
        all().filter(move |setting| setting.stage == stage && (setting.is_given)(self))
    }

    /// Stores the given settings of one stage in `state`, without checking them.
    pub fn store(&self, stage: Stage, state: &mut State) {
        for setting in self.given(stage) {
            (setting.store)(self, state);
        }
    }

    /// Fails if `state` is a worker's, and a given setting of this stage is one that a worker refuses.
    pub fn check_role(&self, stage: Stage, state: &State) -> Result<()> {
        if state.is_master() {
            return Ok(());
        }
        for setting in self.given(stage).filter(|setting| setting.scope == Scope::ControlPlane) {
            let mut changed = state.clone();
            (setting.store)(self, &mut changed);
            match setting.on_worker {
                OnWorker::Refused(why) => return Err(Failure::new(why)),
                OnWorker::RefusedIfChanged(why) | OnWorker::RefusedAfterJoin(why) if changed != *state => {
                    return Err(Failure::new(why));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
