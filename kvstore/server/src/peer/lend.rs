//! A way back: whoever has reached another member lends it the connection, for the case that it cannot be called itself
//! (a firewall, an address that it is not known by, a certificate that fits one side only).
//!
//! The connection is lent by a call, [`Lend`](pb::peer_client::PeerClient::lend), that stays open. Its messages carry the
//! bytes of a second HTTP/2 connection, on which the roles are exchanged: whoever answered the call makes calls, and
//! whoever made it serves them, as on its own port. So everything that members say to each other can go either way.
//!
//! Who is on the other side was settled when the connection was made. A member that does not know the call is asked again
//! after [`AGAIN_AFTER`], when the next call to it has succeeded.

use super::{MESSAGE_BYTES_MAX, STREAMS_MAX};
use crate::dial::Io;
use crate::front::{self, Client, Terms};
use crate::http::Split;
use crate::listener::Remote;
use bytes::Bytes;
use futures::{SinkExt, Stream, StreamExt, stream};
use keelson_grpc::Dialer;
use keelson_net::http2::ServerLimits;
use keelson_proto::peer as pb;
use keelson_proto::peer::peer_client::PeerClient;
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};
use tokio_util::sync::{CancellationToken, PollSender};
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

/// A member to which a connection could not be lent, or that has given it back, is not offered the next before this.
const AGAIN_AFTER: Duration = Duration::from_millis(250);
/// Writes that wait for the call, each of no more than a frame or two.
const WRITES_MAX: usize = 16;
/// How long calls of the other side may go on when this one stops.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

type BoxedIo = Pin<Box<dyn Io>>;

/// What is written to the connection comes out of the stream.
fn connection(
    arriving: impl Stream<Item = Result<Bytes, Status>> + Send + Unpin + 'static,
    leaving: mpsc::Sender<Bytes>,
) -> BoxedIo {
    let arriving = arriving.map(|bytes| bytes.map_err(io::Error::other));
    let leaving = PollSender::new(leaving).sink_map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe));
    let writer = SinkWriter::new(CopyToBytes::new(leaving));
    Box::pin(tokio::io::join(StreamReader::new(arriving), writer))
}

/// The end that answers the call: calls on what was lent, and what the answer carries.
pub fn borrow(
    arriving: impl Stream<Item = Result<Bytes, Status>> + Send + Unpin + 'static,
) -> (PeerClient<Channel>, impl Stream<Item = Bytes> + Send + 'static) {
    let (tx, rx) = mpsc::channel(WRITES_MAX);
    let once = Arc::new(Mutex::new(Some(connection(arriving, tx))));
    let dialer = Dialer::new(move || {
        let io = once.lock().take().map(|io| Box::new(io) as _);
        // When it has ended there is no other: the next one is lent anew.
        std::future::ready(io.ok_or(io::Error::from(io::ErrorKind::NotConnected)))
    });
    let endpoint = Endpoint::from_static("http://member.invalid");
    let client = PeerClient::new(dialer.lazy(&endpoint))
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    (client, ReceiverStream::new(rx))
}

/// Whether a connection is lent: one at a time.
#[derive(Default)]
pub struct Lending {
    is_offered: AtomicBool,
    is_open: AtomicBool,
}

impl Lending {
    /// `None`: it is offered already.
    pub fn offer(self: &Arc<Self>) -> Option<Offered> {
        let is_first = !self.is_offered.load(Ordering::Relaxed) && !self.is_offered.swap(true, Ordering::AcqRel);
        is_first.then(|| Offered(self.clone()))
    }

    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }
}

/// Takes the offer back when it is dropped.
pub struct Offered(Arc<Lending>);

impl Drop for Offered {
    fn drop(&mut self) {
        self.0.is_open.store(false, Ordering::Relaxed);
        self.0.is_offered.store(false, Ordering::Release);
    }
}

/// A connection that could be lent.
pub struct Offer {
    pub client: PeerClient<Channel>,
    pub head: pb::Head,
    pub bulk: bool,
    pub url: String,
    /// The member has gone, or has other URLs.
    pub ended: CancellationToken,
    pub offered: Offered,
}

impl Offer {
    /// The end that makes the call: serves what comes back on it, until either side ends it.
    async fn serve(&mut self, service: Split, stop: &CancellationToken) -> Result<(), Status> {
        let (tx, rx) = mpsc::channel(WRITES_MAX);
        let hello = pb::LendRequest {
            head: Some(self.head),
            bulk: self.bulk,
            data: Bytes::new(),
        };
        let leaving = ReceiverStream::new(rx).map(|data| pb::LendRequest {
            data,
            ..Default::default()
        });
        let hello = stream::once(std::future::ready(hello));
        let lent = self.client.lend(hello.chain(leaving));
        let Some(lent) = stop.run_until_cancelled(lent).await else {
            return Ok(());
        };
        let arriving = lent?.into_inner().map(|answer| answer.map(|answer| answer.data));
        self.offered.0.is_open.store(true, Ordering::Relaxed);
        let caller = Client {
            remote: Remote(self.url.as_str().into()),
            secure: self.url.starts_with("https") || self.url.starts_with("unixs"),
            certificate: None,
        };
        let terms = Terms {
            limits: ServerLimits::for_lent_connection(STREAMS_MAX),
            // The connection that was lent has its own.
            keepalive: None,
            drain: DRAIN_TIMEOUT,
        };
        let served = front::serve(connection(arriving, tx), caller, service, terms, stop.clone()).await;
        served.map_err(|e| Status::unavailable(e.to_string()))
    }
}

/// Lends what is offered, until `stop`.
pub async fn run(mut offers: mpsc::Receiver<Offer>, service: Split, tasks: TaskTracker, stop: CancellationToken) {
    while let Some(Some(mut offer)) = stop.run_until_cancelled(offers.recv()).await {
        let (service, stop, ended) = (service.clone(), stop.clone(), offer.ended.clone());
        tasks.spawn(async move {
            let lending = async {
                let outcome = offer.serve(service, &stop).await;
                offer.offered.0.is_open.store(false, Ordering::Relaxed);
                tracing::debug!(url = offer.url, ?outcome, "a connection that was lent came back");
                stop.run_until_cancelled(tokio::time::sleep(AGAIN_AFTER)).await;
            };
            ended.run_until_cancelled(lending).await;
        });
    }
}
