//! The most frequent calls, answered where they are read: no router, no layers, no body that is asked for its frames.
//!
//! What a client sees is the same as of the services that tonic serves: the same checks, metrics, limits and statuses. A
//! call with anything unusual in its head (a compressed message, another content type) is left to them.

mod answer;
mod head;
mod large;
mod message;
mod records;
mod streams;
mod writes;

pub use writes::{PendingWrite, finish_writes};

use crate::threads::{SHORT_BYTES_MAX, aside_if};
use answer::Answer;

use super::leader::LeaderLost;
use super::observe::{Admission, Counted, admit, end_of_stream, tell_slow};
use super::{Services, Surroundings, deadline};
use crate::Error;
use crate::auth::Caller;
use crate::core::Core;
use crate::front::Client;
use crate::log::Proposal;
use crate::slow::CallStats;
use crate::status;
use bytes::Bytes;
use futures::FutureExt;
use h2::RecvStream;
use h2::server::SendResponse;
use head::Head;
use http::Request;
use keelson_mvcc::txn;
use keelson_proto::etcdserverpb as pb;
use message::framed;
use prost::Message;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// A call that is answered directly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Range,
    Put,
    DeleteRange,
    Txn,
    Watch,
    LeaseKeepAlive,
}

impl Method {
    const ALL: [Method; 6] = [
        Method::Range,
        Method::Put,
        Method::DeleteRange,
        Method::Txn,
        Method::Watch,
        Method::LeaseKeepAlive,
    ];

    const fn is_stream(self) -> bool {
        matches!(self, Method::Watch | Method::LeaseKeepAlive)
    }

    const fn path(self) -> &'static str {
        match self {
            Method::Range => "/etcdserverpb.KV/Range",
            Method::Put => "/etcdserverpb.KV/Put",
            Method::DeleteRange => "/etcdserverpb.KV/DeleteRange",
            Method::Txn => "/etcdserverpb.KV/Txn",
            Method::Watch => "/etcdserverpb.Watch/Watch",
            Method::LeaseKeepAlive => "/etcdserverpb.Lease/LeaseKeepAlive",
        }
    }
}

/// Answers calls without a router.
pub struct Direct {
    core: Arc<Core>,
    stop: CancellationToken,
    lost: Arc<LeaderLost>,
    warning_unary: Duration,
    message_bytes_max: usize,
    /// The methods, and where their calls are counted.
    methods: [(Method, usize); Method::ALL.len()],
    templates: answer::Templates,
}

/// A call on its way. It has to be polled to its end, or dropped. A write ends early, with what [`finish_writes`] needs.
pub type Answering = Pin<Box<dyn Future<Output = Option<PendingWrite>> + Send>>;

/// How far a unary call has come when the member has looked at its request.
enum Progress {
    Answered(Answer),
    Submitted(Proposal),
}

/// A call that is for the router.
pub type Back = Box<(Request<RecvStream>, SendResponse<Bytes>)>;

impl Direct {
    /// Fails where descriptors that were built in lack a method.
    pub fn new(services: &Services, around: &Surroundings<'_>) -> Result<Direct, Error> {
        let core = &services.core;
        let mut methods = [(Method::Range, 0); Method::ALL.len()];
        for (slot, method) in methods.iter_mut().zip(Method::ALL) {
            let missing = || Error::Start(format!("the API's descriptors lack {}", method.path()));
            *slot = (method, core.metrics.calls.find(method.path()).ok_or_else(missing)?);
        }
        Ok(Direct {
            core: core.clone(),
            stop: services.stop.clone(),
            lost: around.lost.clone(),
            warning_unary: around.warning_unary,
            message_bytes_max: around.limits.message_bytes(),
            methods,
            templates: answer::Templates::default(),
        })
    }

    /// Begins a call, or gives it back.
    pub fn begin(
        self: &Arc<Self>,
        request: Request<RecvStream>,
        respond: SendResponse<Bytes>,
        client: &Arc<Client>,
    ) -> Result<Answering, Back> {
        let path = request.uri().path();
        let known = self.methods.iter().find(|(method, _)| method.path() == path);
        let (Some((method, at)), Some(head)) = (known, Head::read(request.headers())) else {
            return Err(Box::new((request, respond)));
        };
        let counted = Counted::begin(self.core.metrics.clone(), *at, &request);
        let admission = Admission {
            for_learners: *method == Method::Range,
            requires_leader: head.requires_leader,
            version: head.version,
            is_stream: method.is_stream(),
        };
        let timeout = head.timeout.map(|t| deadline::read(t.as_bytes())).transpose();
        let admitted = timeout.and_then(|timeout| {
            admit(&self.core, &admission)?;
            let deadline = timeout.map(|timeout| counted.begun + timeout);
            Ok((deadline, end_of_stream(&self.lost, &admission, deadline)))
        });
        let mut call = Call {
            direct: self.clone(),
            client: client.clone(),
            caller: head.caller(client.certificate.as_ref()),
            method: *method,
            counted,
            respond,
        };
        let body = request.into_body();
        Ok(match admitted {
            Err(refused) => Box::pin(async move {
                call.refuse(refused);
                None
            }),
            Ok((_, over)) if method.is_stream() => Box::pin(call.stream(body, over).map(|()| None)),
            Ok((deadline, _)) => Box::pin(call.unary(body, deadline)),
        })
    }

    async fn read_or_submit(&self, method: Method, caller: &Caller, message: Bytes) -> Result<Progress, Status> {
        let core = &self.core;
        Ok(match method {
            Method::Range => {
                let response = core.range_in_pieces(caller, decode(message)?).await?;
                Progress::Answered(large::answer(response).await?)
            }
            Method::Put => Progress::Submitted(core.submit_put(caller, decode(message)?).await?),
            Method::DeleteRange => Progress::Submitted(core.submit_delete_range(caller, decode(message)?).await?),
            Method::Txn => {
                let request = decode(message)?;
                if txn::is_readonly(&request) {
                    let response = core.txn(caller, request).await?;
                    Progress::Answered(Answer::Whole(framed(response).await?))
                } else {
                    Progress::Submitted(core.submit_txn(caller, request).await?)
                }
            }
            Method::Watch | Method::LeaseKeepAlive => return Err(status::unknown_method()),
        })
    }
}

fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|e| Status::internal(e.to_string()))
}

/// What a call was about, for the log.
fn stats(method: Method, request: Bytes, answer: &Answer) -> Box<dyn FnOnce() -> Option<CallStats> + Send> {
    match *answer {
        Answer::Whole(ref answer) => {
            let answer = answer.clone();
            Box::new(move || stats_of_whole(method, &request, &answer))
        }
        Answer::Pieces(answer::Pieces { count, bytes, .. }) => {
            Box::new(move || Some(CallStats::range_of(&decode(request).ok()?, count, bytes)))
        }
    }
}

fn stats_of_whole(method: Method, request: &Bytes, answer: &Bytes) -> Option<CallStats> {
    fn both<Q: Message + Default, A: Message + Default>(request: &Bytes, answer: &Bytes) -> Option<(Q, A)> {
        let answer = answer.slice(message::PREFIX_BYTES.min(answer.len())..);
        Some((Q::decode(request.clone()).ok()?, A::decode(answer).ok()?))
    }

    match method {
        Method::Range => {
            both::<pb::RangeRequest, pb::RangeResponse>(request, answer).map(|(q, a)| CallStats::range(&q, &a))
        }
        Method::Put => both::<pb::PutRequest, pb::PutResponse>(request, answer).map(|(q, a)| CallStats::put(&q, &a)),
        Method::DeleteRange => both::<pb::DeleteRangeRequest, pb::DeleteRangeResponse>(request, answer)
            .map(|(q, a)| CallStats::delete_range(&q, &a)),
        Method::Txn => both::<pb::TxnRequest, pb::TxnResponse>(request, answer).map(|(q, a)| CallStats::txn(&q, &a)),
        Method::Watch | Method::LeaseKeepAlive => None,
    }
}

struct Call {
    direct: Arc<Direct>,
    client: Arc<Client>,
    caller: Caller,
    method: Method,
    counted: Counted,
    respond: SendResponse<Bytes>,
}

impl Call {
    fn refuse(&mut self, refused: Status) {
        let code = refused.code();
        // It fails when the client is gone.
        let _ = self.respond.send_response(refused.into_http(), true);
        self.counted.end(code);
    }

    async fn unary(mut self, mut body: RecvStream, deadline: Option<Instant>) -> Option<PendingWrite> {
        let mut request = Bytes::new();
        // If the client is gone, dropping the call counts it as cancelled.
        let answer = match self.work(&mut body, &mut request, deadline).await? {
            Ok(Progress::Submitted(proposal)) => {
                return Some(PendingWrite {
                    call: self,
                    request,
                    proposal,
                    deadline,
                });
            }
            Ok(Progress::Answered(answer)) => Ok(answer),
            Err(refused) => Err(refused),
        };
        self.finish(request, answer).await;
        None
    }

    /// Reads the body into `request`, and works on it until the deadline. Returns `None` if the client leaves before that.
    async fn work(
        &mut self,
        body: &mut RecvStream,
        request: &mut Bytes,
        deadline: Option<Instant>,
    ) -> Option<Result<Progress, Status>> {
        let Call {
            direct,
            caller,
            method,
            counted,
            respond,
            ..
        } = self;
        let mut work = pin!(async {
            *request = message::read(body, direct.message_bytes_max).await?;
            counted.tally().received(request.len());
            direct.read_or_submit(*method, caller, request.clone()).await
        });
        let mut timer = None;
        poll_fn(|cx| {
            if let Poll::Ready(answer) = work.as_mut().poll(cx) {
                return Poll::Ready(Some(answer));
            }
            if respond.poll_reset(cx).is_ready() {
                return Poll::Ready(None);
            }
            let Some(deadline) = deadline else { return Poll::Pending };
            // Whoever is answered at once needs no timer.
            let timer = timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline.into())));
            timer.as_mut().poll(cx).map(|()| Some(Err(deadline::exceeded())))
        })
        .await
    }

    /// Logs the call if it was slow, and sends its response.
    async fn finish(&mut self, request: Bytes, answer: Result<Answer, Status>) {
        let limit = self.direct.warning_unary;
        if !limit.is_zero() && self.counted.begun.elapsed() > limit {
            Box::pin(self.log_slow_call(request, answer.as_ref().ok())).await;
        }
        let answer = match answer {
            Ok(answer) => answer,
            Err(refused) => return self.refuse(refused),
        };
        match answer::send(answer, &mut self.respond, &self.direct.templates, self.counted.tally()).await {
            Ok(()) => self.counted.end(Code::Ok),
            Err(Some(failed)) => self.counted.end(failed),
            Err(None) => {}
        }
    }

    fn log_slow_call(&self, request: Bytes, answer: Option<&Answer>) -> impl Future<Output = ()> + use<> {
        let path = self.method.path();
        let remote = self.client.remote.clone();
        let begun = self.counted.begun;
        let is_long = matches!(answer, Some(Answer::Whole(whole)) if whole.len() > SHORT_BYTES_MAX);
        let compute_stats = answer.map(|answer| stats(self.method, request, answer));
        let log = move || {
            let stats = compute_stats.and_then(|compute| compute());
            tell_slow(path, Some(&remote), begun, stats.as_ref());
        };
        // It fails only while the member stops.
        aside_if(is_long, log).map(drop)
    }
}
