//! The projections that watches have requested. Equal ones are shared, and so are the events that they encode.

use keelson_api_common::{RequestInfo, UserInfo};
use keelson_auth::rbac::MASTERS;
use keelson_machinery::codec::{FIELDS_PARAMETER, Projection};
use keelson_machinery::schema::TypeId;
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// Different projections in use at once. Further watches get whole objects.
const PROJECTIONS_MAX: usize = 512;
/// Those of them that one node has introduced. Its components need about twenty.
const PROJECTIONS_PER_NODE_MAX: usize = 64;
const NODE_PREFIX: &str = "system:node:";
const COMPONENT_PREFIXES: [&str; 4] = [
    NODE_PREFIX,
    "system:keelson-",
    "system:kube-",
    "system:serviceaccount:kube-system:",
];

/// A projection, and a number above 0 that no other has had.
pub type Numbered = (u64, Arc<Projection>);

#[derive(Default)]
pub struct Projections(Mutex<State>);

#[derive(Default)]
struct State {
    by_text: HashMap<(TypeId, String), Entry>,
    last_number: u64,
}

struct Entry {
    projection: Numbered,
    /// The tenant that has requested it first.
    tenant: String,
}

/// Returns whether the user is a node or another of the cluster's components, ours or upstream's.
pub fn is_component(user: &UserInfo) -> bool {
    COMPONENT_PREFIXES.iter().any(|prefix| user.name.starts_with(prefix))
}

/// Each projection costs an encoding of every event, so only the cluster's components and administrators may have one.
fn may_project(user: &UserInfo) -> bool {
    is_component(user) || user.groups.iter().any(|group| group == MASTERS)
}

impl Projections {
    /// The projection of the type `id` that a watch gets, if any.
    pub fn for_watch(&self, info: &RequestInfo, user: &UserInfo, id: TypeId) -> Result<Option<Numbered>, ApiError> {
        let Some(text) = info.query.get(FIELDS_PARAMETER).filter(|_| may_project(user)) else {
            return Ok(None);
        };
        let (key, mut state) = ((id, text.to_owned()), self.0.lock());
        if let Some(known) = state.by_text.get(&key) {
            return Ok(Some(known.projection.clone()));
        }
        let parsed = Projection::parse(id, text)
            .map_err(|why| ApiError::bad_request(format!("invalid {FIELDS_PARAMETER}: {why}")))?;
        state
            .by_text
            .retain(|_, entry| Arc::strong_count(&entry.projection.1) > 1);
        let tenant = info.authorized_tenant.get().unwrap_or(&user.name).clone();
        let introduced = state.by_text.values().filter(|entry| entry.tenant == tenant).count();
        let has_used_share = tenant.starts_with(NODE_PREFIX) && introduced >= PROJECTIONS_PER_NODE_MAX;
        if has_used_share || state.by_text.len() >= PROJECTIONS_MAX {
            return Ok(None);
        }
        state.last_number += 1;
        let projection = (state.last_number, Arc::new(parsed));
        let entry = Entry {
            projection: projection.clone(),
            tenant,
        };
        state.by_text.insert(key, entry);
        Ok(Some(projection))
    }
}
