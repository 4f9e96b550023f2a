//! The seats and queues of one priority level: shuffle sharding and fair queuing. It reads no clock and wakes no task.
//!
//! Each queue is charged the seat-seconds that its requests use, and the queue with the lowest charge goes next.
//! A queue exists only while it has requests. A new one starts at the virtual time, the mean charge of a busy queue.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// What a request is charged for each seat until its real duration is known, in seconds.
pub const ESTIMATED_SECONDS: f64 = 0.003;
/// A request that runs for longer is stalled: it most likely waits for a webhook or for its client.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// How many times the limit may be held by stalled requests before other flows have to wait for them.
const STALLED_FACTOR: usize = 3;

/// What happens to a request that finds no free seat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overflow {
    /// It runs: the level is exempt.
    Run,
    Reject,
    Queue {
        queues: usize,
        hand: usize,
        length: usize,
    },
}

/// What became of a new request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    Running(u64),
    Queued(u64),
    /// The request is rejected, for this reason as the metrics name it.
    Rejected(&'static str),
}

pub struct Request<T> {
    flow: u64,
    pub seats: usize,
    /// The index of its queue, or `None` if it never waited.
    pub queue: Option<usize>,
    pub arrived: Instant,
    pub started: Option<Instant>,
    is_stalled: bool,
    pub detail: T,
}

#[derive(Default)]
pub struct Queue {
    pub waiting: VecDeque<u64>,
    /// The seats of its waiting and running requests.
    seats: usize,
    pub charge: f64,
}

pub struct QueueSet<T> {
    pub overflow: Overflow,
    pub limit: usize,
    pub requests: BTreeMap<u64, Request<T>>,
    pub queues: BTreeMap<usize, Queue>,
    next_id: u64,
    running_seats: usize,
    waiting_seats: usize,
    stalled_seats: usize,
    stalled_seats_by_flow: BTreeMap<u64, usize>,
    peak_demand: usize,
    virtual_time: f64,
}

/// Returns the distinct queues that a flow may use. Two flows rarely share all of them.
fn deal(mut flow: u64, queues: usize, hand: usize) -> Vec<usize> {
    let mut dealt: Vec<usize> = Vec::new();
    for left in (1..=queues as u64).rev().take(hand) {
        let rank = (flow % left) as usize;
        flow /= left;
        let card = dealt
            .iter()
            .fold(rank, |card, taken| card + usize::from(*taken <= card));
        dealt.insert(dealt.partition_point(|taken| *taken < card), card);
    }
    dealt
}

impl<T> QueueSet<T> {
    pub fn new(overflow: Overflow, limit: usize) -> Self {
        QueueSet {
            overflow,
            limit,
            requests: BTreeMap::new(),
            queues: BTreeMap::new(),
            next_id: 0,
            running_seats: 0,
            waiting_seats: 0,
            stalled_seats: 0,
            stalled_seats_by_flow: BTreeMap::new(),
            peak_demand: 0,
            virtual_time: 0.0,
        }
    }

    /// Returns whether a request has room to start.
    ///
    /// Stalled requests count only against the flows that have some. A request wider than the limit runs alone.
    fn fits(&self, flow: u64, seats: usize) -> bool {
        let mut taken = self.running_seats;
        if !self.stalled_seats_by_flow.contains_key(&flow) {
            taken -= self.stalled_seats.min(self.limit.saturating_mul(STALLED_FACTOR));
        }
        self.overflow == Overflow::Run || taken == 0 || taken + seats <= self.limit
    }

    /// Takes a request of at least one seat. Call [`QueueSet::dispatch`] if it is queued.
    pub fn arrive(&mut self, flow: u64, seats: usize, now: Instant, detail: T) -> Arrival {
        self.peak_demand = self.peak_demand.max(self.running_seats + self.waiting_seats + seats);
        self.next_id += 1;
        let id = self.next_id;
        let mut request = Request {
            flow,
            seats,
            queue: None,
            arrived: now,
            started: None,
            is_stalled: false,
            detail,
        };
        if self.waiting_seats == 0 && self.fits(flow, seats) {
            request.started = Some(now);
            self.running_seats += seats;
            self.requests.insert(id, request);
            return Arrival::Running(id);
        }
        let Overflow::Queue { queues, hand, length } = self.overflow else {
            return Arrival::Rejected("concurrency-limit");
        };
        let open = deal(flow, queues, hand)
            .into_iter()
            .filter_map(|index| match self.queues.get(&index) {
                Some(queue) => (queue.waiting.len() < length).then_some((queue.seats, index)),
                None => Some((0, index)),
            });
        let Some((_, index)) = open.min() else {
            return Arrival::Rejected("queue-full");
        };
        let queue = self.queues.entry(index).or_default();
        if queue.waiting.is_empty() {
            // A queue saves no credit while nothing waits in it.
            queue.charge = queue.charge.max(self.virtual_time);
        }
        queue.waiting.push_back(id);
        queue.seats += seats;
        self.waiting_seats += seats;
        request.queue = Some(index);
        self.requests.insert(id, request);
        Arrival::Queued(id)
    }

    /// Returns the index of the queue whose first request may start now.
    fn next_queue(&self) -> Option<usize> {
        let best = |with_stalled_flows: bool| {
            let heads = self.queues.iter().filter_map(|(index, queue)| {
                let request = self.requests.get(queue.waiting.front()?)?;
                let is_eligible = with_stalled_flows || !self.stalled_seats_by_flow.contains_key(&request.flow);
                is_eligible.then_some((queue.charge + request.seats as f64 * ESTIMATED_SECONDS, *index, request))
            });
            let (_, index, request) = heads.min_by(|a, b| a.0.total_cmp(&b.0))?;
            // Narrow requests do not overtake a wide one, or it would never run.
            self.fits(request.flow, request.seats).then_some(index)
        };
        best(true).or_else(|| if self.stalled_seats > 0 { best(false) } else { None })
    }

    /// Starts the next waiting request, if its seats are free.
    pub fn dispatch(&mut self, now: Instant) -> Option<&mut T> {
        let index = self.next_queue()?;
        let id = self.queues.get_mut(&index)?.waiting.pop_front()?;
        let seats = self.requests.get(&id)?.seats;
        self.waiting_seats -= seats;
        self.running_seats += seats;
        self.charge(index, seats as f64 * ESTIMATED_SECONDS);
        let request = self.requests.get_mut(&id)?;
        request.started = Some(now);
        Some(&mut request.detail)
    }

    fn charge(&mut self, index: usize, seat_seconds: f64) {
        if let Some(queue) = self.queues.get_mut(&index) {
            queue.charge += seat_seconds;
            self.virtual_time += seat_seconds / self.queues.len() as f64;
        }
    }

    /// Removes a request, waiting or running. Call [`QueueSet::dispatch`] afterwards.
    pub fn remove(&mut self, id: u64, now: Instant) -> Option<Request<T>> {
        let request = self.requests.remove(&id)?;
        match request.started {
            Some(_) => self.running_seats -= request.seats,
            None => self.waiting_seats -= request.seats,
        }
        if request.is_stalled
            && let Some(seats) = self.stalled_seats_by_flow.get_mut(&request.flow)
        {
            self.stalled_seats -= request.seats;
            *seats -= request.seats;
            if *seats == 0 {
                self.stalled_seats_by_flow.remove(&request.flow);
            }
        }
        let Some(index) = request.queue else {
            return Some(request);
        };
        if let Some(started) = request.started {
            // A stalled request has stopped taking seats from other flows.
            let seconds = now.duration_since(started).min(STALLED_AFTER).as_secs_f64();
            self.charge(index, request.seats as f64 * (seconds - ESTIMATED_SECONDS));
        }
        let queue = self.queues.get_mut(&index)?;
        if request.started.is_none() {
            queue.waiting.retain(|waiting| *waiting != id);
        }
        queue.seats -= request.seats;
        if queue.seats == 0 {
            self.queues.remove(&index);
        }
        Some(request)
    }

    /// Marks the stalled requests, and frees the seats of those that have run for `hold_max`.
    pub fn inspect(&mut self, now: Instant, hold_max: Duration) {
        let mut overdue = Vec::new();
        for (id, request) in &mut self.requests {
            let Some(age) = request.started.map(|started| now.duration_since(started)) else {
                continue;
            };
            if age >= hold_max {
                overdue.push(*id);
            } else if age >= STALLED_AFTER && !request.is_stalled {
                request.is_stalled = true;
                self.stalled_seats += request.seats;
                *self.stalled_seats_by_flow.entry(request.flow).or_default() += request.seats;
            }
        }
        for id in overdue {
            self.remove(id, now);
        }
    }

    /// Returns the most seats that were wanted at once since the last call.
    pub fn take_peak_demand(&mut self) -> usize {
        std::mem::replace(&mut self.peak_demand, self.running_seats + self.waiting_seats)
    }
}

#[cfg(test)]
mod tests;
