//! Bounds on what one object or patch may cost. All lie far above what real manifests bring.

/// Levels of maps and lists in an object: as many as the JSON parser reads.
pub const DEPTH_MAX: usize = 127;
/// Maps in an object. Each takes about 700 bytes in memory, and only three in a request.
pub const MAPS_MAX: usize = 75_000;
/// Values in an object: maps, lists and scalars.
pub const VALUES_MAX: usize = 400_000;
/// Bytes of keys and strings in an object, after defaults and admission have added theirs.
pub const TEXT_BYTES_MAX: usize = 16 << 20;

/// Steps of one JSON patch or strategic merge patch. A step is a value that is measured or looked up, or 32 items that
/// move within a list.
pub const PATCH_STEPS_MAX: usize = 10_000_000;

/// Causes in one error response.
pub const CAUSES_MAX: usize = 1000;
/// Bytes of those causes together. No cause is added once they are reached.
pub const CAUSES_BYTES_MAX: usize = 256 << 10;
/// Bytes of one cause's message. A longer one loses its middle.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Bytes of a field's path in a message. A longer one loses its middle.
pub const PATH_BYTES_MAX: usize = 2 << 10;
