//! The syntax of a setting's value: the shape of its flag, and the parser that flags and files share.

use super::arguments;
use super::setting::{Form, Merge};
use clap::builder::{BoolValueParser, EnumValueParser, PossibleValue, StringValueParser, TypedValueParser};
use clap::{Arg, ArgAction, Args, Command, Error, ValueEnum};
use keelson_stdx::Secret;

type Parser<T> = Box<dyn Fn(&Arg, &[String]) -> Result<T, Error> + Send + Sync>;

/// The syntax of a setting whose value has the type `T`.
pub struct Syntax<T> {
    /// The flag, which has no name yet.
    pub flag: Arg,
    pub form: Form,
    pub merge: Merge,
    /// Parses the texts of one source. It gets the named flag, for its error messages.
    pub parse: Parser<T>,
}

fn parse_one<P: TypedValueParser>(parser: &P, flag: &Arg, text: &str) -> Result<P::Value, Error> {
    parser.parse_ref(&Command::new("keelson"), Some(flag), text.as_ref())
}

fn syntax<P: TypedValueParser, T: 'static>(
    value_name: &'static str,
    parser: P,
    parse: fn(&P, &Arg, &[String]) -> Result<T, Error>,
) -> Syntax<T> {
    let flag = Arg::default().value_name(value_name).num_args(1).action(ArgAction::Set);
    Syntax {
        flag: flag.value_parser(parser.clone()),
        form: Form::Plain,
        merge: Merge::Replace,
        parse: Box::new(move |flag, texts| parse(&parser, flag, texts)),
    }
}

/// Returns the parser that accepts any text.
pub fn text() -> StringValueParser {
    StringValueParser::new()
}

/// Returns the parser that accepts any text as a secret.
pub fn secret() -> impl TypedValueParser<Value = Secret> {
    text().map(Secret::from)
}

/// One value, which the flag must have.
pub fn required<P: TypedValueParser>(value_name: &'static str, parser: P) -> Syntax<P::Value> {
    syntax(value_name, parser, |parser, flag, texts| {
        parse_one(parser, flag, texts.last().map_or("", String::as_str))
    })
}

/// One value, or none.
pub fn optional<P: TypedValueParser>(value_name: &'static str, parser: P) -> Syntax<Option<P::Value>> {
    syntax(value_name, parser, |parser, flag, texts| {
        texts.last().map(|text| parse_one(parser, flag, text)).transpose()
    })
    .with(|flag| flag.num_args(0..=1))
}

/// `true` or `false`. The flag alone means `true`.
pub fn switch() -> Syntax<bool> {
    let syntax = syntax("BOOL", BoolValueParser::new(), |parser, flag, texts| {
        texts.last().map_or(Ok(false), |text| parse_one(parser, flag, text))
    });
    Syntax {
        form: Form::Switch,
        ..syntax.with(|flag| flag.num_args(0..=1).default_missing_value("true"))
    }
}

/// Any number of values, each in a flag of its own.
fn repeated<P: TypedValueParser>(value_name: &'static str, parser: P) -> Syntax<Vec<P::Value>> {
    syntax(value_name, parser, |parser, flag, texts| {
        let items = texts
            .iter()
            .flat_map(|text| text.split(|c| Some(c) == flag.get_value_delimiter()));
        items.map(|item| parse_one(parser, flag, item)).collect()
    })
    .with(|flag| flag.action(ArgAction::Append))
}

/// A comma-separated list, which the flag must have.
pub fn required_list<P: TypedValueParser>(value_name: &'static str, parser: P) -> Syntax<Vec<P::Value>> {
    repeated(value_name, parser).with(|flag| flag.value_delimiter(','))
}

/// A comma-separated list, which may be empty.
pub fn list<P: TypedValueParser>(value_name: &'static str, parser: P) -> Syntax<Vec<P::Value>> {
    required_list(value_name, parser).with(|flag| flag.num_args(0..=1))
}

/// A list of the values of an enum. Its flag also lets other names pass, which are reported when the files are read.
pub fn lenient_list<E: ValueEnum + Send + Sync + 'static>(value_name: &'static str) -> Syntax<Vec<E>> {
    list(value_name, EnumValueParser::<E>::new()).with(|flag| flag.value_parser(AnyName(EnumValueParser::<E>::new())))
}

/// Accepts any text, and shows the values of its inner parser in the help.
#[derive(Clone)]
struct AnyName<P>(P);

impl<P: TypedValueParser> TypedValueParser for AnyName<P> {
    type Value = String;

    fn parse_ref(&self, command: &Command, flag: Option<&Arg>, value: &std::ffi::OsStr) -> Result<String, Error> {
        text().parse_ref(command, flag, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        self.0.possible_values()
    }
}

/// The flags of the component whose command line is `A`, each as `NAME=VALUE`.
pub fn flags_of<A: Args + 'static>() -> Syntax<Vec<String>> {
    repeated("NAME=VALUE", arguments::parse::<A>)
        .with(|flag| flag.allow_hyphen_values(true))
        .merged(Merge::ByName)
}

impl<T> Syntax<T> {
    fn with(mut self, change: impl FnOnce(Arg) -> Arg) -> Self {
        self.flag = change(self.flag);
        self
    }

    /// Accepts the setting under another name too.
    pub fn alias(self, name: &'static str) -> Self {
        self.with(|flag| flag.alias(name))
    }

    /// Sets [`Form::Path`].
    pub fn path(self) -> Self {
        Syntax {
            form: Form::Path,
            ..self
        }
    }

    /// Sets [`Form::Lowercase`].
    pub fn lowercase(self) -> Self {
        Syntax {
            form: Form::Lowercase,
            ..self
        }
    }

    /// Sets [`Form::Joined`].
    pub fn joined(self) -> Self {
        Syntax {
            form: Form::Joined,
            ..self
        }
    }

    /// Sets how the values from different sources combine.
    pub fn merged(self, merge: Merge) -> Self {
        Syntax { merge, ..self }
    }
}
