//! The Storage trait over any etcd v3, by gRPC.
//!
//! One member is asked until it fails, then the next. What certainly changed nothing is asked again, for a while: a
//! member that starts again, or a connection that ends, is no failure of the clients' requests.
//!
//! A call that was begun is carried to its end, though nobody may wait for it any more. Calls that are cut off reset
//! their streams, and either side of an HTTP/2 connection closes it, with all calls on it, when there are too many.
use super::Error;
use super::etcd3::{Calls, Etcd3, WatchStream, was_not_sent};
use futures::TryStreamExt;
use keelson_grpc::Dialer;
use keelson_net::client::{Egress, Route};
use keelson_net::tls::{self, ClientConfig, IdentitySource};
use keelson_proto::etcdserverpb as pb;
use keelson_stdx::Backoff;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

/// A connection attempt, and the silence after which a dead connection is noticed.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest message from etcd: a page of a list, or a batch of events, bytes.
const MESSAGE_BYTES_MAX: usize = 512 << 20;
/// Calls under way at once; more wait. Watches are not counted.
const CALLS_MAX: usize = 1_000;
/// How long a call goes on being tried, how long it may last in all, and the pauses after each round of the members.
const RETRY_FOR: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How an etcd is reached. `endpoints` are `http://host:port`, `https://host:port` or `unix:///path`. Files are PEM.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub endpoints: Vec<String>,
    /// Signed the server's certificate. Without it, the machine's authorities count.
    pub ca: Option<PathBuf>,
    /// Our certificate and its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    pub egress: Egress,
}

/// [`super::Storage`] over etcd.
pub type Etcd = Etcd3<Grpc>;

/// Connects lazily: an etcd that is down is an error of the first call, not of this one.
pub fn connect(options: &Options) -> Result<Etcd, Error> {
    let bad = |e: &dyn std::fmt::Display| Error::Other(format!("etcd endpoint: {e}"));
    let identity = options
        .identity
        .as_ref()
        .map(|(cert, key)| IdentitySource::watch(cert, key));
    let check = options
        .ca
        .as_deref()
        .map_or_else(|| Ok(tls::trust_system()), tls::trust_file);
    let tls = tls::client_config(
        &Default::default(),
        identity.transpose().map_err(Error::Other)?,
        check.map_err(Error::Other)?,
    );
    let channels: Vec<Channel> = options
        .endpoints
        .iter()
        .map(|url| channel(url, &tls, &options.egress).map_err(|e| bad(&e)))
        .collect::<Result<_, _>>()?;
    if channels.is_empty() {
        return Err(bad(&"none given"));
    }
    Ok(Etcd3::new(Grpc {
        members: Arc::new(Members {
            channels,
            preferred: AtomicUsize::new(0),
            places: Arc::new(Semaphore::new(CALLS_MAX)),
            revisions: Revisions::default(),
        }),
    }))
}

fn channel(url: &str, tls: &Arc<ClientConfig>, egress: &Egress) -> Result<Channel, String> {
    let socket = url.strip_prefix("unix://").map(PathBuf::from);
    let url = if socket.is_some() { "http://localhost" } else { url };
    let route = Route::for_url(url, Some(tls.clone())).map_err(|e| e.to_string())?;
    let origin = url.parse().map_err(|e| format!("{url:?}: {e}"))?;
    let endpoint = Endpoint::from_static("http://localhost")
        .origin(origin)
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT);
    Ok(socket
        .map_or_else(|| Dialer::tcp(route.with_egress(egress)), Dialer::unix)
        .lazy(&endpoint))
}

/// The members of one etcd, of which one is asked until it fails.
struct Members {
    channels: Vec<Channel>,
    /// Index of the one that is asked first.
    preferred: AtomicUsize,
    places: Arc<Semaphore>,
    revisions: Revisions,
}

/// What may be asked again when a member did not answer (upstream: clientv3's retry interceptor).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Again {
    /// It changes nothing, so any member may be asked.
    Always,
    /// Only if the request certainly was not sent: else it might be done twice.
    IfNotSent,
}

impl Members {
    /// Makes a call in a task of its own.
    async fn ask<T, F>(
        self: &Arc<Self>,
        again: Again,
        call: impl Fn(Channel) -> F + Send + Sync + 'static,
    ) -> Result<T, Status>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Status>> + Send + 'static,
    {
        let place = self.places.clone().acquire_owned().await;
        let this = self.clone();
        let work = tokio::spawn(async move {
            let _place = place;
            match tokio::time::timeout(CALL_TIMEOUT, this.attempts(again, call)).await {
                Ok(answer) => answer,
                Err(_) => Err(Status::deadline_exceeded("etcd did not answer in time")),
            }
        });
        work.await.unwrap_or_else(|e| Err(Status::internal(e.to_string())))
    }

    async fn attempts<T, F>(&self, again: Again, call: impl Fn(Channel) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let deadline = Instant::now() + RETRY_FOR;
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let first = self.preferred.load(Ordering::Relaxed);
        for tried in 1_usize.. {
            let at = (first + tried - 1) % self.channels.len();
            let failed = match call(self.channels[at].clone()).await {
                Err(e) if is_lost(&e) => e,
                other => return other,
            };
            self.leave(at);
            let may = again == Again::Always || was_not_sent(&failed);
            if !may || Instant::now() >= deadline {
                return Err(failed);
            }
            if tried % self.channels.len() == 0 {
                tokio::time::sleep(backoff.next_pause()).await;
            }
        }
        Err(Status::unavailable("etcd did not answer"))
    }

    /// The next request goes to another member first, if this one still was to get it.
    fn leave(&self, at: usize) {
        let next = (at + 1) % self.channels.len();
        // Who loses this race finds that another has left it already.
        let _ = self
            .preferred
            .compare_exchange(at, next, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// Whether no member answered: it said that it cannot now, or the connection ended. Only what this side makes of a broken
/// connection has a cause.
fn is_lost(status: &Status) -> bool {
    status.code() == Code::Unavailable || std::error::Error::source(status).is_some()
}

/// Readings of the store's revision that many callers share. Each caller gets one that began after it asked.
#[derive(Default)]
struct Revisions {
    begun: AtomicU64,
    /// Which reading was the last, and what it gave.
    last: Mutex<Option<(u64, Result<i64, Status>)>>,
}

impl Revisions {
    async fn read<F>(&self, read: impl FnOnce() -> F) -> Result<i64, Status>
    where
        F: Future<Output = Result<i64, Status>>,
    {
        let asked = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        match &*last {
            Some((number, answer)) if *number > asked => answer.clone(),
            _ => {
                let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
                let answer = read().await;
                *last = Some((number, answer.clone()));
                answer
            }
        }
    }
}

#[derive(Clone)]
pub struct Grpc {
    members: Arc<Members>,
}

fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[async_trait::async_trait]
impl Calls for Grpc {
    async fn range(&self, r: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        let call = move |c| {
            let r = r.clone();
            async move { Ok(kv(c).range(keelson_grpc::request(r)).await?.into_inner()) }
        };
        self.members.ask(Again::Always, call).await
    }
    async fn revision(&self, r: pb::RangeRequest) -> Result<i64, Status> {
        let read = || async { Ok(self.range(r).await?.header.map_or(0, |h| h.revision)) };
        self.members.revisions.read(read).await
    }
    async fn txn(&self, r: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        let call = move |c| {
            let r = r.clone();
            async move { Ok(kv(c).txn(keelson_grpc::request(r)).await?.into_inner()) }
        };
        self.members.ask(Again::IfNotSent, call).await
    }
    async fn compact(&self, r: pb::CompactionRequest) -> Result<(), Status> {
        let call = move |c| async move { kv(c).compact(r).await.map(drop) };
        self.members.ask(Again::IfNotSent, call).await
    }
    async fn lease_grant(&self, r: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse, Status> {
        let call = move |c| async move { Ok(LeaseClient::new(c).lease_grant(r).await?.into_inner()) };
        // A lease too many ends by itself.
        self.members.ask(Again::Always, call).await
    }
    async fn lease_keep_alive(&self, id: i64) -> Result<(), Status> {
        let call = move |c| async move {
            let request = tokio_stream::once(pb::LeaseKeepAliveRequest { id });
            let mut answers = LeaseClient::new(c).lease_keep_alive(request).await?.into_inner();
            // Read to the end, so that the stream is not reset.
            while answers.message().await?.is_some() {}
            Ok(())
        };
        self.members.ask(Again::Always, call).await
    }
    async fn watch(&self, requests: mpsc::Receiver<pb::WatchRequest>) -> Result<WatchStream, Status> {
        let mut request = Request::new(tokio_stream::wrappers::ReceiverStream::new(requests));
        // Without a leader the stream is cancelled, so that a cut-off member never serves a stale watch.
        request
            .metadata_mut()
            .insert("hasleader", tonic::metadata::MetadataValue::from_static("true"));
        let members = self.members.clone();
        let at = members.preferred.load(Ordering::Relaxed);
        let mut client = WatchClient::new(members.channels[at].clone()).max_decoding_message_size(MESSAGE_BYTES_MAX);
        // Whoever watches begins again where it ended: at another member, if this one failed.
        let stream = client.watch(request).await.inspect_err(|_| members.leave(at))?;
        let stream = stream.into_inner();
        Ok(Box::pin(stream.inspect_err(move |_| members.leave(at))))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Guarded, Storage};
    use super::*;

    /// Members that are down are passed over: by reads, and by writes that cannot have been sent.
    #[tokio::test]
    async fn one_member_that_is_down_is_no_failure() {
        let dir = tempfile::tempdir().unwrap();
        let mut options = keelson_kvstore::Options::new("test", dir.path().to_owned());
        options.cache_bytes = 1 << 20;
        let options = options.serve_at(([127, 0, 0, 1], 0).into(), None);
        let server = keelson_kvstore::Server::start(options).await.unwrap();
        let down = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let up = format!("http://{}", server.client_addr().unwrap());
        for endpoints in [
            vec![format!("http://{down}"), up.clone()],
            vec![up, format!("http://{down}")],
        ] {
            let members = endpoints.len();
            let client = |_| {
                connect(&Options {
                    endpoints: endpoints.clone(),
                    ..Options::default()
                })
                .unwrap()
            };
            // Whatever comes first.
            client(0).current_revision().await.unwrap();
            let put = client(1).put(b"/registry/x", "1".into(), 0, 0).await.unwrap();
            assert!(matches!(put, Guarded::Done(_)), "{put:?}");
            let both = client(2);
            for _ in 0..2 * members {
                both.get(b"/registry/x").await.unwrap();
            }
            both.put(b"/registry/y", "1".into(), 0, 60).await.unwrap();
            let mut failed = 0;
            while both.watch(b"/registry/", 1, false).await.is_err() {
                failed += 1;
                assert!(failed < members, "the watch goes to another member");
            }
            for key in [b"/registry/x", b"/registry/y"] {
                let (found, _) = both.get(key).await.unwrap();
                both.delete(key, found.unwrap().mod_revision).await.unwrap();
            }
        }
        server.shutdown().await;
    }
}
