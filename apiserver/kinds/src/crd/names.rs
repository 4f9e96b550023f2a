//! Which names a definition gets (upstream: pkg/controller/status/naming_controller.go, pkg/controller/establish).
use super::conditions::{Condition, is_true, set_condition};
use keelson_machinery::go_text::quote;
use keelson_machinery::meta;
use keelson_machinery::status::aggregate;
use keelson_machinery::tree::{items, strings, text};
use serde_json::{Map, Value, json};
use std::collections::HashSet;

/// Gives a definition the names that nobody else of its group has, and says so in `NamesAccepted` and `Established`.
/// `others` are the other definitions of the group, with their status. `now` is the time in RFC 3339. False where
/// nothing changed.
///
/// A name that is taken keeps its earlier accepted value; the rest is accepted. Once established, a definition stays so.
pub fn settle_names<'a>(definition: &mut Value, others: impl IntoIterator<Item = &'a Value>, now: &str) -> bool {
    let wanted = definition["spec"]["names"].clone();
    let mut accepted = match definition["status"]["acceptedNames"].take() {
        Value::Object(names) => Value::Object(names),
        _ => json!({"plural": "", "kind": ""}),
    };
    let before = accepted.clone();
    // Plural, singular and short names share one pool, kinds another; what this definition has already is in them.
    let (mut resources, mut kinds) = (HashSet::new(), HashSet::new());
    let theirs: Vec<&Value> = others.into_iter().map(|d| &d["status"]["acceptedNames"]).collect();
    for names in theirs.into_iter().chain([&before]) {
        resources.extend([text(&names["plural"]), text(&names["singular"])]);
        resources.extend(items(&names["shortNames"]).iter().filter_map(Value::as_str));
        kinds.extend([text(&names["kind"]), text(&names["listKind"])]);
    }
    let in_use = |name: &str, own: &str, pool: &HashSet<&str>| {
        (name != own && pool.contains(name)).then(|| format!("{} is already in use", quote(name)))
    };
    // Of several conflicts the last one is told.
    let mut conflict = None;
    for (key, pool, reason) in [
        ("plural", &resources, "PluralConflict"),
        ("singular", &resources, "SingularConflict"),
        ("shortNames", &resources, "ShortNamesConflict"),
        ("kind", &kinds, "KindConflict"),
        ("listKind", &kinds, "ListKindConflict"),
    ] {
        let taken = if key == "shortNames" {
            let own: std::collections::HashSet<_> = strings(&before[key]).into_iter().collect();
            let new = items(&wanted[key]).iter().filter_map(Value::as_str);
            let mut taken: Vec<String> = Vec::new();
            let mut seen = std::collections::HashSet::new();
            for name in new.filter(|name| !own.contains(*name) && seen.insert(*name)) {
                taken.extend(in_use(name, "", pool));
            }
            aggregate(&taken)
        } else {
            in_use(text(&wanted[key]), text(&before[key]), pool)
        };
        match taken {
            Some(why) => conflict = Some((reason, why)),
            None => keep(&mut accepted, &wanted, key),
        }
    }
    keep(&mut accepted, &wanted, "categories");
    let mut changed = accepted != before;
    if let Some(status) = definition.as_object_mut().and_then(|d| meta::child_mut(d, "status")) {
        status.insert("acceptedNames".into(), accepted);
    }
    let names = match &conflict {
        Some((reason, why)) => Condition::new("NamesAccepted", false, reason, why.as_str()),
        None => Condition::new("NamesAccepted", true, "NoConflicts", "no conflicts found"),
    };
    changed |= set_condition(definition, &names, now);
    if !is_true(definition, "Established") {
        let has_one = items(&definition["status"]["conditions"])
            .iter()
            .any(|c| c["type"] == "Established");
        if conflict.is_none() {
            let installing = Condition::new("Established", false, "Installing", ACCEPTED);
            changed |= set_condition(definition, &installing, now);
        } else if !has_one {
            let waiting = Condition::new("Established", false, "NotAccepted", "not all names are accepted");
            changed |= set_condition(definition, &waiting, now);
        }
    }
    changed
}

const ACCEPTED: &str = "the initial names have been accepted";

fn keep(accepted: &mut Value, wanted: &Value, key: &str) {
    let accepted: Option<&mut Map<String, Value>> = accepted.as_object_mut();
    let Some(accepted) = accepted else { return };
    match wanted.get(key).filter(|v| !v.is_null()) {
        Some(value) => accepted.insert(key.to_owned(), value.clone()),
        None => accepted.remove(key),
    };
}

/// The second step, once the server serves the kind: `Established` becomes True, unless the certificates of its
/// conversion webhook cannot be read. False where nothing changed.
pub fn establish(definition: &mut Value, has_valid_ca: bool, now: &str) -> bool {
    if !is_true(definition, "NamesAccepted") || is_true(definition, "Established") {
        return false;
    }
    let condition = if has_valid_ca {
        Condition::new("Established", true, "InitialNamesAccepted", ACCEPTED)
    } else {
        let why = "The conversion webhook CABundle is invalid";
        Condition::new("Established", false, "InvalidCABundle", why)
    };
    set_condition(definition, &condition, now)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn definition(plural: &str, short: &[&str], kind: &str) -> Value {
        json!({"spec": {"names": {
            "plural": plural, "singular": kind.to_lowercase(), "kind": kind, "listKind": format!("{kind}List"),
            "shortNames": short, "categories": ["all"],
        }}})
    }
    fn said(d: &Value, kind: &str) -> String {
        let found = items(&d["status"]["conditions"]).iter().find(|c| c["type"] == kind);
        let found = found.cloned().unwrap_or_default();
        format!(
            "{} {}: {}",
            text(&found["status"]),
            text(&found["reason"]),
            text(&found["message"])
        )
    }

    #[test]
    fn the_first_one_gets_the_names() {
        let mut first = definition("foos", &["f"], "Foo");
        assert!(settle_names(&mut first, [], "1"));
        assert_eq!(first["status"]["acceptedNames"], first["spec"]["names"]);
        assert_eq!(said(&first, "NamesAccepted"), "True NoConflicts: no conflicts found");
        assert_eq!(
            said(&first, "Established"),
            "False Installing: the initial names have been accepted"
        );
        assert!(!settle_names(&mut first, [], "2"), "nothing is left to do");
        assert!(establish(&mut first, true, "3") && !establish(&mut first, true, "4"));
        assert_eq!(
            said(&first, "Established"),
            "True InitialNamesAccepted: the initial names have been accepted"
        );

        let mut second = definition("bars", &["f", "foo", "b"], "Foo");
        settle_names(&mut second, [&first], "5");
        assert_eq!(
            second["status"]["acceptedNames"],
            json!({"plural": "bars", "kind": "", "categories": ["all"]}),
            "the rest is taken"
        );
        assert_eq!(
            said(&second, "NamesAccepted"),
            "False ListKindConflict: \"FooList\" is already in use"
        );
        assert_eq!(
            said(&second, "Established"),
            "False NotAccepted: not all names are accepted"
        );
        assert!(!establish(&mut second, true, "6"));

        // A later conflict does not take back what is established.
        first["spec"]["names"]["shortNames"] = json!(["f", "bars", "foo"]);
        settle_names(&mut first, [&second], "7");
        assert_eq!(
            said(&first, "NamesAccepted"),
            "False ShortNamesConflict: [\"bars\" is already in use, \"foo\" is already in use]"
        );
        assert_eq!(first["status"]["acceptedNames"]["shortNames"], json!(["f"]));
        assert!(is_true(&first, "Established"));
    }

    #[test]
    fn certificates_that_cannot_be_read_are_told() {
        let mut d = definition("foos", &[], "Foo");
        settle_names(&mut d, [], "1");
        assert!(establish(&mut d, false, "2"));
        assert_eq!(
            said(&d, "Established"),
            "False InvalidCABundle: The conversion webhook CABundle is invalid"
        );
    }
}
