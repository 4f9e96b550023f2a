//! Where a cluster's files live: everything is derived from its name.

use keelson_stdx::failure::{Failure, Result};
use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The folders of all clusters of a machine: for what outlives a reboot, and for what does not.
pub const DATA_ROOT: &str = "/var/lib/keelson";
pub const RUN_ROOT: &str = "/run/keelson";

/// Longest cluster name, in bytes: it ends up in link names, which the kernel limits to 15.
pub const NAME_LEN_MAX: usize = 32;
/// The kernel's limit on a link's name, without its terminator.
const LINK_NAME_LEN_MAX: usize = 15;

/// Paths and kernel names of one cluster.
#[derive(Clone, Debug)]
pub struct Layout {
    pub name: String,
    /// What outlives a reboot: store, keys, images, logs.
    pub data: PathBuf,
    /// Sockets, pid files and what a reboot may forget.
    pub run: PathBuf,
}

impl Layout {
    /// Checks the name (a DNS label) and derives the rest.
    pub fn new(name: &str) -> Result<Self> {
        let label = !name.is_empty()
            && name.len() <= NAME_LEN_MAX
            && name
                .bytes()
                .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
            && name.starts_with(|c: char| c.is_ascii_lowercase())
            && !name.ends_with('-');
        if !label {
            return Err(Failure::new(format!(
                "--name {name:?}: a cluster's name is a lowercase letter followed by at most {} letters, digits or '-'",
                NAME_LEN_MAX - 1
            )));
        }
        Ok(Layout {
            name: name.to_owned(),
            data: Path::new(DATA_ROOT).join(name),
            run: Path::new(RUN_ROOT).join(name),
        })
    }

    /// Every cluster with a data folder on this machine.
    pub fn all() -> Vec<Layout> {
        let Ok(entries) = fs::read_dir(DATA_ROOT) else {
            return Vec::new();
        };
        let mut found: Vec<Layout> = entries
            .flatten()
            .filter(|e| e.path().join("cluster.json").exists())
            .filter_map(|e| Layout::new(&e.file_name().to_string_lossy()).ok())
            .collect();
        found.sort_by(|a, b| a.name.cmp(&b.name));
        found
    }

    pub fn state_file(&self) -> PathBuf {
        self.data.join("cluster.json")
    }
    /// A second copy, for the user to put back.
    pub fn state_copy(&self) -> PathBuf {
        self.data.join("cluster.json.copy")
    }
    /// Exists from the deletion of the machine's Node until it is Ready again.
    pub fn removed_marker(&self) -> PathBuf {
        self.data.join("removed")
    }
    pub fn pki(&self) -> PathBuf {
        self.data.join("pki")
    }
    pub fn store(&self) -> PathBuf {
        self.data.join("store")
    }
    pub fn kubelet(&self) -> PathBuf {
        self.data.join("kubelet")
    }
    pub fn pod_logs(&self) -> PathBuf {
        self.data.join("pod-logs")
    }
    /// Manifests of static pods.
    pub fn manifests(&self) -> PathBuf {
        self.data.join("manifests")
    }
    /// Manifests that a master applies.
    pub fn applied_manifests(&self) -> PathBuf {
        self.data.join("server/manifests")
    }
    /// Packaged charts that a HelmChart can name.
    pub fn static_files(&self) -> PathBuf {
        self.data.join("server/static")
    }
    /// Archives and lists of images that the machine imports.
    pub fn image_archives(&self) -> PathBuf {
        self.data.join("agent/images")
    }
    /// Links to the logs of the containers that exist.
    pub fn container_logs(&self) -> PathBuf {
        self.data.join("container-logs")
    }
    /// The volumes of the default StorageClass.
    pub fn volumes(&self) -> PathBuf {
        self.data.join("volumes")
    }
    pub fn log_file(&self) -> PathBuf {
        self.data.join("log/keelson.log")
    }
    /// The access log of the ingress.
    pub fn ingress_log(&self) -> PathBuf {
        self.data.join("log/ingress.log")
    }
    pub fn containerd_log(&self) -> PathBuf {
        self.data.join("log/containerd.log")
    }
    pub fn admin_kubeconfig(&self) -> PathBuf {
        self.data.join("admin.kubeconfig")
    }
    /// A master's credentials whose rights cannot be withdrawn.
    pub fn super_admin_kubeconfig(&self) -> PathBuf {
        self.data.join("super-admin.kubeconfig")
    }
    /// A worker's credentials.
    pub fn node_kubeconfig(&self) -> PathBuf {
        self.data.join("node.kubeconfig")
    }
    /// The masters that a worker knows.
    pub fn api_servers(&self) -> PathBuf {
        self.data.join("api-servers.json")
    }
    pub fn lock_file(&self) -> PathBuf {
        self.run.join("up.lock")
    }
    pub fn control_socket(&self) -> PathBuf {
        self.run.join("control.sock")
    }
    pub fn containerd_root(&self) -> PathBuf {
        self.data.join("containerd")
    }
    pub fn containerd_state(&self) -> PathBuf {
        self.run.join("containerd")
    }
    pub fn containerd_socket(&self) -> PathBuf {
        self.run.join("containerd.sock")
    }
    pub fn containerd_config(&self) -> PathBuf {
        self.run.join("containerd.toml")
    }
    pub fn containerd_pid(&self) -> PathBuf {
        self.run.join("containerd.pid")
    }
    pub fn cni_conf(&self) -> PathBuf {
        self.run.join("cni")
    }
    /// host-local's reservations: forgotten with the containers, at a reboot.
    pub fn cni_state(&self) -> PathBuf {
        self.run.join("cni-state")
    }
    /// The cluster's private cgroup, `/keelson` or `/keelson-<name>`. It holds the pods unless they are in `/kubepods`.
    pub fn cgroup_parent(&self) -> String {
        format!("/{}", self.kernel_name())
    }
    pub fn nft_table(&self) -> String {
        self.kernel_name()
    }
    /// `keelson` for the default cluster, `keelson-<name>` for another.
    fn kernel_name(&self) -> String {
        if self.name == "keelson" {
            "keelson".into()
        } else {
            format!("keelson-{}", self.name)
        }
    }
    /// The cluster's own link; a long name is shortened with a hash so that two never collide.
    pub fn link(&self) -> String {
        let full = if self.name == "keelson" {
            "keelson0".to_owned()
        } else {
            format!("kls-{}", self.name)
        };
        if full.len() <= LINK_NAME_LEN_MAX {
            return full;
        }
        use sha2::Digest;
        format!("kls-{}", &hex::encode(sha2::Sha256::digest(self.name.as_bytes()))[..10])
    }

    /// Makes the folder in `/run`.
    pub fn create_run(&self) -> Result<()> {
        private_dir(Path::new(RUN_ROOT)).and_then(|()| private_dir(&self.run))
    }

    /// Makes the folders, readable by root alone.
    pub fn create(&self) -> Result<()> {
        self.create_run()?;
        let dirs = [
            PathBuf::from(DATA_ROOT),
            self.data.clone(),
            self.pki(),
            self.data.join("log"),
            self.manifests(),
            self.volumes(),
            self.cni_conf(),
            self.cni_state(),
        ];
        for d in dirs {
            private_dir(&d)?;
        }
        // These have upstream's modes, since log collectors read them at the standard paths as members of group 0.
        directory_with_mode(&self.kubelet(), 0o750)?;
        directory_with_mode(&self.pod_logs(), 0o750)?;
        directory_with_mode(&self.container_logs(), 0o755)?;
        Ok(())
    }
}

/// A folder of mode 0700, made where missing.
pub fn private_dir(path: &Path) -> Result<()> {
    directory_with_mode(path, 0o700)
}

/// Creates a directory unless it exists, and gives it `mode`. Missing parents are readable by root alone.
fn directory_with_mode(path: &Path, mode: u32) -> Result<()> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.map_err(|error| Failure::of_file(format!("create folder {}", path.display()), &error))?;
    // A disk that is read-only, or a share that does not trust root, may refuse even a mode that it has.
    if path.metadata().is_ok_and(|found| found.mode() & 0o777 == mode) {
        return Ok(());
    }
    let changed = fs::set_permissions(path, fs::Permissions::from_mode(mode));
    changed.map_err(|error| Failure::of_file(format!("set mode of {}", path.display()), &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Layout {
        /// A cluster in a test's folder.
        pub fn at(folder: &Path) -> Layout {
            Layout {
                name: "test".into(),
                data: folder.join("data"),
                run: folder.join("run"),
            }
        }
    }

    #[test]
    fn names_that_cannot_be_are_refused_with_the_rule() {
        for bad in ["", "A", "1a", "a/b", "a-", "..", &"x".repeat(33)] {
            let e = Layout::new(bad).err().map(|e| e.to_string()).unwrap_or_default();
            assert!(e.contains("a cluster's name is"), "{bad:?}: {e}");
        }
    }

    #[test]
    fn two_names_share_nothing() {
        let (a, b) = (Layout::new("keelson").ok(), Layout::new("second").ok());
        let (Some(a), Some(b)) = (a, b) else {
            panic!("valid names")
        };
        assert_ne!(a.link(), b.link());
        assert_ne!(a.cgroup_parent(), b.cgroup_parent());
        assert_ne!(a.nft_table(), b.nft_table());
        assert_ne!(a.data, b.data);
        let long = Layout::new("a-very-long-name-of-a-cluster-1")
            .map(|l| l.link())
            .unwrap_or_default();
        assert!(long.len() <= LINK_NAME_LEN_MAX, "{long}");
    }
}
