//! What a process passes on when it replaces its program. The process id stays, so a service manager sees no change.

use keelson_process::listeners;
use keelson_stdx::failure::{Context, Failure, Result};
use parking_lot::Mutex;
use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::Path;

/// Holds a [`Handover`] as JSON. Other versions read it, so fields may only be added.
const VARIABLE: &str = "KEELSON_HANDOVER";

/// What the previous program has passed on, until this one is ready.
static RECEIVED: Mutex<Option<Handover>> = Mutex::new(None);
/// The cluster's lock file. It stays locked throughout, so that `up` and `down` always find the process.
static LOCK: Mutex<Option<OwnedFd>> = Mutex::new(None);

#[derive(Serialize, Deserialize)]
pub struct Handover<Fd = OwnedFd> {
    lock: Fd,
    /// The connection to `keelson upgrade`.
    caller: Fd,
    /// The program to return to. Its file has usually been replaced.
    previous: Fd,
    sockets: Vec<Fd>,
    /// Why the process has returned to the previous program.
    failure: Option<String>,
    /// The program stays the same, and only the settings may change.
    #[serde(default)]
    is_restart: bool,
    /// What ran before did no better, so a start that fails keeps trying.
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
    /// Call it before the components stop.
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

    /// For `keelson restart` and for changed settings.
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

    /// Becomes `program`, or else the previous program. Returns only if both fail.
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

    /// Tells `keelson upgrade` that the process is ready, and with which program.
    pub fn finish(mut self) {
        let failure = self.failure.take();
        let outcome = match self.is_restart {
            true => "the new settings failed, and the previous ones are in force again",
            false => "the new program failed, and the previous one runs again",
        };
        self.answer(failure.map(|why| format!("{outcome}: {why}")));
    }

    fn answer(self, failure: Option<String>) {
        if let Err(error) =
            File::from(self.caller).write_all(crate::host::requests::Answer { failure }.line().as_bytes())
        {
            tracing::warn!(%error, "answer `keelson upgrade`");
        }
    }
}

/// Takes over from the previous program, if there was one. Call it before any thread starts or file is opened.
pub fn receive() -> Result<()> {
    let Ok(text) = std::env::var(VARIABLE) else {
        return Ok(());
    };
    // SAFETY: there is no other thread yet.
    unsafe { std::env::remove_var(VARIABLE) };
    let own = |fd: &RawFd| {
        std::fs::metadata(format!("/proc/self/fd/{fd}"))?;
        // SAFETY: the descriptor is open, and the previous program has left it for this function alone.
        let fd = unsafe { OwnedFd::from_raw_fd(*fd) };
        Ok(fcntl_setfd(&fd, FdFlags::CLOEXEC).map(|()| fd)?)
    };
    let take = || -> io::Result<Handover> {
        let handover = serde_json::from_str::<Handover<RawFd>>(&text)?.map(own)?;
        // The components get duplicates, so the sockets are still open if this start fails.
        handover
            .sockets
            .iter()
            .try_for_each(|socket| socket.try_clone().map(listeners::inherit))?;
        // After a return, the process is named like the descriptor of its program.
        rustix::thread::set_name(c"keelson")?;
        Ok(handover)
    };
    *RECEIVED.lock() = Some(take().context(|| "take over from the previous program")?);
    Ok(())
}

/// Whether this start is part of an upgrade. The cluster's lock and ports are then taken, by this very process.
pub fn in_progress() -> bool {
    RECEIVED.lock().is_some()
}

/// Whether a failure of this start leads back to the previous program.
pub fn can_roll_back() -> bool {
    RECEIVED.lock().as_ref().is_some_and(Handover::can_roll_back)
}

/// Whether that program is another one.
pub fn may_change_program() -> bool {
    RECEIVED
        .lock()
        .as_ref()
        .is_some_and(|handover| handover.can_roll_back() && !handover.is_restart)
}

/// The cluster's lock: the inherited one, or else the one that `acquire` returns.
pub fn lock(acquire: impl FnOnce() -> Result<File>) -> Result<OwnedFd> {
    let duplicate = |fd: &OwnedFd| fd.try_clone().context(|| "duplicate the cluster's lock");
    let lock = match &*RECEIVED.lock() {
        Some(handover) => duplicate(&handover.lock)?,
        None => acquire()?.into(),
    };
    *LOCK.lock() = Some(duplicate(&lock)?);
    Ok(lock)
}

/// Ends the time in which a failure leads back to the previous program.
pub fn take() -> Option<Handover> {
    RECEIVED.lock().take()
}

/// Tells the command that waits, if one does, that the start has not succeeded.
pub fn give_up(why: &Failure) {
    let Some(handover) = take() else { return };
    let text = match &handover.failure {
        Some(first) => format!("{first}; what ran before does not start either: {why}"),
        None => why.to_string(),
    };
    handover.answer(Some(text));
}

/// After a failed start, becomes the previous program if there is one. Otherwise returns the failure.
pub fn roll_back(error: Failure) -> Failure {
    let previous = RECEIVED.lock().take_if(|handover| handover.can_roll_back());
    if let Some(handover) = previous {
        return handover.go_back(error.to_string());
    }
    give_up(&error);
    error
}

/// Set for a process that has started itself again.
pub const RESTARTED: &str = "KEELSON_RESTARTED";

/// Whether this process has started itself again. Its flags are then older than the state file.
pub fn has_restarted() -> bool {
    std::env::var_os(RESTARTED).is_some()
}

/// Resolves at SIGTERM or SIGINT.
pub async fn signalled() -> Result<()> {
    keelson_process::signalled().await?;
    // A stop during an upgrade must not bring the previous program back.
    drop(take());
    Ok(())
}
