//! Makes this machine run the binary of a control-plane node. The installed file is replaced only when the new binary
//! has become ready.

use super::replace_process;
use crate::components::Context;
use crate::host::requests::Response;
use crate::operations::node_credentials;
use crate::operations::rollout::command::SignedCommand;
use crate::operations::upgrade::build::{Build, running};
use crate::operations::upgrade::order;
use crate::state::data::{delete, store};
use http_body_util::BodyExt;
use keelson_apiserver::streaming::machines::PROGRAM_PATH;
use keelson_stdx::failure::{Context as _, Failure, Result};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncWriteExt;

/// The suffix of the new binary while it is beside the installed one.
const STAGED: &str = ".upgrade.part";
const SILENCE_MAX: Duration = Duration::from_secs(60);

async fn is_in(ctx: &Context, build: &Build, program: &Path) -> Result<bool> {
    let build = build.clone();
    let program = program.to_owned();
    ctx.unblock(move |_, _| Ok(build.is_in(&program))).await
}

/// Returns whether this process runs `build`.
pub async fn is_running(ctx: &Context, build: &Build) -> Result<bool> {
    is_in(ctx, build, &running()).await
}

/// Changes to `build`. It returns only in a process that runs that build, or after a failure.
pub async fn apply(ctx: &Context, command: &SignedCommand, build: &Build) -> Result<()> {
    let own = crate::host::previous_binary::installed_path(&ctx.layout)
        .context(|| "find this program's path")?
        .display()
        .to_string();
    let installed = own.trim_end_matches(" (deleted)").trim_end_matches(STAGED);
    let staged = PathBuf::from(format!("{installed}{STAGED}"));
    let installed = Path::new(installed);
    if staged == Path::new(&own) {
        store::rename(&staged, installed)?;
    }
    if is_running(ctx, build).await? {
        return Ok(());
    }
    let attempt = async {
        let response = ctx.layout.run.join(format!("upgrade-{}", command.id));
        if let Ok(line) = std::fs::read(&response) {
            let failure = serde_json::from_slice(&line)
                .ok()
                .and_then(|response: Response| response.failure);
            return Err(Failure::new(
                failure.unwrap_or_else(|| "the new program has ended before it was ready".into()),
            ));
        }
        let program = if is_in(ctx, build, installed).await? {
            installed
        } else {
            download(ctx, build, &staged).await?;
            &staged
        };
        let mut check = std::process::Command::new(program);
        check.args(["upgrade", "--check", "--name", &ctx.layout.name]);
        if ctx.master.is_some() {
            check.args(command.skipped_nodes.iter().map(|name| format!("--skip-node={name}")));
        }
        ctx.unblock(move |_, _| keelson_process::output(&mut check)).await?;
        if let Some(master) = &ctx.master {
            order::acquire(&master.admin, &ctx.state.node_name).await?;
        }
        replace_process(ctx, Some(program.into()), &response).await
    };
    attempt.await.and(delete::scratch(&staged))
}

async fn download(ctx: &Context, build: &Build, to: &Path) -> Result<()> {
    if build.architecture != std::env::consts::ARCH {
        return Err(Failure::new(format!(
            "the master's program is for {}: install that version on this machine",
            build.architecture
        )));
    }
    let direct = match ctx.master {
        Some(_) => crate::host::api::admin_at(&build.server, &ctx.keys)?,
        None => node_credentials::direct_client(&ctx.layout, &build.server)?,
    };
    // A worker may reach the control plane only at another address. All control-plane nodes are upgraded before it.
    if let Err(error) = fetch(&direct, to).await {
        fetch(&ctx.node_client("keelson"), to)
            .await
            .ok()
            .filter(|()| ctx.master.is_none())
            .ok_or(error)?;
    }
    if !is_in(ctx, build, to).await? {
        return Err(Failure::new(
            "the program that the master has sent has another checksum",
        ));
    }
    Ok(())
}

async fn fetch(client: &keelson_client::Client, to: &Path) -> Result<()> {
    let reading = || "fetch the master's program";
    let writing = || format!("write {}", to.display());
    delete::scratch(to)?;
    let mut file = tokio::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o755)
        .open(to)
        .await
        .context(writing)?;
    let request = http::Request::get(PROGRAM_PATH)
        .body(keelson_client::transport::empty())
        .context(reading)?;
    let mut body = tokio::time::timeout(SILENCE_MAX, client.request(request))
        .await
        .context(reading)?
        .context(reading)?
        .into_body();
    while let Some(frame) = tokio::time::timeout(SILENCE_MAX, body.frame()).await.context(reading)? {
        let bytes = frame.context(reading)?.into_data().unwrap_or_default();
        file.write_all(&bytes).await.context(writing)?;
    }
    file.flush().await.and(file.sync_all().await).context(writing)
}
