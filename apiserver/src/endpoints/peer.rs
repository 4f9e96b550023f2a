//! The other end of a request's connection, and its authentication.

use super::Access;
use crate::tls::Caller;
use http::HeaderMap;
use keelson_api_common::{Attributes, RequestInfo, UserInfo};
use keelson_auth::authenticate::ANONYMOUS;
use keelson_auth::rbac::MASTERS;
use keelson_machinery::status::ApiError;
use keelson_machinery::well_known::SOURCE_ADDRESS;
use keelson_net::Connection;
use std::sync::Arc;

/// Who a connection's certificate, or the process itself, says is asking.
pub struct Peer {
    pub caller: Caller,
    /// `None` for a request from this process.
    pub connection: Option<Arc<Connection>>,
}

impl Peer {
    /// Authenticates a request, and reports its user to the connection.
    pub(super) async fn authenticate(
        &self,
        access: &Access,
        headers: &HeaderMap,
        info: &RequestInfo,
    ) -> Result<UserInfo, ApiError> {
        let certified = self.caller.user.as_ref();
        let mut user = match (
            access.authenticator.authenticate(certified, headers, &info.path).await,
            &self.caller.rejection,
        ) {
            (Ok(user), Some(why)) if user.name == ANONYMOUS => return Err(self.refuse(why, ApiError::unauthorized())),
            (Ok(user), _) => user,
            (Err(error), Some(why)) => return Err(self.refuse(why, error)),
            (Err(error), None) if headers.contains_key(http::header::AUTHORIZATION) => {
                return Err(self.refuse("invalid bearer token", error));
            }
            (Err(error), None) => return Err(error),
        };
        match &self.connection {
            Some(connection) if user.name != ANONYMOUS => {
                let is_administrator = !connection.is_identified() && is_administrator(access, &user).await;
                connection.identify(&user.name, is_administrator);
                let claims_addresses = matches!(
                    &*info.resource,
                    "nodes" | "certificatesigningrequests" | "selfsubjectreviews"
                );
                if access.restricts_workers && claims_addresses && keelson_auth::node::name_of(&user).is_some() {
                    let source = vec![connection.remote().ip().to_string()];
                    user.extra.insert(SOURCE_ADDRESS.into(), source);
                }
            }
            _ => {}
        }
        Ok(user)
    }

    fn refuse(&self, why: &str, error: ApiError) -> ApiError {
        if let Some(connection) = &self.connection {
            keelson_net::log_unauthenticated(&format!("{why} (from {})", connection.remote()));
        }
        error
    }
}

/// The administrators' group counts only while it has its rights.
async fn is_administrator(access: &Access, user: &UserInfo) -> bool {
    let is_in = |group: &str| user.groups.iter().any(|g| g == group);
    if !access.administrators.as_deref().is_some_and(is_in) {
        return is_in(MASTERS);
    }
    let everything = Attributes {
        user: user.clone(),
        verb: "*".into(),
        group: "*".into(),
        resource: "*".into(),
        is_resource: true,
        ..Attributes::default()
    };
    access.authorizer.authorize(&everything).await.is_allowed()
}
