//! Identifies the binary that `keelson upgrade --all` installs on every machine.

use keelson_stdx::failure::Result;
use serde::{Deserialize, Serialize};
use std::io::Read;
use std::path::{Path, PathBuf};

/// One build of Keelson, and the control-plane node that runs it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Build {
    sha256: String,
    pub architecture: String,
    /// What `keelson version` prints. It is the same for all architectures.
    version: String,
    /// The control-plane node that serves the binary, as `HOST:PORT`.
    pub server: String,
}

/// Returns the hash of a file, or an empty text if it cannot be read.
fn sha256(path: &Path) -> String {
    let hash = || -> std::io::Result<String> {
        let mut file = std::fs::File::open(path)?;
        let mut hash = ring::digest::Context::new(&ring::digest::SHA256);
        let mut buffer = vec![0; 1 << 20];
        while let count @ 1.. = file.read(&mut buffer)? {
            hash.update(&buffer[..count]);
        }
        Ok(hex::encode(hash.finish()))
    };
    hash().unwrap_or_default()
}

pub fn running() -> PathBuf {
    format!("/proc/{}/exe", std::process::id()).into()
}

fn version(program: &Path) -> Result<String> {
    keelson_process::output(std::process::Command::new(program).arg("version"))
}

impl Build {
    /// Describes this binary, which the control-plane node at `server` runs.
    pub fn own(server: String) -> Result<Build> {
        Ok(Build {
            sha256: sha256(&running()),
            architecture: std::env::consts::ARCH.into(),
            version: version(&running())?,
            server,
        })
    }

    /// Returns whether the file is this build.
    pub fn is_in(&self, program: &Path) -> bool {
        if self.architecture == std::env::consts::ARCH {
            sha256(program) == self.sha256
        } else {
            version(program).is_ok_and(|version| version == self.version)
        }
    }
}
