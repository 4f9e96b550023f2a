//! Acting as somebody else (`kubectl --as`).
//!
//! The verb `impersonate` gives all rights of the other user. A constrained mode needs two rights instead:
//! `impersonate:MODE` on the identity, and `impersonate-on:MODE:VERB` on what the request does.
use super::Api;
use http::HeaderMap;
use keelson_api_common::{Attributes, RequestInfo, UserInfo};
use keelson_auth::rbac::MASTERS;
use keelson_auth::{Authorizer, forbidden};
use keelson_kinds::names::{dns_label, dns_subdomain};
use keelson_machinery::status::ApiError;
use keelson_upstream::Gate;

const USER: &str = "impersonate-user";
const GROUP: &str = "impersonate-group";
const UID: &str = "impersonate-uid";
const EXTRA: &str = "impersonate-extra-";
const AUTHENTICATION_GROUP: &str = "authentication.k8s.io";
const ASSOCIATED_NODE: &str = "associated-node";

/// What kind of user a name stands for.
#[derive(Clone, Copy)]
enum Identity<'a> {
    ServiceAccount { namespace: &'a str, name: &'a str },
    Node(&'a str),
    User,
}

impl<'a> Identity<'a> {
    fn from_name(user_name: &'a str) -> Self {
        let account = user_name
            .strip_prefix("system:serviceaccount:")
            .and_then(|rest| rest.split_once(':'));
        match (account, user_name.strip_prefix("system:node:")) {
            (Some((namespace, name)), _) if dns_label(namespace).is_empty() && dns_subdomain(name).is_empty() => {
                Identity::ServiceAccount { namespace, name }
            }
            (_, Some(node)) if dns_subdomain(node).is_empty() => Identity::Node(node),
            _ => Identity::User,
        }
    }
}

fn read_headers(headers: &HeaderMap) -> UserInfo {
    let text = |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let mut wanted = UserInfo {
        name: headers.get(USER).map(text).unwrap_or_default(),
        uid: headers.get(UID).map(text).unwrap_or_default(),
        groups: headers.get_all(GROUP).iter().map(text).collect(),
        ..UserInfo::default()
    };
    for (name, value) in headers {
        if let Some(key) = name.as_str().strip_prefix(EXTRA) {
            wanted
                .extra
                .entry(keelson_api_common::unescape(key, false))
                .or_default()
                .push(text(value));
        }
    }
    wanted
}

fn has_only_name(user: &UserInfo) -> bool {
    user.groups.is_empty() && user.uid.is_empty() && user.extra.is_empty()
}

/// One user's wish to act as another.
struct Impersonation<'a> {
    authorizer: &'a dyn Authorizer,
    requester: &'a UserInfo,
    wanted: &'a UserInfo,
    identity: Identity<'a>,
}

impl Impersonation<'_> {
    /// Returns the constrained modes that can grant it, the narrowest first.
    fn modes(&self) -> &'static [&'static str] {
        let is_plain_group = |group: &String| !group.is_empty() && group != MASTERS;
        let is_plain_extra = |(key, values): (&String, &Vec<String>)| {
            key.split_once('/')
                .is_some_and(|(domain, path)| dns_subdomain(domain).is_empty() && !path.is_empty())
                && !key.contains(char::is_uppercase)
                && !values.iter().any(String::is_empty)
        };
        match self.identity {
            Identity::User
                if self.wanted.groups.iter().all(is_plain_group) && self.wanted.extra.iter().all(is_plain_extra) =>
            {
                &["user-info"]
            }
            _ if !has_only_name(self.wanted) => &[],
            Identity::Node(node) if self.requester.associated_node() == Some(node) => {
                &[ASSOCIATED_NODE, "arbitrary-node"]
            }
            Identity::Node(_) => &["arbitrary-node"],
            Identity::ServiceAccount { .. } => &["serviceaccount"],
            Identity::User => &[],
        }
    }

    async fn require(&self, attributes: Attributes) -> Result<(), ApiError> {
        let decision = self.authorizer.authorize(&attributes).await;
        if decision.is_allowed() {
            Ok(())
        } else {
            Err(forbidden(&attributes, &decision.reason))
        }
    }

    /// Checks the right to each part of the identity, in a constrained mode or without one.
    async fn authorize_identity(&self, mode: Option<&str>) -> Result<(), ApiError> {
        let part = |resource: &str, name: &str| {
            let is_core = mode.is_none() && !matches!(resource, "uids" | "userextras");
            Attributes {
                user: self.requester.clone(),
                verb: mode.map_or("impersonate".into(), |mode| format!("impersonate:{mode}")),
                group: if is_core { "" } else { AUTHENTICATION_GROUP }.into(),
                version: "v1".into(),
                resource: resource.into(),
                name: name.into(),
                is_resource: true,
                ..Attributes::default()
            }
        };
        let name = match (self.identity, mode) {
            (Identity::ServiceAccount { namespace, name }, _) => Attributes {
                namespace: namespace.into(),
                ..part("serviceaccounts", name)
            },
            (Identity::Node(_), Some(ASSOCIATED_NODE)) => part("nodes", "*"),
            (Identity::Node(node), Some(_)) => part("nodes", node),
            _ => part("users", &self.wanted.name),
        };
        self.require(name).await?;
        for group in &self.wanted.groups {
            self.require(part("groups", group)).await?;
        }
        if !self.wanted.uid.is_empty() {
            self.require(part("uids", &self.wanted.uid)).await?;
        }
        for (key, values) in &self.wanted.extra {
            for value in values {
                self.require(Attributes {
                    subresource: key.clone(),
                    ..part("userextras", value)
                })
                .await?;
            }
        }
        Ok(())
    }

    async fn authorize_constrained(&self, mode: &str, info: &RequestInfo) -> Result<(), ApiError> {
        let mut action = info.attributes(self.requester.clone());
        action.verb = format!("impersonate-on:{mode}:{}", action.verb);
        self.require(action).await?;
        self.authorize_identity(Some(mode)).await
    }

    /// Returns the first of `modes` that grants it, or `None` if only the verb `impersonate` does.
    async fn authorize(&self, modes: &[&'static str], info: &RequestInfo) -> Result<Option<&'static str>, ApiError> {
        let mut first_refusal = None;
        for mode in modes {
            match self.authorize_constrained(mode, info).await {
                Ok(()) => return Ok(Some(mode)),
                Err(refusal) => first_refusal = first_refusal.or(Some(refusal)),
            }
        }
        self.authorize_identity(None)
            .await
            .map(|()| None)
            .map_err(|refusal| first_refusal.unwrap_or(refusal))
    }
}

/// Returns the user to act as: the one that was authenticated, unless headers name another.
pub async fn apply(
    api: &Api,
    info: &RequestInfo,
    requester: UserInfo,
    headers: &HeaderMap,
) -> Result<UserInfo, ApiError> {
    let mut wanted = read_headers(headers);
    if wanted.name.is_empty() {
        if has_only_name(&wanted) {
            return Ok(requester);
        }
        return Err(ApiError::bad_request(
            "requested impersonation without impersonating a user",
        ));
    }
    let identity = Identity::from_name(&wanted.name);
    let impersonation = Impersonation {
        authorizer: &*api.access.authorizer,
        requester: &requester,
        wanted: &wanted,
        identity,
    };
    let modes = if api.registry.features.has(Gate::ConstrainedImpersonation) {
        impersonation.modes()
    } else {
        &[]
    };
    let mode = Box::pin(impersonation.authorize(modes, info)).await?;
    match identity {
        Identity::ServiceAccount { namespace, .. } if wanted.groups.is_empty() => {
            wanted.groups = vec![
                "system:serviceaccounts".into(),
                format!("system:serviceaccounts:{namespace}"),
            ];
        }
        Identity::Node(_) if mode.is_some() => wanted.groups = vec![keelson_auth::node::GROUP.into()],
        _ => {}
    }
    let known = ["system:authenticated", "system:unauthenticated"];
    if !wanted.groups.iter().any(|group| known.contains(&group.as_str())) {
        wanted.groups.push(
            if wanted.name == "system:anonymous" {
                known[1]
            } else {
                known[0]
            }
            .into(),
        );
    }
    wanted.impersonating_node = keelson_auth::node::name_of(&requester).map(|_| requester.name.clone());
    crate::audit::record_impersonation(&wanted, mode);
    Ok(wanted)
}
