//! The table of a component's configuration fields in its `fields.txt`, and the flags that mirror them.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use keelson_stdx::duration;
use serde_json::{Value, json};
use std::marker::PhantomData;

/// One kind of configuration file.
pub trait Schema {
    const API_VERSION: &str;
    const KIND: &str;
    /// The key of the configuration in `/configz`.
    const CONFIGZ: &str;
    /// The text of `fields.txt`.
    const FIELDS: &str;
    /// Fields that take the value of another if the files set only that other.
    const FALLBACKS: &[(&str, &str)] = &[];
}

/// What a value other than the default does.
#[derive(Clone, Copy, PartialEq)]
pub enum Effect {
    Acts,
    Warns(&'static str),
    Refuses(&'static str),
}

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Switch,
    Number,
    /// A number for which 0 in a file selects the default.
    Count,
    /// A duration.
    Period,
    Text,
    /// Relative to the configuration file that names it.
    Path,
    List,
    Map,
    Taints,
    /// Checked by whoever reads it.
    Other,
}

#[derive(Clone, Copy)]
pub struct Field {
    /// With dots, as in `authorization.mode`.
    pub path: &'static str,
    pub kind: Kind,
    pub effect: Effect,
    flag: Option<&'static str>,
    default: Option<&'static str>,
}

/// All fields.
pub fn all(table: &'static str) -> impl Iterator<Item = Field> {
    let mut effect = Effect::Acts;
    table.lines().filter_map(move |line| {
        match line.split_once(": ") {
            Some(("warns", why)) => effect = Effect::Warns(why),
            Some(("refuses", why)) => effect = Effect::Refuses(why),
            _ => {}
        }
        let mut words = line.strip_prefix(' ')?.split_whitespace();
        let mut next = || words.next().filter(|word| *word != "-");
        Some(Field {
            path: next()?,
            flag: next(),
            kind: Kind::named(next()?)?,
            default: next(),
            effect,
        })
    })
}

impl Field {
    /// Null where there is none.
    pub fn default(&self) -> Value {
        self.default
            .and_then(|text| self.kind.parse(text).ok())
            .unwrap_or_default()
    }

    pub fn is_default(&self, value: &Value) -> bool {
        match (self.kind, self.default) {
            (_, None) => is_blank(value),
            (Kind::Period, Some(default)) => value.as_str().map(duration::parse) == Some(duration::parse(default)),
            _ => *value == self.default(),
        }
    }
}

/// Whether it holds nothing but zero values. Tools written in Go print those for what nobody set.
fn is_blank(value: &Value) -> bool {
    match value {
        Value::Object(map) => map.values().all(is_blank),
        Value::Array(list) => list.is_empty(),
        _ => value.is_null() || value == 0 || matches!(value.as_str(), Some("" | "0" | "0s")),
    }
}

impl Kind {
    fn named(name: &str) -> Option<Kind> {
        Some(match name {
            "switch" => Kind::Switch,
            "number" => Kind::Number,
            "count" => Kind::Count,
            "period" => Kind::Period,
            "text" => Kind::Text,
            "path" => Kind::Path,
            "list" => Kind::List,
            "map" => Kind::Map,
            "taints" => Kind::Taints,
            "other" => Kind::Other,
            _ => return None,
        })
    }

    /// Converts a flag's text to the value that a file would hold.
    pub fn parse(self, text: &str) -> Result<Value, String> {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        match self {
            Kind::Switch => match text.to_lowercase().as_str() {
                "1" | "t" | "true" => Ok(true.into()),
                "0" | "f" | "false" => Ok(false.into()),
                _ => Err("expected true or false".to_owned()),
            },
            Kind::Number | Kind::Count => text.parse::<i64>().map(Value::from).map_err(|e| e.to_string()),
            Kind::Period => duration::parse(text).map(|_| text.into()),
            Kind::Text | Kind::Path | Kind::Other => Ok(text.into()),
            Kind::List => Ok(items.collect()),
            // Eviction thresholds are written with `<`.
            Kind::Map => items
                .map(|item| {
                    item.split_once(['=', '<'])
                        .ok_or_else(|| format!("{item:?} has no value"))
                })
                .collect(),
            Kind::Taints => items.map(taint).collect(),
        }
    }

    /// Checks a file's value. Returns whether it is set: some zero values select the default.
    pub fn check(self, value: &Value) -> Result<bool, String> {
        let (set, expected) = match self {
            Kind::Switch => (value.as_bool().map(|_| true), "true or false"),
            Kind::Number => (value.as_i64().map(|_| true), "an integer"),
            Kind::Count => (value.as_i64().map(|n| n != 0), "an integer"),
            Kind::Period => (
                value.as_str().map(duration::parse).transpose()?.map(|d| !d.is_zero()),
                "a duration",
            ),
            Kind::Text => (value.as_str().map(|text| !text.is_empty()), "a string"),
            Kind::Path => (value.as_str().map(|_| true), "a string"),
            Kind::List | Kind::Taints => (value.as_array().map(|_| true), "a list"),
            Kind::Map => (value.as_object().map(|_| true), "a map"),
            Kind::Other => return Ok(true),
        };
        set.ok_or_else(|| format!("expected {expected}, got {value}"))
    }
}

/// `key[=value]:effect`
pub(crate) fn taint(text: &str) -> Result<Value, String> {
    let (pair, effect) = text
        .split_once(':')
        .ok_or_else(|| format!("invalid taint spec: {text}"))?;
    Ok(match pair.split_once('=') {
        Some((key, value)) => json!({"key": key, "value": value, "effect": effect}),
        None => json!({"key": pair, "effect": effect}),
    })
}

/// The values given by flags, by the path of their field.
pub struct Overrides<S>(pub Vec<(&'static str, Value)>, PhantomData<S>);

impl<S> Overrides<S> {
    pub fn none() -> Self {
        Overrides(Vec::new(), PhantomData)
    }
}

impl<S: Schema> Args for Overrides<S> {
    fn augment_args(command: Command) -> Command {
        command.args(all(S::FIELDS).filter_map(|field| {
            let flag = field.flag?;
            let default = field.default.map(|d| format!(" (default: {d})")).unwrap_or_default();
            let arg = Arg::new(flag)
                .long(flag)
                .short((flag == "v").then_some('v'))
                .value_name("VALUE")
                .help_heading("Fields of the configuration file")
                .help(format!("Sets the field `{}`{default}", field.path))
                .hide(field.effect != Effect::Acts)
                .action(ArgAction::Append)
                .value_parser(move |text: &str| field.kind.parse(text));
            Some(match field.kind {
                Kind::Switch => arg.num_args(0..=1).require_equals(true).default_missing_value("true"),
                _ => arg.allow_negative_numbers(true),
            })
        }))
    }
    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<S: Schema> FromArgMatches for Overrides<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |field: Field| {
            Some((
                field.path,
                matches.get_many::<Value>(field.flag?)?.cloned().reduce(repeat)?,
            ))
        };
        Ok(Overrides(all(S::FIELDS).filter_map(given).collect(), PhantomData))
    }
    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// A repeated flag adds to a list or map, and replaces anything else.
fn repeat(earlier: Value, later: Value) -> Value {
    match (earlier, later) {
        (Value::Array(a), Value::Array(b)) => a.into_iter().chain(b).collect(),
        (Value::Object(a), Value::Object(b)) => a.into_iter().chain(b).collect(),
        (_, later) => later,
    }
}
