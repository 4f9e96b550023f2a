//! A kubelet's heartbeat while many clients list pods.

use crate::client::{Client, JSON, Method, Request, Target};
use crate::load::{self, Outcome, Plan, Until};
use crate::objects::{self, FILLED, RENEWAL};
use crate::servers::{KUBELET, NODE};
use crate::work::Lists;
use std::io;
use std::time::{Duration, Instant};

/// The name of the figure, which is in milliseconds.
pub const P99: &str = "heartbeat p99";
const PAUSE: Duration = Duration::from_millis(5);

/// Returns the number of lists, with the latency of the heartbeats. A list that is refused is no failure here.
pub fn run(target: &Target, listers: usize, time: Duration) -> io::Result<Outcome> {
    let mut kubelet = Client::open(&Target {
        token: KUBELET.to_owned(),
        ..target.clone()
    })?;
    let mut renewal = Request::get(format!("{}/{NODE}", objects::leases()));
    renewal.body = kubelet.call(&renewal)?;
    renewal.method = Method::Put;
    let plan = Plan {
        connections: listers,
        slots: 1,
        until: Until::Elapsed(time),
    };
    let pages = |_| Lists {
        path: format!("{}?limit=500", objects::pods(FILLED)),
        accept: JSON,
    };
    std::thread::scope(|scope| {
        let lists = scope.spawn(|| load::run(target, plan, pages));
        let mut heartbeats = Outcome::default();
        while !lists.is_finished() {
            std::thread::sleep(PAUSE);
            objects::advance(&mut renewal.body, RENEWAL);
            let sent = Instant::now();
            renewal.body = kubelet.call(&renewal)?;
            heartbeats.latency.add(sent.elapsed());
        }
        let lists = lists.join().map_err(|_| io::Error::other("the load panicked"))??;
        let failure = lists.failure.filter(|why| !why.contains("Too many requests"));
        Ok(Outcome {
            latency: heartbeats.latency,
            failure,
            ..lists
        })
    })
}
