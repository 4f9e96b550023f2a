//! What happens to containers, told rather than asked: containerd's own events, or the CRI event stream of other
//! runtimes, with a relist as the safety net (upstream: pkg/kubelet/pleg).
//!
//! containerd's own come first because every subscriber gets all of them. Its CRI stream has one queue for all: what a
//! client that has gone left behind takes the next event along (containerd 1.7).
//!
//! Cost at idle: one open stream, and one `ListContainers` a minute while pods exist.
use super::{Cri, labels};
use futures::StreamExt;
use futures::stream::BoxStream;
use keelson_proto::containerd_events as cd;
use keelson_proto::cri as pb;
use keelson_stdx::Backoff;
use parking_lot::Mutex;
use prost::Message;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const RELIST_WITHOUT_STREAM: Duration = Duration::from_secs(1);
/// Nobody says when a subscription is in force: the second relist finds what happened before it was.
const SUBSCRIBED_AFTER: Duration = Duration::from_secs(1);
/// Between a lost stream and the next, doubled up to the time without a stream while each is lost at once.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
/// A runtime without a stream may be replaced by one that has it.
const ASK_FOR_STREAM_EVERY: Duration = Duration::from_secs(60);
/// Between the exit that an event told and the runtime's own status saying so.
const SETTLE_PAUSES_MS: &[u64] = &[2, 5, 10, 20, 40, 80, 160, 320, 640, 1280];
/// How many more times the status is read after an exit, a second apart. A busy containerd needs many seconds to clean up.
const SLOW_EXIT_READS: usize = 60;

/// Keeps the states of sandboxes apart from those of containers.
const SANDBOX_OFFSET: i32 = 16;

/// Tells which pod to look at again.
pub type Wake = Arc<dyn Fn(&str) + Send + Sync>;

/// Containers and sandboxes by id: their pod, and the state last seen.
pub(super) type Known = Arc<Mutex<HashMap<String, (String, i32)>>>;

/// Whom and how to watch.
pub struct Watch {
    pub cri: Cri,
    /// Called with pod uids.
    pub wake: Wake,
    /// Whether any pod is here at all.
    pub busy: Arc<dyn Fn() -> bool + Send + Sync>,
    /// While a stream tells, the relist only catches what it may have lost.
    pub relist_every: Duration,
}

/// What a stream says.
enum Word {
    /// The container or sandbox of that id changed.
    Changed(String),
    /// Its main process has ended, which the runtime's status may not show yet.
    Exited(String),
    /// The runtime has no stream.
    Silent,
    /// The runtime cannot be reached, or has ended the stream.
    Lost,
}

impl Watch {
    /// Watches the runtime until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let known = self.cri.known.clone();
        let forever = async {
            let mut backoff = Backoff::new(RECONNECT_PAUSE, RELIST_WITHOUT_STREAM);
            loop {
                let began = Instant::now();
                self.listen(&known).await;
                if began.elapsed() >= RELIST_WITHOUT_STREAM {
                    backoff.reset();
                }
                tokio::time::sleep(backoff.next_pause()).await;
            }
        };
        tokio::select! {
            () = forever => {}
            () = stop.cancelled() => {}
        }
    }

    /// Returns when the runtime is to be asked for a stream again.
    async fn listen(&self, known: &Known) {
        let mut words = words(self.cri.clone());
        // At once: what happened while nobody listened.
        let mut due = Instant::now();
        let mut next = SUBSCRIBED_AFTER;
        let mut every = self.relist_every;
        let mut ask_again = None;
        loop {
            tokio::select! {
                word = words.next() => match word {
                    Some(Word::Changed(id)) => changed(&self.cri, known, &self.wake, id, 0).await,
                    Some(Word::Exited(id)) => changed(&self.cri, known, &self.wake, id, SLOW_EXIT_READS).await,
                    Some(Word::Silent) => {
                        every = RELIST_WITHOUT_STREAM;
                        due = due.min(Instant::now() + every);
                        ask_again = Some(Instant::now() + ASK_FOR_STREAM_EVERY);
                        words = futures::stream::pending().boxed();
                    }
                    Some(Word::Lost) | None => return,
                },
                () = tokio::time::sleep_until(due) => {
                    if ask_again.is_some_and(|at| at <= Instant::now()) {
                        return;
                    }
                    // A runtime that has just started may take a while before it answers.
                    let listed = !(self.busy)() || relist(&self.cri, known, &self.wake).await;
                    due = Instant::now() + next.min(every);
                    if listed {
                        next = every;
                    }
                }
            }
        }
    }
}

/// The runtime's words, whichever stream it has. Its answer to a subscription comes with the first event, perhaps hours
/// later: whoever reads this must not wait for it.
fn words(cri: Cri) -> BoxStream<'static, Word> {
    futures::stream::once(subscribe(cri)).flatten().boxed()
}

async fn subscribe(cri: Cri) -> BoxStream<'static, Word> {
    let mut client = cd::events_client::EventsClient::new(cri.channel());
    let filter = |topic: &str| format!("namespace==k8s.io,topic==\"{topic}\"");
    let m = cd::SubscribeRequest {
        filters: vec![filter("/tasks/exit"), filter("/tasks/oom")],
    };
    match client.subscribe(m).await {
        Ok(answer) => return told(answer.into_inner(), task_of),
        Err(e) if e.code() == tonic::Code::Unimplemented => {}
        Err(e) => return lost(&e),
    }
    match cri.container_events().await {
        Ok(mut stream) => match stream.message().await {
            Ok(Some(first)) => only(Word::Changed(first.container_id))
                .chain(told(stream, |event: pb::ContainerEventResponse| {
                    Some(Word::Changed(event.container_id))
                }))
                .boxed(),
            // CRI-O ends the stream at once and without an error, unless `enable_pod_events` is set.
            Ok(None) => without_stream(),
            Err(error) => lost(&error),
        },
        Err(crate::Error::Cri(s)) if s.code() == tonic::Code::Unimplemented => without_stream(),
        Err(e) => lost(&e),
    }
}

fn without_stream() -> BoxStream<'static, Word> {
    tracing::debug!("the container runtime has no event stream: relisting every second");
    only(Word::Silent)
}

fn only(word: Word) -> BoxStream<'static, Word> {
    futures::stream::iter([word]).boxed()
}

fn lost(why: &dyn std::fmt::Display) -> BoxStream<'static, Word> {
    tracing::debug!(error = %why, "the container runtime's events are lost");
    only(Word::Lost)
}

fn told<T: Send + 'static>(
    stream: tonic::Streaming<T>,
    word: impl Fn(T) -> Option<Word> + Send + 'static,
) -> BoxStream<'static, Word> {
    let words = stream
        .take_while(|r| std::future::ready(r.is_ok()))
        .filter_map(move |r| std::future::ready(r.ok().and_then(&word)));
    words.chain(futures::stream::iter([Word::Lost])).boxed()
}

/// The container whose main process ended; execs (probes, mostly) are no news.
fn task_of(envelope: cd::Envelope) -> Option<Word> {
    let any = envelope.event?;
    match envelope.topic.as_str() {
        "/tasks/exit" => {
            let e = cd::TaskExit::decode(any.value.as_slice()).ok()?;
            (e.id == e.container_id).then_some(Word::Exited(e.container_id))
        }
        _ => cd::TaskOom::decode(any.value.as_slice())
            .ok()
            .map(|e| Word::Changed(e.container_id)),
    }
}

/// containerd's CRI plugin learns of an exit from the same event: its answer may still say Running for a moment.
async fn changed(cri: &Cri, known: &Known, wake: &Wake, id: String, further_reads: usize) {
    let seen = known.lock().get(&id).cloned();
    if seen.is_none() {
        // A container or sandbox that the last relist did not see.
        relist(cri, known, wake).await;
    }
    let Some((uid, _)) = known.lock().get(&id).cloned() else {
        return;
    };
    let (cri, known, wake) = (cri.clone(), known.clone(), wake.clone());
    tokio::spawn(async move {
        if let Some(state) = settled(&cri, &id, further_reads).await
            && let Some(entry) = known.lock().get_mut(&id)
        {
            entry.1 = state;
        }
        wake(&uid);
    });
}

/// The state after an exit, as a relist would see it; `None` when the thing is gone or does not settle.
async fn settled(cri: &Cri, id: &str, further_reads: usize) -> Option<i32> {
    for pause in SETTLE_PAUSES_MS.iter().chain(std::iter::repeat_n(&1000, further_reads)) {
        match cri.container_status(id).await {
            Ok(s) if s.state != pb::ContainerState::ContainerRunning as i32 => return Some(s.state),
            Ok(_) => {}
            Err(_) => match cri.sandbox_status(id).await {
                Ok(s) if s.state != pb::PodSandboxState::SandboxReady as i32 => return Some(SANDBOX_OFFSET + s.state),
                Ok(_) => {}
                Err(_) => return None,
            },
        }
        tokio::time::sleep(Duration::from_millis(*pause)).await;
    }
    None
}

/// By id: the pod and the state of each listed container and sandbox.
pub(super) fn states(containers: &[pb::Container], sandboxes: &[pb::PodSandbox]) -> HashMap<String, (String, i32)> {
    let containers = containers.iter().map(|c| (&c.id, &c.labels, c.state));
    let sandboxes = sandboxes.iter().map(|s| (&s.id, &s.labels, SANDBOX_OFFSET + s.state));
    containers
        .chain(sandboxes)
        .filter_map(|(id, labels, state)| Some((id.clone(), (labels.get(labels::POD_UID)?.clone(), state))))
        .collect()
}

/// Compares all states with the last ones and wakes the pods that differ. Returns whether the runtime answered.
async fn relist(cri: &Cri, known: &Known, wake: &Wake) -> bool {
    cri.metrics.relisting();
    let durations = cri.metrics.relist.with(&[]);
    let _timer = durations.time();
    let lists = tokio::try_join!(cri.list_containers(None), cri.list_sandboxes(None));
    let (containers, sandboxes) = match lists {
        Ok(l) => l,
        Err(e) => {
            tracing::debug!(error = %e, "relist containers");
            return false;
        }
    };
    let now = states(&containers, &sandboxes);
    let mut woken: Vec<String> = Vec::new();
    {
        let mut before = known.lock();
        for (id, (uid, state)) in &now {
            if before.get(id).is_none_or(|(_, s)| s != state) {
                woken.push(uid.clone());
            }
        }
        for (id, (uid, _)) in before.iter() {
            if !now.contains_key(id) {
                woken.push(uid.clone());
            }
        }
        *before = now;
    }
    woken.sort();
    woken.dedup();
    for uid in woken {
        wake(&uid);
    }
    true
}
