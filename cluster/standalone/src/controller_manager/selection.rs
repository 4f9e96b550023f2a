//! `--controllers` and the `--concurrent-*` flags, made from the table of controllers.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches, value_parser};
use keelson_controllers::CONTROLLERS;
use std::collections::BTreeMap;

pub struct Selection {
    pub controllers: Vec<String>,
    /// By name of controller.
    pub workers: BTreeMap<&'static str, usize>,
}

fn names(on_by_default: bool) -> String {
    let chosen = CONTROLLERS
        .iter()
        .filter(|c| c.exists() && c.on_by_default == on_by_default);
    chosen.map(|c| format!("\n  {}", c.name)).collect()
}

impl Args for Selection {
    fn augment_args(command: Command) -> Command {
        let help = "Controllers to run. * enables all that are on by default, NAME enables one, and -NAME disables one";
        let controllers = Arg::new("controllers")
            .long("controllers")
            .value_name("NAMES")
            .action(ArgAction::Append)
            .value_delimiter(',')
            .allow_hyphen_values(true)
            .default_value("*")
            .help(help)
            .long_help(format!(
                "{help}\n\nOn by default:{}\n\nOff by default:{}",
                names(true),
                names(false)
            ));
        let workers = CONTROLLERS.iter().filter_map(|c| {
            let flag = c.workers_flag?;
            let help = format!("Number of concurrent workers of {} (default: {})", c.name, c.workers);
            Some(
                Arg::new(flag)
                    .long(flag)
                    .value_name("N")
                    .value_parser(value_parser!(u16).range(1..))
                    .help(help),
            )
        });
        command.arg(controllers).args(workers)
    }
    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Selection {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let workers = CONTROLLERS
            .iter()
            .filter_map(|c| Some((c.name, usize::from(*matches.get_one::<u16>(c.workers_flag?)?))));
        let named = matches.get_many::<String>("controllers").into_iter().flatten();
        Ok(Selection {
            controllers: named.filter(|name| !name.is_empty()).cloned().collect(),
            workers: workers.collect(),
        })
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
