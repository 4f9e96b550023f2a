//! Images: pull policies with their backoff, who may use what, and garbage collection (upstream: pkg/kubelet/images).
mod access;
pub mod collect;
pub mod reference;
mod usage;
pub mod verification;

use crate::agent::Agent;
use crate::limits::IMAGE_BYTES_MAX;
use crate::pod::PodExt;
use crate::registry_auth::{self, Login, Owner};
use access::Access;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_machinery::go_text::quote;
use keelson_proto::cri as pb;
use keelson_stdx::Backoff;
use parking_lot::Mutex;
use reference::Reference;
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use usage::Usage;

/// Pulls under way at once.
const PULLS_MAX: usize = 5;
const BACKOFF_FIRST: Duration = Duration::from_secs(10);
const TELL_BACKOFF_AFTER: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// Images in backoff that are remembered.
const BACKOFF_IMAGES_MAX: usize = 1024;

/// Why a container has no image, as its status tells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullFailure {
    pub reason: &'static str,
    pub message: String,
    pub retry_after: Duration,
}

/// An image that is here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Present {
    pub image_ref: String,
    pub uid: Option<i64>,
    pub user: String,
}

struct FailedPull {
    delay: Duration,
    since: Instant,
    /// What the last pull said.
    error: String,
}

pub struct Images {
    pulls: Semaphore,
    backoff: Mutex<HashMap<String, FailedPull>>,
    usage: Mutex<Usage>,
    /// Whether the last garbage collection freed too little.
    was_short: AtomicBool,
    access: Access,
}

fn present(image: pb::Image) -> Present {
    Present {
        image_ref: image.id,
        // No user at all is root.
        uid: match (image.uid, image.username.is_empty()) {
            (Some(u), _) => Some(u.value),
            (None, true) => Some(0),
            (None, false) => None,
        },
        user: image.username,
    }
}

/// An image that somebody wants here.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    pub image: &'a str,
    /// `Always`, `IfNotPresent` or `Never`; by the image's tag where empty.
    pub policy: &'a str,
    /// The container that events are about; the pod without it.
    pub container: Option<&'a str>,
}

impl<'a> Wanted<'a> {
    pub fn by(c: &'a Container) -> Self {
        Wanted {
            image: c.image.as_deref().unwrap_or_default(),
            policy: c.image_pull_policy.as_deref().unwrap_or_default(),
            container: Some(&c.name),
        }
    }

    /// `Always` for `:latest` and untagged images, as the API server defaults it too.
    fn policy(&self) -> &'a str {
        if !self.policy.is_empty() {
            return self.policy;
        }
        let tail = self.image.rsplit('/').next().unwrap_or(self.image);
        match tail.split_once(':') {
            _ if self.image.contains('@') => "IfNotPresent",
            None | Some((_, "latest")) => "Always",
            Some(_) => "IfNotPresent",
        }
    }
}

impl Images {
    pub fn new(root_dir: &Path) -> Self {
        Images {
            pulls: Semaphore::new(PULLS_MAX),
            backoff: Mutex::default(),
            usage: Mutex::new(Usage::new(Instant::now())),
            was_short: AtomicBool::default(),
            access: Access::new(root_dir),
        }
    }

    /// Makes sure that the image is here and that the pod may use it, by the pull policy.
    pub async fn ensure(
        &self,
        agent: &Agent,
        pod: &Pod,
        wanted: Wanted<'_>,
        sandbox: &pb::PodSandboxConfig,
    ) -> Result<Present, PullFailure> {
        let (image, name) = (wanted.image, wanted.container);
        let failed = |reason, message: String, retry_after| {
            agent.warning(pod, name, "InspectFailed", message.clone());
            PullFailure {
                reason,
                message,
                retry_after,
            }
        };
        let inspect = |e| {
            failed(
                "ImageInspectError",
                format!("Failed to inspect image {image:?}: {e}"),
                BACKOFF_FIRST,
            )
        };
        let reference = parse(image).map_err(|why| failed("InvalidImageName", why, BACKOFF_MAX))?;
        self.settle_interrupted(agent).await;
        let policy = wanted.policy();
        if policy != "Always"
            && let Some(found) = agent.cri.image_status(&reference.tagged).await.map_err(inspect)?
            && self.may_use(agent, pod, image, &reference, &found.id).await
        {
            let message =
                format!("Container image {image:?} already present on machine and can be accessed by the pod");
            agent.normal(pod, name, "Pulled", message);
            return Ok(present(found));
        }
        if policy == "Never" {
            // The same words whether the image is missing or another's: its presence is nobody's business.
            let message = format!("Container image {image:?} is not present with pull policy of Never");
            agent.warning(pod, name, "ErrImageNeverPull", message.clone());
            return Err(PullFailure {
                reason: "ErrImageNeverPull",
                message,
                retry_after: BACKOFF_FIRST,
            });
        }
        self.pull(agent, pod, wanted, &reference, sandbox).await.map(present)
    }

    /// Closes the images of pulls that the last process did not finish, under all their names.
    async fn settle_interrupted(&self, agent: &Agent) {
        for image in self.access.interrupted() {
            let found = match parse(&image) {
                Ok(reference) => agent.cri.image_status(&reference.tagged).await,
                Err(_) => Ok(None),
            };
            if let Err(error) = found.and_then(|found| self.access.settle(&image, found.as_ref().map(|i| &*i.id))) {
                tracing::warn!(image, %error, "record an interrupted pull");
            }
        }
    }

    async fn may_use(&self, agent: &Agent, pod: &Pod, image: &str, reference: &Reference, image_ref: &str) -> bool {
        if self
            .access
            .is_open_under(&agent.options.image_verification, image, image_ref)
        {
            return true;
        }
        let logins = registry_auth::logins(agent, pod, &reference.repository).await;
        self.access.knows_any(image, image_ref, &logins)
    }

    async fn pull(
        &self,
        agent: &Agent,
        pod: &Pod,
        wanted: Wanted<'_>,
        reference: &Reference,
        sandbox: &pb::PodSandboxConfig,
    ) -> Result<pb::Image, PullFailure> {
        let (image, name) = (wanted.image, wanted.container);
        let key = format!("{}/{image}", pod.uid());
        if let Some((left, error)) = self.left(&key) {
            let message = format!("Back-off pulling image {image:?}");
            agent.normal(pod, name, "BackOff", message.clone());
            return Err(PullFailure {
                reason: "ImagePullBackOff",
                message: format!("{message}: {error}"),
                retry_after: left,
            });
        }
        let logins = registry_auth::logins(agent, pod, &reference.repository).await;
        agent.normal(pod, name, "Pulling", format!("Pulling image {image:?}"));
        let asked = Instant::now();
        let _turn = self.pulls.acquire().await;
        let started = Instant::now();
        match self.fetch(agent, image, reference, &logins, sandbox).await {
            Ok(found) => {
                self.backoff.lock().remove(&key);
                let [took, waited] = [started, asked].map(|since| {
                    let elapsed = since.elapsed();
                    keelson_stdx::duration::format(Duration::new(
                        elapsed.as_secs(),
                        elapsed.subsec_millis() * 1_000_000,
                    ))
                });
                let message = format!(
                    "Successfully pulled image {image:?} in {took} ({waited} including waiting). Image size: {} bytes.",
                    found.size
                );
                agent.normal(pod, name, "Pulled", message);
                Ok(found)
            }
            Err(e) => {
                agent.warning(pod, name, "Failed", format!("Failed to pull image {image:?}: {e}"));
                registry_auth::report_missing_secrets(agent, pod).await;
                let (reason, message) = classify(image, e.to_string());
                self.next(key, format!("{reason}: {message}"));
                Err(PullFailure {
                    reason,
                    message,
                    // Then it is told as a back-off.
                    retry_after: TELL_BACKOFF_AFTER,
                })
            }
        }
    }

    /// Tries the pod's logins one after another, and notes which one opened the registry.
    async fn fetch(
        &self,
        agent: &Agent,
        image: &str,
        reference: &Reference,
        logins: &[Login],
        sandbox: &pb::PodSandboxConfig,
    ) -> crate::Result<pb::Image> {
        let mut tries: Vec<Option<&Login>> = logins.iter().map(Some).collect();
        // An expired login of the node must not keep every pod from public images.
        if logins.iter().all(|login| login.owner == Owner::Node) {
            tries.push(None);
        }
        let mut pulling = self.access.begin(image)?;
        let mut errors = Vec::new();
        for login in tries {
            let auth = login.map(|l| l.auth.clone());
            match agent
                .cri
                .pull_image(&reference.tagged, auth, Some(sandbox.clone()))
                .await
            {
                Ok(_) => {
                    pulling.arrived();
                    sync_images(agent).await;
                    let found = agent.cri.image_status(&reference.tagged).await?;
                    let found = found.ok_or_else(|| crate::Error::Config("the image is gone after its pull".into()))?;
                    pulling.record(&found.id, login);
                    self.usage.lock().pulled(&found.id, Instant::now());
                    return Ok(found);
                }
                Err(crate::Error::Cri(s)) if s.code() == tonic::Code::Unknown => errors.push(s.message().to_owned()),
                Err(e) => errors.push(e.to_string()),
            }
        }
        Err(crate::Error::Config(crate::error::aggregate(errors)))
    }

    fn left(&self, key: &str) -> Option<(Duration, String)> {
        let backoff = self.backoff.lock();
        let b = backoff.get(key)?;
        let left = b.delay.checked_sub(b.since.elapsed()).filter(|d| !d.is_zero())?;
        Some((left, b.error.clone()))
    }

    fn next(&self, key: String, error: String) {
        let mut backoff = self.backoff.lock();
        if backoff.len() >= BACKOFF_IMAGES_MAX {
            backoff.retain(|_, b| b.since.elapsed() < BACKOFF_MAX * 2);
        }
        let delay = Backoff::new(BACKOFF_FIRST, BACKOFF_MAX).after(backoff.get(&key).map(|failed| failed.delay));
        let since = Instant::now();
        backoff.insert(key, FailedPull { delay, since, error });
    }
}

/// Has the runtime at `endpoint` pull an image, unless it has it. Returns the image's full name.
pub async fn preload_image(endpoint: &str, image: &str) -> crate::Result<String> {
    let (cri, name) = (
        crate::cri::Cri::new(endpoint, Default::default())?,
        parse(image).map_err(crate::Error::Config)?.tagged,
    );
    if cri.image_status(&name).await?.is_none() {
        cri.pull_image(&name, None, None).await?;
    }
    Ok(name)
}

fn parse(image: &str) -> Result<Reference, String> {
    if image.len() > IMAGE_BYTES_MAX {
        return Err(format!(
            "The characters of the image's name exceed the limit of {IMAGE_BYTES_MAX}; correct it"
        ));
    }
    Reference::parse(image).map_err(|why| {
        let image = quote(image);
        format!("Failed to apply default image tag {image}: couldn't parse image name {image}: {why}")
    })
}

/// The reason and message of a failed pull. CRI has two errors that are reasons of their own.
fn classify(image: &str, error: String) -> (&'static str, String) {
    for (reason, cause) in [
        ("RegistryUnavailable", "the registry is unavailable"),
        ("SignatureValidationFailed", "the signature validation failed"),
    ] {
        if let Some(rest) = error.strip_prefix(reason) {
            return (reason, format!("image pull failed for {image} because {cause}{rest}"));
        }
    }
    ("ErrImagePull", error)
}

/// So that a status's times sort with those of the runtime.
pub fn now_nanos() -> i64 {
    i64::try_from(Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX)
}

/// containerd does not sync what it unpacks. After a power cut, it would keep using layers with empty files.
async fn sync_images(agent: &Agent) {
    let filesystems = agent.cri.image_fs().await.unwrap_or_default().image_filesystems;
    for path in filesystems
        .into_iter()
        .filter_map(|usage| Some(usage.fs_id?.mountpoint))
    {
        let sync = move || std::fs::File::open(&path).and_then(|folder| Ok(rustix::fs::syncfs(folder)?));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(sync).await {
            tracing::warn!(%error, "write pulled images to disk");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies() {
        for (image, want) in [
            ("busybox", "Always"),
            ("busybox:latest", "Always"),
            ("busybox:1.36", "IfNotPresent"),
            ("localhost:5000/x", "Always"),
            ("x@sha256:ab", "IfNotPresent"),
        ] {
            let wanted = Wanted {
                image,
                policy: "",
                container: None,
            };
            assert_eq!(wanted.policy(), want, "{image}");
        }
    }
}
