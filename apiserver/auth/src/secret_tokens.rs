//! ServiceAccount tokens that are stored in Secrets. They never expire, and are valid while the Secret holds them
//! (upstream: pkg/serviceaccount/legacy.go).
use super::token_cache::digest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keelson_api_common::UserInfo;
use keelson_kinds::Kind;
use keelson_kinds::objects::Objects;
use keelson_machinery::tree::text;
use keelson_machinery::{meta, status::ApiError};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

const ISSUER: &str = "kubernetes/serviceaccount";
const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";

#[derive(Deserialize)]
pub(super) struct Claims {
    sub: String,
    #[serde(rename = "kubernetes.io/serviceaccount/namespace")]
    namespace: String,
    #[serde(rename = "kubernetes.io/serviceaccount/secret.name")]
    secret: String,
    #[serde(rename = "kubernetes.io/serviceaccount/service-account.name")]
    account: String,
    #[serde(rename = "kubernetes.io/serviceaccount/service-account.uid")]
    uid: String,
}

/// The claims of a verified token, if it is of this kind.
pub(super) fn decode(claims: &Value) -> Option<Claims> {
    Claims::deserialize(claims).ok().filter(|_| claims["iss"] == ISSUER)
}

/// The date in UTC, as the labels and the tracking ConfigMap spell it.
pub fn today() -> String {
    jiff::Timestamp::now().strftime("%F").to_string()
}

fn kind(plural: &str) -> Result<&'static Arc<Kind>, ApiError> {
    keelson_kinds::require("", "v1", plural)
}

/// The token's user; `None` if the token was revoked.
pub(super) async fn user(objects: &dyn Objects, token: &str, claims: Claims) -> Result<Option<UserInfo>, ApiError> {
    let (secrets, namespace) = (kind("secrets")?, &claims.namespace);
    let live = |o: &Value| meta::deletion_timestamp(o).is_none();
    let secret = objects.get(secrets, namespace, &claims.secret).await?;
    let account = objects
        .get(kind("serviceaccounts")?, namespace, &claims.account)
        .await?;
    let (Some(mut secret), Some(account)) = (secret.filter(live), account.filter(live)) else {
        return Ok(None);
    };
    if digest(text(&secret["data"]["token"])) != digest(&STANDARD.encode(token))
        || meta::uid(&account) != claims.uid
        || claims.sub != format!("system:serviceaccount:{namespace}:{}", claims.account)
    {
        return Ok(None);
    }
    let valid = meta::label(&secret, INVALID_SINCE).is_none_or(str::is_empty);
    // A refused use counts too: it keeps the cleaner from deleting a token that somebody still needs.
    let today = today();
    if meta::label(&secret, LAST_USED).is_none_or(|day| day < today.as_str()) {
        meta::set_label(&mut secret, LAST_USED, &today);
        if let Err(error) = objects.update(secrets, namespace, &claims.secret, secret).await
            && error.reason != "Conflict"
        {
            tracing::warn!(%error, namespace, secret = claims.secret, "record the use of a token");
        }
    }
    let groups = vec![
        "system:serviceaccounts".into(),
        format!("system:serviceaccounts:{namespace}"),
    ];
    Ok(valid.then(|| UserInfo {
        name: claims.sub,
        uid: claims.uid,
        groups,
        ..UserInfo::default()
    }))
}
