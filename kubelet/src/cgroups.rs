//! Pod cgroups, by either driver, v1 (each hierarchy) and v2 (upstream: pkg/kubelet/cm).
//!
//! Layout: `<cgroup_parent>/kubepods[/burstable|/besteffort]/pod<uid>`; the runtime makes the containers' below.
mod driver;
pub mod pressure;
mod protection;
mod systemd;
pub mod usage;

pub use driver::CgroupDriver;

use crate::pod::PodExt;
use crate::pod::cpu_quota::QuotaPolicy;
use crate::pod::huge_pages::Pool;
use crate::pod::resources::{self, PodLimits};
use crate::{Error, Result};
use k8s_openapi::api::core::v1::Pod;
use keelson_pods::Qos;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A dead process leaves its cgroup a moment after its parent has reaped it.
const REMOVE_TRIES_MAX: u32 = 50;
const REMOVE_PAUSE: Duration = Duration::from_millis(20);
/// Nested cgroups below a pod's.
const DEPTH_MAX: usize = 16;

/// One mounted hierarchy.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Hierarchy {
    mount: PathBuf,
    /// v1 controllers; empty for v2 and for named hierarchies.
    controllers: BTreeSet<String>,
    v2: bool,
}

#[derive(Clone, Debug)]
pub struct Cgroups {
    hierarchies: Vec<Hierarchy>,
    /// Without slashes at its ends; may be empty.
    parent: String,
    driver: CgroupDriver,
    pub quotas: QuotaPolicy,
    /// Whether pods get `memory.min` or `memory.low`.
    pub protects_memory: bool,
}

impl Cgroups {
    pub fn detect(parent: &str, driver: CgroupDriver) -> Result<Self> {
        let text = fs::read_to_string("/proc/self/mountinfo").map_err(Error::io("read /proc/self/mountinfo"))?;
        let hierarchies = parse_mounts(&text);
        if hierarchies.is_empty() {
            return Err(Error::Config("no cgroup hierarchy is mounted".into()));
        }
        if parent.split('/').any(|p| p == "..") {
            return Err(Error::Config(format!("cgroup parent {parent:?} may not contain ..")));
        }
        Ok(Cgroups {
            quotas: Default::default(),
            protects_memory: false,
            hierarchies,
            driver,
            parent: parent.trim_matches('/').to_owned(),
        })
    }

    /// A folder that stands for one v1 hierarchy, with the controllers that limits need.
    #[cfg(test)]
    pub fn at(dir: &Path) -> Self {
        Cgroups {
            quotas: Default::default(),
            protects_memory: false,
            hierarchies: vec![Hierarchy {
                mount: dir.to_owned(),
                controllers: ["blkio", "cpu", "cpuacct", "hugetlb", "memory", "pids"]
                    .map(str::to_owned)
                    .into(),
                v2: false,
            }],
            parent: String::new(),
            driver: CgroupDriver::Cgroupfs,
        }
    }

    /// Whether the machine has cgroup v2 alone.
    pub fn unified(&self) -> bool {
        self.hierarchies.iter().all(|h| h.v2)
    }

    /// The folder of a cgroup below `kubepods`, relative to each hierarchy.
    fn folder(&self, below: &str) -> String {
        self.driver
            .folder(self.parent.split('/').chain(["kubepods"]).chain(below.split('/')))
    }

    fn kubepods(&self) -> String {
        self.folder("")
    }

    /// Relative to each hierarchy.
    fn pod_path(&self, pod: &Pod) -> String {
        let class = match Qos::of(pod) {
            Qos::Guaranteed => "",
            Qos::Burstable => "/burstable",
            Qos::BestEffort => "/besteffort",
        };
        self.folder(&format!("{class}/pod{}", pod.uid()))
    }

    /// What CRI's `cgroup_parent` wants.
    pub fn runtime_path(&self, pod: &Pod) -> String {
        format!("/{}", self.pod_path(pod))
    }

    /// Makes the node's own cgroups. `cpu_milli` and `memory_bytes` are what pods may use together.
    pub fn ensure_node(&self, cpu_milli: i64, memory_bytes: i64) -> Result<()> {
        let root = self.kubepods();
        let all = PodLimits {
            cpu_shares: resources::cpu_shares(cpu_milli),
            memory_bytes,
            ..Default::default()
        };
        self.ensure(&root)?;
        self.apply(&root, &all);
        for class in ["burstable", "besteffort"] {
            self.ensure(&self.folder(class))?;
            self.weigh(class, 0);
        }
        Ok(())
    }

    /// `cpu_milli` is the sum of what burstable pods ask for.
    pub fn weigh_burstable(&self, cpu_milli: i64) {
        self.weigh("burstable", cpu_milli);
    }

    fn weigh(&self, class: &str, cpu_milli: i64) {
        let shares = PodLimits {
            cpu_shares: resources::cpu_shares(cpu_milli),
            ..Default::default()
        };
        self.apply(&self.folder(class), &shares);
    }

    pub fn ensure_pod(&self, pod: &Pod) -> Result<()> {
        let path = self.pod_path(pod);
        let exists = self.hierarchies.iter().all(|h| h.mount.join(&path).is_dir());
        if exists {
            return Ok(());
        }
        self.ensure(&path)?;
        self.apply(&path, &self.quotas.pod_limits(pod));
        self.protect_pod(pod);
        Ok(())
    }

    /// Whether a runtime can limit the huge pages of a container.
    pub fn has_hugetlb(&self) -> bool {
        self.unified() || self.hierarchies.iter().any(|h| h.controllers.contains("hugetlb"))
    }

    /// Limits the pod to the huge pages that it requests.
    pub fn limit_huge_pages(&self, pod: &Pod, pools: &[Pool]) {
        for h in self
            .hierarchies
            .iter()
            .filter(|h| h.v2 || h.controllers.contains("hugetlb"))
        {
            let (dir, limit) = (
                h.mount.join(self.pod_path(pod)),
                if h.v2 { "max" } else { "limit_in_bytes" },
            );
            for pool in pools {
                let (size, bytes) = (
                    pool.cgroup_name(),
                    resources::pod_request(pod, &pool.resource()).to_string(),
                );
                set(&dir.join(format!("hugetlb.{size}.{limit}")), &bytes);
                // With this one `mmap` fails, and a program can fall back to small pages instead of dying of SIGBUS.
                set(&dir.join(format!("hugetlb.{size}.rsvd.{limit}")), &bytes);
            }
        }
    }

    /// Limits the processes and threads of the pod.
    pub fn limit_pids(&self, pod: &Pod, limit: u64) -> Result<()> {
        self.set_properties(&self.pod_path(pod), &[format!("TasksMax={limit}")]);
        self.of_pod(pod)
            .limit_pids(limit)
            .map_err(Error::io("limit the pod's processes"))
    }

    /// Gives the pod's cgroup other limits: those that grow `before` its containers get theirs, the rest after it, so
    /// that no container ever has more than its pod.
    pub fn resize_pod(&self, pod: &Pod, before: bool) {
        let path = self.pod_path(pod);
        let limits = self.quotas.pod_limits(pod);
        if !before {
            self.protect_pod(pod);
            self.set_properties(&path, &systemd::properties(&limits, self.unified()));
        }
        for h in &self.hierarchies {
            for (file, value) in h.settings(&limits, true) {
                let file = h.mount.join(&path).join(file);
                if !before || grows(&fs::read_to_string(&file).unwrap_or_default(), &value) {
                    set(&file, &value);
                }
            }
        }
    }

    fn ensure(&self, path: &str) -> Result<()> {
        if self.driver == CgroupDriver::Systemd {
            systemd::start(path)?;
        }
        for h in &self.hierarchies {
            let mut at = h.mount.clone();
            for part in path.split('/') {
                let above = at.clone();
                at.push(part);
                if at.is_dir() {
                    // cpuset of a directory that someone else made may still be empty.
                    h.prepare(&above, &at);
                    continue;
                }
                if h.v2 {
                    enable_controllers(&above);
                }
                match fs::create_dir(&at) {
                    Err(e) if e.kind() != std::io::ErrorKind::AlreadyExists => {
                        return Err(Error::io(format!("make cgroup {}", at.display()))(e));
                    }
                    _ => {}
                }
                h.prepare(&above, &at);
            }
            if h.v2 && self.unified() {
                enable_controllers(&at);
            }
        }
        Ok(())
    }

    fn set_properties(&self, path: &str, properties: &[String]) {
        if self.driver == CgroupDriver::Systemd
            && let Err(error) = systemd::set(path, properties)
        {
            tracing::warn!(%error, "set a slice's limits");
        }
    }

    fn apply(&self, path: &str, limits: &PodLimits) {
        self.set_properties(path, &systemd::properties(limits, self.unified()));
        for h in &self.hierarchies {
            let dir = h.mount.join(path);
            for (file, value) in h.settings(limits, false) {
                set(&dir.join(file), &value);
            }
        }
    }

    /// Uids of pods that have a cgroup here.
    pub fn pods(&self) -> BTreeSet<String> {
        let mut uids = BTreeSet::new();
        for h in &self.hierarchies {
            for class in ["", "/burstable", "/besteffort"] {
                let Ok(entries) = fs::read_dir(h.mount.join(self.folder(class))) else {
                    continue;
                };
                for entry in entries.flatten() {
                    if let Some(uid) = entry.file_name().to_str().and_then(|n| self.driver.pod_uid(n)) {
                        uids.insert(uid);
                    }
                }
            }
        }
        uids
    }

    /// Removes the pod's cgroups, whatever class it had. What still holds a process after a second is left and
    /// told.
    pub async fn remove_pod(&self, uid: &str) {
        for class in ["", "/burstable", "/besteffort"] {
            let folder = self.folder(&format!("{class}/pod{uid}"));
            if self.driver == CgroupDriver::Systemd
                && let Err(error) = systemd::remove(&folder)
            {
                tracing::warn!(%error, "remove a pod's slice");
            }
            for h in &self.hierarchies {
                let dir = h.mount.join(&folder);
                let mut tries = 0;
                while dir.is_dir() && !remove_tree(&dir, 0) {
                    tries += 1;
                    if tries >= REMOVE_TRIES_MAX {
                        tracing::warn!(dir = %dir.display(), "cgroup is still in use");
                        break;
                    }
                    tokio::time::sleep(REMOVE_PAUSE).await;
                }
            }
        }
    }
}

impl Hierarchy {
    /// A v1 cpuset takes no process until cpus and mems are set.
    fn prepare(&self, above: &Path, dir: &Path) {
        if !self.controllers.contains("cpuset") {
            return;
        }
        for file in ["cpuset.cpus", "cpuset.mems"] {
            let own = fs::read_to_string(dir.join(file)).unwrap_or_default();
            if own.trim().is_empty()
                && let Ok(theirs) = fs::read_to_string(above.join(file))
                && let Err(e) = fs::write(dir.join(file), theirs.trim())
            {
                tracing::warn!(dir = %dir.display(), file, error = %e, "copy from the parent cgroup");
            }
        }
    }

    /// Files and what belongs into them. With `all`, what is not limited is said too.
    fn settings(&self, l: &PodLimits, all: bool) -> Vec<(&'static str, String)> {
        let mut out = Vec::new();
        let has = |controller: &str| self.v2 || self.controllers.contains(controller);
        let none = if self.v2 { "max" } else { "-1" };
        let limit = |n: i64| if n > 0 { n.to_string() } else { none.to_owned() };
        if has("cpu") && l.cpu_shares > 0 {
            out.push(match self.v2 {
                true => ("cpu.weight", weight(l.cpu_shares).to_string()),
                false => ("cpu.shares", l.cpu_shares.to_string()),
            });
        }
        if has("cpu") && (all || l.cpu_quota_us > 0) {
            if self.v2 {
                out.push(("cpu.max", format!("{} {}", limit(l.cpu_quota_us), l.cpu_period_us)));
            } else {
                out.push(("cpu.cfs_period_us", l.cpu_period_us.to_string()));
                out.push(("cpu.cfs_quota_us", limit(l.cpu_quota_us)));
            }
        }
        if has("memory") && (all || l.memory_bytes > 0) {
            let file = if self.v2 { "memory.max" } else { "memory.limit_in_bytes" };
            out.push((file, limit(l.memory_bytes)));
        }
        out
    }
}

/// A limit that the kernel lacks or refuses is no reason to run nothing.
fn set(file: &Path, value: &str) {
    if file.exists()
        && let Err(e) = fs::write(file, value)
    {
        tracing::warn!(file = %file.display(), value, error = %e, "set cgroup limit");
    }
}

/// Whether a limit becomes larger; `-1` and `max` are none at all.
fn grows(now: &str, then: &str) -> bool {
    let amount = |text: &str| {
        let first = text.split_whitespace().next().unwrap_or_default();
        first.parse::<u64>().unwrap_or(u64::MAX)
    };
    amount(then) > amount(now)
}

/// v1 shares (2 to 262144) as v2 weight (1 to 10000), as upstream's kubelet converts them for pods. Newer versions of
/// runc convert those of containers by a curve; that changes nothing between pods, nor within one.
fn weight(shares: i64) -> i64 {
    1 + (shares.clamp(2, 262_144) - 2) * 9999 / 262_142
}

/// v2 gives children only what their parent passes on.
fn enable_controllers(dir: &Path) {
    let have = fs::read_to_string(dir.join("cgroup.controllers")).unwrap_or_default();
    for c in have.split_whitespace() {
        let _ = fs::write(dir.join("cgroup.subtree_control"), format!("+{c}"));
    }
}

fn remove_tree(dir: &Path, depth: usize) -> bool {
    if depth < DEPTH_MAX
        && let Ok(entries) = fs::read_dir(dir)
    {
        for entry in entries.flatten() {
            if entry.file_type().is_ok_and(|t| t.is_dir()) {
                remove_tree(&entry.path(), depth + 1);
            }
        }
    }
    match fs::remove_dir(dir) {
        Ok(()) => true,
        Err(e) => e.kind() == std::io::ErrorKind::NotFound,
    }
}

/// The first mount of each hierarchy. On a mixed machine the v2 one carries no controller of ours.
fn parse_mounts(mountinfo: &str) -> Vec<Hierarchy> {
    let mut out: Vec<Hierarchy> = Vec::new();
    for line in mountinfo.lines() {
        let Some((left, right)) = line.split_once(" - ") else {
            continue;
        };
        let mount = left.split(' ').nth(4).unwrap_or_default();
        let mut right = right.split(' ');
        let kind = right.next().unwrap_or_default();
        let options = right.nth(1).unwrap_or_default();
        let h = match kind {
            "cgroup2" => Hierarchy {
                mount: mount.into(),
                controllers: BTreeSet::new(),
                v2: true,
            },
            "cgroup" => Hierarchy {
                mount: mount.into(),
                controllers: options
                    .split(',')
                    .filter(|o| !matches!(*o, "rw" | "ro" | "xattr") && !o.contains('='))
                    .map(str::to_owned)
                    .collect(),
                v2: false,
            },
            _ => continue,
        };
        let duplicate = out.iter().any(|o| {
            o.mount == h.mount
                || (o.v2 == h.v2 && o.controllers == h.controllers && (h.v2 || !h.controllers.is_empty()))
        });
        if !duplicate {
            out.push(h);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_of_both_versions() {
        let hybrid = "30 29 0:26 / /sys/fs/cgroup/cpu rw,relatime shared:1 - cgroup cgroup rw,cpu\n\
                      31 29 0:27 / /sys/fs/cgroup/systemd rw - cgroup systemd rw,xattr,name=systemd\n\
                      32 29 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n\
                      33 29 0:26 / /elsewhere/cpu rw - cgroup cgroup rw,cpu\n";
        let found = parse_mounts(hybrid);
        assert_eq!(found.len(), 3);
        assert!(found.iter().any(|h| h.controllers.contains("cpu") && !h.v2));
        let pure = "24 1 0:22 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        assert!(parse_mounts(pure).iter().all(|h| h.v2));
    }

    /// A v1 hierarchy in a folder, with the files that the kernel would have made.
    fn in_folder(dir: &Path, groups: &[&str], files: &[&str]) -> Cgroups {
        for g in groups {
            fs::create_dir_all(dir.join(g)).unwrap();
            for f in files {
                fs::write(dir.join(g).join(f), "").unwrap();
            }
        }
        Cgroups::at(dir)
    }

    #[test]
    fn the_node_s_own() {
        let dir = tempfile::tempdir().unwrap();
        let read = |f: &str| fs::read_to_string(dir.path().join(f)).unwrap();
        let all = ["kubepods", "kubepods/burstable", "kubepods/besteffort"];
        let c = in_folder(dir.path(), &all, &["cpu.shares", "memory.limit_in_bytes"]);
        c.ensure_node(4000, 8 << 30).unwrap();
        assert_eq!(read("kubepods/cpu.shares"), "4096");
        assert_eq!(read("kubepods/memory.limit_in_bytes"), (8u64 << 30).to_string());
        assert_eq!(read("kubepods/burstable/cpu.shares"), "2");
        c.weigh_burstable(2500);
        assert_eq!(read("kubepods/burstable/cpu.shares"), "2560");
        assert_eq!(read("kubepods/besteffort/cpu.shares"), "2");
    }

    #[test]
    fn a_pod_grows_before_its_containers_and_shrinks_after_them() {
        let pod: Pod = serde_json::from_value(serde_json::json!({"metadata": {"uid": "u"}, "spec": {"containers": [
            {"name": "a", "resources": {"requests": {"cpu": "500m"}, "limits": {"cpu": "1", "memory": "1Gi"}}}]}}))
        .unwrap();
        let dir = tempfile::tempdir().unwrap();
        let group = "kubepods/burstable/podu";
        let file = |f: &str| dir.path().join(group).join(f);
        let c = in_folder(
            dir.path(),
            &[group],
            &[
                "cpu.shares",
                "cpu.cfs_period_us",
                "cpu.cfs_quota_us",
                "memory.limit_in_bytes",
            ],
        );
        fs::write(file("cpu.cfs_quota_us"), "50000\n").unwrap();
        fs::write(file("memory.limit_in_bytes"), "9223372036854771712\n").unwrap();
        c.resize_pod(&pod, true);
        let read = |f: &str| fs::read_to_string(file(f)).unwrap().trim().to_owned();
        assert_eq!(read("cpu.cfs_quota_us"), "100000");
        assert_eq!(
            read("memory.limit_in_bytes"),
            "9223372036854771712",
            "it shrinks: later"
        );
        c.resize_pod(&pod, false);
        assert_eq!(read("memory.limit_in_bytes"), "1073741824");
        assert!(grows("100000 100000", "max 100000") && !grows("-1", "5") && !grows("max", "max"));
    }

    #[test]
    fn weights() {
        assert_eq!(weight(2), 1);
        assert_eq!(weight(1024), 39);
        assert_eq!(weight(262_144), 10_000);
    }
}
