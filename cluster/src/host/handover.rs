//! Passes the lock and the listening sockets on when the cluster's process replaces its binary. The process id stays
//! the same, so a service manager sees no change.

use keelson_process::listeners;
use keelson_stdx::failure::{Context, Failure, Result};
use parking_lot::Mutex;
use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;

/// The environment variable that holds a [`Handover`] as JSON. Other versions read it, so fields may only be added.
const VARIABLE: &str = "KEELSON_HANDOVER";

/// What the previous binary has passed on. It is kept until this one is ready.
static RECEIVED: Mutex<Option<Handover>> = Mutex::new(None);
/// The cluster's lock file. It stays locked throughout, so that `up` and `down` always find the process.
static LOCK: Mutex<Option<OwnedFd>> = Mutex::new(None);

/// The open files and the state that one binary passes to the next.
#[derive(Serialize, Deserialize)]
pub struct Handover<Fd = OwnedFd> {
    lock: Fd,
    /// The connection to `keelson upgrade`.
    caller: Fd,
    /// The binary to roll back to. Its file has usually been replaced.
    previous: Fd,
    sockets: Vec<Fd>,
    /// The reason for the rollback, if the process has rolled back.
    failure: Option<String>,
    /// Whether the binary stays the same, so that only the settings may change.
    #[serde(default)]
    is_restart: bool,
    /// Whether a failed start keeps trying instead of rolling back, because what ran before did no better.
    #[serde(default)]
    stays: bool,
}

impl<Fd> Handover<Fd> {
    fn map<T>(&self, convert: impl Fn(&Fd) -> io::Result<T>) -> io::Result<Handover<T>> {
        Ok(Handover {
            lock: convert(&self.lock)?,
            caller: convert(&self.caller)?,
            previous: convert(&self.previous)?,
            sockets: self.sockets.iter().map(&convert).collect::<io::Result<_>>()?,
            failure: self.failure.clone(),
            is_restart: self.is_restart,
            stays: self.stays,
        })
    }
}

impl Handover {
    /// Collects what must be passed on. Call it before the components stop.
    pub fn prepare(caller: OwnedFd) -> io::Result<Self> {
        Ok(Handover {
            lock: LOCK.lock().as_ref().ok_or(io::ErrorKind::NotFound)?.try_clone()?,
            caller,
            previous: File::open("/proc/self/exe")?.into(),
            sockets: listeners::keep_open()?,
            failure: None,
            is_restart: false,
            stays: false,
        })
    }

    /// Marks the handover as a restart of the same binary, for `keelson restart` and for changed settings.
    pub fn for_restart(self, may_go_back: bool) -> Self {
        Handover {
            is_restart: true,
            stays: !may_go_back,
            ..self
        }
    }

    fn can_roll_back(&self) -> bool {
        self.failure.is_none() && !self.stays
    }

    /// Executes `program`, or else the previous binary. Returns only if both fail.
    pub fn pass_to(&self, program: &Path) -> Failure {
        let Err(error) = self.exec(program, None);
        self.go_back(format!("run {}: {error}", program.display()))
    }

    fn go_back(&self, why: String) -> Failure {
        tracing::error!(why, "the start failed; returning to what ran before");
        let Err(error) = self.exec(
            format!("/proc/self/fd/{}", self.previous.as_raw_fd()).as_ref(),
            Some(why),
        );
        Failure::new(format!("return to the previous program: {error}"))
    }

    fn exec(&self, program: &Path, failure: Option<String>) -> io::Result<std::convert::Infallible> {
        let open = self.map(|fd| Ok(fcntl_setfd(fd, FdFlags::empty()).map(|()| fd.as_raw_fd())?))?;
        let handover = serde_json::to_string(&Handover { failure, ..open })?;
        keelson_process::program::replace(program, &[(RESTARTED, "1"), (VARIABLE, &handover)])
    }

    /// Reports to `keelson upgrade` that the process is ready, and whether it has rolled back.
    pub fn finish(mut self) {
        listeners::close_spares();
        let failure = self.failure.take();
        let outcome = if self.is_restart {
            "the new settings failed, and the previous ones apply again"
        } else {
            "the new program failed, and the previous one runs again"
        };
        self.respond(failure.map(|why| format!("{outcome}: {why}")));
    }

    fn respond(self, failure: Option<String>) {
        if let Err(error) =
            File::from(self.caller).write_all(crate::host::requests::Response { failure }.line().as_bytes())
        {
            tracing::warn!(%error, "answer `keelson upgrade`");
        }
    }
}

/// Takes over from the previous binary, if there was one. Call it before any thread starts or file is opened.
pub fn receive() -> Result<()> {
    let Ok(text) = std::env::var(VARIABLE) else {
        return Ok(());
    };
    // SAFETY: there is no other thread yet.
    unsafe { std::env::remove_var(VARIABLE) };
    let own = |fd: &RawFd| {
        std::fs::metadata(format!("/proc/self/fd/{fd}"))?;
        // SAFETY: the descriptor is open, and the previous binary has left it for this function alone.
        let fd = unsafe { OwnedFd::from_raw_fd(*fd) };
        Ok(fcntl_setfd(&fd, FdFlags::CLOEXEC).map(|()| fd)?)
    };
    let take = || -> io::Result<Handover> {
        let handover = serde_json::from_str::<Handover<RawFd>>(&text)?.map(own)?;
        // The components get duplicates, so the sockets are still open if this start fails.
        handover.sockets.iter().try_for_each(listeners::inherit)?;
        // After a rollback, the process is named after the file descriptor of its binary.
        rustix::thread::set_name(c"keelson")?;
        Ok(handover)
    };
    *RECEIVED.lock() = Some(take().context(|| "take over from the previous program")?);
    Ok(())
}

/// Returns whether this start is part of a handover. This process then holds the cluster's lock and ports already.
pub fn in_progress() -> bool {
    RECEIVED.lock().is_some()
}

/// Returns whether a failure of this start rolls back to the previous binary.
pub fn can_roll_back() -> bool {
    RECEIVED.lock().as_ref().is_some_and(Handover::can_roll_back)
}

/// Returns whether a rollback would lead to a different binary.
pub fn may_change_program() -> bool {
    RECEIVED
        .lock()
        .as_ref()
        .is_some_and(|handover| handover.can_roll_back() && !handover.is_restart)
}

/// Returns the cluster's lock: the inherited one, or else the one that `acquire` returns.
pub fn lock(acquire: impl FnOnce() -> Result<File>) -> Result<OwnedFd> {
    let duplicate = |fd: &OwnedFd| fd.try_clone().context(|| "duplicate the cluster's lock");
    let lock = match &*RECEIVED.lock() {
        Some(handover) => duplicate(&handover.lock)?,
        None => acquire()?.into(),
    };
    *LOCK.lock() = Some(duplicate(&lock)?);
    Ok(lock)
}

/// Takes the received handover. From then on, a failure does not roll back.
pub fn take() -> Option<Handover> {
    RECEIVED.lock().take()
}

/// Reports the failed start to the command that waits for it, if there is one.
pub fn give_up(why: &Failure) {
    let Some(handover) = take() else { return };
    let text = match &handover.failure {
        Some(first) => format!("{first}; what ran before does not start either: {why}"),
        None => why.to_string(),
    };
    handover.respond(Some(text));
}

/// Executes the previous binary after a failed start, if there is one. Otherwise returns the failure.
pub fn roll_back(error: Failure) -> Failure {
    let previous = RECEIVED.lock().take_if(|handover| handover.can_roll_back());
    if let Some(handover) = previous {
        return handover.go_back(error.to_string());
    }
    give_up(&error);
    error
}

/// The environment variable that is set in a process that has restarted itself.
pub const RESTARTED: &str = "KEELSON_RESTARTED";

/// Returns whether this process has restarted itself. Its flags are then older than the state file.
pub fn has_restarted() -> bool {
    std::env::var_os(RESTARTED).is_some()
}

/// Waits for SIGTERM or SIGINT.
pub async fn signalled() -> Result<()> {
    keelson_process::signalled().await?;
    // A stop during an upgrade must not bring the previous binary back.
    drop(take());
    Ok(())
}
