//! Transactions on one table.

use crate::netlink::{self, INET, SUBSYSTEM_NFTABLES, TABLE_NAME};
use crate::{Elements, Error, Watch};
use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST};
use parking_lot::Mutex;
use rustix::fd::OwnedFd;
use rustix::net::SocketFlags;
use rustix::net::netlink::SocketAddrNetlink;
use std::collections::VecDeque;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

const MESSAGE_GET: u8 = 1;
const MESSAGE_DELETE: u8 = 2;
/// How many of our netlink ports are remembered: the watch reads events a little later than they happen.
const WRITERS_MAX: usize = 64;

/// A table of family `inet`. Its [`Watch`] ignores what this value and its clones write.
#[derive(Clone, Debug)]
pub struct Table(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    name: String,
    writers: Mutex<VecDeque<u32>>,
    /// It stays open, since closing it after a transaction waits for an RCU grace period.
    socket: Mutex<Option<OwnedFd>>,
}

fn table_request(kind: u8, flags: u16, name: &str) -> Vec<u8> {
    netlink::request(
        SUBSYSTEM_NFTABLES,
        kind,
        NLM_F_REQUEST | flags,
        INET,
        &netlink::string(TABLE_NAME, name),
    )
}

/// Deletes a table if it exists. It blocks.
pub fn remove_table(name: &str) -> Result<(), Error> {
    Table::new(name).remove_now()
}

impl Table {
    /// Names a table without touching the kernel. `name` goes into scripts unquoted.
    pub fn new(name: impl Into<String>) -> Table {
        Table(Arc::new(Shared {
            name: name.into(),
            writers: Mutex::default(),
            socket: Mutex::default(),
        }))
    }

    /// The table's name.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The start of a script that replaces the table: it leaves an empty one, whether or not one existed.
    pub fn replace_script(&self) -> String {
        format!(
            "add table inet {0}\ndelete table inet {0}\nadd table inet {0}\n",
            self.name()
        )
    }

    /// Runs a script of nft(8) as one transaction.
    pub async fn apply(&self, script: &str) -> Result<(), Error> {
        self.nft(&["-f", "-"], script).await.map(drop)
    }

    /// The sets of all `inet` tables with their elements, in the format of libnftables-json(5).
    pub async fn list_sets(&self) -> Result<Vec<u8>, Error> {
        self.nft(&["-j", "list", "sets", "inet"], "").await
    }

    async fn nft(&self, args: &[&str], input: &str) -> Result<Vec<u8>, Error> {
        let mut child = Command::new("nft")
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(Error::Run)?;
        // The kernel gives a process its id as its first netlink port.
        if let Some(id) = child.id() {
            self.note_writer(id);
        }
        let stdin = child.stdin.take();
        let feed = async move {
            match stdin {
                Some(mut stdin) => stdin.write_all(input.as_bytes()).await,
                None => Ok(()),
            }
        };
        let (fed, out) = tokio::join!(feed, child.wait_with_output());
        let out = out.map_err(Error::Run)?;
        if !out.status.success() {
            let text = String::from_utf8_lossy(&out.stderr);
            let lines: Vec<&str> = text.lines().take(2).collect();
            return Err(Error::Nft(format!("{} ({})", lines.join("; "), out.status)));
        }
        fed.map(|()| out.stdout).map_err(Error::Run)
    }

    /// Changes elements in one transaction over netlink, without starting a process.
    pub async fn write(&self, elements: &Elements) -> Result<(), Error> {
        if elements.is_empty() {
            return Ok(());
        }
        let (table, requests) = (self.clone(), elements.requests(self.name()));
        Ok(tokio::task::spawn_blocking(move || table.transact(&requests))
            .await
            .map_err(io::Error::other)??)
    }

    fn transact(&self, requests: &[u8]) -> io::Result<()> {
        let mut kept = self.0.socket.lock();
        let socket = kept
            .take()
            .map_or_else(|| netlink::socket(SocketFlags::empty(), 0), Ok)?;
        self.note_writer(SocketAddrNetlink::try_from(rustix::net::getsockname(&socket)?)?.pid());
        netlink::transact(&socket, requests)?;
        *kept = Some(socket);
        Ok(())
    }

    /// Whether the table exists. It takes a few system calls and does not wait.
    pub fn exists(&self) -> Result<bool, Error> {
        let socket = netlink::socket(SocketFlags::empty(), 0)?;
        match netlink::ask(
            &socket,
            &table_request(MESSAGE_GET, NLM_F_ACK, self.name()),
            &mut |_| {},
        ) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
            other => Ok(other.map(|()| true)?),
        }
    }

    /// Deletes the table if it exists.
    pub async fn remove(&self) -> Result<(), Error> {
        let table = self.clone();
        tokio::task::spawn_blocking(move || table.remove_now())
            .await
            .map_err(io::Error::other)?
    }

    fn remove_now(&self) -> Result<(), Error> {
        // A failed transaction takes much longer than the question.
        if !self.exists()? {
            return Ok(());
        }
        match self.transact(&table_request(MESSAGE_DELETE, 0, self.name())) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            other => Ok(other?),
        }
    }

    /// Starts to watch for changes by other programs. Call it within a runtime, before the first write.
    pub fn watch(&self) -> io::Result<Watch> {
        Watch::open(self.clone())
    }

    fn note_writer(&self, port: u32) {
        let mut writers = self.0.writers.lock();
        writers.retain(|p| *p != port);
        writers.push_front(port);
        writers.truncate(WRITERS_MAX);
    }

    pub(crate) fn is_writer(&self, port: u32) -> bool {
        self.0.writers.lock().contains(&port)
    }
}
