//! The sending end: where every member is, and calls to it.

use super::lend::{Lending, Offer};
use super::{KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT, MESSAGE_BYTES_MAX, from_status};
use crate::ask::Messenger;
use crate::dial::{self, Caller};
use crate::{ListenAddr, Peers};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use keelson_proto::peer as pb;
use keelson_proto::peer::peer_client::PeerClient;
use keelson_raft::{Requests, Responses, Transport, TransportError};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

/// Connections that wait to be lent.
const OFFERS_MAX: usize = 64;

type Client = PeerClient<Channel>;

/// The ways to one URL of a member.
struct Way {
    url: String,
    /// Heartbeats, votes, questions.
    quick: Client,
    /// Entries, commands, snapshots.
    bulk: Client,
}

/// What is known of the ways of one kind.
#[derive(Default)]
struct Kind {
    /// Counts the ways that were given up: it names the one that is used now.
    at: AtomicUsize,
    /// `at` when a way was good last, or when there was other news of the member.
    good: AtomicUsize,
    /// The connection that the member has lent, and how many it has.
    lent: Mutex<(u64, Option<Client>)>,
    /// The connection that is lent to the member.
    lending: Arc<Lending>,
}

impl Kind {
    /// Whoever failed at the same time moves on once, not twice.
    fn give_up(&self, at: usize) {
        let _ = self
            .at
            .compare_exchange(at, at.wrapping_add(1), Ordering::Relaxed, Ordering::Relaxed);
    }
}

struct Member {
    urls: Vec<String>,
    ways: Vec<Way>,
    quick: Kind,
    bulk: Kind,
    ended: DropGuard,
}

impl Member {
    fn kind(&self, bulk: bool) -> &Kind {
        if bulk { &self.bulk } else { &self.quick }
    }

    /// The URLs come first. What the member has lent is used when none of them has answered since, and not while this
    /// member lends itself: then the URL is good, and was only slow.
    fn next(&self, bulk: bool) -> Option<(Client, Through)> {
        let kind = self.kind(bulk);
        let at = kind.at.load(Ordering::Relaxed);
        if at.wrapping_sub(kind.good.load(Ordering::Relaxed)) >= self.ways.len()
            && !kind.lending.is_open()
            && let (number, Some(client)) = &*kind.lent.lock()
        {
            return Some((client.clone(), Through::Lent(*number)));
        }
        let way = self.ways.get(at.checked_rem(self.ways.len())?)?;
        let client = if bulk { &way.bulk } else { &way.quick };
        Some((client.clone(), Through::Url(at)))
    }
}

/// Where members are said to be, by id.
#[derive(Default)]
struct Addresses {
    /// By the log.
    recorded: BTreeMap<u64, Vec<String>>,
    /// By the embedder. These are tried first.
    hints: BTreeMap<u64, String>,
    /// Raft's. Connections run on it, whoever changes an address.
    runtime: Option<tokio::runtime::Handle>,
}

/// Every other member of the group.
pub struct Members {
    cluster_id: u64,
    own_id: u64,
    caller: Caller,
    /// Locked before `members`.
    addresses: Mutex<Addresses>,
    members: RwLock<BTreeMap<u64, Arc<Member>>>,
    /// Whoever waited so long for an answer and then gave up may have waited for a connection.
    patience: Duration,
    offer: mpsc::Sender<Offer>,
    offers: Mutex<Option<mpsc::Receiver<Offer>>>,
}

/// The address that calls come from, if that was asked for: the first listener's that is one.
fn local_addr(peers: &Peers) -> Option<IpAddr> {
    if !peers.set_local_addr {
        return None;
    }
    let addresses = peers.listeners.iter().filter_map(|listener| match listener {
        ListenAddr::Tcp(addr) => Some(addr.ip()),
        ListenAddr::Unix(_) => None,
    });
    let mut usable = addresses.filter(|ip| !ip.is_unspecified() && !ip.is_loopback());
    usable.next()
}

impl Members {
    /// A connection that takes longer than an election is no use.
    pub fn new(cluster_id: u64, own_id: u64, peers: &Peers, election: Duration) -> Arc<Members> {
        let (offer, offers) = mpsc::channel(OFFERS_MAX);
        Arc::new(Members {
            cluster_id,
            own_id,
            caller: Caller {
                tls: peers.client_tls.clone(),
                local: local_addr(peers),
                connect_timeout: election.max(Duration::from_secs(1)),
            },
            addresses: Mutex::default(),
            members: RwLock::default(),
            patience: election / 2,
            offer,
            offers: Mutex::new(Some(offers)),
        })
    }

    /// Replaces the further URLs at which members are called.
    pub fn set_hints(&self, hints: BTreeMap<u64, String>) {
        let mut addresses = self.addresses.lock();
        addresses.hints = hints;
        self.connect(&addresses);
    }

    /// Keeps the connections of members whose URLs are as before.
    fn connect(&self, addresses: &Addresses) {
        let _runtime = addresses.runtime.as_ref().map(tokio::runtime::Handle::enter);
        let mut wanted = addresses.recorded.clone();
        for (id, hint) in &addresses.hints {
            if let Some(urls) = wanted.get_mut(id).filter(|urls| !urls.contains(hint)) {
                urls.insert(0, hint.clone());
            }
        }
        let mut members = self.members.write();
        members.retain(|id, member| wanted.get(id).is_some_and(|urls| *urls == member.urls));
        for (id, urls) in &wanted {
            if *id != self.own_id && !members.contains_key(id) {
                members.insert(*id, Arc::new(self.member(urls)));
            }
        }
    }

    /// The connections that other members can have, for whoever serves them. Given once.
    pub fn offers(&self) -> Option<mpsc::Receiver<Offer>> {
        self.offers.lock().take()
    }

    /// A member lends a connection to itself. What was lent before is over, and its URLs are tried once more first.
    pub fn take(&self, from: u64, bulk: bool, client: Client) -> Result<(), Status> {
        let member = self.members.read().get(&from).cloned();
        let member = member.ok_or_else(|| Status::unavailable("this member does not know the caller yet"))?;
        let kind = member.kind(bulk);
        let mut lent = kind.lent.lock();
        *lent = (lent.0.wrapping_add(1), Some(client));
        kind.good.store(kind.at.load(Ordering::Relaxed), Ordering::Relaxed);
        Ok(())
    }

    /// A call has gone through to one of the member's URLs: it may have both connections there, if it has none of them.
    fn lend(&self, to: u64, member: &Member, at: usize) {
        let way = at.checked_rem(member.ways.len()).and_then(|at| member.ways.get(at));
        let Some(way) = way else { return };
        for (bulk, client) in [(false, &way.quick), (true, &way.bulk)] {
            let Some(offered) = member.kind(bulk).lending.offer() else {
                continue;
            };
            // Where too many wait it is offered after another call.
            drop(self.offer.try_send(Offer {
                client: client.clone(),
                head: self.head(to),
                bulk,
                url: way.url.clone(),
                ended: member.ended.token().clone(),
                offered,
            }));
        }
    }

    fn member(&self, urls: &[String]) -> Member {
        let client = |url: &String| {
            let tuned = dial::channel_with(url, &self.caller, |endpoint| {
                endpoint
                    .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
                    .keep_alive_timeout(KEEPALIVE_TIMEOUT)
                    .keep_alive_while_idle(true)
            });
            let client = |channel| {
                PeerClient::new(channel)
                    .max_decoding_message_size(MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(MESSAGE_BYTES_MAX)
            };
            tuned.map(client)
        };
        let mut ways = Vec::new();
        for url in urls {
            match (client(url), client(url)) {
                (Ok(quick), Ok(bulk)) => ways.push(Way {
                    url: url.clone(),
                    quick,
                    bulk,
                }),
                (Err(error), _) | (_, Err(error)) => tracing::warn!(url, error, "a peer URL cannot be used"),
            }
        }
        Member {
            urls: urls.to_vec(),
            ways,
            quick: Kind::default(),
            bulk: Kind::default(),
            ended: CancellationToken::new().drop_guard(),
        }
    }

    fn head(&self, to: u64) -> pb::Head {
        pb::Head {
            cluster_id: self.cluster_id,
            from: self.own_id,
            to,
        }
    }

    /// The way that is used now.
    fn way(&self, to: u64, bulk: bool) -> Result<Going<'_>, TransportError> {
        let member = self.members.read().get(&to).cloned();
        let member = member.ok_or_else(|| TransportError::Unreachable(format!("member {to:x} has no address")))?;
        let next = member.next(bulk);
        let (client, through) =
            next.ok_or_else(|| TransportError::Unreachable(format!("member {to:x} has no usable URL")))?;
        Ok(Going {
            members: self,
            to,
            client,
            member,
            bulk,
            through,
            begun: Instant::now(),
            has_ended: false,
        })
    }
}

#[derive(Clone, Copy)]
enum Through {
    /// `Kind::at` at that time.
    Url(usize),
    /// What the member has lent, by number.
    Lent(u64),
}

/// A call that is about to be made on one way; the next takes the next way if nobody answers there.
struct Going<'a> {
    members: &'a Members,
    to: u64,
    client: Client,
    member: Arc<Member>,
    bulk: bool,
    through: Through,
    begun: Instant,
    has_ended: bool,
}

impl Going<'_> {
    fn ended<T>(mut self, outcome: Result<tonic::Response<T>, Status>) -> Result<T, TransportError> {
        self.has_ended = true;
        let outcome = outcome
            .map(tonic::Response::into_inner)
            .map_err(|status| from_status(&status));
        match &outcome {
            Err(TransportError::Unreachable(_)) => self.note_bad(),
            _ => self.note_good(),
        }
        outcome
    }

    fn note_bad(&self) {
        let kind = self.member.kind(self.bulk);
        match self.through {
            Through::Url(at) => kind.give_up(at),
            Through::Lent(number) => {
                let mut lent = kind.lent.lock();
                if lent.0 == number {
                    lent.1 = None;
                }
            }
        }
    }

    fn note_good(&self) {
        if let Through::Url(at) = self.through {
            let kind = self.member.kind(self.bulk);
            kind.at.store(at, Ordering::Relaxed);
            kind.good.store(at, Ordering::Relaxed);
            self.members.lend(self.to, &self.member, at);
        }
    }
}

impl Drop for Going<'_> {
    /// Whoever loses patience before the connection does has found a bad way all the same.
    fn drop(&mut self) {
        if !self.has_ended && self.begun.elapsed() >= self.members.patience {
            self.note_bad();
        }
    }
}

macro_rules! call {
    ($self:ident, $to:ident, $bulk:literal, $name:ident($request:expr)) => {{
        let mut going = $self.way($to, $bulk)?;
        let outcome = going.client.$name($request).await;
        going.ended(outcome)
    }};
}

/// A stream with a name of its own: the compiler cannot see through the boxed one inside the calls' futures.
struct Outgoing<T>(Requests<T>);

impl<T> Stream for Outgoing<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_next_unpin(cx)
    }
}

fn responses<T: Send + 'static>(answers: Streaming<T>) -> Responses<T> {
    answers.map(|answer| answer.map_err(|s| from_status(&s))).boxed()
}

#[async_trait]
impl Transport for Members {
    fn set_members(&self, told: &BTreeMap<u64, Vec<String>>) {
        let mut addresses = self.addresses.lock();
        addresses.recorded.clone_from(told);
        addresses.runtime.get_or_insert_with(tokio::runtime::Handle::current);
        self.connect(&addresses);
    }

    async fn append(
        &self,
        to: u64,
        requests: Requests<pb::AppendRequest>,
    ) -> Result<Responses<pb::AppendResponse>, TransportError> {
        call!(self, to, true, append(Outgoing(requests))).map(responses)
    }

    async fn forward(
        &self,
        to: u64,
        requests: Requests<pb::ForwardRequest>,
    ) -> Result<Responses<pb::ForwardResponse>, TransportError> {
        call!(self, to, true, forward(Outgoing(requests))).map(responses)
    }

    async fn snapshot(&self, to: u64, request: pb::SnapshotRequest) -> Result<pb::SnapshotResponse, TransportError> {
        call!(self, to, true, snapshot(request))
    }

    async fn repair(&self, to: u64, request: pb::RepairRequest) -> Result<pb::RepairResponse, TransportError> {
        call!(self, to, true, repair(request))
    }

    async fn beat(&self, to: u64, request: pb::AppendRequest) -> Result<pb::AppendResponse, TransportError> {
        call!(self, to, false, beat(request))
    }

    async fn vote(&self, to: u64, request: pb::VoteRequest) -> Result<pb::VoteResponse, TransportError> {
        call!(self, to, false, vote(request))
    }

    async fn pre_vote(&self, to: u64, request: pb::VoteRequest) -> Result<pb::VoteResponse, TransportError> {
        call!(self, to, false, pre_vote(request))
    }

    async fn transfer_leader(
        &self,
        to: u64,
        request: pb::TransferLeaderRequest,
    ) -> Result<pb::TransferLeaderResponse, TransportError> {
        call!(self, to, false, transfer_leader(request))
    }

    async fn read_index(
        &self,
        to: u64,
        request: pb::ReadIndexRequest,
    ) -> Result<pb::ReadIndexResponse, TransportError> {
        call!(self, to, false, read_index(request))
    }
}

#[async_trait]
impl Messenger for Members {
    async fn ask(&self, to: u64, subject: &'static str, body: Bytes) -> Result<Bytes, String> {
        let request = pb::AskRequest {
            head: Some(self.head(to)),
            subject: subject.to_owned(),
            body,
        };
        let asked = async { call!(self, to, false, ask(request)) };
        asked.await.map(|a| a.body).map_err(|e: TransportError| e.to_string())
    }
}
