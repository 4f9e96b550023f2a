//! Answers the [requests](crate::host::requests) of `keelson up`, `restart` and `down`.

use super::{Context, Exit};
use crate::host::handover::Handover;
use crate::host::requests::{self, LINE_BYTES_MAX, Request, Response};
use keelson_stdx::failure::{Context as _, Result};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

/// Listens at `path`, in the place of an earlier process.
pub fn listen(path: &Path) -> Result<UnixListener> {
    crate::state::data::delete::scratch(path)?;
    UnixListener::bind(path).context(|| format!("listen on {}", path.display()))
}

/// Reads a request, which is one line of JSON.
pub async fn read<T: serde::de::DeserializeOwned>(caller: &mut UnixStream) -> Result<T> {
    let (mut reader, mut line) = (BufReader::new(caller.take(LINE_BYTES_MAX)), String::new());
    reader.read_line(&mut line).await.context(|| "read the request")?;
    serde_json::from_str(&line).context(|| "parse the request")
}

pub fn start(ctx: &Context) {
    let own = ctx.clone();
    ctx.supervisor.run_until_stop("requests", move || serve(own.clone()));
}

async fn serve(ctx: Context) -> Result<()> {
    let (listener, mut callers) = (listen(&requests::socket(&ctx.layout))?, JoinSet::new());
    loop {
        let (mut caller, _) = keelson_net::accept(|| listener.accept()).await;
        while callers.try_join_next().is_some() {}
        let ctx = ctx.clone();
        callers.spawn(async move {
            if let Err(error) = answer(&ctx, &mut caller).await {
                let failure = Some(error.to_string());
                // The caller may be gone.
                let _ = caller.write_all(Response { failure }.line().as_bytes()).await;
            }
        });
    }
}

async fn answer(ctx: &Context, caller: &mut UnixStream) -> Result<()> {
    match read(caller).await? {
        Request::Restart { may_go_back } => {
            let handover = caller.as_fd().try_clone_to_owned().and_then(Handover::prepare);
            let handover = handover.context(|| "keep the sockets open")?.for_restart(may_go_back);
            tracing::info!("restarting, as a command has asked");
            ctx.exit
                .send_replace(Some(Exit::Upgrade("/proc/self/exe".into(), Arc::new(handover))));
        }
        Request::LogLevel(level) => {
            let failure = keelson_stdx::log_level::set(&level).err();
            caller
                .write_all(Response { failure }.line().as_bytes())
                .await
                .context(|| "answer the request")?;
        }
        Request::HoldPods => {
            let _held = ctx.kubelet.hold().await;
            let answered = caller.write_all(Response { failure: None }.line().as_bytes()).await;
            answered.context(|| "answer the request")?;
            // It sends nothing more, so this returns when it ends.
            let _ = caller.read_u8().await;
        }
    }
    Ok(())
}
