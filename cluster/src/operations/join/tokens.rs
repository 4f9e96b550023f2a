//! Creates and deletes bootstrap tokens, which are Secrets in `kube-system`.

use super::access;
use super::discovery::CLUSTER_INFO;
use crate::host::api;
use crate::operations::{cluster_settings, convert};
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::token::Token;
use crate::state::{Role, State};
use http::Method;
use keelson_client::{Client, untyped};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::time::Duration;

pub const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
pub const TYPE: &str = "bootstrap.kubernetes.io/token";

fn check_joinable(layout: &Layout, state: &State) -> Result<()> {
    Err(Failure::new(if convert::is_needed(layout, state) {
        format!(
            "this cluster is from an earlier release, and its node owns the whole pod range, so no machine can join: `keelson convert --name {}` shows how to change that",
            layout.name
        )
    } else if state.owns_pod_network() {
        "the cluster's --cluster-cidr has room for one node only: create a cluster with a larger one".into()
    } else if state.node_ip() == state.link_ip() {
        "this node has no address that other machines can reach: run `keelson up --node-ip ADDRESS`".into()
    } else {
        return Ok(());
    }))
}

/// Creates everything that a join needs except the token and `cluster-info`. Returns the CA.
pub async fn open_cluster(admin: &Client, layout: &Layout, state: &State) -> Result<Vec<u8>> {
    check_joinable(layout, state)?;
    access::install(admin).await?;
    crate::operations::membership::label_node(admin, &state.node_name, &state.cluster).await?;
    let keys = Pki::of(layout);
    cluster_settings::publish(admin, &keys, &state.cluster).await?;
    keys.read_ca()
}

/// Creates a token, and returns it with the `cluster` entry of a kubeconfig once cluster-info has its signature.
pub async fn create(
    admin: &Client,
    layout: &Layout,
    state: &State,
    role: Role,
    description: &str,
    ttl: Duration,
) -> Result<(Token, Value)> {
    let ca = open_cluster(admin, layout, state).await?;
    let address = state.public_address();
    let cluster = api::cluster_entry(&format!("https://{address}"), &ca);
    publish_cluster_info(admin, &cluster).await?;
    let mut token = Token::generate(&ca)?;
    if role == Role::Master {
        token.key = Some(hex::encode(rand::random::<[u8; 32]>()));
    }
    let secret = secret(&token, description, ttl)?;
    untyped::send(admin, Method::POST, SECRETS, Some(&secret))
        .await
        .context(|| "create the token")?;
    if let Some(key) = &token.key {
        crate::operations::membership::share(admin, layout, state, &token.id, key).await?;
    }
    let signature = format!("/data/{}", token.signature_key());
    if untyped::wait_for_field(admin, CLUSTER_INFO, &signature)
        .await?
        .is_none()
    {
        untyped::delete(admin, &path_of(&token.id)).await?;
        return Err(Failure::new(
            "cluster-info was not signed in time: check --ttl, and the controllers in `keelson status`",
        ));
    }
    Ok((token, cluster))
}

/// Returns the Secret of a token. With a `ttl` of zero, the token never expires.
pub fn secret(token: &Token, description: &str, ttl: Duration) -> Result<Value> {
    let mut data = json!({
        "token-id": token.id, "token-secret": token.secret, "description": description,
        "usage-bootstrap-authentication": "true", "usage-bootstrap-signing": "true",
        "auth-extra-groups": access::JOINING,
    });
    if !ttl.is_zero() {
        let end = jiff::Timestamp::now().checked_add(ttl).context(|| "--ttl")?;
        data["expiration"] = format!("{end:.0}").into();
    }
    Ok(json!({"metadata": {"name": format!("bootstrap-token-{}", token.id)}, "type": TYPE, "stringData": data}))
}

/// Publishes `cluster-info`. The signatures are kept unless the address has changed.
pub async fn publish_cluster_info(admin: &Client, cluster: &Value) -> Result<()> {
    let kubeconfig =
        json!({"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]}).to_string();
    if untyped::get(admin, CLUSTER_INFO).await?["data"]["kubeconfig"] == kubeconfig {
        return Ok(());
    }
    let map = json!({"metadata": {"name": "cluster-info"}, "data": {"kubeconfig": kubeconfig}});
    crate::operations::objects::set(admin, "/api/v1/namespaces/kube-public/configmaps", map).await
}

pub fn path_of(id: &str) -> String {
    format!("{SECRETS}/bootstrap-token-{id}")
}

/// Deletes the token with this id. Fails if there is none.
pub async fn delete(admin: &Client, id: &str) -> Result<()> {
    if !untyped::delete(admin, &path_of(id)).await? {
        return Err(Failure::new(format!(
            "there is no token {id}: `keelson token list` shows them"
        )));
    }

    Ok(())
}
