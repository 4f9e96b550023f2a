//! The helper for paths of JSON patches (RFC 6901).
use super::Row;
use crate::value::{Error, Value};
use crate::work;

pub(super) const ROWS: &[Row] = &[("jsonpatch.escapeKey", "", "(string) -> string", |args| {
    let key = args.first().ok_or(Error::NO_OVERLOAD)?.as_str()?;
    work::take_bytes(key.len())?;
    Ok(Value::text(key.replace('~', "~0").replace('/', "~1")))
})];
