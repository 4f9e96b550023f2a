//! `/logs/`: the machine's log files, and with `?query=` the journal of its services.
use super::answer::{self, Refusal};
use super::query::Query;
use crate::Options;
use futures::{StreamExt, TryStreamExt};
use http::{Response, StatusCode};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use keelson_client::Body;
use keelson_upstream::Gate;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustix::fs::{Mode, OFlags};
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio::process::Command;
use tokio_util::io::ReaderStream;

const SERVICES_MAX: usize = 4;
const TAIL_LINES_MAX: i64 = 100_000;
const BOOTS_BACK_MAX: i64 = 100;
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(30);
/// What is left of a name after this is safe in a URL and in HTML.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

pub async fn serve(options: &Options, path: &[&str], query: &Query) -> Result<Response<Body>, Refusal> {
    let directory = &options.serving.system_log_directory;
    let names = query.all("query");
    if names.is_empty() {
        return read(directory, path.join("/")).await;
    }
    if !options.serving.system_log_query || !options.features.has(Gate::NodeLogQuery) {
        let message = "log queries need enableSystemLogQuery: true in the kubelet's configuration, and Kubernetes 1.36";
        return Err(Refusal::new(StatusCode::METHOD_NOT_ALLOWED, message));
    }
    let filters = journal_filters(query)?;
    if let [name] = names.as_slice()
        && name.contains('/')
    {
        if !filters.is_empty() {
            return Err(Refusal::bad_request("cannot specify file with options"));
        }
        return read(directory, name.clone()).await;
    }
    let is_unit =
        |name: &String| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:@".contains(c));
    if names.len() > SERVICES_MAX || !names.iter().all(is_unit) {
        return Err(Refusal::bad_request(format!(
            "query must name one file, or up to {SERVICES_MAX} services"
        )));
    }
    // A service may write a file instead of the journal.
    if let ([name], []) = (names.as_slice(), filters.as_slice()) {
        for file in [name.clone(), format!("{name}.log"), format!("{name}/{name}.log")] {
            if directory.join(&file).is_file() {
                return read(directory, file).await;
            }
        }
    }
    journal(&names, filters)
}

/// Returns the arguments of `journalctl` for the parameters of a query.
fn journal_filters(query: &Query) -> Result<Vec<String>, Refusal> {
    let mut arguments = Vec::new();
    for (parameter, flag) in [("sinceTime", "since"), ("untilTime", "until")] {
        if let Some(text) = query.get(parameter) {
            let time: jiff::Timestamp = text.parse().map_err(|_| {
                Refusal::bad_request(format!("{parameter} must be a time such as 2026-01-02T15:04:05Z"))
            })?;
            arguments.push(format!("--{flag}=@{}", time.as_second()));
        }
    }
    for (parameter, flag, range) in [
        ("tailLines", "lines", 0..=TAIL_LINES_MAX),
        ("boot", "boot", -BOOTS_BACK_MAX..=0),
    ] {
        if let Some(text) = query.get(parameter) {
            let Some(number) = text.parse().ok().filter(|number: &i64| range.contains(number)) else {
                return Err(Refusal::bad_request(format!(
                    "{parameter} must be between {} and {}",
                    range.start(),
                    range.end()
                )));
            };
            arguments.push(format!("--{flag}={number}"));
        }
    }
    if let Some(pattern) = query.get("pattern") {
        arguments.push(format!("--grep={pattern}"));
    }
    Ok(arguments)
}

fn journal(units: &[String], filters: Vec<String>) -> Result<Response<Body>, Refusal> {
    let start = || -> io::Result<_> {
        let (reader, writer) = io::pipe()?;
        let child = Command::new("journalctl")
            .args(["--utc", "--no-pager", "--output=short-precise"])
            .args(units.iter().map(|unit| format!("--unit={unit}")))
            .args(filters)
            .stdin(Stdio::null())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .kill_on_drop(true)
            .spawn()?;
        Ok((child, tokio::net::unix::pipe::Receiver::from_owned_fd(reader.into())?))
    };
    let (mut child, output) = start().map_err(|error| Refusal::internal(format!("run journalctl: {error}")))?;
    tokio::spawn(async move { tokio::time::timeout(JOURNAL_TIMEOUT, child.wait()).await });
    Ok(stream(output))
}

fn stream(source: impl AsyncRead + Send + Sync + 'static) -> Response<Body> {
    let frames = ReaderStream::new(source).map(|chunk| chunk.map(Frame::data)).err_into();
    answer::text("").map(|_| BodyExt::boxed(StreamBody::new(frames)))
}

async fn read(directory: &Path, name: String) -> Result<Response<Body>, Refusal> {
    let directory = directory.to_owned();
    let response = tokio::task::spawn_blocking(move || open(&directory, &name))
        .await
        .map_err(Refusal::internal)?;
    response.map_err(|_| Refusal::not_found("404 page not found"))
}

/// Returns a file or a listing. A pod that mounts the directory can put links there, so none may lead out of it.
fn open(directory: &Path, name: &str) -> io::Result<Response<Body>> {
    let handle = rustix::fs::open(
        directory.join(name.trim_start_matches('/')),
        OFlags::PATH | OFlags::CLOEXEC,
        Mode::empty(),
    )?;
    let pinned = Path::new("/proc/self/fd").join(handle.as_raw_fd().to_string());
    if !pinned.read_link()?.starts_with(directory.canonicalize()?) {
        return Err(io::ErrorKind::NotFound.into());
    }
    if pinned.is_file() {
        return Ok(stream(tokio::fs::File::from_std(std::fs::File::open(pinned)?)));
    }
    let mut lines = Vec::new();
    for entry in pinned.read_dir()? {
        let entry = entry?;
        let slash = if entry.file_type()?.is_dir() { "/" } else { "" };
        let name = format!(
            "{}{slash}",
            utf8_percent_encode(&entry.file_name().to_string_lossy(), ESCAPED)
        );
        lines.push(format!("<a href=\"{name}\">{name}</a>\n"));
    }
    lines.sort_unstable();
    Ok(answer::typed(
        "text/html; charset=utf-8",
        format!("<!doctype html>\n<pre>\n{}</pre>\n", lines.concat()),
    ))
}
