//! How far a start is: a file to which the cluster's process appends a line for each [`Stage`]. `up` follows it, whoever
//! has started the process, and `status` finds the last failure there.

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

/// Opens the file to append to it. With `anew`, it first loses the lines of an earlier start.
pub fn open(layout: &Layout, anew: bool) -> Result<File> {
    let path = layout.run.join("progress");
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
    let file = file.and_then(|file| if anew { file.set_len(0).map(|()| file) } else { Ok(file) });
    file.context(|| format!("open {}", path.display()))
}

/// The writing end. It tells the log and systemd the same.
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

/// The reading end. It keeps the file open, which the undo of a first start removes.
pub struct Follower {
    file: File,
    unfinished: Vec<u8>,
}

impl Follower {
    /// `None` if no process of this version has run since the machine started.
    pub fn open(layout: &Layout) -> Option<Follower> {
        let file = File::open(layout.run.join("progress")).ok()?;
        let unfinished = Vec::new();
        Some(Follower { file, unfinished })
    }

    /// The lines since the last call.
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

    /// The last of them that the process has written on purpose.
    pub fn last(&mut self) -> Option<Stage> {
        self.read().into_iter().rfind(|stage| !matches!(stage, Stage::Other(_)))
    }
}
