//! Keeps an idle process named `kubelet`. Longhorn reads the kubelet's root directory from the arguments of such a
//! process, and Istio the user whose health checks it must let pass.

use super::directories::KUBELET;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};
use std::io::{PipeWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};

/// A shell that runs under the name `kubelet`. It reads commands from a pipe, so it ends when this process ends, is
/// killed, or becomes another binary.
#[derive(Default)]
pub struct KubeletProcess {
    commands: Option<PipeWriter>,
}

impl KubeletProcess {
    /// Starts the process unless it runs.
    pub fn ensure(&mut self, layout: &Layout, runtime_socket: &Path) -> Result<()> {
        if self.commands.as_mut().is_some_and(|pipe| pipe.write(b"\n").is_ok()) {
            return Ok(());
        }
        let link = layout.run.join("kubelet");
        if !link.is_symlink() {
            std::os::unix::fs::symlink("/bin/sh", &link).context(|| format!("create {}", link.display()))?;
        }
        let (reader, writer) = std::io::pipe().context(|| "create a pipe")?;
        // A child of this process would remain as a zombie after an upgrade, so a shell that ends at once starts it.
        Command::new("/bin/sh")
            .args(["-c", r#"exec 3<&0; "$0" -s -- "$@" <&3 &"#])
            .arg(link)
            .arg(format!("--root-dir={KUBELET}"))
            .arg(format!(
                "--container-runtime-endpoint=unix://{}",
                runtime_socket.display()
            ))
            .env_clear()
            .stdin(reader)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .context(|| "start the process named kubelet")?;
        self.commands = Some(writer);
        Ok(())
    }
}
