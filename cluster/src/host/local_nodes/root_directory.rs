//! Builds the file system that a node sees.
//!
//! The node shares this machine's top-level directories, such as `/usr` and `/home`. Its `/etc`, `/opt` and `/var` are its
//! own, with a link to each entry of the machine's that Kubernetes does not write to. An overlay would not do, because
//! without root it cannot copy up the files of other users.

use super::{LocalCluster, Node, uplink};
use crate::host::standard_node::cni_plugins;
use crate::host::{cgroups, packages};
use crate::state::data::{entries, name};
use keelson_stdx::atomic;
use keelson_stdx::failure::{Context, Failure, Result};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::mount::{self, FsOpenFlags, MountFlags, MountPropagationFlags, UnmountFlags};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// Where the machine's root directory is while the node's is being built.
const OLD_ROOT: &str = "/.host";
/// A file that only the nodes of a local cluster have.
const MARKER: &str = "/run/keelson-local-node";
const CGROUPS: &str = "/sys/fs/cgroup";

/// The directories that get links, each with the entries that a node must not share.
const LINKED_DIRECTORIES: [(&str, &str); 3] = [
    (
        "etc",
        "cni fstab hostname hosts keelson kubernetes machine-id nri rancher resolv.conf systemd",
    ),
    ("opt", "cni containerd local-path-provisioner nri"),
    ("var", "cache lib local log run"),
];
/// The directories that get a new file system, with its type and options.
const NEW_FILE_SYSTEMS: [(&str, &str, &str); 3] = [
    ("/proc", "proc", ""),
    ("/sys", "sysfs", ""),
    ("/run", "tmpfs", "mode=755"),
];

/// Returns whether this process runs in a node of a local cluster.
pub fn is_inside_node() -> bool {
    Path::new(MARKER).exists()
}

/// Fails if this is a node that would keep a new file at `path` to itself. The user would not find it, and a purge would
/// delete it.
pub fn check_reaches_machine(path: &Path) -> Result<()> {
    let mount_of = |path: &Path| {
        statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID)
            .ok()
            .map(|status| status.stx_mnt_id)
    };
    let directory = path.with_file_name(".");
    if is_inside_node()
        && ["/", "/run"]
            .iter()
            .any(|own| mount_of(own.as_ref()) == mount_of(&directory))
    {
        return Err(Failure::new(format!(
            "{} would be a file of the node, and not of this machine: choose another directory, such as your home",
            path.display()
        )));
    }
    Ok(())
}

/// Makes the node's directory the root of this mount namespace. The node gets the directories in `shared` even where its
/// own would hide them.
pub fn enter(cluster: &LocalCluster, node: Node, shared: &[PathBuf]) -> Result<()> {
    let hierarchies = cgroups::mounted();
    let is_unified = cgroups::is_unified();
    write_own_files(cluster, node)?;
    // This loads the kernel's module, which modprobe cannot do without root. `keelson up` reports if there is none.
    let _ = mount::fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC);

    let root = cluster.path_in(node, "/");
    let step = || format!("make {} the root directory", root.display());
    mount::mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC).context(step)?;
    mount::mount_bind_recursive(&root, &root).context(step)?;
    rustix::process::pivot_root(&root, cluster.path_in(node, OLD_ROOT)).context(step)?;
    std::env::set_current_dir("/").context(step)?;

    // The directory may have been created under a strict umask.
    rustix::fs::chmod("/", rustix::fs::Mode::from_raw_mode(0o755)).context(step)?;
    for (path, file_system, options) in NEW_FILE_SYSTEMS {
        mount_new(path.as_ref(), file_system, options)?;
    }
    if !is_unified {
        mount_new(CGROUPS.as_ref(), "tmpfs", "mode=755")?;
        entries(&on_machine(CGROUPS.as_ref()))
            .iter()
            .try_for_each(|entry| copy_link(entry, CGROUPS))?;
    }
    for hierarchy in hierarchies {
        // Only the machine itself may set a release agent, or the options of cgroup v2.
        let is_allowed = |option: &&str| hierarchy.file_system == "cgroup" && !option.starts_with("release_agent");
        let is_flag = |option: &str| ["nosuid", "nodev", "noexec"].contains(&option) || option.ends_with("atime");
        let options: Vec<&str> = hierarchy
            .options
            .split(',')
            .filter(is_allowed)
            .filter(|option| !is_flag(option))
            .collect();
        mount_new(&hierarchy.path, &hierarchy.file_system, &options.join(","))?;
    }
    entries(OLD_ROOT.as_ref())
        .iter()
        .try_for_each(|entry| share_top_level(entry))?;
    for path in shared.iter().filter(|path| is_hidden(path)) {
        bind(&on_machine(path), path)?;
    }
    mount::unmount(OLD_ROOT, UnmountFlags::DETACH).context(step)?;
    mount::mount_change("/", MountPropagationFlags::SHARED | MountPropagationFlags::REC).context(step)?;
    fs::write(MARKER, "").context(|| format!("write {MARKER}"))
}

/// Returns whether a node sees a directory of the machine only if it is mounted on purpose.
fn is_hidden(path: &Path) -> bool {
    let parents = ["/run", "/var/cache", "/var/lib", "/var/local"].map(Path::new);
    path.ancestors().skip(1).any(|ancestor| parents.contains(&ancestor))
}

fn on_machine(path: &Path) -> PathBuf {
    Path::new(OLD_ROOT).join(path.strip_prefix("/").unwrap_or(path))
}

fn write_own_files(cluster: &LocalCluster, node: Node) -> Result<()> {
    for directory in [OLD_ROOT, "/etc", "/opt", "/var/lib", "/var/log"] {
        create_directory(&cluster.path_in(node, directory))?;
    }
    link("/run".as_ref(), &cluster.path_in(node, "/var/run"))?;
    let hosts = fs::read_to_string("/etc/hosts").unwrap_or_default();
    let machine_id = fs::read_to_string(cluster.path_in(node, "/etc/machine-id"))
        .ok()
        .filter(|id| u128::from_str_radix(id.trim(), 16).is_ok())
        .unwrap_or_else(|| format!("{:032x}\n", rand::random::<u128>()));
    let files = [
        ("/etc/hostname", format!("{node}\n")),
        (
            "/etc/hosts",
            format!("127.0.0.1 localhost\n{} {node}\n{hosts}", node.address()),
        ),
        ("/etc/resolv.conf", format!("nameserver {}\n", uplink::NAME_SERVER)),
        ("/etc/machine-id", machine_id),
    ];
    for (path, text) in files {
        let path = cluster.path_in(node, path);
        atomic::write_unsynced(&path, text.as_bytes(), 0o644).context(|| format!("write {}", path.display()))?;
    }
    // The node does not see the machine's directory of that name.
    if packages::cni_dir() == Some(cni_plugins::DIRECTORY) {
        cni_plugins::copy(
            &cluster.path_in(node, cni_plugins::DIRECTORY),
            cni_plugins::Selection::All,
        )?;
    }
    Ok(())
}

/// Gives the node an entry of the machine's root directory.
fn share_top_level(source: &Path) -> Result<()> {
    let target = Path::new("/").join(source.file_name().unwrap_or_default());
    if source.is_symlink() {
        return copy_link(source, "/");
    }
    if !source.is_dir() || NEW_FILE_SYSTEMS.iter().any(|(path, ..)| target == Path::new(path)) {
        return Ok(());
    }
    let Some((directory, own_entries)) = LINKED_DIRECTORIES
        .iter()
        .find(|(directory, _)| *directory == name(source))
    else {
        return bind(source, &target);
    };
    // At the top level, relative links such as ../usr/lib/os-release still lead to the right place.
    let original = PathBuf::from(format!("{OLD_ROOT}-{directory}"));
    bind(source, &original)?;
    for entry in entries(&original) {
        if own_entries.split(' ').all(|own| own != name(&entry)) {
            link(&entry, &target.join(name(&entry)))?;
        }
    }
    Ok(())
}

fn create_directory(path: &Path) -> Result<()> {
    fs::create_dir_all(path).map_err(|error| Failure::of_file(format!("create {}", path.display()), &error))
}

/// Creates a symbolic link, unless the node has something at `path`.
fn link(original: &Path, path: &Path) -> Result<()> {
    if path.symlink_metadata().is_ok() {
        return Ok(());
    }
    symlink(original, path).context(|| format!("create the link {}", path.display()))
}

/// Copies `source` into a directory if it is a symbolic link.
fn copy_link(source: &Path, directory: &str) -> Result<()> {
    source.read_link().map_or(Ok(()), |original| {
        link(&original, &Path::new(directory).join(name(source)))
    })
}

fn bind(source: &Path, target: &Path) -> Result<()> {
    create_directory(target)?;
    mount::mount_bind_recursive(source, target).context(|| format!("mount {} in the node", target.display()))
}

fn mount_new(path: &Path, file_system: &str, options: &str) -> Result<()> {
    let step = || format!("mount {} in the node", path.display());
    let options = std::ffi::CString::new(options).context(step)?;
    create_directory(path)?;
    mount::mount(file_system, path, file_system, MountFlags::empty(), options.as_c_str()).context(step)
}
