//! The cluster's own cgroup, in every hierarchy of v1 or the one of v2: made before containers, gone after.

use keelson_stdx::failure::{Context, Failure, Result};
use std::path::{Path, PathBuf};
use std::{fs, io};

const ROOT: &str = "/sys/fs/cgroup";
/// How often removal looks whether the last process has left, and how many times.
const REMOVE_RETRIES_MAX: u32 = 40;
const REMOVE_RETRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

/// A mounted hierarchy of cgroups.
pub struct Hierarchy {
    pub path: PathBuf,
    /// `cgroup` or `cgroup2`.
    pub file_system: String,
    /// The options of the mount. With cgroup v1, they name its controllers.
    pub options: String,
}

/// Returns whether the machine has only cgroup v2.
pub fn is_unified() -> bool {
    Path::new(ROOT).join("cgroup.controllers").exists()
}

/// Returns the one hierarchy of cgroup v2, or those of the controllers of cgroup v1.
pub fn mounted() -> Vec<Hierarchy> {
    let table = fs::read_to_string("/proc/mounts").unwrap_or_default();
    let parse = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
        [_, path, file_system @ ("cgroup" | "cgroup2"), options, ..] if path == ROOT || !is_unified() => {
            Some(Hierarchy {
                path: path.into(),
                file_system: file_system.into(),
                options: options.into(),
            })
        }
        _ => None,
    };
    let mut found: Vec<Hierarchy> = table.lines().filter_map(parse).collect();
    found.sort_by(|left, right| left.path.cmp(&right.path));
    found.dedup_by(|left, right| left.path == right.path);
    found
}

/// Fails if the kernel was started without the memory controller, as Raspberry Pi OS is.
pub fn check_memory_controller() -> Result<()> {
    let controllers = fs::read_to_string(Path::new(ROOT).join("cgroup.controllers"));
    let is_memory = |controller: &str| controller == "memory";
    let is_available = match controllers {
        Ok(controllers) => controllers.split_whitespace().any(is_memory),
        Err(_) => mounted()
            .iter()
            .any(|hierarchy| hierarchy.options.split(',').any(is_memory)),
    };
    if is_available {
        return Ok(());
    }
    Err(Failure::new(
        "the memory cgroup is off, so memory limits would not hold: add `cgroup_memory=1 cgroup_enable=memory` to the \
         kernel's command line (/boot/firmware/cmdline.txt on a Raspberry Pi), and reboot",
    ))
}

/// Returns the directory of `/parent` in each hierarchy.
fn directories(parent: &str) -> Vec<PathBuf> {
    mounted()
        .iter()
        .map(|hierarchy| hierarchy.path.join(parent.trim_start_matches('/')))
        .collect()
}

/// Returns whether `/parent` exists in any hierarchy.
pub fn exists(parent: &str) -> bool {
    directories(parent).iter().any(|directory| directory.exists())
}

/// Creates `/parent` in every hierarchy.
pub fn create(parent: &str) -> Result<()> {
    let directories = directories(parent);
    if directories.is_empty() {
        return Err(Failure::new(format!(
            "no cgroup hierarchy is mounted under {ROOT}: containers cannot be limited"
        )));
    }
    delegate_controllers(Path::new(ROOT));
    for directory in directories {
        create_below_parent(&directory)?;
        delegate_controllers(&directory);
    }
    Ok(())
}

/// Creates a cgroup unless it exists. With cgroup v1 a new cpuset is empty, so it gets the sets of its parent.
pub fn create_below_parent(directory: &Path) -> Result<()> {
    fs::create_dir_all(directory).context(|| format!("create cgroup {}", directory.display()))?;
    for set in ["cpuset.cpus", "cpuset.mems"] {
        let file = directory.join(set);
        if let Ok(inherited) = fs::read_to_string(directory.with_file_name(set))
            && !inherited.trim().is_empty()
            && fs::read_to_string(&file).is_ok_and(|own| own.trim().is_empty())
        {
            fs::write(&file, inherited.trim()).context(|| format!("write {}", file.display()))?;
        }
    }
    Ok(())
}

/// With cgroup v2, gives the children of a cgroup the controllers that the limits of pods need.
pub fn delegate_controllers(directory: &Path) {
    if !is_unified() {
        return;
    }
    for controller in ["cpu", "cpuset", "memory", "pids", "io"] {
        // The cgroup may lack a controller. runc then reports the limits that need it.
        let _ = fs::write(directory.join("cgroup.subtree_control"), format!("+{controller}"));
    }
}

/// Removes `/parent` and what is below it, once its processes have left.
pub fn remove(parent: &str) -> Result<()> {
    remove_all(&directories(parent))
}

/// Like [`remove`], for the cgroups in these directories.
pub fn remove_all(directories: &[PathBuf]) -> Result<()> {
    for dir in directories {
        let mut tries = 0;
        while let Err(e) = remove_groups(dir) {
            if tries >= REMOVE_RETRIES_MAX || e.raw_os_error() != Some(nix::libc::EBUSY) {
                return Err(Failure::new(format!("remove cgroup {}: {e}", dir.display())));
            }
            tries += 1;
            std::thread::sleep(REMOVE_RETRY_PAUSE);
        }
    }
    Ok(())
}

fn remove_groups(dir: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(dir) {
        Ok(e) => e,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(e) => return Err(e),
    };
    for e in entries.flatten() {
        if e.file_type().is_ok_and(|t| t.is_dir()) {
            remove_groups(&e.path())?;
        }
    }
    match crate::state::data::delete::empty_folder(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Every process below `/parent`, in any hierarchy.
pub fn processes(parent: &str) -> Vec<i32> {
    processes_in(&directories(parent))
}

/// Returns the processes of the cgroups in and below these directories.
pub fn processes_in(directories: &[PathBuf]) -> Vec<i32> {
    fn walk(dir: &Path, out: &mut Vec<i32>) {
        if let Ok(text) = fs::read_to_string(dir.join("cgroup.procs")) {
            out.extend(text.lines().filter_map(|l| l.parse::<i32>().ok()));
        }
        for e in fs::read_dir(dir).into_iter().flatten().flatten() {
            if e.file_type().is_ok_and(|t| t.is_dir()) {
                walk(&e.path(), out);
            }
        }
    }
    let mut out = Vec::new();
    for directory in directories {
        walk(directory, &mut out);
    }
    // A process of another PID namespace is listed as 0, and a signal to 0 would hit this process's own group.
    out.retain(|pid| *pid > 0);
    out.sort_unstable();
    out.dedup();
    out
}

/// Gives `/parent` the CPU weight of the `kubepods` in it. Upstream's `kubepods` is at the top, beside the machine's
/// services, and it is there that the weight counts.
pub fn weigh_like_pods(parent: &str) -> Result<()> {
    if parent == "/" {
        return Ok(());
    }
    for folder in directories(parent) {
        for name in ["cpu.weight", "cpu.shares"] {
            if let Ok(weight) = fs::read_to_string(folder.join("kubepods").join(name)) {
                let file = folder.join(name);
                fs::write(&file, weight.trim()).context(|| format!("write {}", file.display()))?;
            }
        }
    }
    Ok(())
}
