//! Handles the flags that `keelson up` passes to single components. They are lists of `NAME=VALUE`, which each
//! component's own command line parses.

use super::setting;
use clap::{Args, Command, ValueHint};
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_stdx::secret;

/// Why no component has a flag for its log.
pub const ONE_LOG: &str = "all components share one log; see `keelson log-level` and --logging-format";
const IN_PROCESS: &str = "the component runs inside the cluster's process";
/// The flags that are accepted without effect, each with the reason. They are common in the files of other
/// distributions.
const IDLE: [(&str, &str); 8] = [
    ("emulated-version", "see `keelson upgrade --kubernetes`"),
    ("v", ONE_LOG),
    ("logging-format", ONE_LOG),
    ("kube-api-qps", IN_PROCESS),
    ("kube-api-burst", IN_PROCESS),
    ("bind-address", "the ports of metrics follow `disable: [metrics-ports]`"),
    (
        "leader-elect",
        "Leases are used whenever there are several control-plane nodes",
    ),
    ("proxy-mode", "Services always use nftables"),
];

/// The settings that take the place of flags, by the start of the flags' names. Most others have their flag's name.
const REPLACEMENTS: [(&str, &str); 6] = [
    ("node-cidr-mask-size", "add-cluster-cidr: CIDR@PREFIX"),
    ("hostname-override", "node-name"),
    ("port", "kubelet-port"),
    ("address", "bind-address"),
    ("root-dir", "data-dir"),
    ("service-cluster-ip-range", "service-cidr"),
];

/// Returns the remedy for a component's flag that `up` sets itself.
fn remedy(name: &str) -> String {
    let same = setting::all().map(|setting| setting.key).find(|key| *key == name);
    let other = REPLACEMENTS
        .iter()
        .find(|(start, _)| name.starts_with(start))
        .map(|(_, key)| *key);
    same.or(other)
        .map_or("remove it".into(), |key| format!("use the setting `{key}`"))
}

fn command<A: Args>() -> Command {
    A::augment_args(Command::new("component").no_binary_name(true))
}

/// Returns the name in `NAME`, `NAME=VALUE`, `NAME+=VALUE`, `NAME-=VALUE` or `NAME-`.
pub fn name_of(arg: &str) -> &str {
    let arg = arg.trim_start_matches('-');
    let name = arg.split_once('=').map_or(arg, |(name, _)| name);
    name.strip_suffix(['+', '-']).unwrap_or(name)
}

/// Returns whether a flag adds to the earlier values of its name. k3s writes that as `NAME+=VALUE` or `NAME-=VALUE`.
pub fn is_addition(arg: &str) -> bool {
    arg.split_once('=').is_some_and(|(name, _)| name.ends_with(['+', '-']))
}

/// Returns the part of `NAME=VALUE` that must not be shown: the credentials in a URL, and the path of a receiver of
/// problems, which is often its only credential.
pub fn secret_part(arg: &str) -> Option<&str> {
    let (_, value) = arg.split_once('=')?;
    let after_scheme = value.split_once("://").map(|(_, rest)| rest);
    if !["problems-webhook", "problems-alertmanager"].contains(&name_of(arg)) {
        return after_scheme.and(secret::url_credentials(value));
    }
    let Some(rest) = after_scheme.filter(|rest| !rest.contains('@')) else {
        return Some(after_scheme.unwrap_or(value));
    };
    let path = &rest[rest.find(['/', '?'])?..];
    Some(path.strip_prefix('/').unwrap_or(path)).filter(|path| !path.is_empty())
}

/// Returns flags as they may be shown.
pub fn shown(args: &[String]) -> String {
    let args: Vec<String> = args.iter().map(|arg| secret::hide(arg, secret_part(arg))).collect();
    args.join(" ")
}

/// Returns the error for a flag that a component lacks here. The datastore takes only a few of the flags in its own help.
fn unknown_flag_message(command: &Command) -> String {
    const LISTED_FLAGS_MAX: usize = 10;
    let shown_flags = command.get_arguments().filter(|flag| !flag.is_hide_set());
    let names: Vec<&str> = shown_flags.filter_map(|flag| flag.get_long()).collect();
    if names.len() <= LISTED_FLAGS_MAX {
        format!("there is no such flag here; choose one of {}", names.join(", "))
    } else {
        "there is no such flag; the component's own help lists its flags, as in `keelson kubelet --help`".into()
    }
}

/// Parses one flag. A path becomes absolute, because the next start may be in another directory.
pub fn parse<A: Args>(text: &str) -> Result<String, String> {
    let arg = text.trim_start_matches('-');
    let command = command::<A>();
    let name = name_of(arg);
    let flag = command.get_arguments().find(|flag| flag.get_long() == Some(name));
    let flag = flag.ok_or_else(|| unknown_flag_message(&command))?;
    let is_path =
        flag.get_value_hint() == ValueHint::AnyPath || ["config", "config-dir", "resolv-conf"].contains(&name);
    match arg.split_once('=') {
        Some((_, path)) if is_path && path != "-" => Ok(format!(
            "{name}={}",
            std::path::absolute(path).map_err(|e| e.to_string())?.display()
        )),
        Some((_, value)) => Ok(format!("{name}={value}")),
        None => Ok(arg.to_owned()),
    }
}

/// Merges given flags into the remembered ones. A given flag replaces the remembered values of its name, and `NAME-`
/// removes them. All others stay: adding an audit log must not turn encryption off.
pub fn merge(remembered: &[String], given: &[String]) -> Vec<String> {
    let kept = remembered
        .iter()
        .filter(|old| given.iter().all(|new| name_of(new) != name_of(old)));
    let added = given.iter().filter(|new| new.contains('=') || !new.ends_with('-'));
    let mut all: Vec<String> = kept.chain(added).cloned().collect();
    all.sort_by(|a, b| name_of(a).cmp(name_of(b)));
    all
}

/// Parses a whole command line.
pub fn from_line<A: Args>(line: Vec<String>) -> Result<A, String> {
    let matches = command::<A>().try_get_matches_from(&line);
    matches
        .and_then(|matches| A::from_arg_matches(&matches))
        .map_err(|error| secret::hide(&without_usage(error), line.iter().filter_map(|arg| secret_part(arg))))
}

/// Parses the flags in the setting `key`. It refuses a flag that only the standalone component supports, unless its
/// name begins with one of the space-separated prefixes in `free`.
pub fn read<A: Args>(key: &str, args: &[String], free: &str, notes: &mut Vec<String>) -> Result<A> {
    let mut line = Vec::new();
    for (name, arg) in args.iter().map(|arg| (name_of(arg), arg)) {
        // The component says itself why a hidden flag has no effect.
        let is_hidden = command::<A>()
            .get_arguments()
            .any(|flag| flag.get_long() == Some(name) && flag.is_hide_set());
        if let Some((_, why)) = IDLE.iter().find(|(idle, _)| *idle == name) {
            notes.push(format!("--{key} {name} has no effect: {why}"));
        } else if is_hidden || free.split(' ').any(|start| name.starts_with(start)) {
            line.push(format!("--{arg}"));
        } else {
            return Err(Failure::new(format!(
                "--{key}: `keelson up` owns --{name}; {}",
                remedy(name)
            )));
        }
    }
    from_line(line).context(|| format!("--{key}"))
}

/// Returns the message of a command-line error as one line.
pub fn without_usage(error: clap::Error) -> String {
    let text = error.to_string();
    let lines = text
        .trim_start_matches("error: ")
        .lines()
        .take_while(|line| !line.is_empty());
    lines.map(str::trim).collect::<Vec<_>>().join(" ")
}
