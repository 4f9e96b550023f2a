//! The API group `insight.keelson.io`, and the series of kube-state-metrics.
//!
//! It serves no socket and holds no copy of an object: the API server implements [`Cluster`], and passes requests on.
//!
//! Invariants: a response is computed from a `View`, which holds only what the caller may read at that moment. Nothing is
//! computed from more and filtered afterwards, so counts, causes and order reveal nothing either. What a request holds is charged
//! to its tenant's [`Account`], and it spawns no task, so its work ends with its client.
//!
//! A crash loses the changes that wait for the [`history`], which then shows a gap.

mod account;
mod explain;
pub mod history;
mod logs;
mod node_response;
mod notify;
mod options;
mod problems;
mod request;
mod resources;
mod search;
mod state_metrics;
mod summary;
mod usage;
mod view;
mod watch;

pub use account::Account;
pub use options::{Explainer, Options, Part};
pub use request::{List, Request};
pub use resources::{RESOURCES, Resource};
pub use watch::WatchEvent;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::BoxStream;
use keelson_api_common::{Attributes, UserInfo};
use keelson_kinds::Kind;
use keelson_kinds::stored::Object;
use keelson_machinery::status::ApiError;
use keelson_storage::Storage;
use std::sync::Arc;
use view::View;

/// The name of the group.
pub const GROUP: &str = "insight.keelson.io";
/// Its only version.
pub const VERSION: &str = "v1alpha1";

/// The body of a response that is written while it is sent.
pub type Stream = BoxStream<'static, Result<Bytes>>;
type Result<T, E = ApiError> = std::result::Result<T, E>;

/// What the API server offers. None of it checks rights.
#[async_trait::async_trait]
pub trait Cluster: Send + Sync {
    /// Each stored kind in one version, the built-in ones first.
    fn kinds(&self) -> Vec<Arc<Kind>>;
    /// The cached objects in the order of their keys, damaged ones too. An empty namespace or name matches all.
    async fn objects(&self, kind: &Arc<Kind>, namespace: &str, name: &str) -> Result<Vec<Arc<Object>>>;
    /// The store of the objects.
    fn storage(&self) -> Arc<dyn Storage>;
    /// Fails if an authorizer has failed and none has allowed it.
    async fn allows(&self, attributes: &Attributes) -> Result<bool, String>;
    /// The body of a successful GET from a node's kubelet. The connection counts against `tenant`.
    async fn kubelet(&self, tenant: &str, node: &str, path: &str) -> Result<keelson_client::Body, String>;
    /// What is wrong with the datastore.
    fn store_trouble(&self) -> Option<StoreTrouble>;
    /// Whether this is a test cluster, whose nodes are simulated.
    fn is_for_tests(&self) -> bool;
    /// See [`Options::pod_ranges`].
    fn pod_ranges(&self) -> &[ipnet::IpNet];
    /// A client with the rights of the scheduler.
    fn scheduler_client(&self) -> Option<keelson_client::Client>;
}

/// See [`Cluster::store_trouble`].
pub enum StoreTrouble {
    Damaged(String),
    Stalled,
    Full,
    /// So many percent of its quota are used.
    Filling(u64),
}

/// The group on one API server.
#[derive(Clone)]
pub struct Insight {
    cluster: Arc<dyn Cluster>,
    options: Arc<Options>,
    journal: Option<Arc<history::Journal>>,
    /// An explanation copies the cluster, so they take turns.
    explaining: Arc<tokio::sync::Mutex<()>>,
    events: Arc<problems::EventIndex>,
}

impl Insight {
    /// It starts nothing.
    pub fn new(options: &Options, cluster: Arc<dyn Cluster>, journal: Option<Arc<history::Journal>>) -> Insight {
        Insight {
            cluster,
            options: Arc::new(options.clone()),
            journal,
            explaining: Default::default(),
            events: problems::EventIndex::new(),
        }
    }

    fn view(&self, request: &Request) -> View {
        View::new(
            self.cluster.clone(),
            request.user.clone(),
            request.account.clone(),
            &request.namespace,
        )
    }

    /// The items of a resource. With a name in the request, it is at least the one of that name, if that exists.
    pub fn list<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<List>> {
        Box::pin(async move {
            let view = self.view(request);
            let listing = match (request.resource.name.plural, &self.journal) {
                ("problems", _) => problems::list(self, &view, request).boxed(),
                ("changes", Some(journal)) => history::list(journal, &view, request).boxed(),
                ("searchresults", _) => search::list(&view, request).boxed(),
                ("summaries", _) => summary::list(&view, request).boxed(),
                ("visiblenamespaces", _) => summary::namespaces(&view).boxed(),
                ("explanations", _) => explain::list(self, &view, request).boxed(),
                ("podusages", _) => usage::pods(&view, request).boxed(),
                ("nodeusages", _) => usage::nodes(&view, request).boxed(),
                ("loglines", _) => logs::list(self, &view, request).boxed(),
                (plural, _) => return Err(ApiError::not_found(GROUP, plural, &request.name)),
            };
            let list = listing.await?;
            Ok(List {
                warnings: view.take_warnings(),
                resource_version: watch::resource_version(request, &list.items),
                ..list
            })
        })
    }

    /// Returns the changes of a list, for a resource that [is watchable](Resource::is_watchable).
    pub fn watch(&self, request: Request) -> BoxFuture<'static, Result<BoxStream<'static, Result<WatchEvent>>>> {
        watch::start(self.clone(), request).boxed()
    }

    /// Erases the stored versions of the objects that a request for `changes` selects, and returns their number.
    pub fn erase_history<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<usize>> {
        Box::pin(async move {
            let journal = self.journal.as_ref();
            let journal = journal.ok_or_else(|| ApiError::not_found(GROUP, request.resource.name.plural, ""))?;
            history::erase(journal, &self.view(request), request).await
        })
    }

    /// Lines of logs, each a JSON document.
    pub fn log_stream<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Stream>> {
        logs::stream(self, request).boxed()
    }

    /// The series of kube-state-metrics, unless they are switched off.
    pub fn state_metrics(&self) -> Option<Stream> {
        self.options
            .has(Part::StateMetrics)
            .then(|| state_metrics::page(self.cluster.clone()))
    }

    /// Follows the Events that are problems, and sends problems to the configured receivers, until it is dropped.
    /// `storage` must not encrypt.
    pub fn notify(&self, storage: Arc<dyn Storage>) -> Result<BoxFuture<'static, ()>, String> {
        let receivers = notify::Receivers::new(&self.options, storage)?;
        let all = UserInfo {
            groups: vec!["system:masters".into()],
            ..UserInfo::default()
        };
        let view = View::new(self.cluster.clone(), all, Arc::new(account::Unlimited), "");
        let following = self.events.clone().run(self.cluster.storage());
        let sending = receivers.run(view, self.events.clone(), self.journal.clone());
        Ok(futures::future::join(following, sending).map(drop).boxed())
    }
}

/// A name for an item that has none of its own.
fn fingerprint(identity: &str) -> String {
    use sha2::Digest;
    hex::encode(&sha2::Sha256::digest(identity)[..8])
}

/// Text that somebody else wrote, on one line and no longer than `chars_max`.
fn excerpt(text: &str, chars_max: usize) -> String {
    let mut chars = text.trim().chars().map(|c| if c.is_control() { ' ' } else { c });
    String::from_iter(chars.by_ref().take(chars_max)) + chars.next().map_or("", |_| "...")
}
