//! Notices when another program changes a table: `systemctl restart nftables` empties the whole ruleset, and a saved
//! ruleset brings back outdated rules.

use crate::Table;
use crate::netlink::{self, DATAGRAM_BYTES_MAX, INET, Message, SUBSYSTEM_NFTABLES, TABLE_NAME};
use rustix::fd::OwnedFd;
use rustix::net::{RecvFlags, SocketFlags, sockopt};
use std::io;
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

/// `NFNLGRP_NFTABLES`, as a mask.
const GROUP: u32 = 1 << (7 - 1);
/// Room for the events of one large transaction; used only while they wait.
const QUEUE_BYTES: usize = 16 << 20;
/// A service that reloads its rules empties the ruleset twice within some milliseconds.
const SETTLE: Duration = Duration::from_millis(100);
/// A program that keeps changing the table is reported no more often than this.
const REPORT_INTERVAL: Duration = Duration::from_millis(300);

/// Reads the kernel's events in a task, which ends when this value is dropped.
pub struct Watch {
    reports: Mutex<mpsc::Receiver<io::Result<()>>>,
    _task: AbortOnDropHandle<()>,
}

impl Watch {
    pub(crate) fn open(table: Table) -> io::Result<Watch> {
        let socket = netlink::socket(SocketFlags::NONBLOCK, GROUP)?;
        // Beyond the system's limit where that is allowed, else up to it.
        sockopt::set_socket_recv_buffer_size_force(&socket, QUEUE_BYTES)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, QUEUE_BYTES))?;
        // SAFETY: the descriptor is owned by the AsyncFd, always the same one, and closed only when that is dropped.
        let socket = unsafe { AsyncFd::register(socket)? };
        let mut events = Events {
            socket,
            table,
            buffer: vec![0; DATAGRAM_BYTES_MAX],
        };
        let (sender, reports) = mpsc::channel(1);
        let task = tokio::spawn(async move {
            let mut earliest = Instant::now();
            loop {
                let report = events.next_burst(earliest).await;
                let has_failed = report.is_err();
                if sender.send(report).await.is_err() || has_failed {
                    return;
                }
                earliest = Instant::now() + REPORT_INTERVAL;
            }
        });
        Ok(Watch {
            reports: Mutex::new(reports),
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// Returns shortly after another program has changed the table. Cancelling it loses nothing.
    pub async fn changed_by_others(&self) -> io::Result<()> {
        let report = self.reports.lock().await.recv().await;
        report.unwrap_or_else(|| Err(io::Error::other("the watch has ended")))
    }
}

struct Events {
    socket: AsyncFd<OwnedFd>,
    table: Table,
    buffer: Vec<u8>,
}

impl Events {
    fn is_foreign(&self, message: &Message<'_>) -> bool {
        let is_about_table = || {
            let name = message.attributes().find(|(kind, _)| *kind == TABLE_NAME);
            name.is_some_and(|(_, n)| n.strip_suffix(&[0]) == Some(self.table.name().as_bytes()))
        };
        message.subsystem == SUBSYSTEM_NFTABLES
            && message.family() == Some(INET)
            && !self.table.is_writer(message.port)
            && is_about_table()
    }

    async fn next_burst(&mut self, earliest: Instant) -> io::Result<()> {
        self.next().await?;
        let end = earliest.max(Instant::now() + SETTLE);
        while Instant::now() < end
            && let Ok(outcome) = timeout_at(end, self.next()).await
        {
            outcome?;
        }
        Ok(())
    }

    async fn next(&mut self) -> io::Result<()> {
        loop {
            let mut ready = self.socket.readable().await?;
            let read =
                |s: &AsyncFd<OwnedFd>| Ok(rustix::net::recv(s, self.buffer.as_mut_slice(), RecvFlags::empty())?.0);
            let has_changed = match ready.try_io(read) {
                Ok(Ok(n)) => netlink::messages(&self.buffer[..n]).any(|m| self.is_foreign(&m)),
                // The queue was full and events are lost. A flush, which matters most, can still be detected.
                Ok(Err(e)) if e.raw_os_error() == Some(rustix::io::Errno::NOBUFS.raw_os_error()) => {
                    !self.table.exists().map_err(io::Error::other)?
                }
                Ok(Err(e)) => return Err(e),
                Err(_would_block) => false,
            };
            if has_changed {
                return Ok(());
            }
        }
    }
}
