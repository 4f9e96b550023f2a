//! The processes of the control plane that is measured.

use crate::Result;
use crate::connection::Server;
use crate::copies::{self, NODE_PREFIX, POD_RANGE};
use crate::phases::Options;
use keelson_bench_apiserver::pki::Keys;
pub use keelson_bench_apiserver::servers::{NEWEST_VERSION_FLAG, Programs};
use keelson_bench_apiserver::servers::{Side, spawn};
use keelson_bench_load::process::{self, Usage};
use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

const CLUSTER: &str = "scale";
const DIRECTORY: &str = "/var/lib/keelson/scale";
/// What the default pod ranges hold.
pub(crate) const DEFAULT_NODES_MAX: usize = 8448;
const START_TRIES: usize = 120;
/// Nothing limits the rate of a component's requests.
const UNLIMITED: [&str; 4] = [
    "--leader-elect=false",
    "--secure-port=0",
    "--kube-api-qps=100000",
    "--kube-api-burst=100000",
];

/// A program with its first arguments.
pub type CommandLine = Vec<OsString>;

/// Processes that are killed when this is dropped.
#[derive(Default)]
struct Children(Vec<Child>);

impl Drop for Children {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // It may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Children {
    fn start(commands: &[CommandLine], dir: &Path) -> Result<Children> {
        let mut children = Children::default();
        for (program, args) in commands.iter().filter_map(|command| command.split_first()) {
            children.0.push(spawn(program.as_ref(), args, &dir.join("master.log"))?);
        }
        Ok(children)
    }
}

/// A running control plane. It is killed when dropped.
pub struct Master {
    children: Children,
    commands: Vec<CommandLine>,
    /// The API server and its store, where they are processes of their own.
    pub(crate) side: Option<Side>,
    pub(crate) server: Server,
    dir: PathBuf,
    /// Whether its processes end by SIGTERM. An instrumented program writes its counts only then.
    stops_in_order: bool,
}

impl Drop for Master {
    fn drop(&mut self) {
        if self.stops_in_order
            && let Err(error) = self.stop_children().and(self.side.take().map_or(Ok(()), Side::stop))
        {
            keelson_print::eprintln!("error: {error}");
        }
    }
}

impl Master {
    /// `keelson up` with its defaults, on this machine: with a kubelet, routes to all nodes, and rules for all Services.
    pub fn up(keelson: &Path, options: &Options, dir: &Path) -> Result<Master> {
        let port = process::free_ports(1)?[0];
        let args = ["up", "--foreground", "--name", CLUSTER, "--api-port", &port.to_string()].map(OsString::from);
        let is_wide = options.nodes >= DEFAULT_NODES_MAX || options.copies > 1;
        let ranges = Vec::from_iter(is_wide.then(|| format!("--add-cluster-cidr={POD_RANGE}@{NODE_PREFIX}").into()));
        let commands = vec![[&[keelson.into()][..], &args, &ranges].concat()];
        let children = Children::start(&commands, dir)?;
        for _ in 0..START_TRIES {
            std::thread::sleep(Duration::from_millis(500));
            // The first token gives workers their rights.
            if Command::new(keelson)
                .args(["token", "create", "--name", CLUSTER])
                .output()?
                .status
                .success()
            {
                let keys = Path::new(DIRECTORY).join("pki");
                let server = Server::new((Ipv4Addr::LOCALHOST, port).into(), &keys)?;
                return Ok(Master {
                    children,
                    commands,
                    side: None,
                    server,
                    dir: dir.to_owned(),
                    stops_in_order: false,
                });
            }
        }
        Err(format!(
            "the cluster did not start: {}",
            std::fs::read_to_string(dir.join("master.log"))?
        )
        .into())
    }

    /// API server, controller manager and scheduler as processes of their own, on loopback.
    pub fn apart(server: &Programs, mut manager: CommandLine, scheduler: CommandLine, dir: &Path) -> Result<Master> {
        let keys = Keys::make(dir)?;
        let (side, kubeconfig) = (Side::start(server, &keys, dir)?, dir.join("kubeconfig"));
        std::fs::write(&kubeconfig, keys.kubeconfig(&side.target))?;
        manager.extend(["--allocate-node-cidrs", "--cluster-cidr=10.0.0.0/9", "--root-ca-file"].map(OsString::from));
        manager.push(keys.file("ca.crt").into());
        let mut commands = vec![manager, scheduler];
        for command in &mut commands {
            command.extend(
                UNLIMITED
                    .map(OsString::from)
                    .into_iter()
                    .chain(["--kubeconfig".into(), (&kubeconfig).into()]),
            );
        }
        Ok(Master {
            children: Children::start(&commands, dir)?,
            commands,
            server: Server::new(side.target.address, dir)?,
            side: Some(side),
            dir: dir.to_owned(),
            stops_in_order: false,
        })
    }

    /// Starts our three components as [`Master::apart`] does.
    pub fn ours_apart(keelson: &Path, dir: &Path) -> Result<Master> {
        let [manager, scheduler] = ["kube-controller-manager", "kube-scheduler"]
            .map(|name| vec![keelson.into(), name.into(), NEWEST_VERSION_FLAG.into()]);
        Master::apart(&Programs::Ours(keelson.into()), manager, scheduler, dir)
    }

    /// Starts the same for the training of the published build, which must end them by SIGTERM.
    pub fn for_training(keelson: &Path, dir: &Path) -> Result<Master> {
        let mut master = Master::ours_apart(keelson, dir)?;
        master.stops_in_order = true;
        Ok(master)
    }

    fn stop_children(&mut self) -> std::io::Result<()> {
        process::stop(std::mem::take(&mut self.children.0))
    }

    /// Kills it and starts it again. An etcd goes on.
    pub(crate) fn crash(&mut self) -> Result<()> {
        if self.stops_in_order {
            self.stop_children()?;
            self.side.as_mut().map(Side::restart).transpose()?;
        } else {
            self.children = Children::default();
            self.side.as_mut().map(Side::crash).transpose()?;
        }
        self.children = Children::start(&self.commands, &self.dir)?;
        Ok(())
    }

    /// Kills it, multiplies what its `nodes` hollow nodes hold, and starts it again.
    pub(crate) async fn multiply(&mut self, nodes: usize, copies: usize) -> Result<()> {
        self.children = Children::default();
        copies::multiply(&Path::new(DIRECTORY).join("store"), nodes, copies).await?;
        self.crash()
    }

    fn pids(&self) -> impl Iterator<Item = u32> {
        self.children
            .0
            .iter()
            .map(Child::id)
            .chain(self.side.iter().flat_map(Side::pids))
    }

    /// Returns whether our datastore is reading all its files, as it does once after each start.
    pub(crate) fn is_scrubbing(&self) -> bool {
        let threads = self
            .pids()
            .flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")));
        let mut threads = threads.flatten().flatten();
        threads.any(|thread| std::fs::read(thread.path().join("comm")).is_ok_and(|name| name == b"scrub\n"))
    }

    pub(crate) fn usage(&self) -> Result<Usage> {
        Ok(process::usage(self.pids(), &self.dir)?)
    }

    /// The most memory since the last call.
    pub(crate) fn take_peak_bytes(&self) -> Result<u64> {
        let peak = self.pids().map(process::peak_bytes).sum::<std::io::Result<u64>>()?;
        self.pids().try_for_each(process::forget_peak)?;
        Ok(peak)
    }
}
