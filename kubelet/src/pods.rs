//! The pods bound to this node: a worker for each, and the end of those nobody knows.
use crate::agent::Agent;
use crate::cri::labels;
use crate::pod::{PodExt, agreed, is_static};
use crate::pod_worker::{self, Ending, WorkerHandle};
use crate::volumes;
use k8s_openapi::api::core::v1::Pod;
use keelson_client::Event;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// Between looks for what no pod owns any more.
pub const HOUSEKEEPING_EVERY: Duration = Duration::from_secs(300);

/// By uid.
type Late = HashMap<String, Arc<Pod>>;

/// Workers by pod uid; cheap to clone. It exists before the agent does, because others hold its [`Pods::wake`].
#[derive(Clone)]
pub struct Pods {
    workers: Arc<Mutex<HashMap<String, WorkerHandle>>>,
    /// New pods of the first list: they may take what is left by those that run already. `None` after it.
    late: Arc<Mutex<Option<Late>>>,
    agent: Arc<OnceLock<Arc<Agent>>>,
    static_changes: watch::Sender<()>,
}

impl Default for Pods {
    fn default() -> Self {
        Pods {
            workers: Arc::default(),
            late: Arc::new(Mutex::new(Some(HashMap::new()))),
            agent: Arc::default(),
            static_changes: watch::Sender::default(),
        }
    }
}

/// A function that counts the pods, and does not keep a stopped agent alive.
pub type Counter = Arc<dyn Fn() -> usize + Send + Sync>;

impl Pods {
    pub fn set_agent(&self, agent: Arc<Agent>) {
        // Set once, at the start.
        let _ = self.agent.set(agent);
    }

    pub fn wake(&self, uid: &str) {
        if let Some(w) = self.workers.lock().get(uid) {
            w.wake();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.workers.lock().is_empty()
    }

    pub fn list(&self) -> Vec<Arc<Pod>> {
        self.workers.lock().values().map(WorkerHandle::pod).collect()
    }

    pub fn counter(&self) -> Counter {
        let workers = Arc::downgrade(&self.workers);
        Arc::new(move || workers.upgrade().map_or(0, |workers| workers.lock().len()))
    }

    /// By name; a newer pod before an older one that is still ending.
    pub fn find(&self, namespace: &str, name: &str) -> Option<Arc<Pod>> {
        let mut found = self.list();
        found.retain(|p| p.namespace() == namespace && p.name() == name);
        found.sort_by_key(|p| p.metadata.creation_timestamp.clone());
        found.pop()
    }

    /// A word of the API.
    pub fn on_event(&self, event: &Event<Pod>) {
        match event {
            Event::Added(pod) | Event::Updated(_, pod) => self.update(pod),
            Event::Deleted(pod) => {
                if let Some(late) = self.late.lock().as_mut() {
                    late.remove(pod.uid());
                }
                if let Some(w) = self.workers.lock().get(pod.uid()) {
                    w.deleted(pod.clone());
                }
                // Whoever deletes by force wants its room at once, and the scheduler gives it away.
                if let Some(agent) = self.agent.get() {
                    agent.admission.release(pod.uid());
                }
            }
        }
    }

    fn update(&self, pod: &Arc<Pod>) {
        // Held throughout: a late pod gets one worker, whoever comes first.
        let mut late = self.late.lock();
        if let Some(w) = self.workers.lock().get(pod.uid()) {
            return w.update(pod.clone());
        }
        match late.as_mut().filter(|_| !was_here(pod)) {
            Some(late) => {
                late.insert(pod.uid().to_owned(), pod.clone());
            }
            None => self.spawn(pod),
        }
    }

    /// All pods of the first list were told.
    pub fn listed(&self) {
        let mut late = self.late.lock();
        let mut pods: Vec<Arc<Pod>> = late.take().into_iter().flatten().map(|(_, p)| p).collect();
        pods.sort_by_key(|p| (p.metadata.creation_timestamp.clone(), p.full_name()));
        pods.iter().for_each(|p| self.spawn(p));
    }

    /// Ends a pod at once. The future resolves when the pod is cleaned up.
    pub fn end(&self, uid: &str, ending: Ending) -> impl Future<Output = ()> + use<> {
        let cleaned_up = self.workers.lock().get(uid).map(|worker| worker.end(ending));
        async move {
            if let Some(token) = cleaned_up {
                token.cancelled().await;
            }
        }
    }

    /// Changes when a static pod gets or loses its worker.
    pub fn static_changes(&self) -> watch::Receiver<()> {
        self.static_changes.subscribe()
    }

    /// Starts a static pod that has no worker.
    pub fn add_static(&self, pod: &Arc<Pod>) {
        self.spawn(pod);
        self.static_changes.send_replace(());
    }

    /// Ends a static pod and removes all of it.
    pub fn remove_static(&self, pod: &Arc<Pod>) {
        if let Some(worker) = self.workers.lock().get(pod.uid()) {
            worker.deleted(pod.clone());
        }
    }

    /// Tells a static pod where to write its status.
    pub fn set_mirror(&self, uid: &str, mirror: Option<Arc<Pod>>) {
        if let Some(worker) = self.workers.lock().get(uid) {
            worker.set_mirror(mirror);
        }
    }

    fn spawn(&self, pod: &Arc<Pod>) {
        let Some(agent) = self.agent.get() else { return };
        if was_here(pod) && !pod.over() {
            agent.admission.adopt(&agreed::applied(pod, &agreed::told(pod)));
        }
        // A static pod must not queue behind pods that wait for the API server.
        let turn = (!was_here(pod) && !is_static(pod)).then(|| agent.admission.enqueue());
        let static_changes = is_static(pod).then(|| self.static_changes.clone());
        let uid = pod.uid().to_owned();
        let (all, key, held) = (self.workers.clone(), uid.clone(), agent.clone());
        let on_end = move || {
            held.admission.release(&key);
            all.lock().remove(&key);
            held.pod_feed.remove(&key);
            if let Some(changes) = static_changes {
                changes.send_replace(());
            }
        };
        // Locked before the worker can end.
        let mut workers = self.workers.lock();
        workers.insert(uid, WorkerHandle::spawn(agent.clone(), pod.clone(), turn, on_end));
    }

    /// Ends and removes what belongs to pods that have no worker, except those with the uids `spared`. Call it
    /// only after the first list of pods.
    pub async fn housekeeping(&self, spared: &BTreeSet<String>) {
        let Some(agent) = self.agent.get() else { return };
        let (containers, sandboxes) =
            match tokio::try_join!(agent.cri.list_containers(None), agent.cri.list_sandboxes(None)) {
                Ok(l) => l,
                Err(e) => {
                    tracing::warn!(error = %e, "look for orphaned pods");
                    return;
                }
            };
        let of = |l: &HashMap<String, String>| l.get(labels::POD_UID).cloned();
        let mut in_runtime: BTreeSet<String> = containers.iter().filter_map(|c| of(&c.labels)).collect();
        in_runtime.extend(sandboxes.iter().filter_map(|s| of(&s.labels)));
        let on_disk = volumes::pods_on_disk(&agent.options.root_dir);
        let in_cgroups = agent.cgroups.pods();
        // The workers come last: one that was spawned since the lists were made is in them.
        let known: BTreeSet<String> = self.workers.lock().keys().chain(spared).cloned().collect();
        for uid in in_runtime.iter().filter(|u| !known.contains(*u)) {
            if let Err(e) = pod_worker::kill_orphan(agent, uid).await {
                tracing::warn!(uid, error = %e, "end an orphaned pod");
            }
        }
        for uid in on_disk.iter().filter(|u| !known.contains(*u)) {
            if let Err(e) = volumes::teardown(agent, uid).await {
                tracing::warn!(uid, error = %e, "remove an orphaned pod's volumes");
            }
        }
        for uid in in_cgroups.iter().filter(|u| !known.contains(*u)) {
            agent.cgroups.remove_pod(uid).await;
        }
        remove_logs(agent, &known).await;
    }
}

/// An agent has taken the pod in before, or it is to end: nobody asks whether it fits.
fn was_here(pod: &Pod) -> bool {
    let started = pod.status.as_ref().is_some_and(|s| s.start_time.is_some());
    started || pod.over() || pod.terminating()
}

/// Log directories end in the pod's uid.
async fn remove_logs(agent: &Agent, known: &BTreeSet<String>) {
    let Ok(entries) = std::fs::read_dir(&agent.options.pod_logs_dir) else {
        return;
    };
    for e in Vec::from_iter(entries.flatten()) {
        let name = e.file_name();
        let parts: Vec<&str> = name.to_str().unwrap_or_default().split('_').collect();
        let [_, _, uid] = parts.as_slice() else { continue };
        if known.contains(*uid) {
            continue;
        }
        agent
            .log_archive
            .keep(None, &e.path(), "", crate::logs::archive::POD_BYTES_MAX)
            .await;
        crate::logs::links::remove(&agent.options, &e.path());
        if let Err(error) = std::fs::remove_dir_all(e.path()) {
            tracing::warn!(dir = %e.path().display(), %error, "remove an orphaned pod's logs");
        }
    }
}
