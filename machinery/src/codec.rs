//! JSON and `application/vnd.kubernetes.protobuf`, both ways, from the field table.
//!
//! Reading follows what Go does with the same bytes: a value that is absent is Go's zero value, and
//! what is written of it depends on pointer, `omitempty` and `omitzero` marks. Writing matches gogo's
//! output byte for byte: fields in tag order, values written even when they are zero, pointers only
//! when set, map keys sorted.
//!
//! Stored bytes become JSON text or a tree in one pass, neither by way of the other.
mod custom;
mod decode;
mod encode;
mod envelope;
mod list;
mod output;
mod parse;
mod projection;
mod quick_check;
pub mod raw_json;
mod slim;
pub mod text;
pub mod time;
mod tree;
pub mod wire;

#[cfg(test)]
mod tests;

use crate::schema::TypeId;
use serde_json::Value;

pub use custom::{custom_to_json, custom_to_json_with_gap};
pub use decode::View;
pub(crate) use encode::{go_type, json_type};
pub use envelope::{Envelope, MAGIC, unwrap_envelope, watch_event_proto, wrap_envelope};
pub use list::{
    ListMeta, list_json_begin, list_json_end, list_json_next, list_proto_begin, list_proto_end, list_proto_next,
};
pub use parse::{TREE_DEPTH_MAX, check_json, parse_tree};
pub use projection::{FIELDS_PARAMETER, Projection, WITHOUT_MANAGED_FIELDS};
pub use raw_json::is_original;
pub use slim::{Lengths, SlimMeta, field_at, metadata_to_value, partial_metadata, slim_meta, splice_resource_version};

/// How deep messages may nest, which bounds the stack. Upstream's deepest kinds (CRD schemas aside)
/// need about 12; a CRD's schema nests twice a level.
pub const DEPTH_MAX: usize = 200;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Decode(String),
    #[error("unknown kind {0}")]
    UnknownKind(String),
}

fn too_deep() -> Error {
    Error::Decode(format!("exceeded max depth of {DEPTH_MAX}"))
}

/// A message of type `id` from a JSON tree; unknown fields are ignored (see [`crate::strict`]).
/// `apiVersion` and `kind` at the root are skipped: the envelope carries them.
pub fn value_to_proto(id: TypeId, value: &Value, out: &mut Vec<u8>) -> Result<(), Error> {
    encode::root(id, value, out)
}

/// A JSON tree from a message, without `apiVersion` and `kind`. Where it holds JSON text that Go would write in
/// another way, the text itself stands beside the value under a name of its own (see [`is_original`]), so that
/// writing the tree gives the same bytes again.
pub fn proto_to_value(id: TypeId, raw: &[u8]) -> Result<Value, Error> {
    project_to_value(id, raw, None)
}

/// As [`proto_to_value`], with only some of the fields.
pub fn project_to_value(id: TypeId, raw: &[u8], fields: Option<&Projection>) -> Result<Value, Error> {
    let view = View {
        fields,
        ..View::default()
    };
    decode::read(id, raw, view, output::Tree::default()).map(|tree| tree.current)
}

/// Fails unless [`proto_to_value`] reads the message and [`proto_to_json`] makes valid JSON of it. It builds no tree
/// where the table alone decides what the text holds.
pub fn check_readable(id: TypeId, raw: &[u8]) -> Result<(), Error> {
    if quick_check::is_readable(id, raw) {
        return Ok(());
    }
    decode::check_fully(id, raw)
}

/// Appends JSON text of a message. At the root `kind` and `apiVersion` are written first when given
/// (as `gvk`: apiVersion, kind), and `metadata.resourceVersion` is replaced by `resource_version` when
/// given. For bytes that this server stored: JSON embedded in them is copied as it is.
pub fn proto_to_json(
    id: TypeId,
    raw: &[u8],
    gvk: Option<(&str, &str)>,
    resource_version: Option<u64>,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    project_to_json(
        id,
        raw,
        View {
            gvk,
            resource_version,
            fields: None,
        },
        out,
    )
}

/// As [`proto_to_json`], with only some of the fields.
pub fn project_to_json(id: TypeId, raw: &[u8], view: View, out: &mut Vec<u8>) -> Result<(), Error> {
    decode::read(id, raw, view, output::Text(out)).map(|mut text| text.finish())
}

/// Appends JSON text of a tree: fields in the order of Go's types where the tree says its kind, and originals of
/// embedded JSON instead of what was made of them.
pub fn value_to_json(value: &Value, out: &mut Vec<u8>) {
    tree::write(value, out);
}
