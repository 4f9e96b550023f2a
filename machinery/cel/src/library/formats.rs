//! Named formats: `format.dns1123Label().validate(s)` gives a list of what is wrong, or nothing
//! (upstream: apiserver, pkg/cel/library/format.go).
use super::Row;
use crate::value::{Error, Evaluated, Value};
use keelson_machinery::names::{dns_1035_label, dns_label, dns_subdomain, label_value, qualified_name};
use keelson_machinery::structural::{is_format, is_request_uri};

#[derive(Debug)]
pub struct Format {
    pub name: &'static str,
    pub check: fn(&str) -> Vec<String>,
    /// The length of the regular expression that checking is as dear as.
    pub regex_chars: u64,
}

pub(super) const ROWS: &[Row] = &[
    (
        "validate",
        "format-validate",
        ".(Format, string) -> optional(list(string))",
        validate,
    ),
    ("format.named", "format-named", "(string) -> optional(Format)", named),
    ("format.dns1123Label", "format", "() -> Format", |_| {
        Ok(Value::Format(&LABEL))
    }),
    ("format.dns1123Subdomain", "format", "() -> Format", |_| {
        Ok(Value::Format(&SUBDOMAIN))
    }),
    ("format.dns1035Label", "format", "() -> Format", |_| {
        Ok(Value::Format(&OLD_LABEL))
    }),
    ("format.qualifiedName", "format", "() -> Format", |_| {
        Ok(Value::Format(&QUALIFIED))
    }),
    ("format.dns1123LabelPrefix", "format", "() -> Format", |_| {
        Ok(Value::Format(&LABEL_PREFIX))
    }),
    ("format.dns1123SubdomainPrefix", "format", "() -> Format", |_| {
        Ok(Value::Format(&SUBDOMAIN_PREFIX))
    }),
    ("format.dns1035LabelPrefix", "format", "() -> Format", |_| {
        Ok(Value::Format(&OLD_LABEL_PREFIX))
    }),
    ("format.labelValue", "format", "() -> Format", |_| {
        Ok(Value::Format(&LABEL_VALUE))
    }),
    ("format.uri", "format", "() -> Format", |_| Ok(Value::Format(&URI))),
    ("format.uuid", "format", "() -> Format", |_| Ok(Value::Format(&UUID))),
    ("format.byte", "format", "() -> Format", |_| Ok(Value::Format(&BYTE))),
    ("format.date", "format", "() -> Format", |_| Ok(Value::Format(&DATE))),
    ("format.datetime", "format", "() -> Format", |_| {
        Ok(Value::Format(&DATETIME))
    }),
];

const fn format(name: &'static str, regex_chars: u64, check: fn(&str) -> Vec<String>) -> Format {
    Format {
        name,
        check,
        regex_chars,
    }
}
static LABEL: Format = format("DNS1123Label", 30, dns_label);
static SUBDOMAIN: Format = format("DNS1123Subdomain", 60, dns_subdomain);
static OLD_LABEL: Format = format("DNS1035Label", 30, dns_1035_label);
static QUALIFIED: Format = format("QualifiedName", 60, qualified_name);
static LABEL_PREFIX: Format = format("DNS1123LabelPrefix", 30, |s| dns_label(&prefix(s)));
static SUBDOMAIN_PREFIX: Format = format("DNS1123SubdomainPrefix", 60, |s| dns_subdomain(&prefix(s)));
static OLD_LABEL_PREFIX: Format = format("DNS1035LabelPrefix", 30, |s| dns_1035_label(&prefix(s)));
static LABEL_VALUE: Format = format("LabelValue", 40, label_value);
static URI: Format = format("URI", 1103, |s| match is_request_uri(s) {
    true => Vec::new(),
    false => vec![super::urls::refused(s)],
});
static UUID: Format = format("uuid", 70, |s| known("uuid", s, "does not match the UUID format"));
static BYTE: Format = format("byte", 84, |s| known("byte", s, "invalid base64"));
static DATE: Format = format("date", 71, |s| known("date", s, "invalid date"));
static DATETIME: Format = format("datetime", 71, |s| known("datetime", s, "invalid datetime"));

fn known(name: &str, text: &str, why: &str) -> Vec<String> {
    match is_format(name, text) {
        true => Vec::new(),
        false => vec![why.into()],
    }
}
/// Something follows a prefix, so that it may end in a dash.
fn prefix(text: &str) -> String {
    match text.strip_suffix('-') {
        Some(rest) if !rest.is_empty() => format!("{rest}a"),
        _ => text.to_owned(),
    }
}

fn validate<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    let [Value::Format(format), text] = args else {
        return Err(Error::NO_OVERLOAD);
    };
    let wrong = (format.check)(text.as_str()?);
    Ok(match wrong.is_empty() {
        true => Value::NONE,
        false => Value::some(Value::list(wrong.into_iter().map(Value::text).collect())),
    })
}

fn named<'a>(args: &mut [Value<'a>]) -> Evaluated<'a> {
    let name = args.first().ok_or(Error::NO_OVERLOAD)?.as_str()?;
    let name = format!("format.{name}");
    let row = ROWS
        .iter()
        .find(|(function, id, ..)| *function == name && *id == "format");
    Ok(match row {
        Some((.., call)) => Value::some(call(&mut [])?),
        None => Value::NONE,
    })
}
