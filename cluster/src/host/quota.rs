//! Limits the size of a directory by a project quota. XFS and ext4 enforce those when they are mounted with `prjquota`.

use nix::libc::{self, dqblk};
use parking_lot::Mutex;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;

/// `FS_IOC_FSGETXATTR` and `FS_IOC_FSSETXATTR` of `linux/fs.h`.
const GET_ATTRIBUTES: u32 = 0x801c_581f;
const SET_ATTRIBUTES: u32 = 0x401c_5820;
const INHERIT_PROJECT: u32 = 0x200;
const PROJECT_QUOTA: i32 = 2;
/// Ours are far above those that administrators, Docker and other kubelets count up from.
const PROJECTS: std::ops::Range<u32> = 0x4b00_0000..0x4c00_0000;
/// Held from the choice of a project until it is in use.
static CHOOSING: Mutex<()> = Mutex::new(());

/// `struct fsxattr`.
#[derive(Default)]
#[repr(C)]
struct Attributes {
    flags: u32,
    extents: [u32; 2],
    project: u32,
    rest: [u32; 3],
}

fn attributes(dir: &File, request: u32, mut value: Attributes) -> io::Result<Attributes> {
    // SAFETY: both requests read or write exactly one `struct fsxattr`.
    nix::Error::result(unsafe { libc::ioctl(dir.as_raw_fd(), request as _, &mut value) })?;
    Ok(value)
}

/// Sets a project's limit to `bytes`, where 0 is none, or only reads it.
fn quota(dir: &File, project: u32, bytes: Option<u64>) -> io::Result<dqblk> {
    // SAFETY: `dqblk` is plain data, for which zeros are valid.
    let mut value: dqblk = unsafe { std::mem::zeroed() };
    (value.dqb_bhardlimit, value.dqb_valid) = (bytes.unwrap_or(0).div_ceil(1024), libc::QIF_BLIMITS);
    let command = libc::QCMD(bytes.map_or(libc::Q_GETQUOTA, |_| libc::Q_SETQUOTA), PROJECT_QUOTA);
    // SAFETY: both commands read or write exactly one `dqblk`.
    nix::Error::result(unsafe { libc::syscall(libc::SYS_quotactl_fd, dir.as_raw_fd(), command, project, &mut value) })?;
    Ok(value)
}

/// `None` where the kernel or the file system has no project quotas, or keeps this process from them.
fn project_of(dir: &File) -> io::Result<Option<Attributes>> {
    use libc::{EINVAL, ENOENT, ENOSYS, ENOTTY, EOPNOTSUPP, EPERM, ESRCH};
    match quota(dir, 0, None).and_then(|_| attributes(dir, GET_ATTRIBUTES, Attributes::default())) {
        Err(e)
            if matches!(
                e.raw_os_error(),
                Some(EINVAL | ENOENT | ENOSYS | ENOTTY | EOPNOTSUPP | EPERM | ESRCH)
            ) =>
        {
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// Holds an empty directory to `bytes`. False: the file system has no project quotas.
pub fn limit(path: &Path, bytes: u64) -> io::Result<bool> {
    let (dir, _choosing) = (File::open(path)?, CHOOSING.lock());
    let Some(mut own) = project_of(&dir)? else {
        return Ok(false);
    };
    while !PROJECTS.contains(&own.project) {
        let project = rand::random_range(PROJECTS);
        // XFS has no record of a project that was never used.
        if !quota(&dir, project, None).is_ok_and(|used| used.dqb_curinodes > 0) {
            own = attributes(
                &dir,
                SET_ATTRIBUTES,
                Attributes {
                    flags: own.flags | INHERIT_PROJECT,
                    project,
                    ..own
                },
            )?;
        }
    }
    quota(&dir, own.project, Some(bytes)).map(|_| true)
}

/// Changes the limit of a directory that has one. 0 removes it.
pub fn change(path: &Path, bytes: u64) -> io::Result<()> {
    let dir = File::open(path)?;
    match project_of(&dir)? {
        Some(own) if PROJECTS.contains(&own.project) => {
            quota(&dir, own.project, Some(bytes)).and_then(|_| Ok(rustix::fs::syncfs(&dir)?))
        }
        _ => Ok(()),
    }
}
