//! Answers `keelson upgrade`: as the old program before the handover, and as the new one after it.

use super::{Context, Exit, Identity};
use crate::host::handover::{self, Handover};
use crate::host::requests::Response;
use crate::operations::options::check_restart;
use crate::operations::upgrade::{Request, order, socket};
use crate::state::version::{self, Version};
use keelson_client::Client;
use keelson_stdx::failure::{Context as _, Failure, Result};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

static IDENTITY: Identity = Identity {
    role: "keelson:upgrade",
    user: "system:serviceaccount:kube-system:keelson-upgrade",
    rules: &[("", &["nodes"], &["list"])],
};

const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_secs(5);
/// Some components ask for their sockets only when they have read the API.
const CLAIM_TIME: Duration = Duration::from_secs(10);

pub fn start(ctx: &Context, ready: &Arc<AtomicBool>) {
    let shared = (ctx.clone(), ctx.client(&IDENTITY), ready.clone());
    ctx.supervisor.run_until_stop("upgrade", move || {
        let (ctx, client, ready) = shared.clone();
        async move {
            let listener = super::requests::listen(&socket(&ctx.layout))?;
            while !ready.load(Ordering::Relaxed) {
                sleep(Duration::from_millis(25)).await;
            }
            let received = handover::take();
            // Before the answer, since the next machine's upgrade depends on it. A webhook that is down may refuse it.
            let is_announced = timeout(RETRY, announce(&ctx))
                .await
                .is_ok_and(|outcome| outcome.is_ok());
            if let Some(handover) = received {
                finish(handover);
            }
            let keep_announcing = async {
                while !is_announced && let Err(error) = announce(&ctx).await {
                    tracing::warn!(%error, "announce this machine's version");
                    sleep(RETRY).await;
                }
                Ok(())
            };
            tokio::try_join!(
                serve(&ctx, &client, &listener),
                keep_announcing,
                super::node_commands::follow(&ctx)
            )
            .map(drop)
        }
    });
}

async fn announce(ctx: &Context) -> Result<()> {
    version::record(&ctx.layout)?;
    let nonce = crate::operations::rollout::command::nonce(&ctx.layout)?;
    order::announce(&ctx.node_client("keelson"), &ctx.layout, &ctx.state, &nonce).await?;
    match &ctx.master {
        Some(master) => order::release(&master.admin, &ctx.state.node_name).await,
        None => Ok(()),
    }
}

fn finish(handover: Handover) {
    handover.finish();
    tokio::spawn(async {
        sleep(CLAIM_TIME).await;
        keelson_process::listeners::close_unclaimed();
    });
}

async fn serve(ctx: &Context, client: &Client, listener: &UnixListener) -> Result<()> {
    loop {
        let (mut caller, _) = keelson_net::accept(|| listener.accept()).await;
        let admitted = timeout(CHECK_TIMEOUT, admit(ctx, client, &mut caller)).await;
        let failure = match admitted.context(|| "check the upgrade").flatten() {
            Ok(Some(exit)) => {
                ctx.exit.send_replace(Some(exit));
                return std::future::pending().await;
            }
            checked => checked.err().map(|error| error.to_string()),
        };
        if let Err(error) = caller.write_all(Response { failure }.line().as_bytes()).await {
            tracing::warn!(%error, "answer `keelson upgrade`");
        }
    }
}

/// `None` if the caller asked only for the checks.
async fn admit(ctx: &Context, client: &Client, caller: &mut UnixStream) -> Result<Option<Exit>> {
    let Request {
        program,
        check,
        skipped_nodes,
    } = super::requests::read(caller).await?;
    let new = version_of(&program).await?;
    version::check_handover(version::own()?, new)?;
    // A Node stays Ready for most of a minute after its machine is lost.
    if let Some(away) = crate::components::control_plane::status::members(ctx.master.as_ref())
        .iter()
        .find(|member| !member.reachable)
    {
        return Err(order::not_ready(&away.name));
    }
    order::check_nodes(client, &ctx.state, new, &skipped_nodes).await?;
    ctx.unblock(check_restart).await?;
    if check {
        return Ok(None);
    }
    // A request may have waited for long. This fails if its caller has given up.
    caller.write_all(b" ").await.context(|| "answer the request")?;
    let handover = caller
        .as_fd()
        .try_clone_to_owned()
        .and_then(Handover::prepare)
        .context(|| "keep the sockets open")?;
    if let Some(master) = &ctx.master {
        order::acquire(&master.admin, &ctx.state.node_name).await?;
    }
    tracing::info!(version = %new, program = %program.display(), "upgrading");
    Ok(Some(Exit::Upgrade(program, Arc::new(handover))))
}

/// Also shows that this process can run the program: a service may see other files than the caller does.
async fn version_of(program: &Path) -> Result<Version> {
    let output = tokio::process::Command::new(program)
        .arg("--version")
        .kill_on_drop(true)
        .output()
        .await;
    let output = output.context(|| format!("run {}", program.display()))?;
    match String::from_utf8_lossy(&output.stdout).strip_prefix("keelson ") {
        Some(version) if output.status.success() => version.parse(),
        _ => Err(Failure::new(format!(
            "{} is not a Keelson that runs here",
            program.display()
        ))),
    }
}
