//! The members behind the floor's server. They pass batches on and sync them, and know nothing of terms or elections.

use rustix::event::{PollFd, PollFlags, poll};
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread::Scope;

/// The size of a log. It is written over again and again, so that a sync never has to record a new length.
const LOG_BYTES: u64 = 16 << 20;

/// What must happen before a batch of requests is answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    None,
    /// A quorum answers.
    Confirm,
    /// A quorum has synced the requests.
    Sync,
}

struct Log {
    file: File,
    offset: u64,
}

impl Log {
    /// Returns a log if the duty needs one.
    fn create(duty: Duty, dir: &Path) -> io::Result<Option<Log>> {
        if duty != Duty::Sync {
            return Ok(None);
        }
        let mut file = tempfile::tempfile_in(dir)?;
        // Large writes would make large pages in the kernel's cache, which a sync writes whole.
        (0..LOG_BYTES / 4096).try_for_each(|_| file.write_all(&[1; 4096]))?;
        file.sync_all()?;
        Ok(Some(Log { file, offset: 0 }))
    }

    fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        if self.offset + batch.len() as u64 > LOG_BYTES {
            self.offset = 0;
        }
        self.file.write_all_at(batch, self.offset)?;
        self.offset += batch.len() as u64;
        self.file.sync_data()
    }
}

/// The member that the clients talk to. Its followers end when it is dropped.
pub struct Leader {
    duty: Duty,
    log: Option<Log>,
    /// The connection to each follower, and the number of batches that it has acknowledged.
    followers: Vec<(TcpStream, u64)>,
    batches: u64,
    message: Vec<u8>,
}

impl Leader {
    pub fn start<'scope>(
        scope: &'scope Scope<'scope, '_>,
        members: usize,
        duty: Duty,
        dir: &Path,
    ) -> io::Result<Leader> {
        let mut followers = Vec::new();
        for _ in 1..members {
            let listener = TcpListener::bind("127.0.0.1:0")?;
            let to_follower = TcpStream::connect(listener.local_addr()?)?;
            let (to_leader, _) = listener.accept()?;
            to_follower.set_nodelay(true)?;
            to_leader.set_nodelay(true)?;
            let log = Log::create(duty, dir)?;
            // A follower that fails closes its socket, which fails the leader.
            scope.spawn(move || follow(to_leader, log));
            followers.push((to_follower, 0));
        }
        Ok(Leader {
            duty,
            log: Log::create(duty, dir)?,
            followers,
            batches: 0,
            message: Vec::new(),
        })
    }

    /// Returns when the requests may be answered.
    pub fn commit(&mut self, requests: &[u8]) -> io::Result<()> {
        let batch = match self.duty {
            Duty::None => return Ok(()),
            Duty::Confirm => &[],
            Duty::Sync => requests,
        };
        self.batches += 1;
        for (follower, _) in &mut self.followers {
            self.message.clear();
            self.message.extend_from_slice(&(batch.len() as u32).to_le_bytes());
            self.message.extend_from_slice(batch);
            follower.write_all(&self.message)?;
        }
        if let Some(log) = &mut self.log {
            log.append(batch)?;
        }
        let needed = self.followers.len().div_ceil(2);
        while self
            .followers
            .iter()
            .filter(|(_, acknowledged)| *acknowledged == self.batches)
            .count()
            < needed
        {
            self.receive_acknowledgements()?;
        }
        Ok(())
    }

    fn receive_acknowledgements(&mut self) -> io::Result<()> {
        let mut sockets: Vec<_> = self
            .followers
            .iter()
            .map(|(follower, _)| PollFd::new(follower, PollFlags::IN))
            .collect();
        poll(&mut sockets, None)?;
        let ready: Vec<bool> = sockets.iter().map(|socket| !socket.revents().is_empty()).collect();
        for ((follower, acknowledged), is_ready) in self.followers.iter_mut().zip(ready) {
            if is_ready {
                match follower.read(&mut [0; 64])? {
                    0 => return Err(io::Error::other("a follower of the floor has ended")),
                    count => *acknowledged += count as u64,
                }
            }
        }
        Ok(())
    }
}

/// Acknowledges each batch with one byte, until the leader is gone.
fn follow(leader: TcpStream, mut log: Option<Log>) -> io::Result<()> {
    let mut reader = io::BufReader::new(&leader);
    let mut batch = Vec::new();
    loop {
        let mut length = [0; 4];
        reader.read_exact(&mut length)?;
        batch.resize(u32::from_le_bytes(length) as usize, 0);
        reader.read_exact(&mut batch)?;
        if let Some(log) = &mut log {
            log.append(&batch)?;
        }
        (&leader).write_all(&[0])?;
    }
}
