//! `keelson --help`, grouped by task.

use crate::state::config::hints;
use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::ffi::OsStr;

/// The rules that all settings of `up` and `join` share.
pub const SETTINGS: &str = "Each setting is both a flag and a key in config.yaml, and later starts remember it. A flag whose \
    value is shown in brackets can be given without one: that turns a switch on, and resets any other setting to its \
    default, unless the setting keeps its value or cannot be changed.";

const GROUPS: [(&str, &str); 9] = [
    ("Run a cluster", "up down restart config images upgrade"),
    ("Run a cluster for a test", "test"),
    ("Use a cluster", "kubectl kubeconfig console crictl ctr"),
    ("Add and remove machines", "node token join leave convert"),
    (
        "Inspect and troubleshoot",
        "status problems history undo search summary namespaces usage logs explain log-level bundle version",
    ),
    (
        "Back up, secure and recover",
        "backup certificate secrets-encrypt recover reconnect",
    ),
    ("Migrate from k3s or kubeadm", "import"),
    (
        "Run a single component",
        "kvstore kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy pod-network",
    ),
    ("Install", "packages systemd-unit completions manual"),
];

/// Replaces the list of commands in the help.
pub fn grouped(command: Command) -> Command {
    let (mut list, bold) = (String::new(), *command.get_styles().get_header());
    for (task, names) in GROUPS {
        list += &format!("{bold}{task}:{bold:#}\n");
        for inner in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            list += &format!(
                "  {:<25}{}\n",
                inner.get_name(),
                inner.get_about().cloned().unwrap_or_default()
            );
        }
        list += "\n";
    }
    command.help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{list}{bold}Options:{bold:#}\n{{options}}\n"
    ))
}

/// The commands of k3s that have another name here.
const K3S_COMMANDS: [(&str, &str); 3] = [("server", "up"), ("agent", "join"), ("etcd-snapshot", "backup")];

/// Makes the error about one of k3s' commands suggest ours, unless that word follows another command.
pub fn with_command_for_k3s(mut error: clap::Error, first_argument: &OsStr) -> clap::Error {
    let unknown = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string);
    let unknown = unknown.filter(|name| first_argument == name.as_str());
    if let Some((_, ours)) = K3S_COMMANDS.iter().find(|(name, _)| unknown.as_deref() == Some(name)) {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::String((*ours).into()));
    }
    error
}

/// Makes the error about a component's flag name the setting that passes it on, if the command has that setting.
pub fn with_setting_for_component_flag(
    mut error: clap::Error,
    command: &Command,
    first_argument: &OsStr,
) -> clap::Error {
    let flag = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let flag = flag.filter(|_| error.kind() == ErrorKind::UnknownArgument);
    let (Some(name), Some(subcommand)) = (
        flag.as_deref().and_then(|flag| flag.strip_prefix("--")),
        command.find_subcommand(first_argument),
    ) else {
        return error;
    };
    let tips: Vec<_> = hints::settings_that_pass_flag(name)
        .into_iter()
        .filter(|key| subcommand.get_arguments().any(|flag| flag.get_long() == Some(key)))
        .map(|key| format!("to pass it to a component, use '--{key} {name}=VALUE'").into())
        .collect();
    if !tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_flag_of_a_component_leads_to_its_setting() {
        let command = <crate::commands::Cli as clap::CommandFactory>::command();
        let message = |subcommand: &str, flag: &str| {
            let parsed = command.clone().try_get_matches_from(["keelson", subcommand, flag]);
            super::with_setting_for_component_flag(parsed.unwrap_err(), &command, subcommand.as_ref()).to_string()
        };
        for (flag, tip) in [
            ("--value-cache-bytes=1", "'--etcd-arg value-cache-bytes=VALUE'"),
            ("--max-pods", "'--kubelet-arg max-pods=VALUE'"),
            ("--event-ttl=1h", "'--kube-apiserver-arg event-ttl=VALUE'"),
        ] {
            assert!(message("up", flag).contains(tip), "{}", message("up", flag));
            assert!(!message("down", flag).contains(tip));
        }
        assert!(!message("up", "--no-such-flag").contains("component"));
    }

    #[test]
    fn a_command_of_k3s_leads_to_ours() {
        let command = <crate::commands::Cli as clap::CommandFactory>::command();
        for (name, ours) in super::K3S_COMMANDS {
            assert!(command.find_subcommand(ours).is_some());
            let error = command.clone().try_get_matches_from(["keelson", name]).unwrap_err();
            let message = super::with_command_for_k3s(error, name.as_ref()).to_string();
            assert!(message.contains(&format!("'{ours}'")), "{message}");

            let nested = command.clone().try_get_matches_from(["keelson", "node", name]);
            let message = super::with_command_for_k3s(nested.unwrap_err(), "node".as_ref()).to_string();
            assert!(!message.contains(&format!("'{ours}'")), "{message}");
        }
    }

    #[test]
    fn each_command_is_in_one_group() {
        let command = <crate::commands::Cli as clap::CommandFactory>::command();
        let mut listed = Vec::from_iter(super::GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        let mut all = Vec::from_iter(command.get_subcommands().map(clap::Command::get_name));
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }
}
