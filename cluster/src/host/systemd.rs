//! The cluster as a service of systemd.

use crate::state::data::{self, delete};
use crate::state::layout::Layout;
use keelson_print::println;
use keelson_process::tool;
use keelson_stdx::failure::{Context, Failure, Result};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub use keelson_stdx::service_manager::NOTIFY_SOCKET;

/// The exit code after which systemd does not start the service again.
pub const EXIT_FOR_GOOD: u8 = 78;
/// The time of all pods together when the machine shuts down.
pub const SHUTDOWN_MAX: Duration = Duration::from_secs(300);

const ADMINISTRATORS: &str = "/etc/systemd/system";
const PACKAGES: &str = "/lib/systemd/system";
/// Where `systemctl enable` links our units.
const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants";
/// The first line of a unit that `up` has written.
const GENERATED: &str = "# Written by `keelson up`, which replaces it. Make changes with `systemctl edit`.\n";

/// The text of the unit. Containers outlive a restart of the service.
pub fn unit(program: &Path, layout: &Layout) -> String {
    let mut program = program.display().to_string().replace('%', "%%");
    if program.contains([' ', '\'', '"', '\\']) {
        program = format!("{program:?}");
    }
    let (name, data, stop_seconds) = (&layout.name, layout.data.display(), SHUTDOWN_MAX.as_secs() + 30);
    format!(
        "[Unit]
Description=Keelson cluster {name}
Wants=network-online.target
After=network-online.target time-set.target remote-fs.target containerd.service crio.service
RequiresMountsFor={data}/store {data}/volumes {data}/containerd {data}/kubelet
StartLimitIntervalSec=0

[Service]
Type=notify
EnvironmentFile=-/etc/default/{service}
ExecStart={program} up --foreground --name {name}
KillMode=process
Delegate=yes
Restart=on-failure
RestartSec=2
RestartPreventExitStatus={EXIT_FOR_GOOD}
TimeoutStartSec=infinity
TimeoutStopSec={stop_seconds}
LimitNOFILE=1048576
TasksMax=infinity

[Install]
WantedBy=multi-user.target
",
        service = service(name)
    )
}

fn service(name: &str) -> String {
    if name == "keelson" {
        name.into()
    } else {
        format!("keelson-{name}")
    }
}

/// Whether systemd runs this machine.
pub fn runs() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Whether this process is a service that systemd expects to hear from.
pub fn is_service() -> bool {
    std::env::var_os(NOTIFY_SOCKET).is_some()
}

/// Sends `KEY=VALUE` to the service manager, if there is one (sd_notify(3)).
pub fn notify(assignment: &str) {
    if let Err(error) = keelson_stdx::service_manager::notify(assignment) {
        tracing::warn!(%error, "notify systemd");
    }
}

/// Whether the machine is powering off or rebooting.
pub fn is_shutting_down() -> bool {
    let state = || {
        std::process::Command::new("systemctl")
            .arg("is-system-running")
            .output()
    };
    runs() && state().is_ok_and(|output| output.stdout.starts_with(b"stopping"))
}

/// The unit in `folder` that runs cluster `name`, and its text.
fn find(folder: &str, name: &str) -> Option<(PathBuf, String)> {
    let command = format!(" up --foreground --name {name}\n");
    let usual = format!("{}.service", service(name));
    data::entries(folder.as_ref()).into_iter().find_map(|path| {
        let text = fs::read_to_string(&path).ok()?;
        (text.contains(&command) || data::name(&path) == usual).then_some((path, text))
    })
}

/// The program that a unit starts.
fn program_of(text: &str) -> Option<PathBuf> {
    let line = text.lines().find_map(|line| line.strip_prefix("ExecStart="))?;
    fs::canonicalize(line.split_once(" up ")?.0.trim_matches('"')).ok()
}

/// The service of one cluster.
pub struct Unit(String);

impl Unit {
    fn existing(name: &str) -> Option<Unit> {
        let (path, _) = find(ADMINISTRATORS, name).or_else(|| find(PACKAGES, name))?;
        Some(Unit(data::name(&path).into()))
    }

    /// The administrator's unit or the package's. Where neither runs this program, one is written.
    pub fn install(layout: &Layout) -> Result<Unit> {
        let (name, program) = (
            &layout.name,
            std::env::current_exe().context(|| "find this program's path")?,
        );
        let own = match find(ADMINISTRATORS, name) {
            Some((path, text)) if !text.starts_with(GENERATED) => {
                if program_of(&text).as_ref() == Some(&program) {
                    return tool("systemctl", &["daemon-reload"]).map(|_| Unit(data::name(&path).into()));
                }
                return Err(Failure::new(format!(
                    "{} does not start {}: change or remove it, or pass --no-systemd",
                    path.display(),
                    program.display()
                )));
            }
            generated => generated.map(|(_, text)| text),
        };
        let file = format!("{}.service", service(name));
        let is_packaged = find(PACKAGES, name).is_some_and(|(_, text)| program_of(&text).as_ref() == Some(&program));
        let wanted = (!is_packaged).then(|| format!("{GENERATED}{}", unit(&program, layout)));
        if own != wanted {
            let path = Path::new(ADMINISTRATORS).join(&file);
            match wanted {
                Some(text) => {
                    keelson_stdx::atomic::write_private(&path, text.as_bytes())?;
                    let readable = fs::set_permissions(&path, fs::Permissions::from_mode(0o644));
                    readable.context(|| format!("set mode of {}", path.display()))?;
                }
                None => delete::scratch(&path).and(delete::scratch(&Path::new(ENABLED).join(&file)))?,
            }
            tool("systemctl", &["daemon-reload"])?;
        }
        Ok(Unit(file))
    }

    /// Makes a unit that `up` has written start this binary from now on. The running service is not touched.
    pub fn follow_binary(layout: &Layout) -> Result<()> {
        if runs() && find(ADMINISTRATORS, &layout.name).is_some_and(|(_, text)| text.starts_with(GENERATED)) {
            Unit::install(layout)?.enable()?;
        }
        Ok(())
    }

    /// Returns at once.
    pub fn start(self) -> Result<Unit> {
        println!("  starting {}", self.0);
        // An earlier release's unit may have reached its start limit. One that is not loaded has not, and this fails.
        let _ = tool("systemctl", &["reset-failed", &self.0]);
        tool("systemctl", &["start", "--no-block", &self.0]).map(|_| self)
    }

    /// Makes it start with the machine.
    pub fn enable(&self) -> Result<()> {
        if Path::new(ENABLED).join(&self.0).exists() {
            return Ok(());
        }
        tool("systemctl", &["enable", "--no-reload", &self.0])?;
        data::sync_disk(ENABLED.as_ref())
    }

    /// How the service's process has ended, unless it runs or waits for its turn.
    pub fn ended(&self) -> Result<Option<String>> {
        let properties = "--property=Job,MainPID,SubState,Result,ExecMainStatus";
        let shown = tool("systemctl", &["show", properties, &self.0])?;
        let get = |key: &str| shown.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        let is_queued = get("Job").is_some_and(|job| !job.is_empty()) && get("SubState") != Some("auto-restart");
        Ok((get("MainPID") == Some("0") && !is_queued).then(|| {
            let (result, status) = (
                get("Result").unwrap_or_default(),
                get("ExecMainStatus").unwrap_or_default(),
            );
            format!("{result} {status}; `systemctl status {}` has more", self.0)
        }))
    }
}

/// Stops the cluster's service, if it has one.
pub fn stop(name: &str) -> Result<()> {
    match runs().then(|| Unit::existing(name)).flatten() {
        Some(Unit(unit)) => tool("systemctl", &["stop", &unit]).map(drop),
        None => Ok(()),
    }
}

/// Stops and disables the service of a cluster that is gone, and removes a unit that `up` has written.
pub fn remove(name: &str) -> Result<()> {
    stop(name)?;
    if let Some((link, _)) = find(ENABLED, name).filter(|(path, _)| path.is_symlink()) {
        delete::scratch(&link)?;
        data::sync_disk(ENABLED.as_ref())?;
        println!("disabled {}", data::name(&link));
    }
    if let Some((path, _)) = find(ADMINISTRATORS, name).filter(|(_, text)| text.starts_with(GENERATED)) {
        delete::scratch(&path)?;
        if runs() {
            tool("systemctl", &["daemon-reload"])?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_names_its_program_whatever_its_path() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["keelson", "my keelson"] {
            let program = folder.path().canonicalize().unwrap().join(name);
            fs::write(&program, "").unwrap();
            assert_eq!(program_of(&unit(&program, &Layout::new("c").unwrap())), Some(program));
        }
    }
}
