//! Holds `docs/reference/flags.md` equal to the command line.

use crate::state::config;
use clap::{Arg, Command, CommandFactory};

const OPENING: &str = "\
# Commands and flags

Use this page to look up a command of `keelson`, its flags and their defaults. For example, this starts a cluster \
without the built-in ingress controller, and adds a name to the API server's certificate:

```sh
sudo keelson up --disable ingress --tls-san k8s.example.com
```

The page is generated from the code. `keelson COMMAND --help` prints the same text.
";

fn row(arg: &Arg) -> String {
    let value = arg
        .get_value_names()
        .map_or_else(|| arg.get_id().as_str().to_uppercase(), |names| names.join(" "));
    let is_optional = arg.get_num_args().is_some_and(|count| count.min_values() == 0);
    let mut name = match arg.get_long() {
        Some(long) if !arg.get_action().takes_values() || arg.is_require_equals_set() => format!("--{long}"),
        Some(long) if is_optional => format!("--{long} [{value}]"),
        Some(long) => format!("--{long} {value}"),
        None => value,
    };
    if let Some(short) = arg.get_short() {
        name = format!("-{short}, {name}");
    }
    let text = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let text = text.replace('|', "\\|");
    // A default that is not a plain value is at the end of the help.
    let (help, default) = match text.strip_suffix(')').and_then(|text| text.rsplit_once(" (default: ")) {
        Some((help, default)) => (help, default.to_owned()),
        None if arg.get_action().takes_values() => {
            let defaults: Vec<_> = arg
                .get_default_values()
                .iter()
                .map(|value| value.to_string_lossy())
                .collect();
            (&*text, defaults.join(","))
        }
        None => (&*text, String::new()),
    };
    format!("| `{name}` | {default} | {help} |\n")
}

/// Returns a table of the flag's values, if they have help of their own.
fn values(arg: &Arg) -> String {
    let mut rows = String::new();
    for value in arg.get_possible_values() {
        if let Some(help) = value.get_help() {
            let names: Vec<_> = value.get_name_and_aliases().collect();
            rows += &format!("| `{}` | {help} |\n", names.join("` or `"));
        }
    }
    match arg.get_long() {
        Some(long) if !rows.is_empty() => {
            format!("\n`--{long}` takes these values:\n\n| Value | Meaning |\n|---|---|\n{rows}")
        }
        _ => String::new(),
    }
}

fn section(command: &Command, path: &str, page: &mut String) {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    *page += &format!("\n## {path}\n\n{about}.\n");
    if let Some(rules) = command.get_after_help() {
        *page += &format!("\n{rules}\n");
    }
    if command.get_name() == "kvstore" {
        *page += &format!("\n```text{}```\n", keelson_kvstore_cli::flag_help());
        return;
    }
    let (hidden, shown): (Vec<&Arg>, Vec<&Arg>) = command.get_arguments().partition(|arg| arg.is_hide_set());
    if !shown.is_empty() {
        *page += "\n| Flag | Default | Meaning |\n|---|---|---|\n";
        page.extend(shown.iter().copied().map(row));
        page.extend(shown.iter().copied().map(values));
    }
    if command.get_name().starts_with("kube") && !hidden.is_empty() {
        let names = Vec::from_iter(hidden.iter().filter_map(|arg| Some(format!("`--{}`", arg.get_long()?))));
        *page += &format!(
            "\nThese upstream flags have no effect or are refused, and the component reports why when you pass one: {}.\n",
            names.join(", ")
        );
    }
    for inner in command.get_subcommands() {
        section(inner, &format!("{path} {}", inner.get_name()), page);
    }
}

#[test]
fn the_manual_has_every_flag() {
    let mut page = OPENING.to_owned();
    for command in super::Cli::command().get_subcommands() {
        section(command, &format!("keelson {}", command.get_name()), &mut page);
    }
    page += "\n## Keys of k3s\n\n`up` and `join` also accept these settings of k3s, as flags and in [config.yaml](../guides/configuration.md).\n\n| Key | Effect in Keelson |\n|---|---|\n";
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
