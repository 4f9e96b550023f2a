//! Recognizes a readable message in one pass over its records.
//!
//! The watch cache checks every object that it gets, and after a start that is every pod of the cluster. The full check
//! first sorts the records of each message into the order of JSON, which a verdict does not need.
//!
//! Invariant: whatever passes here passes the full check too. The full check decides everything else, and words the error.

use super::decode;
use super::wire::{self, Payload, Records};
use crate::schema::{self, Field, Kind, Shape, TypeId};

/// The deepest message that is followed. It is so far below the limits of the full check that no exact depth is needed.
const MESSAGE_DEPTH_MAX: usize = 32;

/// Returns `true` if the message is certainly readable, and `false` if only the full check can say.
pub(super) fn is_readable(id: TypeId, raw: &[u8]) -> bool {
    u32::try_from(raw.len()).is_ok() && check_message(id, raw, 0).is_some()
}

fn check_message(id: TypeId, raw: &[u8], depth: usize) -> Option<()> {
    if depth > MESSAGE_DEPTH_MAX {
        return None;
    }
    let message_type = schema::get(id);
    let mut records = Records::new(raw);
    while let Some(record) = records.next_record().ok()? {
        let Some(field) = message_type.field_by_tag(record.tag) else {
            continue;
        };
        let payload = match field.shape {
            Shape::Single | Shape::List => record.payload,
            Shape::Map => value_of_map_entry(record.payload)?,
        };
        match (field.kind, payload) {
            (Kind::String | Kind::Bytes, Payload::Bytes(_)) => {}
            (Kind::Bool | Kind::Int32 | Kind::Int64, Payload::Varint(_)) => {}
            (Kind::Message(inner), Payload::Bytes(bytes)) => check_message(inner, bytes, depth + 1)?,
            _ => check_special_value(field, payload)?,
        }
    }
    Some(())
}

fn value_of_map_entry(entry: Payload<'_>) -> Option<Payload<'_>> {
    let (_key, value) = wire::map_entry(entry.bytes().ok()?).ok()?;
    Some(value)
}

/// Checks a value whose JSON is unlike its message.
fn check_special_value(field: &Field, payload: Payload<'_>) -> Option<()> {
    match (field.kind, field.shape) {
        (Kind::Time | Kind::MicroTime | Kind::Duration | Kind::Quantity | Kind::IntOrString | Kind::Strings, _) => {
            decode::check_flat_value(field.kind, payload).ok()
        }
        (Kind::FieldsV1, Shape::Single) => decode::check_managed_fields(payload).ok(),
        // A wrong wire type, a packed list, or a value whose verdict depends on its depth.
        _ => None,
    }
}
