//! The two sides: our API server with its datastore in one process, and kube-apiserver with an etcd beside it.

use crate::client::{Client, Request, Target};
use crate::pki::Keys;
use keelson_bench_load::process::{self, Usage, free_ports};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const START_MAX: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(5);
/// A user of the group that may do everything, for setting up.
const ADMIN: &str = "bench-admin";
/// The token of a kubelet, and the name of its node.
pub const KUBELET: &str = "kubelet-token";
pub const NODE: &str = "node-000";
/// The flag that makes one of our components speak the version of the stock programs.
pub const NEWEST_VERSION_FLAG: &str = "--emulated-version=1.37";

#[derive(Clone, Debug)]
pub enum Programs {
    /// `keelson`
    Ours(PathBuf),
    /// `keelson`, with its datastore in a second process.
    OursWithSeparateDatastore(PathBuf),
    Stock {
        apiserver: PathBuf,
        etcd: PathBuf,
    },
}

/// A running API server with what it needs.
pub struct Side {
    pub name: &'static str,
    pub target: Target,
    /// From the start of the API server's process until it was ready.
    pub start: Duration,
    children: Vec<Child>,
    dir: PathBuf,
    programs: Programs,
    args: Vec<OsString>,
}

/// Starts a program whose output goes to `log`.
pub fn spawn(program: &Path, args: &[OsString], log: &Path) -> io::Result<Child> {
    let log = File::options().create(true).append(true).open(log)?;
    Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .map_err(|e| io::Error::new(e.kind(), format!("start {}: {e}", program.display())))
}

fn last_line(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    text.trim_end().lines().last().unwrap_or_default().to_owned()
}

impl Side {
    /// Starts a side in a folder of its own and waits until it is ready.
    pub fn start(programs: &Programs, keys: &Keys, dir: &Path) -> io::Result<Side> {
        Side::start_with(programs, keys, dir, &[])
    }

    /// As [`Side::start`], with further flags of the API server.
    pub fn start_with(programs: &Programs, keys: &Keys, dir: &Path, flags: &[&str]) -> io::Result<Side> {
        std::fs::create_dir_all(dir)?;
        let tokens = dir.join("tokens.csv");
        std::fs::write(
            &tokens,
            format!("{ADMIN},admin,1,system:masters\n{KUBELET},system:node:{NODE},2,system:nodes\n"),
        )?;
        let [port, client, peer] = free_ports(3)?
            .try_into()
            .map_err(|_| io::Error::other("no free ports"))?;
        let flag = |name: &str, value: &Path| {
            let mut text = OsString::from(format!("--{name}="));
            text.push(value);
            text
        };
        let file = |name: &str| keys.file(name);
        let mut args = vec![
            flag("tls-cert-file", &file("server.crt")),
            flag("tls-private-key-file", &file("server.key")),
            flag("client-ca-file", &file("ca.crt")),
            flag("service-account-key-file", &file("accounts.pub")),
            flag("service-account-signing-key-file", &file("accounts.key")),
            flag("token-auth-file", &tokens),
        ];
        args.extend(
            [
                "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
                "--authorization-mode=Node,RBAC",
                "--service-cluster-ip-range=10.203.0.0/16",
                "--bind-address=127.0.0.1",
                "--advertise-address=192.0.2.1",
            ]
            .map(OsString::from),
        );
        args.extend(flags.iter().map(OsString::from));
        args.push(format!("--secure-port={port}").into());
        let mut side = Side {
            name: "",
            target: Target {
                address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
                tls: keys.client.clone(),
                token: ADMIN.to_owned(),
            },
            start: Duration::ZERO,
            children: Vec::new(),
            dir: dir.to_owned(),
            programs: programs.clone(),
            args,
        };
        match programs {
            Programs::Ours(_) => {
                side.name = "ours";
                side.args
                    .splice(..0, ["kube-apiserver", NEWEST_VERSION_FLAG].map(OsString::from));
                side.args.push(flag("data-dir", &dir.join("data")));
            }
            Programs::OursWithSeparateDatastore(keelson) => {
                side.name = "ours";
                side.args
                    .splice(..0, ["kube-apiserver", NEWEST_VERSION_FLAG].map(OsString::from));
                side.start_datastore(keelson, Some("kvstore"), client, peer)?;
            }
            Programs::Stock { etcd, .. } => {
                side.name = "stock";
                side.start_datastore(etcd, None, client, peer)?;
                side.args.push(flag("cert-dir", dir));
            }
        }
        side.run()?;
        Ok(side)
    }

    /// Starts a datastore that takes etcd's flags, and points the API server at it.
    fn start_datastore(&mut self, program: &Path, subcommand: Option<&str>, client: u16, peer: u16) -> io::Result<()> {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let mut args: Vec<OsString> = subcommand.into_iter().map(OsString::from).collect();
        args.extend(["--data-dir".into(), self.dir.join("data").into()]);
        args.extend(
            [
                format!("--listen-client-urls={}", url(client)),
                format!("--advertise-client-urls={}", url(client)),
                format!("--listen-peer-urls={}", url(peer)),
                format!("--initial-advertise-peer-urls={}", url(peer)),
                format!("--initial-cluster=default={}", url(peer)),
                "--quota-backend-bytes=8589934592".to_owned(),
            ]
            .map(OsString::from),
        );
        self.children.push(spawn(program, &args, &self.dir.join("etcd.log"))?);
        self.args.push(format!("--etcd-servers={}", url(client)).into());
        Ok(())
    }

    fn run(&mut self) -> io::Result<()> {
        let program = match &self.programs {
            Programs::Ours(program) | Programs::OursWithSeparateDatastore(program) => program,
            Programs::Stock { apiserver, .. } => apiserver,
        };
        let begin = Instant::now();
        self.children
            .push(spawn(program, &self.args, &self.dir.join("apiserver.log"))?);
        self.wait_ready(begin)?;
        self.start = begin.elapsed();
        Ok(())
    }

    /// Starts the API server's process anew on the same data; an etcd goes on.
    pub fn restart(&mut self) -> io::Result<()> {
        let last = self.children.pop();
        process::stop(last.into_iter().collect())?;
        self.run()
    }

    /// As [`Side::restart`], after SIGKILL.
    pub fn crash(&mut self) -> io::Result<()> {
        if let Some(mut server) = self.children.pop() {
            server.kill()?;
            server.wait()?;
        }
        self.run()
    }

    /// Its processes.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.children.iter().map(Child::id)
    }

    fn wait_ready(&mut self, begin: Instant) -> io::Result<()> {
        let ready = Request::get("/readyz");
        loop {
            for child in &mut self.children {
                if let Some(status) = child.try_wait()? {
                    let logs = ["etcd.log", "apiserver.log"].map(|name| last_line(&self.dir.join(name)));
                    let why = format!("a server ended at its start ({status})\n{}", logs.join("\n"));
                    return Err(io::Error::other(why));
                }
            }
            if let Ok(mut client) = Client::open(&self.target)
                && client.call(&ready).is_ok_and(|answer| answer == b"ok")
            {
                return Ok(());
            }
            if begin.elapsed() > START_MAX {
                return Err(io::Error::other(format!("{} is not ready within a minute", self.name)));
            }
            std::thread::sleep(LOOK);
        }
    }

    /// What all processes of the side have used.
    pub fn usage(&self) -> io::Result<Usage> {
        process::usage(self.children.iter().map(Child::id), &self.dir)
    }

    /// What the API server's process has used: ours has the datastore in it.
    pub fn server_usage(&self) -> io::Result<Usage> {
        process::usage(self.children.last().map(Child::id).into_iter(), &self.dir)
    }

    pub fn forget_peak(&self) -> io::Result<()> {
        self.children.last().map_or(Ok(()), |c| process::forget_peak(c.id()))
    }

    /// The most memory that the API server's process held at a time since `forget_peak`.
    pub fn peak_bytes(&self) -> io::Result<u64> {
        self.children.last().map_or(Ok(0), |c| process::peak_bytes(c.id()))
    }

    pub fn stop(mut self) -> io::Result<()> {
        // The API server first: without an etcd it would wait for one.
        while let Some(child) = self.children.pop() {
            process::stop(vec![child])?;
        }
        Ok(())
    }
}

impl Drop for Side {
    fn drop(&mut self) {
        for child in &mut self.children {
            // Already ended is as good.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
