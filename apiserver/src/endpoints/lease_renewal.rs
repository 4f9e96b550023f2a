//! Recognizes the requests that `registry::renewal` can serve without decoding the Lease.

use super::negotiate;
use super::resources::Call;
use crate::registry::renewal::{Sent, is_lease_write};

/// Returns the format of the body, if the request may be a plain renewal.
///
/// Returns `None` if audit is enabled or the request has a write option, because both need the decoded object.
pub fn body_format(call: &Call<'_>) -> Option<Sent> {
    let has_option = || {
        ["dryRun", "fieldManager", "fieldValidation", "force"]
            .iter()
            .any(|name| call.info.query.get(name).is_some())
    };
    if !is_lease_write(call.info)
        || !call.resource.is("coordination.k8s.io", "leases")
        || has_option()
        || keelson_api_common::audit::is_enabled()
    {
        return None;
    }
    match (
        &*call.info.verb,
        call.headers.get(http::header::CONTENT_TYPE)?.to_str().ok()?,
    ) {
        ("patch", "application/merge-patch+json") => Some(Sent::MergePatch),
        ("update", negotiate::JSON) => Some(Sent::Json),
        ("update", negotiate::PROTOBUF) => Some(Sent::Protobuf),
        _ => None,
    }
}
