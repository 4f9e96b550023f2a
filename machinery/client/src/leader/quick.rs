//! An election that replaces a lost leader within seconds.
//!
//! The Lease is short, so it may run out while its holder lives. Then the leadership only lapses: guarded requests wait,
//! and go on if the next renewal finds that nobody else has led. While renewals are slow, the Lease is longer.
use super::{LeaderElection, Leadership, Observed, holder};
use crate::{Api, Informer, ListParams};
use k8s_openapi::api::coordination::v1::Lease;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// The Lease lasts at least this many periods, and `lease_duration` is this many at most.
const TERM_PERIODS: u32 = 4;
const TERM_PERIODS_MAX: u32 = 15;
/// The shortest time between renewals. The leader also stops this long before its Lease ends.
const PERIOD: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(200);
/// The Lease is longer by so many times the time of a recent slow renewal.
const TERM_PER_DELAY: u32 = 3;
/// What is left of that time after each further renewal.
const DELAY_DECAY: f64 = 0.8;

impl LeaderElection {
    fn period(&self) -> Duration {
        Duration::from_secs((self.lease_duration / TERM_PERIODS_MAX).as_secs()).max(PERIOD)
    }

    /// Returns the time to the next multiple of the period on the wall clock. Renewals that coincide, also on different
    /// machines, share a sync of the datastore's log.
    fn until_next_renewal(&self) -> Duration {
        static START: LazyLock<(Instant, Duration)> = LazyLock::new(|| {
            (
                std::time::Instant::now().into(),
                UNIX_EPOCH.elapsed().unwrap_or_default(),
            )
        });
        let (instant, wall_clock) = *START;
        let period = self.period();
        period - Duration::from_nanos(((wall_clock + instant.elapsed()).as_nanos() % period.as_nanos()) as u64)
    }

    fn with_term(&self, term: Duration) -> LeaderElection {
        LeaderElection {
            lease_duration: Duration::from_secs(term.min(self.lease_duration).as_secs()),
            ..self.clone()
        }
    }

    /// The end of a leadership whose renewal is sent now.
    fn safe_until(&self) -> Instant {
        Instant::now() + self.lease_duration.saturating_sub(PERIOD)
    }

    /// Tries until the Lease is held, and returns until when. A watch shows the moment of the last renewal.
    pub(super) async fn acquire_quickly(&self, api: &Api<Lease>, seen: &mut Observed) -> Instant {
        let (stop, (sender, mut changes)) = (CancellationToken::new(), tokio::sync::watch::channel(None));
        let informer = Informer::new(api.clone(), ListParams::fields(format!("metadata.name={}", self.name)));
        informer.on_event(move |event| drop(sender.send_replace(Some(Lease::clone(event.object())))));
        let _watch = (informer.run(stop.clone()), stop.drop_guard());
        let election = self.with_term(self.period() * TERM_PERIODS);
        loop {
            let end = election.safe_until();
            if election.attempt(api, seen).await {
                return end;
            }
            sleep(RETRY).await;
            while !holder(seen.lease.as_ref()).is_empty() && !self.is_leader(seen) {
                tokio::select! {
                    Ok(()) = changes.changed() => changes.borrow().iter().for_each(|lease| seen.note(lease)),
                    () = sleep_until(seen.expiry().min(Instant::now() + self.lease_duration)) => break,
                }
            }
        }
    }

    /// Renews until another has led, or the leadership has lapsed for `renew_deadline`.
    pub(super) async fn keep_quickly(&self, api: &Api<Lease>, seen: &mut Observed, leading: &Leadership) {
        let tenure = |seen: &Observed| {
            seen.spec()
                .map(|spec| (spec.acquire_time.clone(), spec.lease_transitions))
        };
        let own = tenure(seen);
        let mut delay = Duration::ZERO;
        let mut pause = self.until_next_renewal();
        while let Some(end) = leading.end().filter(|end| end.elapsed() < self.renew_deadline) {
            sleep(pause).await;
            let election = self.with_term(self.period() * TERM_PERIODS + delay * TERM_PER_DELAY);
            let (sent, next_end) = (Instant::now(), election.safe_until());
            // A shorter Lease may be written even if no response comes.
            leading.extend(end.min(next_end));
            // A request to a lost leader of the datastore would outlast the Lease.
            let is_renewed = timeout(PERIOD + delay, election.attempt(api, seen)).await == Ok(true);
            if !self.is_leader(seen) || tenure(seen) != own {
                return;
            }
            delay = sent.elapsed().max(delay.mul_f64(DELAY_DECAY)).min(self.renew_deadline);
            pause = if is_renewed { self.until_next_renewal() } else { RETRY };
            if is_renewed {
                leading.extend(next_end);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::{Fake, WatchEnd};
    use parking_lot::Mutex;
    use serde_json::Value;
    use std::sync::Arc;
    use tokio::sync::watch;

    const TERM_MIN: Duration = Duration::from_secs(4);

    /// One Lease, and those who watch it.
    type Server = Arc<Mutex<(Value, Vec<WatchEnd>)>>;

    struct Candidate {
        /// While it is true, requests get no response.
        is_cut: watch::Sender<bool>,
        leadership: watch::Receiver<Option<Leadership>>,
    }

    async fn serve(fake: Fake, server: Server, is_cut: watch::Receiver<bool>) {
        let mut unanswered = Vec::new();
        loop {
            let request = fake.next().await;
            let (lease, watches) = &mut *server.lock();
            match &*request.method {
                _ if *is_cut.borrow() => unanswered.push(request),
                "GET" if request.param("watch").is_some() => watches.push_mut(request.stream()).bookmark("1", true),
                "GET" if lease.is_null() => request.status(404, "NotFound"),
                "GET" => request.answer(200, lease.clone()),
                _ if request.json()["metadata"]["resourceVersion"] != lease["metadata"]["resourceVersion"] => {
                    request.status(409, "Conflict")
                }
                _ => {
                    *lease = request.json();
                    lease["metadata"]["resourceVersion"] = rand::random::<u64>().to_string().into();
                    watches
                        .iter()
                        .filter(|watch| watch.is_open())
                        .for_each(|watch| watch.send("MODIFIED", lease.clone()));
                    request.answer(200, lease.clone());
                }
            }
        }
    }

    impl Candidate {
        fn start(server: &Server, name: &str) -> Candidate {
            let (fake, is_cut, (sender, leadership)) = (Fake::new(), watch::Sender::new(false), watch::channel(None));
            let (election, client) = (LeaderElection::new("kube-system", "x", name), fake.client());
            tokio::spawn(serve(fake, server.clone(), is_cut.subscribe()));
            let lead = |leading: Leadership| async move {
                sender.send_replace(Some(leading.clone()));
                leading.lost().cancelled().await;
            };
            tokio::spawn(async move { election.run_quickly(client, CancellationToken::new(), lead).await });
            Candidate { is_cut, leadership }
        }

        async fn elected(&mut self) -> Leadership {
            self.leadership
                .wait_for(Option::is_some)
                .await
                .unwrap()
                .clone()
                .unwrap()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn another_leads_within_four_seconds_and_never_two_at_once() {
        for tenths in 100..110 {
            let server = Server::default();
            let mut first = Candidate::start(&server, "a");
            let (old, mut second) = (first.elected().await, Candidate::start(&server, "b"));
            sleep(Duration::from_millis(100 * tenths)).await;
            assert!(old.holds() && second.leadership.borrow().is_none());
            first.is_cut.send_replace(true);
            let new = timeout(TERM_MIN + RETRY, second.elected()).await.unwrap();
            assert!(new.holds() && !old.holds());
            first.is_cut.send_replace(false);
            let unused = Fake::new();
            assert!(old.guard(unused.client()).stream("/", "*/*").await.is_err());
            assert!(old.lost().is_cancelled() && unused.is_quiet().await);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leadership_that_nobody_took_goes_on_with_a_longer_lease() {
        let (server, fake) = (Server::default(), Fake::new());
        let mut only = Candidate::start(&server, "a");
        let leading = only.elected().await;
        only.is_cut.send_replace(true);
        sleep(TERM_MIN + PERIOD).await;
        let client = leading.guard(fake.client());
        tokio::spawn(async move { client.stream("/", "*/*").await });
        sleep(PERIOD).await;
        assert!(!leading.holds());
        only.is_cut.send_replace(false);
        fake.next().await;
        let seconds = || server.lock().0["spec"]["leaseDurationSeconds"].as_u64().unwrap();
        assert!(leading.holds() && seconds() > 8);
        sleep(30 * PERIOD).await;
        assert_eq!(seconds(), 4);
    }
}
