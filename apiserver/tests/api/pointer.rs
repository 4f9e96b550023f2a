//! Edits by JSON pointer. The tests of `cluster` use this file too.
use serde_json::Value;

/// Null removes, and one past the end of a list appends.
pub fn set(object: &mut Value, pointer: &str, value: &Value) {
    let (parent, last) = pointer.rsplit_once('/').unwrap();
    let last = last.replace("~1", "/").replace("~0", "~");
    let mut at = object;
    for part in parent.split('/').skip(1) {
        let part = part.replace("~1", "/").replace("~0", "~");
        at = match at {
            Value::Array(list) => &mut list[part.parse::<usize>().unwrap()],
            _ => &mut at[part],
        };
    }
    match at {
        Value::Array(list) => {
            let i: usize = last.parse().unwrap();
            match list.get_mut(i) {
                Some(_) if value.is_null() => drop(list.remove(i)),
                Some(there) => *there = value.clone(),
                None => list.push(value.clone()),
            }
        }
        Value::Object(map) if value.is_null() => drop(map.remove(&last)),
        _ => at[last] = value.clone(),
    }
}
