//! Applies the published keyring on this machine.

use super::replace_process;
use crate::components::Context;
use crate::operations::node_credentials;
use crate::state::pki::keyring::{self, Keyring, rewritten_marker};
use crate::state::pki::{signature, worker};
use keelson_client::Client;
use keelson_client::untyped::{self, Pages};
use keelson_kubelet::credentials::ClientCredentials;
use keelson_machinery::meta;
use keelson_pki::Certificate;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context as _, Failure, Result};
use std::path::PathBuf;
use std::time::Duration;

const RENEWAL_TIMEOUT: Duration = Duration::from_secs(120);

/// Applies the keyring. It does not return if the process must restart.
///
/// A worker cannot open the keyring, and takes only the CAs whose hash is `ca_sha256`.
pub async fn apply(ctx: &Context, ca_sha256: Option<&str>) -> Result<()> {
    let has_changed = match &ctx.master {
        Some(master) => as_master(ctx, &master.admin).await?,
        None => tokio::time::timeout(RENEWAL_TIMEOUT, as_worker(ctx, ca_sha256))
            .await
            .context(|| "renew the certificates (see `kubectl get csr`)")??,
    };
    if has_changed {
        replace_process(ctx, None, "/dev/null".as_ref()).await
    } else {
        Ok(())
    }
}

async fn as_master(ctx: &Context, admin: &Client) -> Result<bool> {
    let latest = Keyring::latest(&ctx.layout, &keyring::published(admin).await?)?;
    let has_changed = latest
        != Keyring {
            generation: latest.generation,
            ..Keyring::load(&ctx.layout)?
        };
    latest.save(&ctx.layout)?;
    let marker = rewritten_marker(&ctx.layout);
    // Each control-plane node does this after its own change, so the last one finds what the others wrote meanwhile.
    if let Some(writer) = latest
        .writer(&ctx.state)
        .filter(|writer| !has_changed && std::fs::read_to_string(&marker).ok().as_ref() != Some(writer))
    {
        write_private(&marker, b"")?;
        rewrite_secrets(admin).await?;
        write_private(&marker, writer.as_bytes())?;
    }
    Ok(has_changed)
}

/// Rewrites all Secrets. An update without a change writes only a Secret that is encrypted with another key. One
/// failure does not stop the others.
async fn rewrite_secrets(admin: &Client) -> Result<()> {
    let mut pages = Pages::new(admin, "/api/v1/secrets");
    let mut outcome = Ok(());
    while let Some(secrets) = pages.next().await? {
        for secret in secrets {
            let path = format!(
                "/api/v1/namespaces/{}/secrets/{}",
                meta::namespace(&secret),
                meta::name(&secret)
            );
            match untyped::send(admin, http::Method::PUT, &path, Some(&secret)).await {
                Err(error) if error.is_conflict() || error.is_not_found() => {}
                sent => outcome = outcome.and(sent.map(drop).context(|| format!("rewrite {path}"))),
            }
        }
    }
    outcome
}

/// Renews a worker's certificates, and returns whether the CA has changed. The CA's file is written last, so everything
/// is repeated after a crash.
async fn as_worker(ctx: &Context, ca_sha256: Option<&str>) -> Result<bool> {
    let Context {
        layout, state, keys, ..
    } = ctx;
    let client = ctx.node_client("keelson");
    let map = keyring::published(&client).await?;
    let bundle = map["data"]["ca.crt"].as_str().unwrap_or_default();
    if ca_sha256 != Some(&signature::digest(bundle)) {
        return Err(Failure::new(format!(
            "somebody has changed the CA in ConfigMap kube-system/{}",
            keyring::NAME
        )));
    }
    if keys.read_ca()? == bundle.as_bytes() {
        return Ok(false);
    }
    let authorities = Certificate::all_from_pem(bundle.as_bytes())?;
    let serving = node_credentials::serving(layout, state);
    let is_current = |path: PathBuf| {
        Certificate::read(&path).is_ok_and(|leaf| authorities.first().is_some_and(|signer| leaf.is_signed_by(signer)))
    };
    if !is_current(serving.path()) {
        serving.renew(&client).await?;
    }
    if !is_current(worker::client_file(layout)) {
        ClientCredentials::open(node_credentials::settings(layout, state))?
            .renew()
            .await?;
    }
    if !is_current(worker::client_file(layout)) {
        return Err(Failure::new("the masters do not sign with the published CA"));
    }
    write_private(&keys.ca(), bundle.as_bytes()).map(|()| true)
}
