//! The seats and queues of one priority level: shuffle sharding and fair queuing. It reads no clock and wakes no task.
//!
//! Each queue is charged the seat-seconds that its requests use, and the queue with the lowest charge goes next.
//! A queue exists only while it has requests. A new one starts at the virtual time, the mean charge of a busy queue.
//!
//! A tenant can create any number of ServiceAccounts, each of which is a flow. So the flows of one tenant share a part of
//! the queues, and the stalled requests of one of them hold back all.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

/// What a request is charged for each seat until its real duration is known, in seconds.
pub const ESTIMATED_SECONDS: f64 = 0.003;
/// A request that runs for longer is stalled: it most likely waits for a webhook or for its client.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// The same time for a tenant that holds most of a level's seats. It could otherwise delay the others by a second at will.
pub const GREEDY_STALLED_AFTER: Duration = Duration::from_millis(20);
/// The fewest seats with which a tenant counts as greedy. A tiny level is meant to make its users wait for each other.
const GREEDY_SEATS_MIN: usize = 10;
/// How many times the limit may be held by stalled requests before other tenants have to wait for them.
const STALLED_FACTOR: usize = 3;
/// The flows of one group use a quarter of the queues, or one hand if that is more.
const GROUP_QUEUES_DIVISOR: usize = 4;

/// The hashes by which the requests of a level are told apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    pub id: u64,
    /// The flows that share a part of the queues: the accounts of one namespace, or the nodes that act as one user. It
    /// equals `id` if there can be no other.
    pub group: u64,
    /// The flows that are held back by each other's stalled requests.
    pub tenant: u64,
}

impl Flow {
    /// Returns the distinct queues that this flow may use.
    fn hand(self, queues: usize, hand: usize) -> Vec<usize> {
        if self.group == self.id {
            return deal(self.id, queues, hand);
        }
        let mut dealt = Vec::new();
        for rank in deal(self.id, (queues / GROUP_QUEUES_DIVISOR).max(hand.min(queues)), hand) {
            let mut hasher = DefaultHasher::new();
            (self.group, rank).hash(&mut hasher);
            let mut card = (hasher.finish() % queues as u64) as usize;
            while dealt.contains(&card) {
                card = (card + 1) % queues;
            }
            dealt.push(card);
        }
        dealt
    }
}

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
    flow: Flow,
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
    stalled_seats_by_tenant: BTreeMap<u64, usize>,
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
            stalled_seats_by_tenant: BTreeMap::new(),
            peak_demand: 0,
            virtual_time: 0.0,
        }
    }

    /// Returns whether a request has room to start.
    ///
    /// Stalled requests count only against the tenants that have some. A request wider than the limit runs alone.
    fn fits(&self, flow: Flow, seats: usize) -> bool {
        let mut taken = self.running_seats;
        if !self.stalled_seats_by_tenant.contains_key(&flow.tenant) {
            taken -= self.stalled_seats.min(self.limit.saturating_mul(STALLED_FACTOR));
        }
        self.overflow == Overflow::Run || taken == 0 || taken + seats <= self.limit
    }

    /// Takes a request of at least one seat. Call [`QueueSet::dispatch`] if it is queued.
    pub fn arrive(&mut self, flow: Flow, seats: usize, now: Instant, detail: T) -> Arrival {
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
        let open = flow
            .hand(queues, hand)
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
        let best = |with_stalled_tenants: bool| {
            let heads = self.queues.iter().filter_map(|(index, queue)| {
                let request = self.requests.get(queue.waiting.front()?)?;
                let is_eligible =
                    with_stalled_tenants || !self.stalled_seats_by_tenant.contains_key(&request.flow.tenant);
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
            && let Some(seats) = self.stalled_seats_by_tenant.get_mut(&request.flow.tenant)
        {
            self.stalled_seats -= request.seats;
            *seats -= request.seats;
            if *seats == 0 {
                self.stalled_seats_by_tenant.remove(&request.flow.tenant);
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
        let mut stalled = Vec::new();
        for (id, request) in &self.requests {
            match request.started.map(|started| now.duration_since(started)) {
                Some(age) if age >= hold_max => overdue.push(*id),
                Some(age) if age >= STALLED_AFTER => stalled.push(*id),
                _ => {}
            }
        }
        for id in stalled {
            self.mark_stalled(id);
        }
        for id in overdue {
            self.remove(id, now);
        }
    }

    /// Marks the stalled requests of a tenant that holds more than half of the seats while requests wait.
    pub fn inspect_greedy(&mut self, now: Instant) {
        if self.waiting_seats == 0 {
            return;
        }
        let mut seats_by_tenant = BTreeMap::<u64, usize>::new();
        let mut old_requests = Vec::new();
        for (id, request) in &self.requests {
            let Some(started) = request.started else { continue };
            *seats_by_tenant.entry(request.flow.tenant).or_default() += request.seats;
            if now.duration_since(started) >= GREEDY_STALLED_AFTER {
                old_requests.push((*id, request.flow.tenant));
            }
        }
        let greedy_seats = (self.limit / 2 + 1).max(GREEDY_SEATS_MIN);
        for (id, tenant) in old_requests {
            if seats_by_tenant[&tenant] >= greedy_seats {
                self.mark_stalled(id);
            }
        }
    }

    fn mark_stalled(&mut self, id: u64) {
        let request = self.requests.get_mut(&id);
        if let Some(request) = request.filter(|request| !request.is_stalled) {
            request.is_stalled = true;
            self.stalled_seats += request.seats;
            *self.stalled_seats_by_tenant.entry(request.flow.tenant).or_default() += request.seats;
        }
    }

    /// Returns the most seats that were wanted at once since the last call.
    pub fn take_peak_demand(&mut self) -> usize {
        std::mem::replace(&mut self.peak_demand, self.running_seats + self.waiting_seats)
    }
}

#[cfg(test)]
mod tests;
