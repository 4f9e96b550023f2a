//! The machines of a run, created by the script `cluster/lab`.

use super::{NODES, OUTSIDE};
use crate::history::Folder;
use crate::runner::RunError;
use crate::world::command;
use keelson_print::eprintln;
use nix::sched::{CloneFlags, setns};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Built in, so that the program needs no source tree.
const SCRIPT: &str = include_str!("../../../cluster/lab");

/// Dropping it saves the machines' logs and destroys them.
pub struct Lab {
    name: String,
    script: String,
    log: PathBuf,
}

impl Lab {
    pub fn create(keelson: &Path, folder: &Folder) -> Result<Lab, RunError> {
        let script = folder.file("lab").display().to_string();
        fs::write(&script, SCRIPT)
            .and_then(|()| fs::set_permissions(&script, fs::Permissions::from_mode(0o755)))
            .map_err(RunError::io(format!("write {script}")))?;
        let pid = std::process::id().to_string();
        let name = format!("jepsen-{pid}");
        let program = format!("KEELSON_BIN={}", keelson.display());
        command::run(
            "env",
            &[&program, &script, "create", &name, "--owner", &pid, OUTSIDE],
            "",
        )?;
        let lab = Lab {
            name,
            script,
            log: folder.file("machines.log"),
        };
        lab.call("add", &NODES)?;
        Ok(lab)
    }

    /// Runs a command of the script, and returns what it printed.
    pub fn call(&self, verb: &str, args: &[&str]) -> Result<String, RunError> {
        Ok(command::run(&self.script, &[&[verb, &self.name], args].concat(), "")?
            .trim()
            .to_owned())
    }

    pub fn sh(&self, machine: &str, lines: &str) -> Result<String, RunError> {
        self.call("exec", &[machine, "sh", "-ec", lines])
    }

    /// Moves the calling thread into a machine's network. It fails while the machine is off.
    pub fn enter(&self, machine: &str) -> Result<(), RunError> {
        fs::File::open(format!("/proc/{}/ns/net", self.call("pid", &[machine])?))
            .and_then(|namespace| Ok(setns(namespace, CloneFlags::CLONE_NEWNET)?))
            .map_err(RunError::io(format!("enter the network of {machine}")))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let logs = self.call("logs", &["+1"]);
        let saved = logs.and_then(|text| fs::write(&self.log, text).map_err(RunError::io("save the logs")));
        if let Err(error) = self.call("destroy", &[]).and(saved) {
            eprintln!("keelson-jepsen: {error}");
        }
    }
}
