//! Stand-ins for what an API server accepts and Rust's types cannot hold.
//!
//! [`insert`] makes an object readable, and [`remove`] gives back the user's values when it is written.
//!
//! | value | stand-in |
//! |---|---|
//! | a time after 9999-12-30T22:00:00Z | an earlier time (see [`time::stand_in`]) |
//! | `null` for a required time | Go's zero time, which the server turns into `null` again |
//! | JSON that is too deep, a number beyond `f64`, half a surrogate pair | a string that holds its text |
use keelson_machinery::schema::{self, Field, Kind, Shape};
use keelson_machinery::time;
use serde::de::IgnoredAny;
use std::collections::HashSet;
use std::sync::LazyLock;

/// Lists and objects below so many levels get a stand-in. `serde_json` reads 127.
const DEPTH_MAX: usize = 120;
const ZERO_TIME: &str = "\"0001-01-01T00:00:00Z\"";
/// `serde_json` takes an object with this key for something else.
const RESERVED_KEY: &str = "\"$serde_json::private::RawValue\"";

/// How a string begins that holds JSON text. It is random, so that no user's string is taken for one.
static MARK: LazyLock<String> = LazyLock::new(|| format!("json-{:032x}:", rand::random::<u128>()));

/// Names of fields, from the field table. No name of a time is also that of a string.
struct Names {
    times: HashSet<&'static str>,
    required_times: HashSet<&'static str>,
    maps_of_times: HashSet<&'static str>,
    /// Maps of strings and fields of JSON text: the names below them are the user's.
    free: HashSet<&'static str>,
}

fn is_time(field: &Field) -> bool {
    matches!(field.kind, Kind::Time | Kind::MicroTime)
}

fn is_free(field: &Field) -> bool {
    // The kind `List` has JSON text under the name that all other lists have for their objects.
    matches!(field.kind, Kind::FieldsV1 | Kind::RawExtension | Kind::AnyJson) && field.json != "items"
        || (field.shape, field.kind) == (Shape::Map, Kind::String)
}

static NAMES: LazyLock<Names> = LazyLock::new(|| {
    let names = |wanted: fn(&Field) -> bool| {
        let fields = schema::types().iter().flat_map(|t| t.fields);
        fields.filter(|f| wanted(f)).map(|f| f.json).collect()
    };
    Names {
        times: names(is_time),
        required_times: names(|f| is_time(f) && f.required),
        maps_of_times: names(|f| is_time(f) && f.shape == Shape::Map),
        free: names(is_free),
    }
});

/// What the API has at a place in an object.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    OptionalTime,
    RequiredTime,
    Other,
}

impl Place {
    /// Of the value of `key` in the object that is the value of `parent`. A key is empty where there is none.
    fn of(parent: &str, key: &str) -> Place {
        if NAMES.required_times.contains(key) || !key.is_empty() && NAMES.maps_of_times.contains(parent) {
            Place::RequiredTime
        } else if NAMES.times.contains(key) {
            Place::OptionalTime
        } else {
            Place::Other
        }
    }
}

/// `json` with stand-ins; `None` if it needs none.
pub(super) fn insert(json: &str) -> Option<String> {
    rewrite(json, &|place, token| {
        let is_readable = match token.as_bytes().first()? {
            b'n' => return (place == Place::RequiredTime).then(|| ZERO_TIME.to_owned()),
            b'"' if place != Place::Other => return time::stand_in(token.trim_matches('"')).map(quoted),
            b'"' if token.contains("\\u") => serde_json::from_str::<String>(token).is_ok(),
            b'"' => token != RESERVED_KEY,
            b'-' | b'0'..=b'9' => serde_json::from_str::<f64>(token).is_ok(),
            b'{' | b'[' => false,
            _ => true,
        };
        (!is_readable).then(|| quoted(format!("{}{token}", *MARK)))
    })
}

/// `json` with the values that its stand-ins are for; `None` if it has none.
pub(super) fn remove(json: &str) -> Option<String> {
    let has_time = |prefix: &&str| json.contains(&format!(":\"{prefix}"));
    if !json.contains(&*MARK) && !time::STAND_IN_PREFIXES.iter().any(has_time) {
        return None;
    }
    rewrite(json, &|place, token| {
        let text = token.strip_prefix('"')?;
        if !text.starts_with(&*MARK) {
            let text = text.strip_suffix('"').filter(|_| place != Place::Other)?;
            return time::from_stand_in(text).map(quoted);
        }
        let original = serde_json::from_str::<String>(token).ok()?.split_off(MARK.len());
        serde_json::from_str::<IgnoredAny>(&original).ok().map(|_| original)
    })
}

fn quoted(text: String) -> String {
    serde_json::Value::String(text).to_string()
}

/// Offers `replace` each key and scalar, and each list or object that is too deep. `None` if nothing was replaced.
fn rewrite(json: &str, replace: &dyn Fn(Place, &str) -> Option<String>) -> Option<String> {
    let bytes = json.as_bytes();
    let (mut out, mut copied, mut at) = (String::new(), 0, 0);
    // The keys of the open lists and objects, and how many there were before the first with free names.
    let (mut open, mut free_below) = (Vec::new(), None);
    // The token before this one, and the same once a colon has shown it to be a key.
    let (mut previous, mut key) = ("", "");
    while let Some(&byte) = bytes.get(at) {
        let start = at;
        at += 1;
        match byte {
            b' ' | b'\t' | b'\r' | b'\n' | b',' => continue,
            b':' => {
                key = previous.trim_matches('"');
                continue;
            }
            b'}' | b']' => {
                open.pop()?;
                free_below.take_if(|below| *below == open.len());
                continue;
            }
            b'{' | b'[' if open.len() < DEPTH_MAX => {
                if NAMES.free.contains(key) {
                    free_below.get_or_insert(open.len());
                }
                open.push(std::mem::take(&mut key));
                continue;
            }
            _ => at = end_of_value(bytes, start),
        }
        previous = json.get(start..at)?;
        let place = Place::of(open.last().unwrap_or(&""), std::mem::take(&mut key));
        if let Some(new) = replace(if free_below.is_some() { Place::Other } else { place }, previous) {
            out.push_str(json.get(copied..start)?);
            out.push_str(&new);
            copied = at;
        }
    }
    out.push_str(json.get(copied..).filter(|_| copied > 0)?);
    Some(out)
}

/// Where the value ends that begins at `start`.
fn end_of_value(json: &[u8], start: usize) -> usize {
    let (mut depth, mut in_string, mut escaped) = (0_usize, false, false);
    for (at, &byte) in json.iter().enumerate().skip(start) {
        match byte {
            _ if in_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth > 0 => depth -= 1,
            b'}' | b']' | b',' | b':' | b' ' | b'\t' | b'\r' | b'\n' if depth == 0 => return at,
            _ => {}
        }
        in_string ^= byte == b'"' && !escaped;
        escaped = in_string && byte == b'\\' && !escaped;
    }
    json.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::{from_slice, to_vec};
    use k8s_openapi::api::apps::v1::Deployment;
    use k8s_openapi::api::core::v1::Service;

    /// Names alone decide what is a time, so they must be unambiguous in the whole API.
    #[test]
    fn names_tell_times_from_text() {
        fn holds_time(field: &Field, seen: &mut HashSet<schema::TypeId>) -> bool {
            let below = field.message().filter(|id| seen.insert(*id));
            is_time(field) || below.is_some_and(|id| schema::get(id).fields.iter().any(|f| holds_time(f, seen)))
        }
        for field in schema::types().iter().flat_map(|t| t.fields) {
            assert_eq!(NAMES.times.contains(field.json), is_time(field), "{}", field.json);
            assert!(!is_time(field) || field.shape != Shape::List, "{}", field.json);
            let is_hidden = NAMES.free.contains(field.json) && holds_time(field, &mut HashSet::new());
            assert!(!is_hidden, "{}", field.json);
        }
    }

    #[test]
    fn an_object_is_written_as_it_was_read() {
        let deep = format!("{}1{}", "{\"f:a\":".repeat(500), "}".repeat(500));
        let sets = [
            "{}",
            &deep,
            r#"{"a":1e999}"#,
            r#"{"\ud800":"\udc00"}"#,
            r#"{"$serde_json::private::RawValue":"}"}"#,
        ];
        let times = [
            "0000-01-01T00:00:00+23:59",
            "0000-01-01T00:00:00Z",
            "9999-12-30T22:00:00Z",
            "9999-12-31T00:00:00Z",
            "9999-12-31T23:59:59Z",
            "9999-12-31T23:59:59-23:00",
        ];
        for (set, time) in sets.iter().flat_map(|set| times.map(|time| (set, time))) {
            let metadata = format!(
                r#"{{"annotations":{{"a":"9999-09-22T00:00:00Z","time":"{time}"}},"creationTimestamp":"{time}","managedFields":[{{"fieldsV1":{set},"time":"{time}"}}]}}"#
            );
            let text = format!(
                r#"{{"apiVersion":"apps/v1","kind":"Deployment","metadata":{{}},"spec":{{"selector":{{}},"template":{{"metadata":{metadata}}}}}}}"#
            );
            let object: Deployment = from_slice(text.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(to_vec(&object).unwrap()).unwrap(), text);
            let seen = object.spec.unwrap().template.metadata.unwrap();
            assert_eq!(seen.annotations.unwrap()["time"], time, "text stays text");
        }
    }

    #[test]
    fn a_map_may_hold_any_times() {
        let text = br#"{"status":{"disruptedPods":{"a":null,"b":"9999-12-31T23:59:59Z"}}}"#;
        let budget: k8s_openapi::api::policy::v1::PodDisruptionBudget = from_slice(text).unwrap();
        let times = &crate::json::to_value(&budget).unwrap()["status"]["disruptedPods"];
        assert_eq!(
            [&times["a"], &times["b"]],
            ["0001-01-01T00:00:00Z", "9999-12-31T23:59:59Z"]
        );
    }

    #[test]
    fn a_required_time_may_be_null() {
        let text = br#"{"status": {"conditions": [{"type": "A", "lastTransitionTime" : null}]}}"#;
        let service: Service = from_slice(text).unwrap();
        assert_eq!(service.status.unwrap().conditions.unwrap()[0].type_, "A");
    }
}
