//! Starts a Kubernetes cluster with simulated nodes for a test. It runs the `keelson` binary, and links no server.
//!
//! The directory `example` has a test with kube-rs.

use std::ffi::OsString;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

/// A running cluster. It stops when this value is dropped, or when this process is killed.
#[derive(Debug)]
pub struct Cluster {
    binary: OsString,
    process: Child,
    kubeconfig: PathBuf,
}

impl Cluster {
    /// Starts a cluster with these flags of `keelson test up`. The binary is `$KEELSON_BIN`, or `keelson` on the PATH.
    pub fn start(flags: &[&str]) -> io::Result<Cluster> {
        let binary = std::env::var_os("KEELSON_BIN").filter(|path| !path.is_empty());
        Cluster::start_binary(binary.unwrap_or_else(|| "keelson".into()), flags)
    }

    /// Starts a cluster from this binary.
    pub fn start_binary(binary: impl Into<OsString>, flags: &[&str]) -> io::Result<Cluster> {
        let binary = binary.into();
        let mut process = Command::new(&binary)
            .args(["test", "up", "--attached", "--output=json"])
            .args(flags)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("run {binary:?}: {error}; install keelson, or set KEELSON_BIN"),
                )
            })?;
        let Some(line) = process
            .stdout
            .take()
            .and_then(|output| BufReader::new(output).lines().next())
        else {
            return Err(failure(&process.wait_with_output()?));
        };
        let mut description: serde_json::Value = serde_json::from_str(&line?)?;
        let kubeconfig = serde_json::from_value(description["kubeconfig"].take())?;
        Ok(Cluster {
            binary,
            process,
            kubeconfig,
        })
    }

    /// Returns the path of an administrator's kubeconfig.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Saves all objects under a name.
    pub fn save(&self, name: &str) -> io::Result<()> {
        self.run(&["save", name])
    }

    /// Returns the cluster to a save. Every cluster has the save `start`.
    pub fn reset(&self, name: &str) -> io::Result<()> {
        self.run(&["reset", name])
    }

    /// Runs a subcommand of `keelson test` on this cluster, such as `["node", "off", "node-1"]`.
    pub fn run(&self, arguments: &[&str]) -> io::Result<()> {
        let output = Command::new(&self.binary)
            .arg("test")
            .args(arguments)
            .env("KUBECONFIG", &self.kubeconfig)
            .output()?;
        if output.status.success() {
            Ok(())
        } else {
            Err(failure(&output))
        }
    }
}

fn failure(output: &Output) -> io::Error {
    io::Error::other(format!(
        "{} ({})",
        String::from_utf8_lossy(&output.stderr).trim(),
        output.status
    ))
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // This closes the cluster's standard input, which stops it. An error means that it is gone already.
        let _ = self.process.wait();
    }
}
