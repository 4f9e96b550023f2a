//! The file that records the progress of a start. The cluster's process appends a line for each [`Stage`]. `up` follows
//! the file, whoever has started the process, and `status` finds the last failure there.

use super::systemd;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Result};
use std::fs::{File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;

/// A line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    Step(String),
    Ready,
    /// The node is not Ready, and the process keeps trying.
    Waiting(String),
    /// The process ends.
    Failed(String),
    /// What the process wrote to standard error before it had a log.
    Other(String),
}

impl Stage {
    fn parse(line: &str) -> Stage {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("step", text) => Stage::Step(text.into()),
            ("ready", _) => Stage::Ready,
            ("waiting", text) => Stage::Waiting(text.into()),
            ("failed", text) => Stage::Failed(text.into()),
            _ => Stage::Other(line.into()),
        }
    }
}

/// Opens the file for appending. With `anew`, the lines of an earlier start are removed first.
pub fn open(layout: &Layout, anew: bool) -> Result<File> {
    let path = layout.run.join("progress");
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
    let file = file.and_then(|file| if anew { file.set_len(0).map(|()| file) } else { Ok(file) });
    file.context(|| format!("open {}", path.display()))
}

/// Writes the stages of a start to the file, to the log and to systemd.
pub struct Progress(File);

impl Progress {
    pub fn new(file: File) -> Progress {
        Progress(file)
    }

    pub fn step(&self, text: &str) {
        tracing::info!("{text}");
        self.line("step", text);
    }

    pub fn ready(&self) {
        tracing::info!("the node is Ready");
        self.line("ready", "");
        systemd::notify("READY=1");
    }

    pub fn waiting(&self, why: &str) {
        tracing::error!(why, "the node is not Ready; the start keeps trying");
        self.line("waiting", why);
    }

    pub fn failed(&self, why: &str) {
        tracing::error!(why, "the cluster's process ends");
        self.line("failed", why);
    }

    fn line(&self, kind: &str, text: &str) {
        let text = text.replace('\n', " ");
        systemd::notify(&format!("STATUS={}", if text.is_empty() { kind } else { &text }));
        // A full /run must not stop the cluster.
        let _ = (&self.0).write_all(format!("{kind} {text}\n").as_bytes());
    }
}

/// Reads the stages of a start. It keeps the file open, because undoing a first start removes it.
pub struct Follower {
    file: File,
    unfinished: Vec<u8>,
}

impl Follower {
    /// Opens the file. Returns `None` if no process of this version has run since the machine booted.
    pub fn open(layout: &Layout) -> Option<Follower> {
        let file = File::open(layout.run.join("progress")).ok()?;
        let unfinished = Vec::new();
        Some(Follower { file, unfinished })
    }

    /// Returns the stages that were written since the last call.
    pub fn read(&mut self) -> Vec<Stage> {
        // What cannot be read now is read at the next call.
        let _ = self.file.read_to_end(&mut self.unfinished);
        let whole = self
            .unfinished
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |at| at + 1);
        let lines: Vec<u8> = self.unfinished.drain(..whole).collect();
        String::from_utf8_lossy(&lines).lines().map(Stage::parse).collect()
    }

    /// Returns the last new stage, ignoring other output of the process.
    pub fn last(&mut self) -> Option<Stage> {
        self.read().into_iter().rfind(|stage| !matches!(stage, Stage::Other(_)))
    }
}
