//! What one object may make the controllers write. How many ordinary objects a namespace has is for its quota to say;
//! these limits bound what is copied into each of them.
use serde::Serialize;

/// The size of a pod, with the claims that are made for it, that counts as ordinary, in bytes of JSON.
pub const POD_FREE_BYTES: usize = 64 << 10;
/// What the pods of one owner may have beyond that, together, in bytes of JSON.
pub const OWNER_BYTES_MAX: usize = 16 << 20;
/// What is repeated in the EndpointSlices of one Service, or in its Endpoints, in bytes of JSON.
pub const ENDPOINTS_BYTES_MAX: usize = 8 << 20;
/// The claim templates of one StatefulSet.
pub const CLAIM_TEMPLATES_MAX: usize = 256;
/// The `resourceClaims` of one pod.
pub const RESOURCE_CLAIMS_MAX: usize = 512;

/// The metrics of one HorizontalPodAutoscaler. Each is read for all its pods, while other autoscalers wait.
pub const METRICS_MAX: usize = 100;

/// The reason of the Event of an object that is past a limit.
pub const LIMIT_EXCEEDED: &str = "LimitExceeded";

/// A limit that an object has passed. The message names it, and the remedy.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Exceeded(String);

impl Exceeded {
    fn new(what: &str, limit: impl std::fmt::Display, remedy: &str) -> Self {
        Exceeded(format!("{what} exceed the limit of {limit}; {remedy}"))
    }
}

/// The length of `value` as JSON.
pub fn json_bytes(value: &impl Serialize) -> usize {
    // The API's types always serialize.
    keelson_client::json::to_vec(value).map_or(0, |json| json.len())
}

/// Checks the length of a list.
pub fn check_count(count: usize, limit: usize, what: &str) -> Result<(), Exceeded> {
    (count <= limit)
        .then_some(())
        .ok_or_else(|| Exceeded::new(what, limit, "use fewer"))
}

/// How many copies of `bytes` each one owner may have; `None` for an ordinary size.
pub fn copies_max(bytes: usize) -> Option<usize> {
    OWNER_BYTES_MAX.checked_div(bytes.saturating_sub(POD_FREE_BYTES))
}

/// Checks that one owner may have `count` copies of `bytes` each.
pub fn check_copies(count: usize, bytes: usize) -> Result<(), Exceeded> {
    if copies_max(bytes).is_none_or(|max| count <= max) {
        return Ok(());
    }
    Err(Exceeded::new(
        &format!("{count} copies of a template of {bytes} bytes"),
        format_args!("{OWNER_BYTES_MAX} bytes beyond {POD_FREE_BYTES} each"),
        "move large values into a ConfigMap, or delete finished pods",
    ))
}

/// The bytes that may still be repeated for the endpoints of one Service.
pub struct EndpointsBudget(usize);

impl Default for EndpointsBudget {
    fn default() -> Self {
        EndpointsBudget(ENDPOINTS_BYTES_MAX)
    }
}

impl EndpointsBudget {
    /// Takes `copies` of `bytes` each.
    pub fn spend(&mut self, copies: usize, bytes: usize) -> Result<(), Exceeded> {
        self.0 = self.0.checked_sub(copies.saturating_mul(bytes)).ok_or_else(|| {
            Exceeded::new(
                "the ports, addresses and metadata that the endpoints repeat",
                format_args!("{ENDPOINTS_BYTES_MAX} bytes"),
                "use fewer ports, labels or annotations, or the same port numbers everywhere",
            )
        })?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_templates_have_a_limit_on_their_copies() {
        assert_eq!(json_bytes(&["a\n"]), r#"["a\n"]"#.len());
        assert_eq!(check_copies(usize::MAX, POD_FREE_BYTES), Ok(()));
        let large = POD_FREE_BYTES + (1 << 20);
        assert_eq!(check_copies(16, large), Ok(()));
        assert!(check_copies(17, large).is_err_and(|why| why.0.contains("exceed the limit of 16777216 bytes")));
    }
}
