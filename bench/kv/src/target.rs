//! A cluster of one kind, started for one round with the same settings as the other kind, and what the kernel says its
//! processes used.

use crate::socket::SECURE;
use crate::unary;
use crate::workload::{Data, Wire};
use keelson_bench_load::process::{self, Usage, free_ports};
use keelson_proto::etcdserverpb as pb;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const START_MAX: Duration = Duration::from_secs(60);
/// Members count as quiet when they use less than this share of a core, which leaves room for our scrub.
const QUIET_CORE_SHARE: f64 = 0.25;
const QUIET_PERIOD: Duration = Duration::from_millis(200);
const LOOK: Duration = Duration::from_millis(2);

/// A program that takes etcd's flags.
#[derive(Clone)]
pub struct Kind {
    pub name: &'static str,
    pub program: PathBuf,
    /// Ours alone looks at it.
    pub threads: usize,
}

struct Process {
    child: Child,
    client: u16,
    /// Where `/health` is served without TLS.
    health: u16,
}

/// Running members with their data in one folder.
pub struct Cluster {
    kind: Kind,
    members: Vec<Process>,
    dir: PathBuf,
    /// For clients, members, metrics and HTTP.
    ports: Vec<[u16; 4]>,
    wire: Wire,
    /// Whether our members have their value cache, from the next start on.
    pub has_value_cache: bool,
    /// How much longer each sync of the first member takes, from the next start on.
    pub first_member_sync_delay: Option<Duration>,
}

impl Cluster {
    /// Starts so many members on an empty folder and waits until each is healthy.
    pub fn start(kind: &Kind, members: usize, dir: &Path) -> io::Result<Cluster> {
        Cluster::start_for(kind, &Data::new(members, 0, 0), dir)
    }

    /// The same, with the members and the wire of `data`.
    pub fn start_for(kind: &Kind, data: &Data, dir: &Path) -> io::Result<Cluster> {
        let ports = free_ports(data.members * 4)?.as_chunks().0.to_vec();
        let mut cluster = Cluster {
            wire: data.wire,
            has_value_cache: true,
            first_member_sync_delay: None,
            kind: kind.clone(),
            members: Vec::new(),
            dir: dir.to_owned(),
            ports,
        };
        cluster.run()?;
        Ok(cluster)
    }

    /// Starts the members on what is in their folders; how long it took until all were healthy.
    pub fn run(&mut self) -> io::Result<Duration> {
        let begin = Instant::now();
        for n in 0..self.ports.len() {
            let process = self.spawn(n, "new")?;
            self.members.push(process);
        }
        for member in &mut self.members {
            wait_healthy(member, begin)?;
        }
        Ok(begin.elapsed())
    }

    /// Returns the command of a member, without etcd's flags.
    fn command(&self, member: usize) -> Command {
        let mut command = Command::new(&self.kind.program);
        if let Some(delay) = self.first_member_sync_delay.filter(|_| member == 0) {
            // With these options the member stays our child, and only its syncs are stopped.
            command = Command::new("strace");
            command
                .args([
                    "--daemonize",
                    "--follow-forks",
                    "--seccomp-bpf",
                    "--output=/dev/null",
                    "--trace=fsync,fdatasync",
                ])
                .arg(format!("--inject=fsync,fdatasync:delay_exit={}", delay.as_micros()))
                .arg(&self.kind.program);
        }
        if self.kind.program.file_name().is_some_and(|name| name == "keelson") {
            command.arg("kvstore");
        }
        if !self.has_value_cache {
            // etcd would refuse the flag, and passes over the variable.
            command.env("ETCD_VALUE_CACHE_BYTES", "0");
        }
        command
    }

    /// Stops the members and starts them again.
    pub fn restart(&mut self, has_value_cache: bool) -> io::Result<()> {
        self.stop()?;
        self.has_value_cache = has_value_cache;
        self.run().map(drop)
    }

    /// Waits until the members have done what a start or a filling left them to do, but no longer than a start may take.
    pub fn wait_until_quiet(&self) -> io::Result<()> {
        let began = Instant::now();
        while began.elapsed() < START_MAX {
            let before = self.usage()?;
            std::thread::sleep(QUIET_PERIOD);
            if self.usage()?.since(before).cpu_seconds < QUIET_PERIOD.as_secs_f64() * QUIET_CORE_SHARE {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether these members are Keelson's.
    pub fn is_ours(&self) -> bool {
        self.kind.name == "ours"
    }

    /// Returns the directory that holds the members' data.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn spawn(&self, n: usize, state: &str) -> io::Result<Process> {
        let [client, peer, metrics, http] = self.ports.get(n).copied().unwrap_or_default();
        let (scheme, health) = if self.wire == Wire::Plain {
            ("http", client)
        } else {
            ("https", metrics)
        };
        let mut secure = Vec::new();
        if self.wire != Wire::Plain {
            secure = vec![
                "--auto-tls".into(),
                "--peer-auto-tls".into(),
                format!("--listen-metrics-urls=http://127.0.0.1:{metrics}"),
            ];
        }
        if self.wire == Wire::TlsApart {
            secure.push(format!("--listen-client-http-urls=https://127.0.0.1:{http}"));
        }
        let peers: Vec<_> = self
            .ports
            .iter()
            .enumerate()
            .map(|(n, [_, peer, ..])| format!("m{n}={scheme}://127.0.0.1:{peer}"))
            .collect();
        let [clients_at, peers_at] = [client, peer].map(|port| format!("{scheme}://127.0.0.1:{port}"));
        let log = File::create(self.dir.join(format!("m{n}.log")))?;
        let child = self
            .command(n)
            .args(["--name", &format!("m{n}")])
            .arg("--data-dir")
            .arg(self.dir.join(format!("m{n}")))
            .args(["--listen-client-urls", &clients_at])
            .args(["--advertise-client-urls", &clients_at])
            .args(["--listen-peer-urls", &peers_at])
            .args(["--initial-advertise-peer-urls", &peers_at])
            .args(["--initial-cluster", &peers.join(",")])
            .args(["--initial-cluster-state", state, "--quota-backend-bytes", "68719476736"])
            .args(secure)
            .env("KEELSON_DATASTORE_THREADS", self.kind.threads.to_string())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .map_err(|e| io::Error::new(e.kind(), format!("start {}: {e}", self.kind.program.display())))?;
        Ok(Process { child, client, health })
    }

    /// Adds a learner on an empty folder and starts it; its client address. It has nothing yet.
    pub fn add_learner(&mut self) -> io::Result<String> {
        let [client, peer] = free_ports(2)?[..] else {
            return Err(io::Error::other("no free ports"));
        };
        let request = pb::MemberAddRequest {
            peer_ur_ls: vec![format!("http://127.0.0.1:{peer}")],
            is_learner: true,
        };
        let path = "/etcdserverpb.Cluster/MemberAdd";
        unary::ask::<pb::MemberAddResponse>(&self.address(), path, &request, START_MAX)?;
        self.ports.push([client, peer, 0, 0]);
        let process = self.spawn(self.members.len(), "existing")?;
        self.members.push(process);
        Ok(format!("127.0.0.1:{client}"))
    }

    pub fn is_running(&self) -> bool {
        !self.members.is_empty()
    }

    /// The client address of the first member.
    pub fn address(&self) -> String {
        self.addresses().into_iter().next().unwrap_or_default()
    }

    /// Client addresses of all members.
    pub fn addresses(&self) -> Vec<String> {
        let scheme = if self.wire == Wire::Plain { "" } else { SECURE };
        self.members
            .iter()
            .map(|m| format!("{scheme}127.0.0.1:{}", m.client))
            .collect()
    }

    /// The client address of the leader.
    pub fn leader(&self) -> io::Result<String> {
        let leads =
            |address: &String| unary::status(address).is_ok_and(|s| s.header.is_some_and(|h| h.member_id == s.leader));
        self.addresses()
            .into_iter()
            .find(leads)
            .ok_or_else(|| io::Error::other("no member leads"))
    }

    /// Takes back [`Cluster::add_learner`].
    pub fn remove_learner(&mut self, address: &str) -> io::Result<()> {
        let request = pb::MemberRemoveRequest {
            id: unary::status(address)?.header.map_or(0, |h| h.member_id),
        };
        process::stop(self.members.pop().map(|m| m.child).into_iter().collect())?;
        self.ports.pop();
        unary::ask::<pb::MemberRemoveResponse>(
            &self.address(),
            "/etcdserverpb.Cluster/MemberRemove",
            &request,
            START_MAX,
        )?;
        std::fs::remove_dir_all(self.dir.join(format!("m{}", self.members.len())))
    }

    pub fn usage(&self) -> io::Result<Usage> {
        process::usage(self.members.iter().map(|m| m.child.id()), &self.dir)
    }

    /// From here on `peak_bytes` starts anew.
    pub fn forget_peak(&self) -> io::Result<()> {
        self.members.iter().try_for_each(|m| process::forget_peak(m.child.id()))
    }

    /// The most that was resident at a time, of each member, since `forget_peak`.
    pub fn peak_bytes(&self) -> io::Result<u64> {
        self.members.iter().map(|m| process::peak_bytes(m.child.id())).sum()
    }

    /// Ends a single member by SIGTERM, kills several, and waits until they have gone.
    pub fn stop(&mut self) -> io::Result<()> {
        let mut members = std::mem::take(&mut self.members);
        // etcd's leader would try for seven seconds to hand over to members that are stopping too.
        if members.len() > 1 {
            members.iter_mut().try_for_each(|m| m.child.kill())?;
        }
        process::stop(members.into_iter().map(|m| m.child).collect())
            .map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", self.kind.name)))
    }

    /// Bytes that the folders take on disk.
    pub fn disk_bytes(&self) -> io::Result<u64> {
        fn walk(path: &Path) -> io::Result<u64> {
            use std::os::unix::fs::MetadataExt;
            let mut bytes = 0;
            for entry in std::fs::read_dir(path)? {
                let entry = entry?;
                let meta = entry.metadata()?;
                bytes += if meta.is_dir() {
                    walk(&entry.path())?
                } else {
                    meta.blocks() * 512
                };
            }
            Ok(bytes)
        }
        walk(&self.dir)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            // Already ended is as good.
            let _ = member.child.kill();
            let _ = member.child.wait();
        }
    }
}

fn wait_healthy(member: &mut Process, begin: Instant) -> io::Result<()> {
    use std::io::{Read, Write};
    loop {
        if let Some(status) = member.child.try_wait()? {
            return Err(io::Error::other(format!("a member ended at its start: {status}")));
        }
        if let Ok(mut socket) = std::net::TcpStream::connect(("127.0.0.1", member.health)) {
            socket.set_read_timeout(Some(Duration::from_secs(5)))?;
            let asked = socket.write_all(b"GET /health HTTP/1.1\r\nhost: bench\r\nconnection: close\r\n\r\n");
            let mut answer = Vec::new();
            if asked.is_ok() && socket.read_to_end(&mut answer).is_ok() && answer.starts_with(b"HTTP/1.1 200") {
                return Ok(());
            }
        }
        if begin.elapsed() > START_MAX {
            return Err(io::Error::other("a member is not healthy within a minute"));
        }
        std::thread::sleep(LOOK);
    }
}
