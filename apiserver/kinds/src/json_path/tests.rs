#![allow(clippy::unwrap_used)]
use super::*;
use serde_json::json;

fn found(path: &str, object: &Value) -> Result<Value, String> {
    let found = JsonPath::parse(path)?.find(object)?;
    Ok(found.into_iter().map(Cow::into_owned).collect())
}

#[test]
fn paths_lead_where_upstream_goes() {
    let object = json!({
        "metadata": {"name": "n", "annotations": {"a.b/c": "x", "a": {"b": 1}}},
        "status": {"conditions": [
            {"type": "Synced", "status": "True", "n": 1},
            {"type": "Ready", "status": "False", "n": 2, "why": "it's"},
            {"type": "Old", "n": 2.5},
        ], "empty": [], "none": null},
    });
    for (path, expected) in [
        (".metadata.name", json!(["n"])),
        ("$.metadata.name", json!(["n"])),
        ("@.metadata['name']", json!(["n"])),
        (r".metadata.annotations.a\.b/c", json!(["x"])),
        (r".metadata.annotations['a\.b/c']", json!(["x"])),
        (".metadata.annotations['a.b']", json!([1])),
        (".metadata.nope.more", json!([])),
        (".metadata.name.more", json!([])),
        (".status.none", json!([null])),
        (".status.none[0]", json!([])),
        (".status.empty[*]", json!([])),
        (".status.conditions[0].type", json!(["Synced"])),
        (".status.conditions[-1].type", json!(["Old"])),
        (".status.conditions[*].type", json!(["Synced", "Ready", "Old"])),
        (".status.conditions[0:3:2].type", json!(["Synced", "Old"])),
        (".status.conditions[0,1].type", json!(["Synced", "Ready"])),
        (".status.conditions[?(@.type==\"Ready\")].status", json!(["False"])),
        (".status.conditions[?(@.type == 'Ready')].status", json!(["False"])),
        (".status.conditions[?(@.why=='it\\'s')].type", json!(["Ready"])),
        (".status.conditions[?(@.why==\"a)b\")].type", json!([])),
        (".status.conditions[?(@.status)].type", json!(["Synced", "Ready"])),
        (
            ".status.conditions[?(@.type!=\"Ready\")].type",
            json!(["Synced", "Old"]),
        ),
        (
            ".status.conditions[?(@.type[0])].type",
            json!(["Synced", "Ready", "Old"]),
        ),
        (".status..status", json!(["True", "False"])),
        (".metadata.annotations.*", json!([{"b": 1}, "x"])),
    ] {
        assert_eq!(found(path, &object), Ok(expected), "{path}");
    }
    for (path, why) in [
        (".status.conditions[5]", "array index out of bounds: index 5, length 3"),
        (
            ".metadata.name[?(@.a)]",
            "\"n\" is not array or slice and cannot be filtered",
        ),
        (".metadata[0]", "map[string]interface {} is not array or slice"),
        (".status.conditions[?(@.n==2)]", "incompatible types for comparison"),
        (
            ".status.conditions[?(@.type=<\"x\")]",
            "unrecognized filter operator =<",
        ),
        (".a b", "unrecognized identifier b"),
    ] {
        assert_eq!(found(path, &object), Err(why.to_owned()), "{path}");
    }
}

#[test]
fn what_is_no_path() {
    for (path, why) in [
        (".a[", "unterminated array"),
        (".a[x]", "invalid array index x"),
        (".a[?(@.b", "unterminated filter"),
        (".a[?(@.b)", "unclosed array expect ]"),
        ("\"a", "unterminated quoted string"),
        (".a #", "unrecognized character in action: U+0023 '#'"),
        ("....a", "invalid multiple recursive descent"),
    ] {
        assert_eq!(JsonPath::parse(path), Err(why.to_owned()), "{path}");
    }
    let deep = "[?(@".repeat(100) + &")]".repeat(100);
    assert!(JsonPath::parse(&deep).is_err());
}

#[test]
fn a_path_cannot_lead_to_everything_many_times() {
    let object = (0..12).fold(json!(1), |inner, _| json!([inner, inner]));
    assert!(found("...*...*...*", &object).unwrap_err().contains("more than"));
}

proptest::proptest! {
    #[test]
    fn no_path_panics(path in r#"[a-c.\[\]?()@$*'"\\0-9:,=<>! -]{0,30}"#) {
        let object = json!({"a": [{"b": 1}, {"b": "x", "c": null}], "b": {"a": [[1, 2], []]}});
        if let Ok(path) = JsonPath::parse(&path) {
            let _ = path.find(&object);
        }
    }
}
