//! Upstream's flags that a component does not act on. Each says why: what it would turn on is not built, which is
//! an error; or it asks for what is so anyway; or there is nothing that it could act on, which is a warning.

use clap::builder::ArgAction;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, Error, FromArgMatches};
use std::marker::PhantomData;

#[derive(Clone, Copy)]
pub enum Verdict {
    /// These values ask for what is so anyway; any other is refused.
    Only(&'static [&'static str], &'static str),
    /// Taken with a warning.
    Idle(&'static str),
    /// Any value but this one is accepted with a warning.
    Unless(&'static str, &'static str),
    Missing(&'static str),
}

use Verdict::{Idle, Missing, Only, Unless};

/// Whether the flag is a switch, which may stand without a value.
pub type Row = (&'static str, bool, Verdict);

/// The flags of one component.
pub trait Flags {
    const ROWS: &[Row];
}

/// What was given of them and has no effect: a sentence each, for the log.
pub struct Others<T> {
    pub warnings: Vec<String>,
    table: PhantomData<T>,
}

impl<T: Flags> Args for Others<T> {
    fn augment_args(command: Command) -> Command {
        command.args(T::ROWS.iter().map(|(name, switch, _)| {
            let arg = Arg::new(*name).long(*name).hide(true).action(ArgAction::Append);
            match switch {
                true => arg.num_args(0..=1).require_equals(true).default_missing_value("true"),
                false => arg,
            }
        }))
    }
    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<T: Flags> FromArgMatches for Others<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut warnings = Vec::new();
        for (name, _, verdict) in T::ROWS {
            if matches.value_source(name) != Some(ValueSource::CommandLine) {
                continue;
            }
            let refused = |why: &str| Error::raw(ErrorKind::InvalidValue, format!("--{name}: {why}\n"));
            let given = matches.get_many::<String>(name).into_iter().flatten();
            let last_value = given.last().map_or("", String::as_str);
            match verdict {
                // An empty value is upstream's default, and asks for nothing.
                Missing(_)
                    if matches
                        .get_many::<String>(name)
                        .into_iter()
                        .flatten()
                        .all(String::is_empty) => {}
                Missing(why) => return Err(refused(why)),
                Unless(value, _) if last_value == *value => {}
                Idle(why) | Unless(_, why) => warnings.push(format!("--{name} has no effect: {why}")),
                Only(values, _) if values.contains(&last_value) => {}
                Only(_, why) => return Err(refused(&format!("{last_value:?} is not possible: {why}"))),
            }
        }
        Ok(Others {
            warnings,
            table: PhantomData,
        })
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
