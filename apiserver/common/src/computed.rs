//! Resources that are not stored: the server computes them for each request.

/// Without `delete` and `watch`, namespace deletion, quotas and garbage collection pass these resources by.
pub const VERBS: [&str; 2] = ["get", "list"];

/// Its entry in discovery.
#[derive(Debug)]
pub struct Resource {
    pub plural: &'static str,
    pub kind: &'static str,
    pub namespaced: bool,
}
