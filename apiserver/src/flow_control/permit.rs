//! What a request gets from [`FlowControl::admit`]: the permit to run, and a report for its response.

use super::FlowControl;
use super::fairness::{Schema, Seats};
use super::heavy::{self, RequestFuture, RequestLimits, Tenant};
use super::lease_renewals::{PacedRenewal, RenewalPermit};
use http::{HeaderMap, HeaderValue, Response};
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use keelson_metrics::Gauge;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::SemaphorePermit;

/// The most stored bytes that a list may read without being a long list, which is paced.
const SHORT_LIST_BYTES_MAX: usize = 16 << 10;

/// The permission for one request to run. Dropping it releases everything that the request holds.
pub struct Permit<'a> {
    pub(super) flow_control: &'a FlowControl,
    pub(super) limits: RequestLimits,
    /// The rest of the request's timeout, or `None` for a long-running request.
    pub(super) time_left: Option<Duration>,
    /// The stored bytes that the request is expected to list.
    pub(super) listed_bytes: usize,
    pub(super) seats: Option<Seats>,
    pub(super) in_flight_gauge: &'a Gauge,
    pub(super) _in_flight_permit: Option<SemaphorePermit<'a>>,
    pub(super) renewal: Option<RenewalPermit<'a>>,
}

impl Permit<'_> {
    /// Returns whether the request's handler must call [`FlowControl::wait_for_list_turn`] before it starts to list.
    pub fn is_long_list(&self) -> bool {
        self.listed_bytes > SHORT_LIST_BYTES_MAX
    }

    /// Returns the request's tenant, or `None` if the request is exempt.
    pub fn limited_tenant(&self) -> Option<Tenant> {
        (!self.limits.is_exempt).then(|| Tenant::new(self.flow_control.lanes.clone(), self.limits.clone()))
    }

    /// Runs the request's handler in its tenant's lane and within its timeout, and paces the response.
    pub async fn run(mut self, handler: RequestFuture<Response<Body>>) -> Result<Response<Body>, ApiError> {
        let is_long_list = self.is_long_list();
        let kept_seats = seeded!(ResetKeepsSeat).then(|| std::mem::ManuallyDrop::new(self.seats.take()));
        // The tenant's lane limits a heavy request. If it kept its seats, the other users of its level would wait for it.
        let release_seats = || {
            if !is_long_list {
                self.seats = None;
            }
        };
        let running = self.flow_control.lanes.run(self.limits, handler, release_seats);
        let mut response = match self.time_left {
            Some(time_left) => {
                let _in_flight = self.in_flight_gauge.enter();
                let finished = tokio::time::timeout(time_left, running).await;
                finished.map_err(|_| heavy::timed_out())??
            }
            None => running.await?,
        };
        drop(kept_seats.map(std::mem::ManuallyDrop::into_inner));
        if self.renewal.as_ref().is_some_and(|renewal| renewal.is_paced) {
            response.extensions_mut().insert(PacedRenewal);
        }
        Ok(self.flow_control.pacer.pace(response, self.seats))
    }
}

/// How priority and fairness has treated a request.
#[derive(Default)]
pub struct QueueReport {
    /// The FlowSchema that matched, or `None` if the request was not classified.
    pub(super) schema: Option<Arc<Schema>>,
    /// The time that the request waited in a queue.
    pub(super) waited: Duration,
}

impl QueueReport {
    /// Adds the FlowSchema, the priority level and the time in the queue to the headers of a response.
    pub fn add_headers(&self, headers: &mut HeaderMap) {
        if let Some(schema) = &self.schema {
            schema.add_headers(headers);
        }
        if !self.waited.is_zero()
            && let Ok(timing) = HeaderValue::try_from(format!("queue;dur={:.3}", self.waited.as_secs_f64() * 1e3))
        {
            headers.append("server-timing", timing);
        }
    }
}
