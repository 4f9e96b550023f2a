//! Versions: their order in discovery, and which are in the store.
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use std::cmp::Ordering;

/// `v2`, `v1`, `v2beta1`, `v1alpha3`; other names have no such order.
fn parse(version: &str) -> Option<(u8, u64, u64)> {
    let rest = version.strip_prefix('v')?;
    let end = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    let (major, rest) = rest.split_at(end);
    let (stability, minor) = match (rest.strip_prefix("beta"), rest.strip_prefix("alpha")) {
        (Some(minor), _) => (1, minor),
        (_, Some(minor)) => (0, minor),
        _ if rest.is_empty() => (2, "0"),
        _ => return None,
    };
    // A sign is no digit.
    let number = |s: &str| s.bytes().all(|b| b.is_ascii_digit()).then(|| s.parse().ok())?;
    Some((stability, number(major)?, number(minor)?))
}

/// The order in discovery, the preferred version first: stable before beta before alpha, then the newest; names of
/// another form come last, by alphabet (upstream: apimachinery/pkg/version/helpers.go).
pub fn by_priority(a: &str, b: &str) -> Ordering {
    match (parse(a), parse(b)) {
        (Some(x), Some(y)) => y.cmp(&x),
        (Some(_), None) => Ordering::Less,
        (None, Some(_)) => Ordering::Greater,
        (None, None) => a.cmp(b),
    }
}

/// Adds the storage version to `status.storedVersions`, at create and at update: objects may be in the store in every
/// version that ever was the one to store.
pub fn remember_stored(definition: &mut Value) {
    let stored = items(&definition["spec"]["versions"])
        .iter()
        .find(|v| v["storage"] == true);
    let Some(stored) = stored.map(|v| Value::from(text(&v["name"]))) else {
        return;
    };
    let status = definition.as_object_mut().and_then(|d| meta::child_mut(d, "status"));
    let Some(status) = status else { return };
    let all = status.entry("storedVersions").or_insert(Value::Null);
    match all {
        Value::Array(all) if all.contains(&stored) => {}
        Value::Array(all) => all.push(stored),
        other => *other = Value::Array(vec![stored]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn versions_have_an_order() {
        let mut all = [
            "foo10",
            "v1alpha1",
            "v11beta2",
            "v1",
            "v10",
            "v",
            "v3beta1",
            "foo1",
            "v2",
            "v12alpha1",
            "v1beta",
            "v10beta3",
        ];
        all.sort_by(|a, b| by_priority(a, b));
        assert_eq!(
            all,
            [
                "v10",
                "v2",
                "v1",
                "v11beta2",
                "v10beta3",
                "v3beta1",
                "v12alpha1",
                "v1alpha1",
                "foo1",
                "foo10",
                "v",
                "v1beta"
            ]
        );
    }

    #[test]
    fn a_stored_version_is_remembered_once() {
        let mut d = json!({"spec": {"versions": [{"name": "v1"}, {"name": "v2", "storage": true}]}});
        remember_stored(&mut d);
        remember_stored(&mut d);
        assert_eq!(d["status"]["storedVersions"], json!(["v2"]));
        d["spec"]["versions"] = json!([{"name": "v1", "storage": true}]);
        remember_stored(&mut d);
        assert_eq!(d["status"]["storedVersions"], json!(["v2", "v1"]));
    }
}
