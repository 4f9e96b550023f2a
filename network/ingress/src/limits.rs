//! What the objects of one namespace may cost every node's ingress.
use crate::json::Parts;
use crate::translate::Object;
use std::collections::HashMap;
use std::sync::Arc;

/// What each object may cost whatever the others do, in bytes. Ordinary objects stay below it.
pub const OBJECT_FREE_BYTES: usize = 128 << 10;
/// What the objects of one namespace may cost beyond that, together, in bytes.
pub const NAMESPACE_BYTES_MAX: usize = 64 << 20;
/// The cost of one match of an HTTPRoute for one host name on one listener, in bytes.
pub const ATTACHMENT_BYTES: usize = 64;
/// The cost of the watch on one Secret, in bytes.
pub const SECRET_BYTES: usize = 32 << 10;
/// The text of one regular expression, in bytes. Gateway API allows 4,096, and we add anchors.
pub const PATTERN_BYTES_MAX: usize = 4200;
/// The sizes at which a regular expression is tried, in bytes of its program. It costs twice the first that fits.
pub const REGEX_SIZES_BYTES: [usize; 3] = [8 << 10, 64 << 10, 1 << 20];
/// Pairs of port and endpoint in one namespace, without the first routed port of each Service.
pub const NAMESPACE_ENDPOINTS_MAX: usize = 100_000;
/// The warnings with one reason about one object.
pub const WARNINGS_PER_OBJECT_MAX: usize = 32;
/// How much of a user's path a warning quotes, in bytes.
pub const PATH_SHOWN_BYTES_MAX: usize = 200;

/// The reason of the conditions and Events of an object that is past a limit.
pub const LIMIT_EXCEEDED: &str = "LimitExceeded";

/// What one translation has spent on the things that an object can multiply.
#[derive(Default)]
pub struct Budget {
    /// By the address of the object.
    objects: HashMap<usize, usize>,
    namespaces: HashMap<String, usize>,
}

impl Budget {
    /// Charges `object` with `bytes`, or charges nothing and says why.
    pub fn spend(&mut self, object: &Object, bytes: usize) -> Result<(), String> {
        let own = self.objects.entry(Arc::as_ptr(object).addr()).or_default();
        let beyond = bytes.saturating_sub(OBJECT_FREE_BYTES.saturating_sub(*own));
        if beyond > 0 {
            let shared = self.namespaces.entry(object.namespace().to_owned()).or_default();
            if beyond > NAMESPACE_BYTES_MAX - *shared {
                return Err(format!(
                    "the routes of this namespace exceed the limit of {NAMESPACE_BYTES_MAX} bytes; use fewer regular \
                     expressions, Secrets, host names or parents"
                ));
            }
            *shared += beyond;
        }
        *own += bytes;
        Ok(())
    }
}
