//! Supports tokens that are chosen before the cluster exists: any secret in `token` or `agent-token`.
//!
//! Both sides derive a bootstrap token from the secret and the CA. Its signature in `cluster-info` proves to a new
//! machine that the server knows the secret, before the machine sends anything.

use super::{RETRY, discovery, tokens};
use crate::host::api;
use crate::operations::objects::set;
use crate::state::layout::Layout;
use crate::state::token::Token;
use crate::state::{Role, State};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_client::{Client, untyped};
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Context, Failure, Result};
use sha2::{Digest, Sha256};
use std::time::Duration;

/// The ids of the two tokens are fixed, so that a new secret replaces the old one.
const FOR_ALL: &str = "preset";
const FOR_WORKERS: &str = "agents";
/// How many refusals in a row end the wait. The tokens are signed one after the other, so a single refusal proves
/// nothing.
const REFUSALS_MAX: usize = 3;

/// Splits `SECRET` or `K10HASH::[USER:]SECRET` into the hash of the CA's file, if it has one, and the secret.
pub fn split(token: &str) -> (Option<&str>, &str) {
    match token.trim().strip_prefix("K10").and_then(|rest| rest.split_once("::")) {
        Some((hash, login)) => {
            let secret = login
                .strip_prefix("server:")
                .or(login.strip_prefix("node:"))
                .unwrap_or(login);
            (Some(hash).filter(|hash| !hash.is_empty()), secret)
        }
        None => (None, token.trim()),
    }
}

/// Fails if `token` or `agent-token` would admit more than it should.
pub fn check(state: &State) -> Result<()> {
    match [&state.token, &state.master.agent_token].map(|token| token.as_ref().map(|token| split(token.expose()).1)) {
        [Some(""), _] | [_, Some("")] => Err(Failure::new("a token must not be empty")),
        [Some(all), Some(workers)] if all == workers => Err(Failure::new("agent-token must differ from token")),
        _ => Ok(()),
    }
}

/// Publishes this node's tokens, and deletes those that it no longer has.
pub async fn publish(admin: &Client, layout: &Layout, state: &State) -> Result<()> {
    let description = format!("from the settings of {}", state.node_name);
    let mut offered = None;
    for (id, chosen) in [
        (FOR_ALL, state.token.clone()),
        (FOR_WORKERS, state.master.agent_token.clone()),
    ] {
        let Some(chosen) = chosen else {
            if untyped::get(admin, &tokens::path_of(id)).await?["data"]["description"]
                == BASE64_STANDARD.encode(&description)
            {
                untyped::delete(admin, &tokens::path_of(id)).await?;
            }
            continue;
        };
        let ca = offered
            .insert(tokens::open_cluster(admin, layout, state).await?)
            .clone();
        let token = tokio::task::spawn_blocking(move || Token::derive(id, split(chosen.expose()).1, &ca))
            .await
            .context(|| "derive the token")??;
        set(
            admin,
            tokens::SECRETS,
            tokens::secret(&token, &description, Duration::ZERO)?,
        )
        .await?;
        if let Some(key) = token.key.filter(|_| id == FOR_ALL) {
            crate::operations::membership::share(admin, layout, state, id, &key).await?;
        }
    }
    let Some(ca) = offered else { return Ok(()) };
    // Writing another address would invalidate the signatures while machines join.
    let info = untyped::get(admin, discovery::CLUSTER_INFO).await?;
    if discovery::offered_ca(&info["data"]).is_ok_and(|published| published == ca) {
        return Ok(());
    }
    tokens::publish_cluster_info(
        admin,
        &api::cluster_entry(&format!("https://{}", state.public_address()), &ca),
    )
    .await
}

/// Returns the token for a generated token or a chosen secret. A permanent failure means that the cluster has refused
/// it.
pub async fn resolve(address: &str, given: &str, role: Role) -> Result<Token> {
    let refusal = |why: &str| Failure::new(why).permanent();
    let not_a_line = match Token::parse(given) {
        Ok(token) => return Ok(token),
        Err(error) => error,
    };
    let data = discovery::cluster_info(address).await?.0["data"].take();
    let signature = |id: &str| data[format!("jws-kubeconfig-{id}")].as_str();
    if signature(FOR_ALL).or(signature(FOR_WORKERS)).is_none() {
        return Err(Failure::new(format!(
            "no master has `token` in its settings, so {not_a_line}"
        )));
    }
    let ca = discovery::offered_ca(&data)?;
    let (hash, secret) = split(given);
    // k3s pins one CA, to which an import adds a second.
    let first = keelson_pki::Certificate::all_from_pem(&ca)?
        .first()
        .map(|first| first.to_pem())
        .unwrap_or_default();
    if hash.is_some_and(|hash| {
        [&ca[..], first.as_bytes()]
            .iter()
            .all(|pem| hex::encode(Sha256::digest(pem)) != hash)
    }) {
        return Err(refusal(
            "the server's CA does not match the hash in the token: check that both are of the same cluster",
        ));
    }
    let derived = Token::derive("", secret, &ca)?;
    let mut candidates = [FOR_ALL, FOR_WORKERS].into_iter().map(|id| Token {
        id: id.into(),
        ..derived.clone()
    });
    match candidates.find(|token| signature(&token.id).is_some_and(|jws| token.signed(text(&data["kubeconfig"]), jws)))
    {
        None => Err(refusal(
            "the token is wrong: it is neither the masters' `token` nor their `agent-token`",
        )),
        Some(token) if role == Role::Worker => Ok(Token { key: None, ..token }),
        Some(token) if token.id == FOR_ALL => Ok(token),
        Some(_) => Err(refusal(
            "this is the `agent-token`, which admits only workers: a master needs `token`",
        )),
    }
}

/// Does what [`resolve`] does, but waits until the control plane responds and accepts the token.
pub async fn wait_for_master(address: &str, given: &str, role: Role) -> Result<Token> {
    let attempt = || async {
        discovery::cluster_info(address).await?;
        let token = resolve(address, given, role).await?;

        discovery::discover(address, &token)
            .await
            .map(|_| token)
            .map_err(Failure::permanent)
    };
    let mut refusals = 0;
    let mut reported = String::new();
    loop {
        let error = match attempt().await {
            Ok(token) => return Ok(token),
            Err(error) => error,
        };
        refusals = if error.is_permanent() { refusals + 1 } else { 0 };
        if refusals == REFUSALS_MAX {
            // The failure is not permanent, so a service tries again: the clock may be set, or the cluster may get this
            // token.
            return Err(Failure::new(error.to_string()));
        }
        if refusals == 0 && std::mem::replace(&mut reported, error.to_string()) != reported {
            keelson_print::println!("  waiting for the master: {error}");
            crate::host::systemd::notify(&format!("STATUS=waiting for the master: {error}"));
        }
        tokio::time::sleep(RETRY).await;
    }
}
