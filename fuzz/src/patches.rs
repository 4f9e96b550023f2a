//! The four kinds of patches, on a Deployment.

use crate::seeds::DEPLOYMENT;
use keelson_apply::managed::{self, BuiltIn, Reset, Write};
use keelson_apply::schema_cursor::SchemaCursor;
use keelson_machinery::schema::TypeId;
use keelson_machinery::{patch, resources, strategic, strict};
use serde_json::Value;
use std::sync::LazyLock;

static LIVE: LazyLock<Value> = LazyLock::new(|| serde_json::from_str(DEPLOYMENT).unwrap());

fn deployments() -> TypeId {
    resources::type_of("apps", "v1", "Deployment").unwrap()
}

/// RFC 6902.
pub fn json_patch(input: &[u8]) {
    let mut object = LIVE.clone();
    if strict::check_json_patch(input).is_ok() && patch::json_patch(&mut object, input).is_ok() {
        let _ = strict::prune_unknown(deployments(), &mut object);
    }
}

/// RFC 7386. A second application changes nothing.
pub fn merge_patch(input: &[u8]) {
    let Ok((patch, _)) = strict::parse_any_json(input) else {
        return;
    };
    let mut once = LIVE.clone();
    patch::merge_patch(&mut once, &patch);
    let mut twice = once.clone();
    patch::merge_patch(&mut twice, &patch);
    assert_eq!(once, twice);
    let _ = strict::prune_unknown(deployments(), &mut once);
}

/// Applied twice, so that a patch also meets what it has made.
pub fn strategic_patch(input: &[u8]) {
    let Ok((patch, _)) = strict::parse_any_json(input) else {
        return;
    };
    let mut object = LIVE.clone();
    if strategic::apply(deployments(), &mut object, &patch).is_ok() {
        let _ = strategic::apply(deployments(), &mut object, &patch);
    }
}

/// Server-side apply by two managers, and an update with the input's own `managedFields`. The entries that result can be
/// read.
pub fn apply(input: &[u8]) {
    let Ok((mut body, _)) = strict::parse_any_json(input) else {
        return;
    };
    let versions = BuiltIn("Deployment");
    let by = |manager| Write {
        node: SchemaCursor::of_type(deployments()),
        api_version: "apps/v1",
        kind: "Deployment",
        versions: &versions,
        subresource: "",
        manager,
        time: "2026-01-01T00:00:00Z",
        reset: Reset::Nothing,
    };
    let first = managed::apply(&by("first"), None, &LIVE, false).unwrap();
    for force in [false, true] {
        if let Ok(second) = managed::apply(&by("second"), Some(&first), &body, force) {
            managed::check(&second).expect("the entries can be read");
            let _ = managed::apply(&by("first"), Some(&second), &LIVE, true);
        }
    }
    if body.is_object() && strict::prune_unknown(deployments(), &mut body).is_ok() {
        managed::update(&by("third"), Some(&first), &mut body);
    }
}
