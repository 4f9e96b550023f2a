//! A write that changes nothing must not count, or tools that repeat theirs would never see an object at rest
//! (upstream: apiserver, `pkg/endpoints/handlers/fieldmanager/equality.go`).
use super::go::{self, Empty};
use super::update::list_of;
use crate::schema_cursor::SchemaCursor;
use keelson_machinery::meta;
use serde_json::Value;

/// Puts the old times back where the new object differs from the live one in nothing but the times of
/// `metadata.managedFields`. To be called last, after defaults and the kind's strategy, with the resourceVersion of
/// the live object in the new one.
pub fn keep_times(node: SchemaCursor, live: &Value, new: &mut Value) {
    let (before, after) = (list_of(live), list_of(new));
    if before.len() != after.len() || before == after || !are_same_entries(before, after) {
        return;
    }
    let Some(fresh) = meta::unset(new, "managedFields") else {
        return;
    };
    meta::set(new, "managedFields", before);
    let is_same = match node.type_id() {
        Some(_) => go::same(Some(node), live, new, Empty::IsNull),
        None => live == new,
    };
    if !is_same {
        meta::set(new, "managedFields", fresh);
    }
}

/// Whether two lists of one length differ only in times and order. Entries are sorted by time, so a new time can move one.
fn are_same_entries(before: &[Value], after: &[Value]) -> bool {
    fn by_owner(entries: &[Value]) -> Vec<&Value> {
        let mut sorted: Vec<&Value> = entries.iter().collect();
        sorted.sort_by_key(|&entry| ["manager", "operation", "apiVersion", "subresource"].map(|k| entry[k].as_str()));
        sorted
    }
    by_owner(before).into_iter().zip(by_owner(after)).all(is_same_entry)
}

/// Whether two entries differ in their time at most.
fn is_same_entry((a, b): (&Value, &Value)) -> bool {
    let rest = |entry| {
        let fields = Value::as_object(entry).into_iter().flatten();
        fields.filter(|(name, _)| *name != "time")
    };
    rest(a).eq(rest(b))
}
