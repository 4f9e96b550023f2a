//! Hints that lead from a mistake in the settings to the place where the user can correct it.

use super::setting::{self, Merge};
use super::{FLAG, Origin, Settings};
use clap::Command;
use clap::error::ContextKind;
use keelson_stdx::failure::Failure;
use std::collections::BTreeMap;

/// Returns the settings that pass a flag of this name to a component, such as `kubelet-arg` for `max-pods`.
pub fn settings_that_pass_flag(name: &str) -> Vec<&'static str> {
    let flag = [name.to_owned()];
    setting::all()
        .filter(|setting| setting.merge == Merge::ByName && setting.set(&mut Settings::default(), &flag).is_ok())
        .map(|setting| setting.key)
        .collect()
}

/// Returns the hints for a key that no setting has, each in parentheses. There may be none.
pub(super) fn for_unknown_key(name: &str) -> String {
    let name = name.trim_start_matches('-');
    let mut hints = String::new();
    if let Some(key) = similar_key(name) {
        hints += &format!(" (did you mean {key}?)");
    }
    let passing_keys = settings_that_pass_flag(name).join(" or ");
    if !passing_keys.is_empty() {
        hints += &format!(" (to pass it to a component, put {name}=VALUE into {passing_keys})");
    }
    hints
}

fn similar_key(name: &str) -> Option<String> {
    let error = Command::new("keelson")
        .no_binary_name(true)
        .args(setting::all().map(|setting| &setting.flag))
        .try_get_matches_from([format!("--{name}")])
        .err()?;
    let flag = error.get(ContextKind::SuggestedArg)?.to_string();
    Some(flag.trim_start_matches('-').to_owned())
}

/// Adds the file or the variable to a failure that begins with a flag, if the setting came from there. The checks that
/// follow the merging of the sources know a setting only as its flag.
pub fn with_source(failure: Failure, origins: &BTreeMap<String, Origin>) -> Failure {
    let message = failure.to_string();
    let key = message
        .strip_prefix("--")
        .and_then(|rest| rest.split([' ', ':', '=']).next());
    let hint = match key.and_then(|key| origins.get_key_value(key)) {
        Some((key, origin)) if origin.source != FLAG => format!("{key} is set in {}", origin.source),
        Some((key, origin)) if origin.in_files.is_some() => format!("{key} is also set in the configuration files"),
        _ => return failure,
    };
    failure.with_remark(&hint)
}
