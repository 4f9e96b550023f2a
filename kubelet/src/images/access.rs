//! Who may use an image that is here (KEP-2535; upstream: pkg/kubelet/images/pullmanager).
//!
//! An image that was pulled with the login of a secret is for those pods that have the same login, or the same secret:
//! all others ask the registry. One that nobody pulled, but somebody imported by hand, is for everybody.
//!
//! `image_manager/pulling` names what is being pulled, `image_manager/pulled` says how an image came; files and their
//! format are upstream's. A crash between the two leaves the name under `pulling`. The next process then gives the image
//! a record that lets nobody in.
use super::verification::ImageVerification;
use crate::registry_auth::{Login, ObjectId, Owner};
use crate::{Error, Result};
use jiff::Timestamp;
use keelson_proto::cri as pb;
use keelson_stdx::atomic;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const API_VERSION: &str = "kubelet.config.k8s.io/v1beta1";
/// Secrets, and ServiceAccounts, that are remembered of one image.
const SECRETS_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Secret {
    #[serde(flatten)]
    id: ObjectId,
    credential_hash: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Credentials {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kubernetes_secrets: Vec<Secret>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kubernetes_service_accounts: Vec<ObjectId>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    node_pods_accessible: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    kind: String,
    api_version: String,
    last_updated_time: Timestamp,
    image_ref: String,
    /// By the image's name without tag and digest.
    #[serde(default)]
    credential_mapping: BTreeMap<String, Credentials>,
}

impl Record {
    /// A record that lets nobody in.
    fn closed(image_ref: &str) -> Record {
        Record {
            kind: "ImagePulledRecord".to_owned(),
            api_version: API_VERSION.to_owned(),
            last_updated_time: Timestamp::now(),
            image_ref: image_ref.to_owned(),
            credential_mapping: BTreeMap::new(),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Intent<'a> {
    kind: &'a str,
    api_version: &'a str,
    image: &'a str,
}

/// One pull. Dropped before the image has arrived, it is a pull that failed.
pub struct Pulling<'a> {
    access: &'a Access,
    image: &'a str,
    arrived: bool,
}

impl Pulling<'_> {
    /// The image is here: without a record of how it came, nobody may use it unasked.
    pub fn arrived(&mut self) {
        self.arrived = true;
    }

    /// The image came as `image_ref`, with a login or without.
    pub fn record(mut self, image_ref: &str, login: Option<&Login>) {
        self.arrived = true;
        let mut pulls = self.access.pulls.lock();
        match self.access.add(self.image, image_ref, login) {
            Ok(()) => self.access.end(self.image, &mut pulls),
            Err(e) => tracing::warn!(image = self.image, error = %e, "record how an image was pulled"),
        }
    }
}

impl Drop for Pulling<'_> {
    fn drop(&mut self) {
        if !self.arrived {
            self.access.end(self.image, &mut self.access.pulls.lock());
        }
    }
}

pub struct Access {
    root: PathBuf,
    /// Pulls under way by image; the lock also keeps writers of records apart.
    pulls: Mutex<HashMap<String, usize>>,
    /// Pulls that the last process left. They count as under way until they are settled.
    interrupted: Mutex<Vec<String>>,
}

/// `name:tag@digest` without tag and digest.
fn bare(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    match name.rsplit_once(':') {
        Some((before, tag)) if !tag.contains('/') => before,
        _ => name,
    }
}

fn write(path: &Path, value: &impl Serialize) -> Result<()> {
    let what = || format!("write {}", path.display());
    let text = serde_json::to_vec(value).map_err(|e| Error::Config(format!("{}: {e}", what())))?;
    if let Some(dir) = path.parent() {
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
        made.map_err(Error::io(what()))?;
    }
    atomic::write(path, &text, atomic::PUBLIC).map_err(Error::io(what()))
}

fn remove(path: &Path) {
    match fs::remove_file(path) {
        Err(e) if e.kind() != ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), error = %e, "remove a record of an image");
        }
        _ => {}
    }
}

impl Access {
    pub fn new(root_dir: &Path) -> Self {
        let root = root_dir.join("image_manager");
        let image_of = |entry: fs::DirEntry| {
            let intent: serde_json::Value = serde_json::from_slice(&fs::read(entry.path()).ok()?).ok()?;
            Some(intent.get("image")?.as_str()?.to_owned())
        };
        let intents = fs::read_dir(root.join("pulling")).into_iter().flatten().flatten();
        let pulls: HashMap<String, usize> = intents.filter_map(image_of).map(|image| (image, 1)).collect();
        Access {
            root,
            interrupted: Mutex::new(pulls.keys().cloned().collect()),
            pulls: Mutex::new(pulls),
        }
    }

    /// The images that the last process was pulling, and that are not settled yet.
    pub fn interrupted(&self) -> Vec<String> {
        self.interrupted.lock().clone()
    }

    /// Ends an interrupted pull. If its image has arrived, as `image_ref`, nobody knows with which login.
    pub fn settle(&self, image: &str, image_ref: Option<&str>) -> Result<()> {
        let (mut pulls, mut interrupted) = (self.pulls.lock(), self.interrupted.lock());
        let Some(at) = interrupted.iter().position(|other| other == image) else {
            return Ok(());
        };
        if let Some(image_ref) = image_ref.filter(|image_ref| self.record(image_ref).is_none()) {
            write(&self.path("pulled", image_ref), &Record::closed(image_ref))?;
        }
        interrupted.swap_remove(at);
        self.end(image, &mut pulls);
        Ok(())
    }

    fn path(&self, folder: &str, name: &str) -> PathBuf {
        let hash = hex::encode(Sha256::digest(name.as_bytes()));
        self.root.join(folder).join(format!("sha256-{hash}"))
    }

    /// `None` when there is no record; an unreadable one lets nobody in.
    fn record(&self, image_ref: &str) -> Option<Record> {
        let path = self.path("pulled", image_ref);
        let text = match fs::read(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => return None,
            r => r.unwrap_or_default(),
        };
        let nobody = |e: serde_json::Error| {
            tracing::warn!(path = %path.display(), error = %e, "read a record of an image");
            Record::closed(image_ref)
        };
        Some(serde_json::from_slice(&text).unwrap_or_else(nobody))
    }

    /// A pull is about to start.
    pub fn begin<'a>(&'a self, image: &'a str) -> Result<Pulling<'a>> {
        let mut pulls = self.pulls.lock();
        let intent = Intent {
            kind: "ImagePullIntent",
            api_version: API_VERSION,
            image,
        };
        write(&self.path("pulling", image), &intent)?;
        *pulls.entry(image.to_owned()).or_default() += 1;
        Ok(Pulling {
            access: self,
            image,
            arrived: false,
        })
    }

    fn end(&self, image: &str, pulls: &mut HashMap<String, usize>) {
        match pulls.get_mut(image) {
            Some(n) if *n > 1 => *n -= 1,
            _ => {
                pulls.remove(image);
                remove(&self.path("pulling", image));
            }
        }
    }

    fn add(&self, image: &str, image_ref: &str, login: Option<&Login>) -> Result<()> {
        let mut record = self.record(image_ref).unwrap_or_else(|| Record::closed(image_ref));
        let known = record.credential_mapping.entry(bare(image).to_owned()).or_default();
        let before = known.clone();
        match login.map(|login| (&login.owner, login.hash())) {
            _ if known.node_pods_accessible => {}
            None | Some((Owner::Node, _)) => {
                *known = Credentials {
                    node_pods_accessible: true,
                    ..Default::default()
                }
            }
            Some((Owner::Secret(id), credential_hash)) => {
                known.kubernetes_secrets.retain(|s| s.id != *id);
                known.kubernetes_secrets.insert(
                    0,
                    Secret {
                        id: id.clone(),
                        credential_hash,
                    },
                );
                known.kubernetes_secrets.truncate(SECRETS_MAX);
            }
            Some((Owner::ServiceAccount(id), _)) => {
                known.kubernetes_service_accounts.retain(|other| other != id);
                known.kubernetes_service_accounts.insert(0, id.clone());
                known.kubernetes_service_accounts.truncate(SECRETS_MAX);
            }
        }
        if *known == before {
            return Ok(());
        }
        record.last_updated_time = Timestamp::now();
        write(&self.path("pulled", image_ref), &record)
    }

    /// Whether nobody here has pulled the image, or without a login: then it is for every pod.
    pub fn is_open(&self, image: &str, image_ref: &str) -> bool {
        let pulls = self.pulls.lock();
        match self.record(image_ref) {
            Some(r) => r
                .credential_mapping
                .get(bare(image))
                .is_some_and(|c| c.node_pods_accessible),
            None => !pulls.contains_key(image) && !self.path("pulling", image).exists(),
        }
    }

    /// Returns whether every pod may use the image under this policy.
    pub fn is_open_under(&self, policy: &ImageVerification, image: &str, image_ref: &str) -> bool {
        let is_exempt_or_pulled = || policy.exempts_imported(bare(image)) || self.record(image_ref).is_some();
        matches!(policy, ImageVerification::Never) || (is_exempt_or_pulled() && self.is_open(image, image_ref))
    }

    /// Whether a pod with these logins may use the image without asking its registry.
    pub fn knows_any(&self, image: &str, image_ref: &str, logins: &[Login]) -> bool {
        let _turn = self.pulls.lock();
        let record = self.record(image_ref);
        let Some(known) = record.as_ref().and_then(|r| r.credential_mapping.get(bare(image))) else {
            return false;
        };
        let fits = |login: &&Login| match &login.owner {
            Owner::Node => false,
            Owner::Secret(id) => {
                let hash = login.hash();
                known
                    .kubernetes_secrets
                    .iter()
                    .any(|s| s.credential_hash == hash || s.id == *id)
            }
            Owner::ServiceAccount(id) => known.kubernetes_service_accounts.contains(id),
        };
        let Some(login) = logins.iter().find(fits) else {
            return false;
        };
        // Another secret with the same login, or the same secret with a new one: good from now on.
        if let Err(e) = self.add(image, image_ref, Some(login)) {
            tracing::warn!(image, error = %e, "record who may use an image");
        }
        true
    }

    /// Drops the records of images that were gone at `listed_at`, when `images` were all that there were.
    pub fn forget_all_but(&self, images: &[pb::Image], listed_at: SystemTime) {
        let _turn = self.pulls.lock();
        let kept: HashSet<PathBuf> = images.iter().map(|i| self.path("pulled", &i.id)).collect();
        let entries = fs::read_dir(self.root.join("pulled")).into_iter().flatten().flatten();
        for e in entries.filter(|e| !kept.contains(&e.path())) {
            // One pulled since is not among them: without its record it would be for everybody.
            if e.metadata().and_then(|m| m.modified()).is_ok_and(|t| t < listed_at) {
                remove(&e.path());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login() -> Login {
        Login {
            auth: Default::default(),
            owner: Owner::Secret(ObjectId::default()),
        }
    }

    #[test]
    fn names_without_tag_and_digest() {
        for (image, want) in [
            ("busybox", "busybox"),
            ("busybox:1.36", "busybox"),
            ("localhost:5000/a/b", "localhost:5000/a/b"),
            ("localhost:5000/a/b:1@sha256:ab", "localhost:5000/a/b"),
        ] {
            assert_eq!(bare(image), want, "{image}");
        }
    }

    #[test]
    fn records_end_with_their_images() {
        let dir = tempfile::tempdir().unwrap();
        let access = Access::new(dir.path());
        for id in ["old", "kept", "new"] {
            access.begin("x/y:1").unwrap().record(id, Some(&login()));
        }
        let aged = fs::File::open(access.path("pulled", "old")).unwrap();
        aged.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let images = [pb::Image {
            id: "kept".into(),
            ..Default::default()
        }];
        access.forget_all_but(&images, SystemTime::now() - std::time::Duration::from_secs(3600));
        assert!(access.is_open("x/y:1", "old"));
        assert!(!access.is_open("x/y:1", "kept") && !access.is_open("x/y:1", "new"));
    }

    #[test]
    fn a_crash_within_a_pull_opens_nothing() {
        let dir = tempfile::tempdir().unwrap();
        Access::new(dir.path()).begin("x/y:1").unwrap().arrived();
        let next = Access::new(dir.path());
        assert!(!next.is_open("x/y:1", "id"));
        drop(next.begin("x/y:1").unwrap());
        assert!(!next.is_open("x/y:1", "id"), "a later pull was refused");
        assert!(next.is_open("x/z:1", "id"), "imported by hand");
        drop(next.begin("x/z:1").unwrap());
        assert!(next.is_open("x/z:1", "id"), "nothing came of that pull");
        next.begin("x/y:1").unwrap().record("id", None);
        assert!(next.is_open("x/y:1", "id"));
        fs::write(next.path("pulled", "id"), "{").unwrap();
        assert!(!next.is_open("x/y:1", "id") && !next.knows_any("x/y:1", "id", &[login()]));
    }

    #[test]
    fn the_policy_decides_which_images_need_credentials() {
        let directory = tempfile::tempdir().unwrap();
        let access = Access::new(directory.path());
        access.begin("public:1").unwrap().record("public:1", None);
        access.begin("team/private:1").unwrap().arrived();
        let images = ["public:1", "team/private:1", "team/imported:1", "teammate/imported:1"];
        for (policy, expected) in [
            (ImageVerification::Never, [true; 4]),
            (ImageVerification::PulledImages, [true, false, true, true]),
            (
                ImageVerification::AllExcept(vec!["team/*".into()]),
                [true, false, true, false],
            ),
            (ImageVerification::AllExcept(Vec::new()), [true, false, false, false]),
        ] {
            assert_eq!(
                images.map(|image| access.is_open_under(&policy, image, image)),
                expected,
                "{policy:?}"
            );
        }
    }
}
