//! The list and watch below every informer. It keeps no object: each goes to a [`Sink`] as JSON text.
//!
//! WatchList comes first, then a list where the server has none. The watch resumes from the last resourceVersion seen,
//! bookmarks included, and a new list follows when that is gone (upstream: client-go/tools/cache/reflector.go).
//!
//! Invariant: an object that cannot be read stops nothing else. It is reported to the client's [`crate::Health`], and the
//! sink learns that it exists.
mod batches;
mod report;
mod unreadable;

use crate::endpoint::{JSON, watch_query, watch_seconds};
use crate::lines::Lines;
use crate::query::Query;
use crate::watch::RawEvent;
use crate::{Client, Error, ListParams, Result, json};
use futures::FutureExt;
use futures::future::BoxFuture;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ListMeta;
use keelson_machinery::batch;
use keelson_machinery::codec::FIELDS_PARAMETER;
use keelson_machinery::meta::{CATCH_UP_PARAMETER, INCLUDE_DAMAGED_PARAMETER};
use keelson_stdx::Backoff;
use report::Reporter;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::task_tracker::TaskTrackerToken;
pub use unreadable::Unreadable;

/// client-go's numbers. After two minutes without a failure the pauses start again from the first.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(800), Duration::from_secs(30)).with_jitter(1.0);
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(120);
/// Objects in one page of a consistent list.
const PAGE_OBJECTS: u32 = 500;
const LINES_PER_FLUSH_MAX: usize = 256;
/// How long a server may take for a page, or to end a watch whose time is over.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);
/// A watch that ends sooner than this without an event counts as failed, or a broken server would be asked in a loop.
const WATCH_DURATION_MIN: Duration = Duration::from_secs(1);
/// How often an optional resource that the server does not serve is requested again.
const ABSENT_PERIOD: Duration = Duration::from_secs(300);

/// How many times as long as others a watch with this field selector lasts. Each node has several of one object, or of its pods.
pub fn duration_factor(selector: &str) -> u32 {
    if ["metadata.name=", "spec.nodeName="]
        .iter()
        .any(|field| selector.starts_with(field))
    {
        6
    } else {
        1
    }
}

/// Where a reflector delivers.
pub trait Sink: Send {
    /// A list of all objects begins. One that began before and did not end is void.
    fn begin_list(&mut self);
    /// Takes an object that exists or was deleted, and returns its resourceVersion. An error must change nothing.
    fn take(&mut self, json: &str, deleted: bool) -> serde_json::Result<String>;
    /// In place of [`Sink::take`]. Unless the object is deleted, its last readable version must stay.
    fn take_unreadable(&mut self, object: &Arc<Unreadable>, deleted: bool);
    /// Objects that the list did not have are deleted.
    fn end_list(&mut self);
    /// Called when all that has arrived was delivered. Nothing more is read until it returns.
    fn flush(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

/// Lists and watches one resource.
pub struct Reflector {
    client: Client,
    path: String,
    params: ListParams,
    /// The `Accept` header of watches, and that of lists.
    accept: [String; 2],
    is_optional: bool,
    /// A projection; empty for whole objects.
    fields: &'static str,
    texts: batches::Texts,
    packer: keelson_machinery::packed::Packer,
    reporter: Reporter,
    /// Empty before the first list, and after the server said that it is gone.
    resource_version: String,
    /// The sink has had a whole list, and a watch can follow it.
    is_listed: bool,
    /// The server refused WatchList: it is not asked again.
    lists_only: bool,
    /// The sink has had a whole list at some time.
    has_synced: bool,
    /// The sink may lack writes from before the election of the client's standby.
    is_behind: bool,
    /// Delays that standby's leadership until the sink has them.
    catching_up: Option<TaskTrackerToken>,
}

impl Reflector {
    /// For the collection at `path`, such as `/api/v1/pods`. Of `params` it uses the selectors and the timeout.
    pub fn new(client: Client, path: &str, params: ListParams) -> Self {
        Reflector {
            reporter: Reporter::new(&client, path, &params),
            client,
            path: path.to_owned(),
            params,
            accept: [JSON.to_owned(), JSON.to_owned()],
            is_optional: false,
            fields: "",
            texts: Default::default(),
            packer: Default::default(),
            resource_version: String::new(),
            is_listed: false,
            lists_only: false,
            has_synced: false,
            is_behind: false,
            catching_up: None,
        }
    }

    pub(crate) fn accepting(mut self, watch: &str, list: &str) -> Self {
        self.accept = [watch.to_owned(), list.to_owned()];
        self
    }

    /// Names the fields that the sink reads, as in `metadata(uid),spec(*,-volumes)`. A server may send more.
    #[must_use]
    pub fn with_fields(mut self, fields: &'static str) -> Self {
        self.fields = fields;
        self
    }

    /// For a watch [`Reflector::with_fields`] that every node makes. Changes may then come some seconds late, several of
    /// one object as one, and none that is outside those fields: an object's resourceVersion may be an earlier one.
    #[must_use]
    pub fn batched(mut self) -> Self {
        self.accept[0] = format!("{},{}", batch::MEDIA_TYPE, self.accept[0]);
        self
    }

    /// A server that does not serve the resource counts as having no object of it.
    #[must_use]
    pub fn optional(mut self) -> Self {
        self.is_optional = true;
        self
    }

    /// Lists and watches until the future is dropped.
    #[inline(never)]
    pub fn run(mut self, mut sink: Box<dyn Sink>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // Metadata of any kind may come from an aggregated server, which cannot catch up. Batches are late anyway.
            if let Some(standby) = self.client.standby.clone().filter(|_| self.accept[0] == JSON)
                && let Some(token) = standby.register()
            {
                standby.elected.run_until_cancelled(self.repeat(&mut *sink)).await;
                (self.is_behind, self.catching_up) = (true, self.has_synced.then_some(token));
            }
            self.repeat(&mut *sink).await;
        })
    }

    async fn repeat(&mut self, sink: &mut dyn Sink) {
        let (mut backoff, mut failed_at) = (BACKOFF, Instant::now());
        loop {
            let outcome = self.turn(sink).await;
            self.flush(sink).await;
            if let Err(error) = outcome {
                if std::mem::replace(&mut failed_at, Instant::now()).elapsed() > BACKOFF_RESET_AFTER {
                    backoff.reset();
                }
                self.recover(&error, sink, &mut backoff).await;
            }
        }
    }

    async fn flush(&mut self, sink: &mut dyn Sink) {
        sink.flush().await;
        self.catching_up.take_if(|_| !self.is_behind);
    }

    /// Lists once, and writes no Event.
    #[inline(never)]
    pub fn list_once<'a>(mut self, sink: &'a mut (dyn Sink + 'a)) -> BoxFuture<'a, Result<()>> {
        self.reporter.writes_events = false;
        Box::pin(async move {
            match self.list(sink).await {
                Err(error) if self.is_optional && error.code() == 404 => Ok(()),
                outcome => outcome,
            }
        })
    }

    /// One watch, or one list.
    async fn turn(&mut self, sink: &mut dyn Sink) -> Result<()> {
        if self.is_behind && !self.is_listed {
            self.resource_version.clear();
        }
        if self.is_listed || !self.lists_only {
            match self.watch(sink).await {
                // A list would cost a server that is overloaded, or still loading, much more.
                Err(e) if matches!(e.code(), 429 | 504) => return Err(e),
                Err(e) if !(self.is_listed || e.is_transport() || e.is_gone() || is_too_large(&e)) => {
                    // Servers without WatchList say Invalid (upstream) or BadRequest; for other errors only this once.
                    self.lists_only = matches!(e.code(), 400 | 422);
                    tracing::debug!(what = self.path, error = %e, "no WatchList; listing");
                }
                outcome => return outcome,
            }
        }
        self.list(sink).await
    }

    /// Decides between resuming and listing again, and pauses.
    async fn recover(&mut self, error: &Error, sink: &mut dyn Sink, backoff: &mut Backoff) {
        // A page token that expired, or a version from before a restore: from the start.
        if error.is_gone() || is_too_large(error) {
            self.resource_version.clear();
        }
        if self.is_listed {
            // After a broken connection or an overload, what was seen stays valid.
            let is_transient = error.is_transport() || matches!(error.code(), 429 | 500 | 503 | 504);
            self.is_listed = is_transient && !is_too_large(error);
            tracing::debug!(what = self.path, %error, resumes = self.is_listed, "watch failed");
            if error.is_gone() {
                return;
            }
        } else if self.is_optional && error.code() == 404 {
            tracing::info!(what = self.path, "the server does not serve this resource");
            self.begin_list(sink);
            self.end_list(String::new(), sink);
            self.is_listed = false;
            self.flush(sink).await;
            return sleep(ABSENT_PERIOD).await;
        } else {
            tracing::warn!(what = self.path, %error, "list failed; it will be retried");
            self.reporter.list_failed(error);
        }
        sleep(backoff.next_pause()).await;
    }

    fn url(&self, query: &mut Query) -> String {
        query.add(INCLUDE_DAMAGED_PARAMETER, "true").on(&self.path)
    }

    async fn list(&mut self, sink: &mut dyn Sink) -> Result<()> {
        #[derive(Deserialize)]
        struct Page<'a> {
            #[serde(default, rename = "apiVersion")]
            api_version: String,
            #[serde(default)]
            kind: String,
            #[serde(default)]
            metadata: ListMeta,
            // An empty list may arrive as null: Go writes a nil slice so.
            #[serde(borrow)]
            items: Option<Vec<&'a RawValue>>,
        }
        let mut p = self.params.clone();
        // The server's cache may answer when it is at least as new as what was seen before; after 410, and
        // at the start, only a consistent list will do, and that one is taken in pages.
        if self.resource_version.is_empty() {
            p.limit = Some(PAGE_OBJECTS);
        } else {
            p.resource_version = Some(self.resource_version.clone());
        }
        self.begin_list(sink);
        loop {
            let url = self.url(Query::default().list(&p));
            let response = self
                .client
                .exchange(http::Method::GET, &url, JSON, &self.accept[1], None);
            let bytes = timeout(RESPONSE_TIMEOUT, response).await.map_err(silent)??;
            let text = json::lossy(&bytes);
            let page: Page = crate::watch::parse(&self.path, &text)?;
            self.reporter.set_kind(&page.api_version, &page.kind);
            for item in page.items.into_iter().flatten() {
                self.deliver(item.get(), false, sink);
            }
            let Some(token) = page.metadata.continue_.filter(|token| !token.is_empty()) else {
                self.end_list(page.metadata.resource_version.unwrap_or_default(), sink);
                return Ok(());
            };
            (p.continue_token, p.resource_version) = (Some(token), None);
            self.flush(sink).await;
        }
    }

    /// Unless there was a list, the watch begins with all objects (KEP-3157).
    async fn watch(&mut self, sink: &mut dyn Sink) -> Result<()> {
        let factor = self
            .params
            .timeout_seconds
            .map_or(duration_factor(&self.params.field_selector), |_| 1);
        let seconds = watch_seconds(&self.params) * factor;
        let mut query = watch_query(&self.params, &self.resource_version, !self.is_listed, seconds);
        if self.is_behind && self.is_listed {
            query.add(CATCH_UP_PARAMETER, "true");
        }
        let url = self.url(query.add(FIELDS_PARAMETER, self.fields));
        if !self.is_listed {
            self.begin_list(sink);
        }
        let patience = Duration::from_secs(seconds.into()) + RESPONSE_TIMEOUT;
        timeout(patience, self.follow(&url, sink)).await.map_err(silent)?
    }

    async fn follow(&mut self, url: &str, sink: &mut dyn Sink) -> Result<()> {
        let (head, body) = self.client.open(url, &self.accept[0]).await?.into_parts();
        let start = Instant::now();
        let has_events = match head.headers.get(http::header::CONTENT_TYPE) {
            Some(format) if format == batch::MEDIA_TYPE => self.follow_batches(body, sink).await?,
            _ => self.follow_lines(Lines::new(body), sink).await?,
        };
        if !self.is_listed {
            return Err(Error::Transport("the watch ended within its initial events".into()));
        }
        if !has_events && start.elapsed() < WATCH_DURATION_MIN {
            return Err(Error::Transport("the watch ended at once".into()));
        }
        Ok(())
    }

    /// Returns at the end of the stream, and says whether it had any event.
    async fn follow_lines(&mut self, mut lines: Lines, sink: &mut dyn Sink) -> Result<bool> {
        self.texts.clear();
        let mut has_events = false;
        while let Some(line) = lines.next().await? {
            has_events = true;
            self.take_line(&line, sink)?;
            // A server in this process sends each event as a frame of its own.
            for line in std::iter::from_fn(|| lines.next().now_or_never()?.transpose()).take(LINES_PER_FLUSH_MAX) {
                self.take_line(&line?, sink)?;
            }
            self.flush(sink).await;
        }
        Ok(has_events)
    }

    fn take_line(&mut self, line: &[u8], sink: &mut dyn Sink) -> Result<()> {
        let version = match RawEvent::parse(&json::lossy(line))? {
            RawEvent::Added(json) | RawEvent::Modified(json) => self.deliver(json, false, sink),
            RawEvent::Deleted(json) => self.deliver(json, true, sink),
            RawEvent::Bookmark(version, true) if !self.is_listed => {
                self.end_list(version, sink);
                return Ok(());
            }
            RawEvent::Bookmark(version, is_last) => {
                self.is_behind &= !is_last;
                version
            }
        };
        // Initial events come in no order of versions.
        if self.is_listed && !version.is_empty() {
            self.resource_version = version;
        }
        Ok(())
    }

    /// Hands one object to the sink, and returns its resourceVersion.
    fn deliver(&mut self, json: &str, deleted: bool, sink: &mut dyn Sink) -> String {
        match &self.client.standby {
            Some(standby) if deleted => standby.count_deleted(),
            Some(standby) if !self.has_synced => standby.count_listed(),
            _ => {}
        }
        let object = match Unreadable::damaged(json) {
            Some(object) => object,
            None => {
                let taken = sink.take(json, deleted);
                match taken.or_else(|error| sink.take(&json::with_stand_ins(json).ok_or(error)?, deleted)) {
                    Ok(version) => {
                        self.reporter.readable(json);
                        return version;
                    }
                    Err(error) => Unreadable::new(json, &error.to_string()),
                }
            }
        };
        let object = Arc::new(object);
        self.reporter.unreadable(&object, deleted);
        sink.take_unreadable(&object, deleted);
        object.metadata.resource_version.clone().unwrap_or_default()
    }

    fn begin_list(&mut self, sink: &mut dyn Sink) {
        self.texts.clear();
        self.reporter.begin_list();
        sink.begin_list();
    }

    fn end_list(&mut self, version: String, sink: &mut dyn Sink) {
        (self.resource_version, self.is_listed) = (version, true);
        (self.has_synced, self.is_behind) = (true, false);
        self.reporter.end_list();
        sink.end_list();
    }
}

fn silent<E>(_: E) -> Error {
    Error::Transport("the server does not respond".into())
}

/// "Too large resource version": the server is behind what was seen, or was restored from a backup.
fn is_too_large(e: &Error) -> bool {
    let Error::Api(s) = e else { return false };
    let causes = s.details.as_ref().and_then(|d| d.causes.as_deref()).unwrap_or_default();
    e.reason() == "Timeout"
        && causes
            .iter()
            .any(|c| c.reason.as_deref() == Some("ResourceVersionTooLarge"))
}
