//! Records what each component shows at `/flagz`, without secrets.

use super::arguments::{name_of, secret_part};
use clap::{ArgMatches, Command};
use keelson_status_pages::{Flags, record_flags};
use keelson_stdx::secret;

fn without_secrets(arguments: &[String]) -> Flags {
    let mut flags = Flags::new();
    for argument in arguments {
        let name = name_of(argument);
        let value = argument.split_once('=').map_or("true", |(_, value)| value);
        let secrets = value
            .split(',')
            .filter(|item| item.contains("://"))
            .filter_map(secret::url_credentials);
        let whole_value = (name == "manifest-url-header").then_some(value);
        let shown = secret::hide(
            value,
            whole_value.into_iter().chain(secret_part(argument)).chain(secrets),
        );
        flags
            .entry(name.to_owned())
            .and_modify(|values| values.extend([",", &shown]))
            .or_insert(shown);
    }
    flags
}

/// Records the flags that `keelson up` was told to pass to a component, each as `NAME=VALUE`.
pub fn record_arguments(component: &str, arguments: &[String]) {
    record_flags(component, without_secrets(arguments));
}

/// Records the flags of a component that runs alone, with their defaults.
pub fn record_command_line(program: &Command, matches: &ArgMatches) {
    let Some((name, matches)) = matches.subcommand() else {
        return;
    };
    let Some(component) = program
        .find_subcommand(name)
        .filter(|_| keelson_standalone::NAMES.contains(&name))
    else {
        return;
    };
    let mut arguments = Vec::new();
    for flag in component.get_arguments() {
        if let Some(flag_name) = flag.get_long()
            && let Ok(Some(values)) = matches.try_get_raw(flag.get_id().as_str())
        {
            arguments.extend(values.map(|value| format!("{flag_name}={}", value.display())));
        }
    }
    record_arguments(name, &arguments);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_secret_is_shown() {
        let arguments = [
            "etcd-servers=https://root:SECRET-1@one,https://root:SECRET-2@two",
            "problems-webhook=https://chat.example/SECRET",
            "manifest-url-header=Authorization:SECRET",
            "api-audiences=one",
            "api-audiences=two",
        ];
        let flags = without_secrets(&arguments.map(String::from));
        assert!(!format!("{flags:?}").contains("SECRET"), "{flags:?}");
        assert_eq!(flags["api-audiences"], "one,two");
    }
}
