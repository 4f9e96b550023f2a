//! Server-side apply: who owns which field of an object, and how an applied object merges into the stored one.
//!
//! [`managed`] has the operations. [`schema_cursor`] walks the schema of a built-in or a custom kind beside an object.
//! It does no I/O.

pub mod managed;
pub mod schema_cursor;
