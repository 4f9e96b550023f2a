//! The life of one volume of one pod: mount it, refresh it while the pod runs, and unmount it.
use super::failure::{self, Failure};
use super::plugin::{Job, Kind, Ownership};
use super::record::{NO_POD, Phase, Record};
use super::{Entry, attach, csi, group, selinux, source};
use crate::agent::Agent;
use crate::pod::PodExt;
use crate::volumes::blocking;
use crate::{Error, Result};
use k8s_openapi::api::core::v1::{Pod, Volume};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Each sync of the pod asks for a refresh, and a starting pod syncs several times.
const REFRESH_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The same failure becomes an event again after this.
const REPEAT_EVENT: Duration = Duration::from_secs(60);
/// How long a pod that has ended waits for its volume to be unstaged.
const UNSTAGE_WAIT: Duration = Duration::from_secs(1);
/// How many sync periods a pod waits for an attachment to become free, as one does when another pod has just left.
const LIMIT_WAIT_PERIODS: u32 = 2;

struct Task {
    agent: Arc<Agent>,
    entry: Arc<Entry>,
    last_event: Option<(String, Instant)>,
    /// The phase that only calls with an open outcome have led to.
    open_step: Mutex<Option<Phase>>,
}

/// Starts the entry's task unless it has one. Without `wanted` the task only undoes what an earlier agent did.
pub fn ensure(agent: &Arc<Agent>, entry: &Arc<Entry>, wanted: Option<(&Arc<Pod>, &Volume)>) {
    entry.task.get_or_init(|| {
        let mut task = Task {
            agent: agent.clone(),
            entry: entry.clone(),
            last_event: None,
            open_step: Mutex::default(),
        };
        let wanted = wanted.map(|(pod, volume)| (pod.clone(), volume.clone()));
        tokio::spawn(agent.stop.clone().run_until_cancelled_owned(async move {
            if let Some((pod, volume)) = wanted {
                task.mount_until_done(&pod, &volume).await;
                task.refresh_while_wanted(&pod, &volume).await;
            }
            task.release_until_done().await;
        }));
    });
}

impl Task {
    async fn mount_until_done(&mut self, pod: &Pod, volume: &Volume) {
        let began = Instant::now();
        while self.entry.mounted().is_none() && !self.entry.unwanted.is_cancelled() {
            let Err(failure) = Box::pin(self.mount(pod, volume)).await else {
                return (self.agent.volumes.wake)(pod.uid());
            };
            let has_waited = began.elapsed() >= self.agent.options.sync_frequency * LIMIT_WAIT_PERIODS;
            if has_waited && Box::pin(self.is_over_limit()).await {
                self.entry.over_limit.get_or_init(|| ());
                return (self.agent.volumes.wake)(pod.uid());
            }
            let expected = began.elapsed() < failure.patience;
            if !expected {
                self.report(pod, failure);
            }
            let pause = tokio::time::sleep(failure::pause(began.elapsed(), expected));
            self.entry.unwanted.run_until_cancelled(pause).await;
        }
    }

    /// If so, the node's limit is corrected first, so that the scheduler has it before the pod is replaced.
    async fn is_over_limit(&self) -> bool {
        let Some(record) = self
            .entry
            .record()
            .filter(|r| r.attachable && r.phase == Phase::Reserved)
        else {
            return false;
        };
        if !matches!(attach::is_over_limit(&self.agent, &record).await, Ok(true)) {
            return false;
        }
        if let Err(error) = csi::update_limit(&self.agent, &record.driver).await {
            tracing::warn!(driver = record.driver, %error, "update the volume limit");
        }
        true
    }

    async fn refresh_while_wanted(&mut self, pod: &Pod, volume: &Volume) {
        while let Some(record) = self
            .entry
            .mounted()
            .filter(|r| r.kind.plugin().needs_refresh(&self.agent.options.root_dir, r))
        {
            let due = async {
                tokio::time::sleep(REFRESH_PAUSE_MIN).await;
                tokio::time::timeout(self.agent.options.sync_frequency, self.entry.refresh.notified()).await
            };
            if self.entry.unwanted.run_until_cancelled(due).await.is_none() {
                return;
            }
            if let Err(error) = Box::pin(self.refresh(pod, volume, &record)).await {
                self.report(pod, Failure::of("SetUp", &record, &error));
            }
        }
        self.entry.unwanted.cancelled().await;
    }

    async fn release_until_done(&self) {
        let began = Instant::now();
        if let Some(record) = self.entry.record() {
            while let Err(error) = Box::pin(self.release(record.attachable)).await {
                tracing::warn!(pod = record.pod_uid, volume = record.name, %error, "unmount a volume");
                tokio::time::sleep(failure::pause(began.elapsed(), false)).await;
            }
        }
        self.entry.released.cancel();
    }

    fn report(&mut self, pod: &Pod, failure: Failure) {
        let last = self.last_event.as_ref();
        if last.is_none_or(|(message, at)| *message != failure.message || at.elapsed() >= REPEAT_EVENT) {
            self.agent.warning(pod, None, failure.reason, &failure.message);
            self.last_event = Some((failure.message, Instant::now()));
        }
    }

    async fn save(&self, record: &Record, phase: Phase) -> Result<()> {
        let record = Record {
            phase,
            ..record.clone()
        };
        if self.entry.record().as_ref() != Some(&record) {
            let (root, copy) = (self.agent.options.root_dir.clone(), record.clone());
            blocking("record the volume in", root, move |root| copy.save(root)).await?;
            *self.entry.record.lock() = Some(record);
        }
        Ok(())
    }

    fn phase(&self) -> Phase {
        self.entry.record.lock().as_ref().map_or(Phase::Reserved, |r| r.phase)
    }

    async fn mount(&self, pod: &Pod, volume: &Volume) -> Result<(), Failure> {
        let agent = &*self.agent;
        let job = source::resolve(agent, pod, volume, self.phase() > Phase::Reserved).await;
        let mut job = job.map_err(|e| Failure::unresolved(&volume.name, &e))?;
        job.record.selinux_label = selinux::mount_label(agent, pod, &volume.name, &job.source)
            .map_err(|error| Failure::unresolved(&volume.name, &error))?;
        let record = &job.record.clone();
        let plugin = record.kind.plugin();
        let failed = |step| move |error: Error| Failure::of(step, record, &error);
        if record.kind == Kind::Local {
            super::local::is_disk(record)
                .await
                .map_err(failed("NewMounter initialization"))?;
        }
        job.source
            .check_affinity(agent)
            .await
            .map_err(Error::Config)
            .map_err(failed("NodeAffinity check"))?;
        self.reserve(record).await.map_err(failed("SetUp"))?;
        let context = attach::publish_context(agent, record).await;
        job.source.publish_context = context.map_err(|e| Failure::unattached(&volume.name, &e))?;
        plugin.check(&job).map_err(|e| Failure {
            patience: failure::SETTLE,
            ..failed("SetUp")(e)
        })?;

        let _lock = agent.volumes.lock(record).await;
        let others = agent.volumes.others(record);
        if others
            .iter()
            .any(|other| other.phase > Phase::Reserved && other.selinux_label != record.selinux_label)
        {
            let reason = "it is already mounted to a different pod with a different SELinux label: give the pods one label, \
                or set seLinuxChangePolicy: Recursive in all of them";
            return Err(Failure::of("SetUp", record, &reason));
        }
        if others
            .iter()
            .any(|r| r.shares_mount(record) && r.phase == Phase::Mounted)
        {
            return self.save(record, Phase::Mounted).await.map_err(failed("SetUp"));
        }
        let taken = others
            .iter()
            .any(|r| r.pod_uid != record.pod_uid && r.phase >= Phase::MaybeMounted);
        if taken && job.source.has_mode("ReadWriteOncePod") {
            let why = "volume uses the ReadWriteOncePod access mode and is already in use by another pod";
            return Err(Failure::of("SetUp", record, &why));
        }
        if !others.iter().any(|r| r.phase == Phase::Mounted) {
            self.step(record, Phase::MaybeStaged, plugin.stage(&job))
                .await
                .map_err(failed("MountDevice"))?;
        }
        let ownership = self.step(record, Phase::MaybeMounted, plugin.mount(&job)).await;
        if ownership.map_err(failed("SetUp"))? == Ownership::SetByKubelet {
            group::apply(&job).await.map_err(failed("SetUp"))?;
        }
        expand(&mut job).await;
        self.save(&job.record, Phase::Mounted).await.map_err(failed("SetUp"))
    }

    async fn reserve(&self, record: &Record) -> Result<()> {
        // The claim or the CSIDriver was replaced since the last attempt.
        let outdated = |old: &Record| {
            old.id != record.id
                || old.selinux_label != record.selinux_label
                || (old.attachable != record.attachable && old.phase == Phase::Reserved)
        };
        if let Some(old) = self.entry.record().filter(outdated) {
            self.release(old.attachable).await?;
        }
        self.save(record, self.phase()).await?;
        let same_path = |r: &Record| r.pod_uid == record.pod_uid && r.kind == record.kind && r.name == record.name;
        match self
            .agent
            .volumes
            .records(&|r| same_path(r) && r.id != record.id)
            .first()
        {
            Some(other) => Err(Error::Config(format!(
                "volume {:?} of the pod needs the same directory",
                other.volume
            ))),
            None => Ok(()),
        }
    }

    /// Records `phase` before `call`, and takes that back only if the calls for it certainly had no effect.
    async fn step<T>(&self, record: &Record, phase: Phase, call: impl Future<Output = Result<T>>) -> Result<T> {
        let before = self.phase();
        self.save(record, before.max(phase)).await?;
        let outcome = call.await;
        let (plugin, root) = (record.kind.plugin(), &self.agent.options.root_dir);
        let is_open = self.open_step.lock().take_if(|open| *open <= phase) == Some(phase);
        let Err(error) = &outcome else { return outcome };
        if is_open && before == phase && plugin.settles_earlier_calls(root, record, phase, error) {
            // A driver that does not know the volume would also refuse to undo the step, and the pod would never end.
            let earlier = match phase {
                Phase::MaybeMounted => Phase::MaybeStaged,
                _ => Phase::Reserved,
            };
            self.save(record, earlier).await?;
        } else if before < phase && plugin.had_no_effect(error) {
            self.save(record, before).await?;
        } else if before < phase || is_open {
            *self.open_step.lock() = Some(phase);
        }
        outcome
    }

    /// A failure leaves the volume mounted.
    async fn refresh(&self, pod: &Pod, volume: &Volume, record: &Record) -> Result<()> {
        let mut job = source::resolve(&self.agent, pod, volume, true)
            .await
            .map_err(Error::Config)?;
        if job.record.id != record.id {
            return Err(Error::Config("the claim is now bound to another volume".into()));
        }
        job.record = record.clone();
        let _lock = self.agent.volumes.lock(record).await;
        expand(&mut job).await;
        self.save(&job.record, Phase::Mounted).await?;
        match record.kind.plugin().refresh(&mut job).await? {
            Ownership::SetByKubelet => group::apply(&job).await,
            Ownership::Unchanged => Ok(()),
        }
    }

    async fn release(&self, attachable: bool) -> Result<()> {
        let (agent, mut successor) = (&*self.agent, None);
        if let Some(record) = self.entry.record() {
            let plugin = record.kind.plugin();
            let _lock = agent.volumes.lock(&record).await;
            if record.phase >= Phase::MaybeMounted {
                let others = agent.volumes.others(&record);
                if !others
                    .iter()
                    .any(|r| r.shares_mount(&record) && r.phase >= Phase::MaybeMounted)
                {
                    plugin.unmount(agent, &record).await?;
                }
                // A full disk must not keep a pod from ending. A new agent would only unmount again.
                *self.entry.record.lock() = Some(Record {
                    phase: Phase::MaybeStaged,
                    ..record.clone()
                });
            }
            let last = agent.volumes.others(&record).iter().all(|r| r.phase == Phase::Reserved);
            if last && record.phase >= Phase::MaybeStaged {
                if record.pod_uid != NO_POD && record.claim.is_some() && matches!(record.kind, Kind::Csi | Kind::Local)
                {
                    successor = Some(self.leave_to_node(&record).await);
                } else {
                    plugin.unstage(agent, &record).await?;
                }
            }
            record
                .remove(&agent.options.root_dir)
                .map_err(Error::io("remove the volume's record"))?;
            *self.entry.record.lock() = None;
        }
        if let Some(entry) = successor {
            entry
                .released
                .run_until_cancelled(tokio::time::sleep(UNSTAGE_WAIT))
                .await;
        }
        if attachable {
            attach::report_in_use(agent).await?;
        }
        Ok(())
    }

    /// Passes the unstaging to a task of its own, so that a failing driver does not keep the pod from being replaced.
    async fn leave_to_node(&self, record: &Record) -> Arc<Entry> {
        let record = Record {
            pod_uid: NO_POD.to_owned(),
            volume: csi::digest(&[&record.id]),
            phase: Phase::MaybeStaged,
            ..record.clone()
        };
        let (root, copy) = (self.agent.options.root_dir.clone(), record.clone());
        // A full disk must not keep a pod from ending.
        if let Err(error) = blocking("record the volume in", root, move |root| copy.save(root)).await {
            tracing::warn!(volume = record.name, %error, "record a staged volume");
        }
        let (name, entry) = (record.volume.clone(), Arc::new(Entry::default()));
        *entry.record.lock() = Some(record);
        let mut entries = self.agent.volumes.entries.lock();
        let of_node = entries.entry(NO_POD.to_owned()).or_default();
        of_node.retain(|_, entry| !entry.released.is_cancelled());
        of_node.insert(name, entry.clone());
        ensure(&self.agent, &entry, None);
        entry
    }
}

/// A volume that cannot grow is still usable, so a failure is only reported.
async fn expand(job: &mut Job<'_>) {
    if let Err(error) = job.record.kind.plugin().expand(job).await {
        let message = format!(
            "NodeExpandVolume.NodeExpandVolume failed for volume {:?} : {error}",
            job.record.name
        );
        job.agent.warning(job.pod, None, "VolumeResizeFailed", message);
    }
}
