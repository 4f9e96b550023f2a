//! Holds `docs/reference/flags.md` equal to the command line.

use crate::state::config;
use clap::{Arg, Command, CommandFactory};

fn row(arg: &Arg) -> String {
    let value = arg
        .get_value_names()
        .map_or_else(|| arg.get_id().as_str().to_uppercase(), |names| names.join(" "));
    let mut name = match arg.get_long() {
        Some(long) if !arg.get_action().takes_values() || arg.is_require_equals_set() => format!("--{long}"),
        Some(long) => format!("--{long} {value}"),
        None => value,
    };
    if let Some(short) = arg.get_short() {
        name = format!("-{short}, {name}");
    }
    let defaults = arg.get_default_values().iter().map(|value| value.to_string_lossy());
    let default = Vec::from_iter(defaults.filter(|_| arg.get_action().takes_values())).join(",");
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    format!("| `{name}` | {default} | {} |\n", help.replace('|', "\\|"))
}

fn section(command: &Command, path: &str, page: &mut String) {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    *page += &format!("\n## {path}\n\n{about}.\n");
    if command.get_name() == "kvstore" {
        *page += &format!("\n```text{}```\n", keelson_kvstore_cli::flag_help());
        return;
    }
    let (hidden, shown): (Vec<&Arg>, Vec<&Arg>) = command.get_arguments().partition(|arg| arg.is_hide_set());
    if !shown.is_empty() {
        *page += "\n| flag | default | meaning |\n|---|---|---|\n";
        page.extend(shown.into_iter().map(row));
    }
    if command.get_name().starts_with("kube") && !hidden.is_empty() {
        let names = Vec::from_iter(hidden.iter().filter_map(|arg| Some(format!("`--{}`", arg.get_long()?))));
        *page += &format!(
            "\nWithout effect or refused, with the reason when they are given: {}.\n",
            names.join(", ")
        );
    }
    for inner in command.get_subcommands() {
        section(inner, &format!("{path} {}", inner.get_name()), page);
    }
}

#[test]
fn the_manual_has_every_flag() {
    let mut page =
        "# Commands and flags\n\nThis page is generated from the code; `--help` prints the same.\n".to_owned();
    for command in super::Cli::command().get_subcommands() {
        section(command, &format!("keelson {}", command.get_name()), &mut page);
    }
    page += "\n## Keys of k3s\n\n`up` and `join` take these too, as flags and in [config.yaml](../guides/configuration.md).\n\n| key | here |\n|---|---|\n";
    for setting in config::setting::all() {
        for alias in setting.aliases().into_iter().filter(|alias| *alias != "log-format") {
            page += &format!("| `{alias}` | The same as `{}` |\n", setting.key);
        }
    }
    page.extend(
        config::k3s::KEYS
            .iter()
            .map(|(names, verdict)| format!("| `{}` | {} |\n", names.replace(' ', "`, `"), verdict.describe())),
    );
    expect_test::expect_file![concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/flags.md")].assert_eq(&page);
}
