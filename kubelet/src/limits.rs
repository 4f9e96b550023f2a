//! What one pod may cost its node. Text that a pod's references multiply is produced only against a [`Budget`].
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;

/// The containers of one pod, of all kinds.
pub const CONTAINERS_MAX: usize = 500;
/// The `podCertificate` sources of one pod. Each costs a key and a request.
pub const POD_CERTIFICATES_MAX: usize = 16;
/// The volumes of one pod, together with the sources of its projected volumes.
pub const VOLUMES_MAX: usize = 1024;
/// The volume mounts of all containers of one pod. They share the node's mount table with other pods.
pub const MOUNTS_MAX: usize = 4096;
/// The ConfigMaps and Secrets that one pod refers to. Each takes a watch.
pub const OBJECTS_MAX: usize = 1024;
/// The `resourceClaims` of one pod.
pub const CLAIMS_MAX: usize = 512;
/// The supplemental groups of a pod times its containers, each of which has them in its status.
pub const GROUPS_MAX: usize = 65_536;
/// The name of an image, in bytes. It is compared with each pattern in the pod's pull secrets.
pub const IMAGE_BYTES_MAX: usize = 1024;
/// One argument, or one `NAME=value`, with its NUL, in bytes. The kernel starts no program with a longer one.
pub const WORD_BYTES_MAX: usize = 128 << 10;
/// The variables, command, arguments and subpaths of one container, or the command of one probe, in bytes.
pub const CONTAINER_TEXT_BYTES_MAX: usize = 4 << 20;
/// The same for all containers of a pod, in bytes. Each gets an equal share.
pub const POD_TEXT_BYTES_MAX: usize = 64 << 20;
/// What the `fileKeyRef`s of one container read, in bytes.
pub const ENV_FILES_BYTES_MAX: usize = 16 << 20;
/// The files of all configMap, secret, downwardAPI and projected volumes of one pod, in bytes.
pub const VOLUME_FILES_BYTES_MAX: usize = 64 << 20;

/// What the kernel keeps beside a word: its pointer and its NUL.
const WORD_OVERHEAD_BYTES: usize = 9;
/// A file takes whole pages, and a directory is counted as one.
const PAGE_BYTES: usize = 4096;

/// A limit that a pod has passed. The message names it, and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} exceed the limit of {limit}{unit}; {remedy}")]
pub struct Exceeded {
    what: &'static str,
    limit: usize,
    unit: &'static str,
    remedy: &'static str,
}

impl From<Exceeded> for String {
    fn from(exceeded: Exceeded) -> String {
        exceeded.to_string()
    }
}

/// Bytes that may still be produced.
pub struct Budget {
    /// `None` once more was asked for than there was.
    left: Option<usize>,
    exceeded: Exceeded,
}

impl Budget {
    fn new(limit: usize, what: &'static str, remedy: &'static str) -> Budget {
        let unit = " bytes";
        Budget {
            left: Some(limit),
            exceeded: Exceeded {
                what,
                limit,
                unit,
                remedy,
            },
        }
    }

    /// For the text of one container of `pod`.
    pub fn for_container(pod: &Pod) -> Budget {
        Budget::new(
            CONTAINER_TEXT_BYTES_MAX.min(POD_TEXT_BYTES_MAX / containers(pod).max(1)),
            "the container's environment, command and arguments",
            "mount large values as files, or set enableServiceLinks: false",
        )
    }

    /// For the `fileKeyRef`s of one container.
    pub fn for_env_files() -> Budget {
        Budget::new(
            ENV_FILES_BYTES_MAX,
            "the reads of the container's fileKeyRefs",
            "use smaller files",
        )
    }

    /// For the files that the kubelet writes into the volumes of one pod.
    pub fn for_volumes() -> Budget {
        Budget::new(
            VOLUME_FILES_BYTES_MAX,
            "the files of the pod's configMap, secret, downwardAPI and projected volumes",
            "mount fewer keys, or use a PersistentVolume",
        )
    }

    /// Takes `bytes`. After a failure every later call fails too.
    pub fn spend(&mut self, bytes: usize) -> Result<(), Exceeded> {
        self.left = self.left.and_then(|left| left.checked_sub(bytes));
        self.left.map(drop).ok_or_else(|| self.exceeded.clone())
    }

    /// Takes one argument or variable of `bytes`.
    pub fn spend_word(&mut self, bytes: usize) -> Result<(), Exceeded> {
        check_word(bytes)?;
        self.spend(bytes + WORD_OVERHEAD_BYTES)
    }

    /// Takes a file of `bytes` and the directories above it.
    pub fn spend_file(&mut self, path: &str, bytes: usize) -> Result<(), Exceeded> {
        self.spend((bytes.div_ceil(PAGE_BYTES).max(1) + path.matches('/').count()) * PAGE_BYTES)
    }

    /// Whether a call has failed.
    pub fn is_exceeded(&self) -> bool {
        self.left.is_none()
    }
}

/// Whether the kernel takes an argument or variable of `bytes`.
pub fn check_word(bytes: usize) -> Result<(), Exceeded> {
    (bytes < WORD_BYTES_MAX).then_some(()).ok_or(Exceeded {
        what: "the contents of one variable or argument",
        limit: WORD_BYTES_MAX,
        unit: " bytes",
        remedy: "mount the value as a file",
    })
}

fn containers(pod: &Pod) -> usize {
    let spec = pod.spec();
    spec.containers.len() + pod.init_containers().len() + spec.ephemeral_containers.iter().flatten().count()
}

/// Checks the lists of a pod, before anything is done for it.
pub fn check_pod(pod: &Pod) -> Result<(), Exceeded> {
    let spec = pod.spec();
    let volumes = spec.volumes.as_deref().unwrap_or_default();
    let sources = volumes.iter().filter_map(|v| v.projected.as_ref()?.sources.as_ref());
    let mounts = pod.containers();
    let mounts = mounts.filter_map(|c| c.volume_mounts.as_ref());
    let groups = spec
        .security_context
        .iter()
        .flat_map(|s| s.supplemental_groups.iter().flatten());
    let objects = crate::volumes::payload::references(pod);
    [
        (containers(pod), CONTAINERS_MAX, "the pod's containers"),
        (
            volumes.len() + sources.flatten().count(),
            VOLUMES_MAX,
            "the pod's volumes and projected sources",
        ),
        (mounts.flatten().count(), MOUNTS_MAX, "the pod's volume mounts"),
        (objects.len(), OBJECTS_MAX, "the pod's ConfigMaps and Secrets"),
        (
            spec.resource_claims.iter().flatten().count(),
            CLAIMS_MAX,
            "the pod's resourceClaims",
        ),
        (
            groups.count() * containers(pod),
            GROUPS_MAX,
            "the pod's supplemental groups times its containers",
        ),
    ]
    .into_iter()
    .try_for_each(|(count, limit, what)| {
        let (unit, remedy) = ("", "split it into several pods");
        (count <= limit).then_some(()).ok_or(Exceeded {
            what,
            limit,
            unit,
            remedy,
        })
    })
}
