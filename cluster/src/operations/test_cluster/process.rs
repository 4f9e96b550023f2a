//! The process of a test cluster, from both sides.
//!
//! The process prints its [`Description`] when it is ready. It ends when its standard input does, so it cannot outlive
//! whoever started it, however they end. The line `detach` there lifts that tie.

use super::directory::{Description, OwnDirectory};
use super::settings::{Plan, Settings};
use crate::host::kubeconfig::{self, Entry};
use keelson_client::untyped;
use keelson_machinery::tree::items;
use keelson_process::program::own_binary;
use keelson_stdx::failure::{Context, Result};
use keelson_storage::memory::Memory;
use keelson_test_cluster::{Keys, TestCluster};
use keelson_upstream::KubernetesVersion;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

const DETACH: &str = "detach";
/// Usage is left out, because only a real kubelet has any.
const INSIGHT_FLAGS: [&str; 2] = [
    "--insight=problems,history,logs,search,explain,state-metrics",
    "--history-size=16Mi",
];

/// A cluster that this process has started. Dropping it stops the cluster.
pub struct ClusterProcess {
    child: Child,
    pub description: Description,
}

impl ClusterProcess {
    /// Starts a cluster, and returns when it is ready. It returns `None` if the cluster has printed why it cannot start.
    pub fn start(name: &str, settings: &Settings, merges_kubeconfig: bool) -> Result<Option<ClusterProcess>> {
        let step = || "start the cluster's process";
        let mut command = Command::new(own_binary()?);
        command
            .args(["test", "up", "--attached", "--output=json", "--name", name])
            .args(settings.to_flags()?);
        if merges_kubeconfig {
            command.arg("--merge-kubeconfig");
        }
        // Without the terminal, it stays through Ctrl-C while the test cleans up.
        // SAFETY: setsid is async-signal-safe and touches no memory of this process.
        unsafe { command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?)) };
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context(step)?;
        let line = child
            .stdout
            .take()
            .and_then(|output| BufReader::new(output).lines().next()?.ok());
        match line {
            Some(line) => Ok(Some(ClusterProcess {
                child,
                description: serde_json::from_str(&line).context(step)?,
            })),
            None => match child.wait().context(step)? {
                status if status.code() == Some(1) => Ok(None),
                status => Err(status).context(step),
            },
        }
    }

    /// Lets the cluster run until `keelson test down`.
    pub fn detach(&mut self) -> Result<()> {
        let input = self.child.stdin.take();
        input
            .map_or(Ok(()), |mut input| writeln!(input, "{DETACH}"))
            .context(|| "keep the cluster")
    }
}

impl Drop for ClusterProcess {
    fn drop(&mut self) {
        if self.child.stdin.take().is_some()
            && let Ok(status) = self.child.wait()
            && !status.success()
        {
            keelson_print::eprintln!("keelson: the test cluster has ended with {status}");
        }
    }
}

/// Runs a cluster in this process until it is stopped. `announce` is called when it is ready.
pub fn serve(
    name: &str,
    settings: &Settings,
    merges_kubeconfig: bool,
    announce: impl FnOnce(&Description),
) -> Result<()> {
    let plan = settings.clone().with_default_nodes().plan()?;
    let directory = OwnDirectory::create(name)?;
    // The log takes the place of the standard error, so that nobody who reads that to its end waits for this process.
    let mut terminal =
        File::from(rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), 0).context(|| "keep the standard error")?);
    keelson_process::logs::init(true);
    keelson_process::logs::use_file(&directory.path.join("log"));
    let stop = watch_for_stop(&directory)?;
    let user_kubeconfig = merges_kubeconfig.then(kubeconfig::default_path);
    let earlier_context = user_kubeconfig
        .as_deref()
        .map(kubeconfig::current_context)
        .unwrap_or_default();
    let running = async {
        let mut warnings = Vec::new();
        let started = start(
            name,
            settings,
            plan,
            &directory,
            user_kubeconfig.as_deref(),
            &mut warnings,
        )
        .await;
        for warning in warnings {
            writeln!(terminal, "warning: {warning}").context(|| "print a warning")?;
        }
        if started.is_err() {
            rustix::stdio::dup2_stderr(&terminal).context(|| "restore the standard error")?;
        }
        let (mut cluster, description) = started?;
        let log = File::options().create(true).append(true).open(&description.log);
        log.and_then(|log| Ok(rustix::stdio::dup2_stderr(log)?))
            .context(|| "redirect the standard error")?;
        drop(terminal);
        announce(&description);
        keelson_allocator::release_free_pages();
        if let Err(error) = keelson_process::memory::release_start_up() {
            tracing::debug!(%error, "release the memory of the start");
        }
        Err(cluster.failed().await)
    };
    let outcome = super::block_on(async {
        tokio::select! {
            biased;
            signalled = keelson_process::signalled() => signalled,
            () = stop.cancelled() => Ok(()),
            outcome = running => outcome,
        }
    });
    keelson_process::logs::close_file();
    outcome.and(user_kubeconfig.map_or(Ok(()), |path| {
        kubeconfig::remove_and_return_to(&path, &context_name(name), &earlier_context)
    }))
}

/// Returns a token that `keelson test down` cancels, and so does the end of the standard input.
fn watch_for_stop(directory: &OwnDirectory) -> Result<CancellationToken> {
    let stop = CancellationToken::new();
    let mut pipe = directory
        .stop_pipe
        .try_clone()
        .context(|| "watch for `keelson test down`")?;
    let on_request = stop.clone();
    std::thread::spawn(move || pipe.read_exact(&mut [0]).map(|()| on_request.cancel()));
    let on_end_of_input = stop.clone();
    std::thread::spawn(move || {
        if !std::io::stdin()
            .lines()
            .map_while(Result::ok)
            .any(|line| line == DETACH)
        {
            on_end_of_input.cancel();
        }
    });
    Ok(stop)
}

/// Returns the name of a cluster's context, which prompts and the console show.
pub fn context_name(cluster_name: &str) -> String {
    format!("simulated-{cluster_name}")
}

async fn start(
    name: &str,
    settings: &Settings,
    plan: Plan,
    directory: &OwnDirectory,
    user_kubeconfig: Option<&Path>,
    warnings: &mut Vec<String>,
) -> Result<(TestCluster, Description)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context(|| "listen on 127.0.0.1")?;
    let address = listener.local_addr().context(|| "listen on 127.0.0.1")?;
    std::net::TcpStream::connect(address)
        .context(|| "connect to 127.0.0.1 (`ip link set lo up` turns that interface on)")?;
    let keys = Keys::create(&directory.path)?;
    let kubernetes = plan.version.unwrap_or(KubernetesVersion::NEWEST);
    let flags: Vec<_> = INSIGHT_FLAGS
        .map(String::from)
        .into_iter()
        .chain(settings.server_flags())
        .collect();
    let options = keys.server_options(kubernetes, address.port(), &flags, warnings)?;
    let cluster = plan
        .start(
            options,
            Arc::new(Memory::default()),
            listener,
            Some(keys.signing_files()),
        )
        .await?;
    let server = format!("https://{address}");
    let entry = Entry {
        name: &context_name(name),
        server: &server,
        ca: keys.ca_certificate.as_bytes(),
        cert: keys.admin_certificate.as_bytes(),
        key: keys.admin_key.as_bytes(),
    };
    if let Some(path) = user_kubeconfig {
        kubeconfig::merge(path, &entry, true)?;
    }
    let description = Description {
        name: name.to_owned(),
        kubeconfig: write_kubeconfig(&directory.path, &entry)?,
        server,
        kubernetes,
        nodes: items(&untyped::get(&cluster.admin, crate::host::api::NODES).await?["items"]).len(),
        simulated: true,
        pid: std::process::id(),
        log: directory.path.join("log"),
    };
    directory.publish(&description)?;
    Ok((cluster, description))
}

fn write_kubeconfig(directory: &Path, entry: &Entry<'_>) -> Result<PathBuf> {
    let mut document = kubeconfig::document(entry);
    // Not every client library knows this field.
    keelson_machinery::tree::remove(&mut document["clusters"][0], "cluster", "tls-server-name");
    let path = directory.join("kubeconfig");
    let written = keelson_stdx::atomic::write_unsynced(&path, format!("{document:#}\n").as_bytes(), 0o600);
    written.context(|| format!("write {}", path.display()))?;
    Ok(path)
}
