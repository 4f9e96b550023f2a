//! What objects and requests may cost every node's ingress.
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
/// The cost of the watch on one Secret or ConfigMap, in bytes.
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

/// The look-arounds and atomic groups of one regular expression.
pub const LOOK_AROUNDS_MAX: usize = 32;
/// The steps of one search by a regular expression that has some.
pub const MATCH_STEPS_MAX: usize = 100_000;
/// The variables in one value of an annotation.
pub const TEMPLATE_VARIABLES_MAX: usize = 16;
/// What all such values become for one request, in bytes.
pub const EXPANDED_BYTES_MAX: usize = 256 << 10;
/// The headers, aliases or statuses that one annotation lists.
pub const ANNOTATION_ITEMS_MAX: usize = 64;
/// The value of one of Traefik's annotations on a Service, in bytes.
pub const SERVICE_ANNOTATION_BYTES_MAX: usize = 256;
/// The cost of a bcrypt hash, as the binary logarithm of its rounds.
pub const BCRYPT_COST_MAX: u32 = 14;
/// The rounds of a SHA-256 or SHA-512 hash of crypt(3).
pub const SHA_CRYPT_ROUNDS_MAX: u32 = 1_000_000;
/// The memory of a yescrypt hash, in bytes.
pub const YESCRYPT_MEMORY_BYTES_MAX: u64 = 64 << 20;
/// The headers that an Ingress takes from a ConfigMap, in bytes.
pub const CONFIG_MAP_HEADERS_BYTES_MAX: usize = 16 << 10;
/// How many endpoints may fail before a request does.
pub const ENDPOINTS_TRIED_MAX: usize = 5;
/// The header lines of a backend's HTTP/1 response.
pub const RESPONSE_HEADERS_MAX: usize = 256;
/// How often one request may be sent on to an external name, an authentication service or a mirror.
pub const HOPS_MAX: u16 = 4;
/// The addresses of one external name.
pub const NAME_ADDRESSES_MAX: usize = 32;
/// The endpoints behind one address of a Service that are checked against NetworkPolicies.
pub const CHECKED_ENDPOINTS_MAX: usize = 1024;
/// The pairs of external name and address to which a node keeps connections.
pub const EXTERNAL_ENDPOINTS_MAX: usize = 2048;
/// The pairs of Ingress and client address whose rate a node remembers.
pub const RATE_CLIENTS_MAX: usize = 200_000;
/// The decisions of authentication services that a node keeps.
pub const AUTH_CACHE_ENTRIES_MAX: usize = 8192;
/// The headers of one such decision, in bytes.
pub const AUTH_CACHE_ENTRY_BYTES_MAX: usize = 8 << 10;
/// How much is read of the response of an authentication service or a mirror, in bytes.
pub const DISCARDED_BYTES_MAX: usize = 64 << 10;
/// The mirrored requests in flight on a node.
pub const MIRRORS_MAX: usize = 1024;
/// Their bodies that wait to be sent, together, in bytes.
pub const MIRROR_BYTES_MAX: usize = 32 << 20;
/// The access log, in bytes. One older file is kept.
pub const ACCESS_LOG_BYTES_MAX: u64 = 64 << 20;
/// The lines that wait to be written to it.
pub const LOG_LINES_WAITING_MAX: usize = 4096;
/// One field of a line, in bytes.
pub const LOG_FIELD_BYTES_MAX: usize = 2048;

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
