//! The limit on one tenant's open watches. A watch has no seat once it has begun, but it holds memory, and each write
//! of its resource is matched against it.

use crate::flow_control::heavy;
use crate::registry::Registry;
use http::Response;
use http_body_util::BodyExt;
use keelson_api_common::UserInfo;
use keelson_api_common::limits::{TENANT_WATCHES_MAX, TENANT_WATCHES_PER_NODE};
use keelson_auth::rbac::MASTERS;
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// How long a client waits before it asks for a refused watch again.
const RETRY_SECONDS: u32 = 10;

/// The number of open watches of each tenant. No count is zero.
#[derive(Clone, Default)]
pub struct OpenWatches(Arc<Mutex<HashMap<String, usize>>>);

/// One watch's place in the count.
pub struct Place {
    all: OpenWatches,
    tenant: String,
}

impl OpenWatches {
    /// Counts a new watch of `user`, or refuses it. A DaemonSet watches from every node, so the limit grows with them.
    pub async fn open(&self, registry: &Registry, user: &UserInfo) -> Result<Place, ApiError> {
        let tenant = heavy::charged_tenant(user).to_owned();
        let count = *self.0.lock().entry(tenant.clone()).and_modify(|n| *n += 1).or_insert(1);
        let all = self.clone();
        let place = Place { all, tenant };
        if count <= TENANT_WATCHES_MAX || user.groups.iter().any(|group| group == MASTERS) {
            return Ok(place);
        }
        let limit = TENANT_WATCHES_MAX + TENANT_WATCHES_PER_NODE * count_nodes(registry).await.unwrap_or_default();
        if count > limit {
            let why = format!("too many watches: limit is {limit} for {}; close some", place.tenant);
            return Err(ApiError::too_many_requests(why, RETRY_SECONDS));
        }
        Ok(place)
    }
}

async fn count_nodes(registry: &Registry) -> Option<usize> {
    let cache = registry.cacher(keelson_kinds::find("", "v1", "nodes")?).ok()?;
    cache.loaded().await.ok()?;
    cache.count()
}

impl Place {
    /// Keeps the place until the body of `response` is dropped.
    pub fn hold(self, response: Response<Body>) -> Response<Body> {
        let keep = move |frame| {
            let _ = &self;
            frame
        };
        response.map(|body| body.map_frame(keep).boxed())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        if let Some(count) = all.get_mut(&self.tenant) {
            *count -= 1;
            if *count == 0 {
                all.remove(&self.tenant);
            }
        }
    }
}
