//! The systemd unit that starts a cluster with the machine.

use keelson_print::{eprintln, println};
use std::fs;
use std::path::{Path, PathBuf};

/// Where `systemctl enable` links our units.
const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants";
/// The administrator's units, and the package's.
const INSTALLED: [&str; 2] = ["/etc/systemd/system", "/lib/systemd/system"];

/// A unit for machines that systemd runs: the containers outlive a restart of the service. It is restarted on failure
/// alone, so that `keelson down` ends it, and a cluster that was up already is no reason to try again each second.
pub fn unit(program: &Path, name: &str) -> String {
    format!(
        "[Unit]\nDescription=Keelson cluster {name}\nAfter=network-online.target\nWants=network-online.target\n\n\
         [Service]\nExecStart={program} up --foreground --name {name}\nKillMode=process\nDelegate=yes\nRestart=on-failure\nRestartSec=1\nLimitNOFILE=1048576\nTasksMax=infinity\n\n\
         [Install]\nWantedBy=multi-user.target\n",
        program = program.display(),
    )
}

/// The unit in `folder` that runs cluster `name`.
fn find(folder: &str, name: &str) -> Option<PathBuf> {
    let command = format!(" up --foreground --name {name}\n");
    let mut paths = fs::read_dir(folder).ok()?.flatten().map(|entry| entry.path());
    paths.find(|path| path.is_file() && fs::read_to_string(path).is_ok_and(|text| text.contains(&command)))
}

/// Says how to start the cluster with the machine, where systemd runs and does not do so yet.
pub fn print_hint(name: &str) {
    if !Path::new("/run/systemd/system").exists() || find(ENABLED, name).is_some() {
        return;
    }
    println!();
    println!("To start it with the machine:");
    let unit = INSTALLED
        .iter()
        .find_map(|folder| find(folder, name))
        .unwrap_or_else(|| {
            let path = format!("{}/keelson-{name}.service", INSTALLED[0]);
            println!("  keelson systemd-unit --name {name} > {path}");
            path.into()
        });
    println!("  systemctl enable {}", unit.file_name().unwrap_or_default().display());
}

/// Disables the unit of a machine that has left its cluster. At the next boot it would create a new cluster.
pub fn disable(name: &str) {
    let Some(link) = find(ENABLED, name).filter(|path| path.is_symlink()) else {
        return;
    };
    let unit = link.file_name().unwrap_or_default().display();
    match fs::remove_file(&link) {
        Ok(()) => println!("disabled {unit}"),
        Err(error) => eprintln!(
            "keelson: remove {}: {error}; run `systemctl disable {unit}`",
            link.display()
        ),
    }
}
