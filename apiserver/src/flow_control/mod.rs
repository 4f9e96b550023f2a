//! Flow control decides when a request runs, and on which thread.
//!
//! Five mechanisms share that job. An authenticated request meets them in this order:
//!
//! | | module | whom it holds back | for how long | who is exempt |
//! |---|---|---|---|---|
//! | 1 | [`connection_admission`], [`watch_admission`] | the watches of nodes, and after a start their whole connections | until the server has time for them, and a connection for at most 20 s; it never rejects | all other users; a node that already has 512 watches waiting; the first 100 connections, and those with HTTP/1.1 |
//! | 2 | [`lease_renewals`] | a node that renews its Lease, in a large cluster, and its first request after that | until the next round of 100 ms, and a renewal up to 20 s under overload; it never rejects | every renewal in a small cluster, and a node's second renewal at the same time |
//! | 3 | [`fairness`] | every request, by its FlowSchema | until its priority level has free seats, for at most a quarter of its timeout; then 429 | the level `exempt`; logs, exec and the other streams except watches; renewals that step 2 has paced |
//! | 4 | [`heavy`] | tenants with large objects, long computations, unread responses or very many requests | until the tenant's turn, within the request's timeout; 429 past the tenant's limits | requests of the level `exempt` wait only for their own tenant and get no 429; non-resource requests wait only if they are large themselves |
//! | 5 | [`pacing`] | long lists, and the initial events of a watch | for one turn before the start, and one after each 64 KiB, or each MiB for the scheduler and the controllers | short responses; the very long first lists of the scheduler and the controllers, which [get a thread](encode_ahead); a response that is the only long one waits only before its start |
//!
//! Step 1 is [`FlowControl::admit_connection`] and [`FlowControl::enqueue_watch`]. It comes before impersonation, so that
//! only a real node gets its privilege.
//! A node with a certificate waits before the filters, whose state would take 6 KB for each waiting watch.
//! Steps 2 and 3 are [`FlowControl::admit`], and steps 4 and 5 are [`Permit::run`]. They see the impersonated user,
//! but a node is charged for the users that it acts as.
//!
//! If priority and fairness is turned off, step 3 is a limit on the reads and a limit on the writes in flight, beyond which
//! a request gets 429 at once. The group `system:masters` then takes the place of the level `exempt` in step 4.
//!
//! A sixth mechanism must replace one of these.

mod connection_admission;
mod encode_ahead;
pub mod fairness;
pub mod heavy;
mod lease_renewals;
pub mod pacing;
mod permit;
mod pod_cache;
mod watch_admission;

pub use lease_renewals::PacedRenewal;
pub use permit::{Permit, QueueReport};

use crate::options::Limits;
use crate::registry::Registry;
use crate::{audit, trace};
use connection_admission::ConnectionAdmission;
use fairness::{Fairness, Seats, estimate};
use heavy::{Lanes, RequestLimits, Tenant};
use keelson_api_common::{RequestInfo, UserInfo};
use keelson_auth::rbac::MASTERS;
use keelson_machinery::status::ApiError;
use keelson_metrics::Gauge;
use keelson_net::ReadRounds;
use keelson_trace::Span;
use lease_renewals::LeaseRenewals;
use pacing::Pacer;
use pod_cache::PodCache;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, SemaphorePermit};
use watch_admission::{WatchAdmission, WatchTurn};

/// A request may wait in a queue of priority and fairness for its timeout divided by this number.
const QUEUE_TIME_DIVISOR: u32 = 4;

/// The flow control of one API server.
pub struct FlowControl {
    registry: Arc<Registry>,
    connection_admission: ConnectionAdmission,
    watch_admission: WatchAdmission,
    lease_renewals: LeaseRenewals,
    /// The state of priority and fairness, or `None` if it is turned off.
    pub fairness: Option<Arc<Fairness>>,
    reads: InFlight,
    writes: InFlight,
    lanes: Arc<Lanes>,
    pacer: Pacer,
}

/// The reads, or the writes, that are in flight. Long-running requests do not count.
struct InFlight {
    /// The limit, which applies only while priority and fairness is turned off.
    limit: Semaphore,
    gauge: Arc<Gauge>,
}

impl InFlight {
    /// Creates the count of one kind of request. A `limit` of 0 means that there is none.
    fn new(limit: usize, gauge: Arc<Gauge>) -> InFlight {
        let permits = if limit == 0 { Semaphore::MAX_PERMITS } else { limit };
        InFlight {
            limit: Semaphore::new(permits),
            gauge,
        }
    }

    fn try_acquire(&self) -> Result<SemaphorePermit<'_>, ApiError> {
        let too_many_requests = |_| ApiError::too_many_requests("too many requests, please try again later", 1);
        self.limit.try_acquire().map_err(too_many_requests)
    }
}

impl FlowControl {
    /// Starts flow control with its background tasks, which end when it is dropped.
    pub fn start(registry: Arc<Registry>, limits: &Limits, metrics: &keelson_metrics::Registry) -> FlowControl {
        let in_flight = metrics.gauges(
            "apiserver_current_inflight_requests",
            "Requests in progress, without watches and streams.",
            &["request_kind"],
        );
        let seats = limits.reads_in_flight.saturating_add(limits.writes_in_flight);
        let has_fairness = limits.priority_and_fairness && seats > 0;
        let pods = PodCache(Arc::downgrade(&registry));
        let waiting_connections = metrics.gauges(
            "keelson_apiserver_waiting_connections",
            "Connections of nodes that are not read yet, because the server is still starting.",
            &[],
        );
        let waiting_connections = waiting_connections.with(&[]);
        FlowControl {
            connection_admission: ConnectionAdmission::start(pods.clone(), waiting_connections.clone()),
            watch_admission: WatchAdmission::start(pods, waiting_connections),
            lease_renewals: LeaseRenewals::new(),
            fairness: has_fairness.then(|| Arc::new(Fairness::new(seats, limits.request_timeout, metrics))),
            reads: InFlight::new(limits.reads_in_flight, in_flight.with(&["readOnly"])),
            writes: InFlight::new(limits.writes_in_flight, in_flight.with(&["mutating"])),
            lanes: Lanes::new(metrics),
            pacer: Pacer::start(),
            registry,
        }
    }

    /// Returns whether any request that is not long-running is in flight.
    pub fn is_busy(&self) -> bool {
        self.reads.gauge.get() + self.writes.gauge.get() > 0
    }

    /// Returns the rounds in which a node's connection is read after a [`PacedRenewal`].
    pub fn read_rounds(&self) -> Arc<ReadRounds> {
        self.lease_renewals.read_rounds.clone()
    }

    /// Waits until a new connection may be read whose certificate names this node.
    pub async fn admit_connection(&self, node: &str) {
        self.connection_admission.wait(node).await;
    }

    /// Queues a node's watch, and returns `None` for any other request.
    ///
    /// `user` is the authenticated user, before any impersonation. The caller holds the permit until it has the response.
    pub fn enqueue_watch<B>(&self, request: &http::Request<B>, user: &UserInfo) -> Option<WatchTurn> {
        self.watch_admission.enqueue(request, user)
    }

    /// Waits until a request may run. Fails with 429 if the server has no room for it.
    ///
    /// `span` is the span of the request. `report` is filled in for a rejected request too.
    pub async fn admit<'a>(
        &'a self,
        info: &'a Arc<RequestInfo>,
        user: &UserInfo,
        timeout: Duration,
        span: &Span,
        report: &mut QueueReport,
    ) -> Result<Permit<'a>, ApiError> {
        let renewal = self.lease_renewals.admit(&self.registry, info, user, timeout).await;
        let is_paced_renewal = renewal.as_ref().is_some_and(|renewal| renewal.is_paced);
        let is_long_running = info.is_long_running();
        let listed_bytes = estimate::listed_bytes(&self.registry, info);
        let in_flight = if info.is_read() { &self.reads } else { &self.writes };

        let mut seats = None;
        let mut in_flight_permit = None;
        match &self.fairness {
            _ if is_paced_renewal => {}
            Some(fairness) if !is_long_running || info.verb == "watch" => {
                let _span = Span::following(trace::SERVICE, "priorityandfairness", span.context());
                let queued = self.wait_for_seats(fairness, info, user, listed_bytes, timeout, report);
                seats = Some(queued.await?);
            }
            None if !is_long_running => in_flight_permit = Some(in_flight.try_acquire()?),
            _ => {}
        }

        let time_left = timeout.saturating_sub(report.waited);
        let limits = RequestLimits {
            tenant: heavy::charged_tenant(user).to_owned(),
            is_exempt: match &report.schema {
                Some(schema) => schema.is_exempt(),
                None => user.groups.iter().any(|group| group == MASTERS),
            },
            follows_tenant: info.is_resource,
            deadline: Instant::now().checked_add(time_left).filter(|_| !is_long_running),
        };
        Ok(Permit {
            flow_control: self,
            limits,
            time_left: (!is_long_running).then_some(time_left),
            listed_bytes,
            seats,
            in_flight_gauge: &in_flight.gauge,
            _in_flight_permit: in_flight_permit,
            renewal,
        })
    }

    async fn wait_for_seats(
        &self,
        fairness: &Fairness,
        info: &Arc<RequestInfo>,
        user: &UserInfo,
        listed_bytes: usize,
        timeout: Duration,
        report: &mut QueueReport,
    ) -> Result<Seats, ApiError> {
        // Counting watchers takes the lock of the watch cache, which is worth it only while seats are scarce.
        let seat_count = if !info.is_read() && fairness.is_congested() {
            estimate::write_seats(&self.registry, info)
        } else {
            estimate::read_seats(listed_bytes)
        };
        let schema = report.schema.insert(fairness.classify(user, info)?);
        let wait_max = timeout / QUEUE_TIME_DIVISOR;
        let (seats, waited) = fairness.admit(schema, user, info, seat_count, wait_max).await?;
        report.waited = waited;
        if !waited.is_zero() {
            audit::annotate("apiserver.latency.k8s.io/apf-queue-wait", format!("{waited:?}"));
        }
        Ok(seats)
    }

    /// Returns the tenant that is charged for health probes, and for all requests that end before they are admitted.
    pub fn common_tenant(&self) -> Tenant {
        let limits = RequestLimits {
            // No authenticated user has an empty name.
            tenant: String::new(),
            is_exempt: false,
            follows_tenant: false,
            deadline: None,
        };
        Tenant::new(self.lanes.clone(), limits)
    }

    /// Waits for the first turn of a long list. Call it after authorization, so that a forbidden request takes no turn.
    pub async fn wait_for_list_turn(&self) {
        self.pacer.wait_for_turn().await;
    }
}
