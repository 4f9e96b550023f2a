//! What commands ask of the running process, on a socket that only root reaches: a line of JSON each way.

use super::lock::CommandLock;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

/// How long the kubelet may take to stop.
const HOLD_TIMEOUT: Duration = Duration::from_secs(15);

/// A request. Its [`Response`] comes when it is done.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Request {
    /// Start this program again, with the sockets kept open. If the node does not become Ready, `may_go_back` returns to
    /// the settings in the state file.
    Restart { may_go_back: bool },
    /// Stop the kubelet until the connection ends, so that the caller can end the pods while all else serves.
    HoldPods,
    /// Log at this level until the process ends.
    LogLevel(String),
}

pub fn socket(layout: &Layout) -> PathBuf {
    layout.run.join("requests.sock")
}

fn send(layout: &Layout, request: &Request, patience: Duration) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(socket(layout))?;
    stream.set_read_timeout(Some(patience))?;
    writeln!(stream, "{}", serde_json::to_string(request)?)?;
    Ok(stream)
}

/// Reads the answer to a request.
pub fn read_response(stream: &UnixStream) -> io::Result<Response> {
    let mut line = String::new();
    match BufReader::new(stream.take(LINE_BYTES_MAX)).read_line(&mut line)? {
        0 => Err(io::Error::other("it has ended, or was being replaced already")),
        _ => Ok(serde_json::from_str(&line)?),
    }
}

/// Returns when the node is Ready again. A start that keeps trying may take long, so it does not keep `lock`.
pub fn restart(layout: &Layout, may_go_back: bool, mut lock: Option<CommandLock>) -> Result<()> {
    let asking = || "the cluster's process did not answer (see `keelson status`)";
    // Time to stop, to fail, and to start again as before.
    let stream = send(
        layout,
        &Request::Restart { may_go_back },
        3 * crate::host::start_request::READY_TIMEOUT,
    )
    .context(asking)?;
    if !may_go_back {
        crate::host::start_request::wait_until_taken(layout);
        drop(lock.take());
    }
    read_response(&stream)
        .context(asking)?
        .failure
        .map_or(Ok(()), |why| Err(Failure::new(why)))
}

/// The kubelet stands still while the result lives. `None` if the process does not do that.
pub fn hold_pods(layout: &Layout) -> Option<UnixStream> {
    let stream = send(layout, &Request::HoldPods, HOLD_TIMEOUT).ok()?;
    read_response(&stream).ok().map(|_| stream)
}

/// Changes the level of the running process's log.
pub fn set_log_level(layout: &Layout, level: &str) -> Result<()> {
    let answered =
        send(layout, &Request::LogLevel(level.into()), HOLD_TIMEOUT).and_then(|stream| read_response(&stream));
    let failure = answered
        .context(|| "the cluster's process did not answer (see `keelson status`)")?
        .failure;
    failure.map_or(Ok(()), |why| Err(Failure::new(why)))
}

/// The longest request or response.
pub const LINE_BYTES_MAX: u64 = 64 << 10;

/// The process's response to a request. Different versions exchange it, so fields may only be added.
#[derive(Serialize, Deserialize)]
pub struct Response {
    pub failure: Option<String>,
}

impl Response {
    pub fn line(&self) -> String {
        format!("{}\n", json!(self))
    }
}
