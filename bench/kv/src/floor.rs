//! What one outstanding put takes without any datastore: the round trips and the syncs alone.

use keelson_bench_load::figures::median;
use rustix::event::{PollFd, PollFlags, poll};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

const PUTS: u64 = 2000;
const ENTRY_BYTES: usize = 350;

fn pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let (near, far) = (TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0);
    near.set_nodelay(true).and(far.set_nodelay(true)).map(|()| (near, far))
}

/// Passes each entry on, syncs it, and answers once a follower has it too.
fn member(mut caller: TcpStream, followers: &[TcpStream], dir: &Path) -> io::Result<()> {
    let (mut log, mut entry) = (tempfile::tempfile_in(dir)?, [1; ENTRY_BYTES]);
    (0..PUTS).try_for_each(|_| log.write_all(&entry))?;
    log.sync_all()?;
    let mut confirmed = vec![0; followers.len()];
    for put in 0..PUTS {
        caller.read_exact(&mut entry)?;
        followers
            .iter()
            .try_for_each(|mut follower| follower.write_all(&entry))?;
        log.write_all_at(&entry, put * ENTRY_BYTES as u64)?;
        log.sync_data()?;
        while confirmed.iter().max().is_some_and(|most| *most <= put) {
            let mut sockets: Vec<_> = followers.iter().map(|f| PollFd::new(f, PollFlags::IN)).collect();
            poll(&mut sockets, None)?;
            for ((mut follower, socket), count) in followers.iter().zip(&sockets).zip(&mut confirmed) {
                if !socket.revents().is_empty() {
                    follower.read_exact(&mut [0])?;
                    *count += 1;
                }
            }
        }
        caller.write_all(&[0])?;
    }
    Ok(())
}

/// The median for one or three members, in microseconds. A member that fails closes its socket, which fails this.
pub fn put_us(members: usize, dir: &Path) -> io::Result<f64> {
    std::thread::scope(|scope| {
        let (to_followers, followers): (Vec<_>, Vec<_>) = (1..members).map(|_| pair()).collect::<io::Result<_>>()?;
        for follower in followers {
            scope.spawn(|| member(follower, &[], dir));
        }
        let (mut client, leader) = pair()?;
        scope.spawn(move || member(leader, &to_followers, dir));
        let mut times = Vec::new();
        for _ in 0..PUTS {
            let begun = Instant::now();
            client.write_all(&[2; ENTRY_BYTES])?;
            client.read_exact(&mut [0])?;
            times.push(begun.elapsed().as_secs_f64() * 1e6);
        }
        Ok(median(times.into_iter()))
    })
}
