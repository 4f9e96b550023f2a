//! The other end of a request's connection, and its authentication.

use super::{Access, Info};
use crate::admission::workers::SOURCE_ADDRESS;
use crate::auth::authenticate::ANONYMOUS;
use crate::auth::rbac::MASTERS;
use crate::auth::{Attributes, UserInfo};
use crate::tls::Caller;
use http::HeaderMap;
use keelson_machinery::status::ApiError;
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
        info: &Info,
    ) -> Result<UserInfo, ApiError> {
        let certified = self.caller.user.as_ref();
        let mut user = access
            .authenticator
            .authenticate(certified, headers, &info.path)
            .await?;
        match &self.connection {
            _ if user.name == ANONYMOUS && self.caller.is_rejected => return Err(ApiError::unauthorized()),
            Some(connection) if user.name != ANONYMOUS => {
                let is_administrator = !connection.is_identified() && is_administrator(access, &user).await;
                connection.identify(&user.name, is_administrator);
                let claims_addresses = matches!(&*info.resource, "nodes" | "certificatesigningrequests");
                if access.restricts_workers && claims_addresses && crate::auth::node::name_of(&user).is_some() {
                    let source = vec![connection.remote().ip().to_string()];
                    user.extra.insert(SOURCE_ADDRESS.into(), source);
                }
            }
            _ => {}
        }
        Ok(user)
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
