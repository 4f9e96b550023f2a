//! What must hold before anything is started; each failure is one line that says how to mend it.

use keelson_stdx::failure::{Context, Failure, Result};
use std::path::{Path, PathBuf};

/// Free space that a first start wants below the data folder, bytes: images, the log's prewritten segments.
const DISK_FREE_MIN_BYTES: u64 = 1 << 30;

/// Adds the system's folders to the PATH, which `su` and cron leave out. Call it before any thread starts.
pub fn complete_path() {
    let mut folders = Vec::from_iter(std::env::var_os("PATH").iter().flat_map(std::env::split_paths));
    for folder in [
        "/usr/local/sbin",
        "/usr/local/bin",
        "/usr/sbin",
        "/usr/bin",
        "/sbin",
        "/bin",
    ]
    .map(PathBuf::from)
    {
        if !folders.contains(&folder) {
            folders.push(folder);
        }
    }
    if let Ok(path) = std::env::join_paths(folders) {
        // SAFETY: there is no other thread yet.
        unsafe { std::env::set_var("PATH", path) };
    }
}

/// Keeps a static binary from loading the modules that `nsswitch.conf` names, which belong to another C library.
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
pub fn use_built_in_name_services() {
    unsafe extern "C" {
        fn __nss_configure_lookup(
            database: *const std::ffi::c_char,
            services: *const std::ffi::c_char,
        ) -> std::ffi::c_int;
    }
    for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files"), (c"group", c"files")] {
        // SAFETY: both are C strings that live for ever. It fails only for a database that does not exist.
        unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
    }
}

/// Where a program of the PATH is.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    // Fedora keeps this one off the PATH.
    let folders = std::env::split_paths(&path).chain(["/usr/libexec/catatonit".into()]);
    folders.map(|folder| folder.join(program)).find(|path| path.is_file())
}

/// The programs and the kernel's features that a cluster needs.
pub fn machine(has_external_runtime: bool) -> Result<()> {
    if has_external_runtime {
        super::packages::check_beside_external_runtime()?;
    } else {
        super::packages::check()?;
    }
    kernel()?;
    super::cgroups::check_memory_controller()
}

/// Whether a file is a 64-bit ELF program that asks for no interpreter (elf(5)).
pub fn is_static(path: &Path) -> bool {
    /// Type of the program header that names the dynamic linker.
    const PT_INTERP: [u8; 4] = 3u32.to_le_bytes();
    let headers = |bytes: &[u8]| -> Option<Vec<[u8; 4]>> {
        bytes.starts_with(b"\x7fELF\x02").then_some(())?;
        let word = |at: usize| Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
        let start = u64::from_le_bytes(*bytes.get(32..)?.first_chunk()?) as usize;
        let (size, count) = (word(54)?, word(56)?);
        let kind = |i| bytes.get(start.checked_add(i * size)?..)?.first_chunk().copied();
        (0..count).map(kind).collect()
    };
    let bytes = std::fs::read(path).unwrap_or_default();
    headers(&bytes).is_some_and(|kinds| !kinds.contains(&PT_INTERP))
}

/// What a user can run where no pod can.
pub const UNPRIVILEGED_ALTERNATIVE: &str =
    "`keelson test up` needs no privileges, and starts a cluster with simulated nodes";

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

pub fn root() -> Result<()> {
    if is_root() {
        return Ok(());
    }
    let names = super::local_nodes::LocalCluster::names();
    if !names.is_empty() {
        return Err(Failure::new(format!(
            "check --name: your local clusters are {}. Any other name means a cluster of the machine itself, which needs root",
            names.join(", ")
        )));
    }
    Err(Failure::new(
        "this command must run as root to act on this machine's own cluster; run it with sudo if you mean that one. You have \
         no local cluster",
    ))
}

/// Fails unless this process may create containers, and then names what can run instead.
pub fn container_privileges() -> Result<()> {
    use rustix::thread::CapabilitySet;
    let needed = CapabilitySet::SYS_ADMIN | CapabilitySet::NET_ADMIN;
    let reason = match root() {
        Err(failure) => failure.to_string(),
        Ok(()) if rustix::thread::capabilities(None).is_ok_and(|sets| !sets.effective.contains(needed)) => {
            "root lacks CAP_SYS_ADMIN or CAP_NET_ADMIN here, as in an unprivileged container, so it cannot run pods"
                .into()
        }
        Ok(()) => return Ok(()),
    };
    Err(Failure::new(format!("{reason}. {UNPRIVILEGED_ALTERNATIVE}")))
}

/// Kernel features, tried rather than guessed from a version.
fn kernel() -> Result<()> {
    let filesystems = std::fs::read_to_string("/proc/filesystems").unwrap_or_default();
    if !filesystems.lines().any(|l| l.ends_with("overlay")) && keelson_process::tool("modprobe", &["overlay"]).is_err()
    {
        return Err(Failure::new(
            "the kernel has no overlayfs (CONFIG_OVERLAY_FS), which containers' file systems need",
        ));
    }
    // `-c` only checks: nothing is changed.
    let table = "table inet keelson-check {\nchain c {\ntype nat hook prerouting priority dstnat;\nct state new counter\n}\n}\n";
    let mut child = std::process::Command::new("nft")
        .args(["-c", "-f", "-"])
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .context(|| "run nft")?;
    if let Some(mut input) = child.stdin.take() {
        use std::io::Write;
        input.write_all(table.as_bytes()).context(|| "write to nft")?;
    }
    let out = child.wait_with_output().context(|| "run nft")?;
    if out.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&out.stderr);
    let first = text.lines().next().unwrap_or("no reason given");
    Err(Failure::new(format!(
        "the kernel cannot do address translation with nftables (CONFIG_NF_TABLES_INET, CONFIG_NFT_NAT): {first}"
    )))
}

/// Space below `dir` (or its nearest existing parent).
pub fn disk(dir: &Path) -> Result<()> {
    let free = crate::state::data::Disk::of(dir).map_or(u64::MAX, |disk| disk.free_bytes);
    if free >= DISK_FREE_MIN_BYTES {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{} has {} MiB free and needs {} MiB: free some space there",
        dir.display(),
        free >> 20,
        DISK_FREE_MIN_BYTES >> 20
    )))
}

/// Returns whether nftables can look up the socket at another address than a packet's. That takes `CONFIG_NFT_SOCKET`,
/// and a change of the packet, which newer kernels forbid in a user namespace.
pub fn has_socket_lookup() -> bool {
    keelson_process::tool(
        "nft",
        &[
            "-c",
            "table inet keelson-check { chain c { ip daddr set 127.0.0.1 socket transparent 0 counter; }; }",
        ],
    )
    .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs busybox-static")]
    fn a_program_that_needs_a_linker_is_not_static() {
        assert!(!is_static(Path::new("/bin/sh")));
        assert!(!is_static(Path::new("/etc/passwd")), "no program at all");
        let busybox = find("busybox").expect("busybox-static is among the packages that the tests need");
        assert!(is_static(&busybox));
    }
}
