//! One query in, one reply out: the wire format, and the way through the plugins.

use crate::corefile::{Config, Server};
use crate::index::Stores;
use crate::plugins::pages::Metrics;
use crate::plugins::{Request, failure};
use crate::upstream::ResolvConf;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use parking_lot::RwLock;
use rand::seq::SliceRandom;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

/// The UDP payload that is announced, in bytes (the DNS flag day's figure).
const UDP_BYTES_ANNOUNCED: u16 = 1232;
/// The largest UDP response, for a client that announces as much.
const UDP_BYTES_MAX: u16 = 4096;

/// A record without a name and without data, in bytes.
const RECORD_BYTES_MIN: usize = 11;
/// Aliases of the cluster that are followed for one question, as many as CoreDNS follows.
const ALIASES_MAX: usize = 10;

/// Everything that answers are made of.
pub struct Resolver {
    pub stores: Stores,
    pub resolv_conf: ResolvConf,
    pub config: RwLock<Arc<Config>>,
    pub metrics: Metrics,
}

/// Our OPT record.
pub fn edns(dnssec_ok: bool) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(UDP_BYTES_ANNOUNCED)
        .set_version(0)
        .set_dnssec_ok(dnssec_ok);
    edns
}

/// Addresses in an order of chance, behind the aliases that lead to them: many clients take the first one.
fn shuffle_addresses(answers: &mut [Record]) {
    let is_address = |r: &Record| matches!(r.data, RData::A(_) | RData::AAAA(_));
    answers.sort_by_key(is_address);
    let first = answers.partition_point(|r| !is_address(r));
    answers[first..].shuffle(&mut rand::rng());
}

/// The bytes of `reply`, with as many answers as fit: some clients never ask again over TCP.
fn fit(mut reply: Message, limit: usize) -> Option<Vec<u8>> {
    let encode = |reply: &Message| Some(reply.to_vec().ok()?).filter(|bytes| bytes.len() <= limit);
    if let Some(bytes) = encode(&reply) {
        return Some(bytes);
    }
    // The additional records are a courtesy: without them the answer is whole.
    reply.additionals.clear();
    if let Some(bytes) = encode(&reply) {
        return Some(bytes);
    }
    reply.metadata.truncation = true;
    reply.authorities.clear();
    let answers = std::mem::take(&mut reply.answers);
    let (mut best, mut fitting, mut too_many) = (encode(&reply), 0, answers.len().min(limit / RECORD_BYTES_MIN) + 1);
    while fitting + 1 < too_many {
        let count = usize::midpoint(fitting, too_many);
        reply.answers = answers[..count].to_vec();
        match encode(&reply) {
            Some(bytes) => (best, fitting) = (Some(bytes), count),
            None => too_many = count,
        }
    }
    best
}

impl Resolver {
    /// The configuration in force. A query keeps the one that it began with.
    pub fn config(&self) -> Arc<Config> {
        self.config.read().clone()
    }

    /// The bytes to send back; `None` where silence is right (not a query at all).
    pub async fn answer(&self, bytes: &[u8], client: SocketAddr, tcp: bool) -> Option<Vec<u8>> {
        let query = match Message::from_vec(bytes) {
            Ok(m) => m,
            Err(_) => {
                let id = u16::from_be_bytes(bytes.get(..2)?.try_into().ok()?);
                return Message::error_msg(id, OpCode::Query, ResponseCode::FormErr)
                    .to_vec()
                    .ok();
            }
        };
        if query.metadata.message_type != MessageType::Query {
            return None;
        }
        let dnssec_ok = query.edns.as_ref().is_some_and(|e| e.flags().dnssec_ok);
        let mut reply = match query.queries.as_slice() {
            // Our own version tells the client which one to use (RFC 6891, 6.1.3).
            _ if query.edns.as_ref().is_some_and(|e| e.version() != 0) => failure(ResponseCode::BADVERS),
            _ if query.metadata.op_code != OpCode::Query => failure(ResponseCode::NotImp),
            [question] => {
                let request = Request {
                    name: question.name().clone(),
                    kind: question.query_type(),
                    class: question.query_class(),
                    dnssec_ok,
                    authentic_data: query.metadata.authentic_data,
                    checking_disabled: query.metadata.checking_disabled,
                };
                self.serve(&request, client, tcp).await
            }
            _ => failure(ResponseCode::FormErr),
        };
        let limit = if tcp {
            usize::from(u16::MAX)
        } else {
            query.max_payload().clamp(512, UDP_BYTES_MAX).into()
        };
        reply.metadata.id = query.metadata.id;
        reply.metadata.op_code = query.metadata.op_code;
        reply.metadata.recursion_desired = query.metadata.recursion_desired;
        reply.metadata.checking_disabled = query.metadata.checking_disabled;
        reply.metadata.recursion_available = true;
        reply.edns = query.edns.map(|_| edns(dnssec_ok));
        reply.queries = query.queries;
        fit(reply, limit)
    }

    async fn serve(&self, request: &Request, client: SocketAddr, tcp: bool) -> Message {
        let (config, started) = (self.config(), Instant::now());
        let Some((server, zone)) = config.server_for(&request.name) else {
            return failure(ResponseCode::Refused);
        };
        let mut reply = self.follow_aliases(&config, server, request, client.ip(), tcp).await;
        if server.loadbalance {
            shuffle_addresses(&mut reply.answers);
        }
        for log in &server.logs {
            log.record(client, request, &reply, started.elapsed());
        }
        if server.prometheus {
            self.metrics
                .record(zone, client, tcp, request, &reply, started.elapsed());
        }
        reply
    }

    /// Follows our own aliases (ExternalName, templates) to the last name, so that clients need not ask twice. The code
    /// is that name's (RFC 6604, 3), except for a Service.
    async fn follow_aliases(
        &self,
        config: &Config,
        server: &Server,
        request: &Request,
        client: IpAddr,
        tcp: bool,
    ) -> Message {
        let (mut reply, mut own) = self.resolve(server, request.clone(), client, tcp).await;
        let (authoritative, first) = (reply.metadata.authoritative, own.clone());
        let mut aliases: Vec<Record> = Vec::new();
        while own.is_some()
            && request.kind != RecordType::CNAME
            && let Some(RData::CNAME(target)) = reply.answers.last().map(|record| record.data.clone())
            && let Some((server, _)) = config.server_for(&target.0)
        {
            aliases.append(&mut reply.answers);
            if aliases.len() > ALIASES_MAX || aliases.iter().any(|record| record.name == target.0) {
                reply.metadata.response_code = ResponseCode::ServFail;
                break;
            }
            (reply, own) = self
                .resolve(
                    server,
                    Request {
                        name: target.0,
                        ..request.clone()
                    },
                    client,
                    tcp,
                )
                .await;
            reply.metadata.authentic_data = false;
        }
        let followed = !aliases.is_empty();
        reply.answers.splice(..0, aliases);
        if followed && let (Some(kubernetes), Some(name)) = (&server.kubernetes, first) {
            kubernetes.finish_alias(&name, request.kind, &mut reply);
        }
        reply.metadata.authoritative = authoritative;
        reply
    }

    /// The reply of one server block, and, if it is from our own data, the name after the rewrites.
    async fn resolve(
        &self,
        server: &Server,
        mut request: Request,
        client: IpAddr,
        tcp: bool,
    ) -> (Message, Option<Name>) {
        let asked = request.name.clone();
        let mut applied = Vec::new();
        for rule in &server.rewrites {
            let Some(name) = rule.question(&request.name) else {
                continue;
            };
            request.name = name;
            applied.push(rule);
            if !rule.continues {
                break;
            }
        }
        let templated = server.templates.iter().find_map(|template| template.answer(&request));
        let own = templated
            .or_else(|| server.hosts.as_ref()?.answer(&request))
            .or_else(|| server.kubernetes.as_ref()?.answer(&self.stores, &request));
        let (mut reply, own) = match own {
            Some(reply) => (reply, true),
            None => (self.forward(server, &request, client, tcp).await, false),
        };
        for record in reply.answers.iter_mut().chain(&mut reply.additionals) {
            if let Some(name) = applied.iter().rev().find_map(|rule| rule.answer(&record.name)) {
                record.name = name;
            }
        }
        // Clients discard records of a name that they did not ask for.
        for record in reply.answers.iter_mut().filter(|record| record.name == request.name) {
            record.name = asked.clone();
        }
        (reply, own.then_some(request.name))
    }

    async fn forward(&self, server: &Server, request: &Request, client: IpAddr, tcp: bool) -> Message {
        if let Some(reply) = server
            .cache
            .as_ref()
            .and_then(|cache| cache.get(request, Instant::now()))
        {
            return reply;
        }
        let outcome = match server.forwards.iter().find(|forward| forward.serves(&request.name)) {
            Some(forward) => forward.answer(&self.resolv_conf, request, client, tcp).await,
            None => Err("no plugin serves the name".to_owned()),
        };
        let mut reply = outcome.unwrap_or_else(|error| {
            if server.errors {
                tracing::warn!(name = request.name.to_ascii(), kind = %request.kind, error, "answer a DNS query");
            }
            failure(ResponseCode::ServFail)
        });
        if let Some(cache) = &server.cache {
            cache.put(request, &mut reply, Instant::now());
        }
        reply
    }
}
