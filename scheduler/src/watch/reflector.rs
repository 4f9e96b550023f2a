//! Lists and watches one kind, and keeps nothing: each object goes to the sink as text.
use super::{Sink, Update};
use crate::decode::Header;
use crate::request::{self, JSON};
use http_body_util::BodyExt;
use keelson_client::{Client, Error, Result};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::time::Duration;
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep, timeout};

const PAGE_OBJECTS: usize = 1000;
const PAGE_TIMEOUT: Duration = Duration::from_secs(120);
const LINE_BYTES_MAX: usize = 64 << 20;
/// The server is asked to end a watch after one to two times this.
const WATCH_SECONDS: u64 = 300;
/// A watch that lasted this long resets the backoff.
const WATCH_STABLE: Duration = Duration::from_secs(10);
/// How often a kind that the server does not serve is asked for again.
const ABSENT_PERIOD: Duration = Duration::from_secs(300);

fn with_query(path: &str, query: &str) -> String {
    format!("{path}{}{query}", if path.contains('?') { '&' } else { '?' })
}

fn parse<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|source| Error::Decode {
        what: "list or watch".into(),
        source,
    })
}

fn silent<E>(_: E) -> Error {
    Error::Transport("the server does not answer".into())
}

/// The position in a consistent list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Pages {
    resource_version: String,
    r#continue: String,
}

impl Pages {
    /// Hands the objects of the next page to `take`, and returns whether more follow.
    pub async fn next(&mut self, client: &Client, path: &str, take: &mut (dyn FnMut(&str) + Send)) -> Result<bool> {
        #[derive(Deserialize)]
        struct Page<'a> {
            metadata: Pages,
            #[serde(borrow)]
            items: Option<Vec<&'a RawValue>>,
        }
        let mut path = with_query(path, &format!("limit={PAGE_OBJECTS}"));
        if !self.r#continue.is_empty() {
            path += &format!("&continue={}", utf8_percent_encode(&self.r#continue, NON_ALPHANUMERIC));
        }
        let answer = client.exchange(http::Method::GET, &path, JSON, JSON, None);
        let bytes = timeout(PAGE_TIMEOUT, answer).await.map_err(silent)??;
        let page: Page = parse(&bytes)?;
        page.items.iter().flatten().for_each(|item| take(item.get()));
        *self = page.metadata;
        Ok(!self.r#continue.is_empty())
    }
}

/// The type and the object of a watch event. The usual layout is recognized without a pass over the object.
fn split_event(line: &str) -> Result<(&str, &str)> {
    #[derive(Deserialize)]
    struct Event<'a> {
        r#type: &'a str,
        object: &'a RawValue,
    }
    let usual = || {
        line.strip_prefix("{\"type\":\"")?
            .strip_suffix('}')?
            .split_once("\",\"object\":")
    };
    usual().map_or_else(
        || parse::<Event>(line.as_bytes()).map(|e| (e.r#type, e.object.get())),
        Ok,
    )
}

pub struct Reflector {
    client: Client,
    sink: Sink,
    to: Sender<Vec<Update>>,
    batch: Vec<Update>,
    /// Where a watch resumes; `None` until a list is complete.
    version: Option<String>,
    synced: bool,
}

impl Reflector {
    pub fn new(client: Client, sink: Sink, to: Sender<Vec<Update>>) -> Self {
        Reflector {
            client,
            sink,
            to,
            batch: Vec::new(),
            version: None,
            synced: false,
        }
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let (path, mut failures) = (self.sink.path(), 0);
        loop {
            let began = Instant::now();
            let mut result = self.watch().await;
            if self.version.is_none() && matches!(result, Err(Error::Api(_))) {
                // The server has no streaming lists.
                result = self.list().await;
                if result.is_ok() {
                    continue;
                }
            }
            match result {
                Ok(()) => {}
                Err(error) if error.code() == 404 && matches!(self.sink, Sink::Objects(..)) => {
                    tracing::info!(path, "the server does not have this kind");
                    self.sink.begin_list();
                    self.end_list(None);
                    self.flush().await;
                    sleep(ABSENT_PERIOD).await;
                }
                Err(error) if self.version.is_none() => tracing::warn!(path, %error, "list failed; it will be retried"),
                Err(error) => {
                    tracing::debug!(path, %error, "watch failed");
                    // 504 says that the server is behind this version, for example after a restore.
                    self.version
                        .take_if(|_| !request::is_transient(&error) || error.code() == 504);
                }
            }
            self.flush().await;
            if began.elapsed() < WATCH_STABLE {
                sleep(request::pause(failures)).await;
                failures = failures.saturating_add(1);
            } else {
                failures = 0;
            }
        }
    }

    async fn list(&mut self) -> Result<()> {
        let (client, path, mut pages) = (self.client.clone(), self.sink.path(), Pages::default());
        self.sink.begin_list();
        while pages.next(&client, path, &mut |json| self.take(json, false)).await? {
            self.flush().await;
        }
        self.end_list(Some(pages.resource_version));
        self.flush().await;
        Ok(())
    }

    /// Without a version, the watch begins with all objects (KEP-3157).
    async fn watch(&mut self) -> Result<()> {
        let from = match &self.version {
            Some(version) => format!("resourceVersion={}", utf8_percent_encode(version, NON_ALPHANUMERIC)),
            None => {
                self.sink.begin_list();
                "sendInitialEvents=true&resourceVersionMatch=NotOlderThan".into()
            }
        };
        let seconds = rand::random_range(WATCH_SECONDS..2 * WATCH_SECONDS);
        let query = format!("watch=true&allowWatchBookmarks=true&timeoutSeconds={seconds}&{from}");
        let path = with_query(self.sink.path(), &query);
        timeout(Duration::from_secs(seconds) + PAGE_TIMEOUT, self.follow(&path))
            .await
            .map_err(silent)?
    }

    async fn follow(&mut self, path: &str) -> Result<()> {
        let mut body = self.client.stream(path, JSON).await?;
        let mut partial = Vec::new();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| Error::Transport(error.to_string()))?;
            let Ok(data) = frame.into_data() else { continue };
            let (complete, rest) = data.split_at(data.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1));
            if !complete.is_empty() {
                match std::mem::take(&mut partial).as_slice() {
                    [] => self.take_lines(complete)?,
                    start => self.take_lines(&[start, complete].concat())?,
                }
            }
            partial.extend_from_slice(rest);
            if partial.len() > LINE_BYTES_MAX {
                return Err(Error::Transport(format!(
                    "a watch event has more than {LINE_BYTES_MAX} bytes"
                )));
            }
            self.flush().await;
        }
        Ok(())
    }

    fn take_lines(&mut self, lines: &[u8]) -> Result<()> {
        let text = str::from_utf8(lines).map_or_else(|_| String::from_utf8_lossy(lines), Into::into);
        for line in text.lines().filter(|line| !line.is_empty()) {
            match split_event(line)? {
                ("ERROR", status) => {
                    return Err(Error::Api(Box::new(keelson_client::json::decode(
                        "watch error",
                        status.as_bytes(),
                    )?)));
                }
                ("BOOKMARK", object) => {
                    let version = Some(parse::<Header>(object.as_bytes())?.metadata.resource_version);
                    if self.version.is_some() {
                        self.version = version;
                    } else if object.contains("\"k8s.io/initial-events-end\"") {
                        self.end_list(version);
                    }
                }
                (kind, object) => self.take(object, kind == "DELETED"),
            }
        }
        Ok(())
    }

    /// One object that cannot be read must not stop the scheduling of all others.
    fn take(&mut self, json: &str, deleted: bool) {
        match self.sink.take(json, deleted, &mut self.batch) {
            Ok(version) => self.version = self.version.is_some().then_some(version),
            Err(error) => {
                let key = serde_json::from_str::<Header>(json).unwrap_or_default().metadata.key();
                tracing::error!(path = self.sink.path(), key, %error, "an object cannot be read and is skipped");
            }
        }
    }

    fn end_list(&mut self, version: Option<String>) {
        self.version = version;
        self.sink.end_list(&mut self.batch);
        if !std::mem::replace(&mut self.synced, true) {
            self.batch.push(Update::Synced);
        }
    }

    /// The batch is kept if the future is dropped while it waits.
    async fn flush(&mut self) {
        if !self.batch.is_empty()
            && let Ok(room) = self.to.reserve().await
        {
            room.send(std::mem::take(&mut self.batch));
        }
    }
}
