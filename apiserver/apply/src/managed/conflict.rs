//! The answer to an apply that would change what others own (upstream: apimachinery,
//! `managedfields/internal/conflict.go`).
use super::entries::{Entry, Operation};
use super::set::Set;
use keelson_machinery::limits::{CAUSES_BYTES_MAX, CAUSES_MAX};
use keelson_machinery::status::ApiError;
use keelson_machinery::strict::quote;
use serde_json::{Value, json};

/// Fields that an apply would take from one owner.
pub(super) struct Conflict<'a> {
    /// By which upstream sorts.
    pub identity: String,
    /// `"kubelet" with subresource "status" using v1`
    pub owner: String,
    pub fields: Set<'a>,
}

impl<'a> Conflict<'a> {
    pub fn new(entry: &Entry, fields: Set<'a>) -> Self {
        let mut owner = quote(entry.manager);
        if !entry.subresource.is_empty() {
            owner.push_str(&format!(" with subresource {}", quote(entry.subresource)));
        }
        if entry.operation == Operation::Update {
            owner.push_str(&format!(" using {}", entry.api_version));
        }
        Conflict {
            identity: entry.identity(),
            owner,
            fields,
        }
    }
}

pub(super) fn error(mut conflicts: Vec<Conflict>) -> ApiError {
    conflicts.sort_by(|a, b| a.identity.cmp(&b.identity));
    let mut causes: Vec<Value> = Vec::new();
    let (mut lines, mut count, mut bytes) = (Vec::new(), 0, 0);
    for c in &conflicts {
        let mut heading = Some(format!("conflicts with {}:", c.owner));
        c.fields.each_path(&mut |path| {
            count += 1;
            if causes.len() >= CAUSES_MAX || bytes >= CAUSES_BYTES_MAX {
                return;
            }
            bytes += path.len() + c.owner.len();
            lines.extend(heading.take());
            lines.push(format!("- {path}"));
            causes.push(json!({
                "reason": "FieldManagerConflict",
                "message": format!("conflict with {}", c.owner),
                "field": path,
            }));
        });
    }
    let text = match (causes.as_slice(), conflicts.as_slice()) {
        ([cause], [c]) if count == 1 => {
            let path = cause["field"].as_str().unwrap_or_default();
            format!("Apply failed with 1 conflict: conflict with {}: {path}", c.owner)
        }
        _ => format!("Apply failed with {count} conflicts: {}", lines.join("\n")),
    };
    let mut error = ApiError::new(409, "Conflict", text);
    error.details = Some(json!({ "causes": causes }));
    error
}
