//! `keelson up`: checks the machine, starts everything, and returns when the node is Ready.
//!
//! The cluster runs in a process of its own that `up` leaves behind; it reports on its standard output, a
//! line each: `step TEXT`, then `ready` or `failed TEXT`.

use crate::cli::UpArgs;
use crate::component::embedded_apiserver;
use crate::fail::{Context, Failure, Result};
use crate::layout::Layout;
use crate::state::State;
use crate::upgrade::{handover, version};
use crate::{cgroups, components, containerd, control, down, images, kubeconfig, network, pki, preflight};
use keelson_print::println;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// How long a start may take until the node must be Ready.
pub const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// The `oom_score_adj` of the cluster's process and of containerd: the kernel ends any pod before them.
const OOM_SCORE: i32 = -999;

/// How often it is looked whether certificates are to be renewed.
const RENEWAL_CHECK: Duration = Duration::from_secs(24 * 3600);

/// Pid of the process that runs the cluster, if one does: it holds a lock for its whole life.
pub fn holder(layout: &Layout) -> Result<Option<i32>> {
    let path = layout.lock_file();
    let mut file = match File::open(&path) {
        Ok(f) => f,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(Failure::new(format!("open {}: {e}", path.display()))),
    };
    match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockShared) {
        Ok(()) => Ok(None),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut text = String::new();
            file.read_to_string(&mut text)
                .context(|| format!("read {}", path.display()))?;
            let pid = text.trim().parse().map_err(|_| {
                Failure::new(format!(
                    "{} is locked but names no process: try again in a moment",
                    path.display()
                ))
            })?;
            Ok(Some(pid))
        }
        Err(e) => Err(Failure::new(format!("lock {}: {e}", path.display()))),
    }
}

/// Takes the lock and writes our pid into it.
pub fn hold(layout: &Layout) -> Result<File> {
    let path = layout.lock_file();
    let mut file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .read(true)
        .write(true)
        .mode(0o600)
        .open(&path)
        .context(|| format!("open {}", path.display()))?;
    rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)
        .map_err(|_| Failure::new(format!("cluster {:?} is being started or is up already", layout.name)))?;
    let write = |f: &mut File| -> std::io::Result<()> {
        f.set_len(0)?;
        f.rewind()?;
        f.write_all(std::process::id().to_string().as_bytes())
    };
    write(&mut file).context(|| format!("write {}", path.display()))?;
    Ok(file)
}

fn already_up(layout: &Layout, args: &UpArgs) -> Result<bool> {
    if holder(layout)?.is_none() {
        return Ok(false);
    }
    if let Some(state) = State::load(layout)?
        && (state.with_flags(&args.cluster, &args.machine)? != state
            || args.snapshots.or(state.snapshots) != state.snapshots)
    {
        return Err(Failure::new(format!(
            "cluster {0:?} is up with other settings: run `keelson down --name {0}` first",
            layout.name
        )));
    }
    let in_force = State::load(layout)?
        .map(|state| state.apiserver_args)
        .unwrap_or_default();
    if embedded_apiserver::merge(&in_force, &args.kube_apiserver_arg) != in_force {
        return Err(Failure::new(format!(
            "cluster {0:?} is up with other flags of the API server: run `keelson down --name {0}` first",
            layout.name
        )));
    }
    match control::ask(layout)? {
        Some(r) if r.ready => println!("cluster {:?} is up already: {} (node Ready)", layout.name, r.server),
        Some(r) => println!(
            "cluster {:?} is up already: {}, but not ready; see `keelson status --name {}`",
            layout.name, r.server, layout.name
        ),
        None => println!("cluster {:?} is being started by another `keelson up`", layout.name),
    }
    Ok(true)
}

/// Starts the cluster in a process of its own and follows its progress.
pub fn background(layout: &Layout, args: &UpArgs) -> Result<()> {
    preflight::root()?;
    if let Some(file) = &args.restore {
        crate::backup::restore(layout, file, args)?;
    }
    if already_up(layout, args)? {
        return Ok(());
    }
    let began = Instant::now();
    spawn(layout, std::env::args_os().skip(1).collect()).inspect_err(|_| {
        if let Ok(Some(_)) = control::ask(layout) {
            println!("  it keeps trying in the background: see `keelson status`");
        }
    })?;
    println!(
        "cluster {:?} is up: node Ready after {:.1} s",
        layout.name,
        began.elapsed().as_secs_f64()
    );
    if State::load(layout)?.is_some_and(|state| state.is_master()) {
        print_next(layout);
    }
    crate::systemd::print_hint(&layout.name);
    Ok(())
}

/// Starts the machine in the background as its state file says.
pub fn resume(layout: &Layout, state: &State) -> Result<()> {
    let mut arguments = vec!["up".into(), "--name".into(), (&layout.name).into()];
    arguments.extend(
        state
            .kubeconfig
            .iter()
            .flat_map(|path| ["--kubeconfig".into(), path.into()]),
    );
    spawn(layout, arguments)
}

/// Runs this program with `arguments`, which begin with `up`, in the background. Returns when the node is Ready.
pub fn spawn(layout: &Layout, arguments: Vec<std::ffi::OsString>) -> Result<()> {
    let program = std::env::current_exe().context(|| "find this program's path")?;
    let mut command = Command::new(program);
    command
        .args(arguments)
        .args(["--foreground", "--report"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    // SAFETY: setsid is async-signal-safe and touches no memory of this process.
    unsafe {
        command.pre_exec(|| {
            let _ = rustix::process::setsid();
            Ok(())
        });
    }
    let mut child = command.spawn().context(|| "start the cluster's process")?;
    let Some(out) = child.stdout.take() else {
        return Err(Failure::new("the cluster's process has no output"));
    };
    for line in BufReader::new(out).lines() {
        let line = line.context(|| "read the cluster's progress")?;
        match line.split_once(' ').unwrap_or((line.as_str(), "")) {
            ("step", text) => println!("  {text}"),
            ("ready", _) => return Ok(()),
            ("waiting", text) => return Err(Failure::new(text)),
            ("failed", text) => {
                // It is about to exit. Until then the failed start has left a process behind.
                let _ = child.wait();
                return Err(Failure::new(text));
            }
            _ => println!("  {line}"),
        }
    }
    let mut rest = String::new();
    if let Some(mut e) = child.stderr.take() {
        let _ = e.read_to_string(&mut rest);
    }
    let rest = rest.lines().last().unwrap_or("it said nothing").to_owned();
    Err(Failure::new(format!(
        "the cluster's process ended early: {rest} (log: {})",
        layout.log_file().display()
    )))
}

fn print_next(layout: &Layout) {
    let context = if layout.name == "keelson" {
        String::new()
    } else {
        format!(" --context {}", layout.name)
    };
    println!();
    println!("Try next:");
    println!("  kubectl{context} get nodes");
    println!(
        "  kubectl{context} create deployment web --image={} --replicas=2 --port=8080",
        images::DEMO_IMAGES[0]
    );
    println!("  kubectl{context} expose deployment web --type=NodePort --port=80 --target-port=8080");
    if preflight::find("kubectl").is_none() {
        println!();
        println!("kubectl is missing from this machine: https://kubernetes.io/docs/tasks/tools/ (1.32 to 1.36)");
    }
}

/// Says how far the start is: to the waiting `up`, and to the log.
pub struct Reporter {
    to_parent: bool,
}

impl Reporter {
    pub fn step(&self, text: &str) {
        tracing::info!("{text}");
        self.line("step", text);
    }
    fn ready(&mut self) {
        self.finish("ready", "");
        tracing::info!("the node is Ready");
    }
    fn line(&self, kind: &str, text: &str) {
        if self.to_parent {
            let mut out = std::io::stdout().lock();
            // Nobody may be listening any more; that is not our failure.
            let _ = writeln!(out, "{kind} {}", text.replace('\n', " "));
            let _ = out.flush();
        }
    }
    /// The last line: from here on nobody reads our output.
    fn finish(&mut self, kind: &str, text: &str) {
        self.line(kind, text);
        if std::mem::take(&mut self.to_parent)
            && let Ok(null) = OpenOptions::new().read(true).write(true).open("/dev/null")
        {
            let _ = rustix::stdio::dup2_stdout(&null);
            let _ = rustix::stdio::dup2_stderr(&null);
            crate::logs::capture_stderr();
        }
    }
}

/// Runs the cluster in this process until it is told to stop.
pub fn foreground(layout: &Layout, kubeconfig: &Path, args: &UpArgs) -> Result<()> {
    preflight::root()?;
    handover::receive()?;
    // With `--report`, the parent process has restored.
    if args.restore.is_some() && !args.report {
        return Err(Failure::new(
            "--restore does not go with --foreground: a service would restore at every start",
        ));
    }
    if !args.report && !handover::in_progress() && already_up(layout, args)? {
        return Ok(());
    }
    let mut reporter = Reporter { to_parent: args.report };
    let outcome = start_and_run(layout, kubeconfig, args, &mut reporter).map_err(handover::roll_back);
    if let Err(e) = &outcome {
        tracing::error!(error = %e, "the cluster ends");
        reporter.finish("failed", &e.to_string());
    }
    outcome
}

fn start_and_run(layout: &Layout, kubeconfig: &Path, args: &UpArgs, reporter: &mut Reporter) -> Result<()> {
    // What can be told without leaving a trace is told first.
    preflight::programs()?;
    preflight::kernel()?;
    preflight::disk(&layout.data)?;
    version::check_start(layout)?;
    let known = State::load(layout)?;
    let fresh = known.is_none();
    let mut state = match known {
        Some(s) if components::has_restarted() => s,
        Some(s) => s.with_flags(&args.cluster, &args.machine)?,
        None => State::choose(&args.cluster, &args.machine)?,
    };
    if !state.is_master() && !args.kube_apiserver_arg.is_empty() {
        return Err(Failure::new("--kube-apiserver-arg: a worker runs no API server"));
    }
    if !state.is_master() && args.snapshots != Default::default() {
        return Err(Failure::new("a worker has no datastore to take snapshots of"));
    }
    state.snapshots = args.snapshots.or(state.snapshots);
    if !handover::in_progress() {
        state.check_ports()?;
    }
    state.follow_addresses();
    if !components::has_restarted() {
        state.apiserver_args = embedded_apiserver::merge(&state.apiserver_args, &args.kube_apiserver_arg);
    }
    // The working directory could keep a file system from being unmounted.
    std::env::set_current_dir("/").context(|| "change to /")?;
    let (api, warnings) =
        embedded_apiserver::options(layout, &state).map_err(|e| embedded_apiserver::explain(e, &state))?;
    let (kubelet, of_kubelet) = crate::component::kubelet::embedded::options(layout, &state)?;
    layout.create()?;
    let lock = handover::lock(|| hold(layout))?;
    crate::logs::init(reporter.to_parent.then(|| layout.log_file()).as_deref())?;
    let remembered = state.kubeconfig.take().filter(|_| components::has_restarted());
    let kubeconfig = remembered.as_deref().unwrap_or(kubeconfig);
    state.kubeconfig = state.is_master().then(|| kubeconfig.to_owned());
    state.save(layout)?;
    if !state.apiserver_args.is_empty() {
        reporter.step(&format!("flags of the API server: {}", state.apiserver_args.join(" ")));
    }
    if let Some(file) = &state.kubelet_config {
        reporter.step(&format!("configuration of the kubelet: {}", file.display()));
    }
    warnings
        .iter()
        .chain(&of_kubelet)
        .for_each(|warning| reporter.step(warning));
    let upgrading = handover::in_progress();
    let outcome = bring_up(
        layout,
        &state,
        components::Settings { api, kubelet },
        kubeconfig,
        reporter,
    );
    if !upgrading && let Err(components::Ended::BeforeReady(e)) = outcome {
        // Nothing half-started stays: a first start is forgotten whole, a later one keeps its data.
        let undone = if fresh {
            down::teardown(layout).and_then(|()| down::forget(layout, Some(&state)))
        } else {
            down::teardown(layout)
        };
        if let Err(again) = undone {
            tracing::error!(error = %again, "undo the start");
        }
        drop(lock);
        return Err(embedded_apiserver::explain(e, &state));
    }
    drop(lock);
    match outcome {
        Ok(()) => Ok(()),
        Err(components::Ended::BeforeReady(e) | components::Ended::Running(e)) => Err(e),
    }
}

fn bring_up(
    layout: &Layout,
    state: &State,
    settings: components::Settings,
    kubeconfig: &Path,
    reporter: &mut Reporter,
) -> Result<(), components::Ended> {
    let before = components::Ended::BeforeReady;
    reporter.step("preparing the node: keys, cgroup, network, containerd");
    let keys = prepare_keys(layout, state).map_err(before)?;
    cgroups::create(&layout.cgroup_parent()).map_err(before)?;
    crate::standard_paths::mount(layout).map_err(before)?;
    network::create(layout, state).map_err(before)?;
    network::write_cni(layout, state).map_err(before)?;
    // Before containerd, which inherits the score and gives no container a lower one.
    crate::memory::set_oom_score(OOM_SCORE);
    containerd::start(layout).map_err(before)?;
    for advice in network::firewall_advice(layout, state) {
        advice.lines().for_each(|line| reporter.step(line));
    }

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(std::thread::available_parallelism().map_or(2, |n| n.get().min(4)))
        // Up to half of these compute for the API server's heavy requests.
        .max_blocking_threads(32)
        .enable_all()
        .build()
        .context(|| "start the runtime")
        .map_err(before)?;
    // A new program must become ready in time, or give way to the previous one.
    let needs_others = !handover::can_roll_back()
        && (state.joined.is_some() || crate::masters::has_others(layout, state).map_err(before)?);
    runtime.block_on(async {
        let cluster = components::start(layout, state, &keys, settings).map_err(before)?;
        let node = async {
            reporter.step(if state.is_master() {
                "starting the datastore, the API server, controllers, scheduler and node agent"
            } else {
                "starting the node agent, and waiting for a master"
            });
            let l = layout.clone();
            let images = tokio::task::spawn_blocking(move || {
                containerd::wait_ready(&l)?;
                // A start that was killed may have left a containerd without them.
                let imported = l.run.join("images-imported");
                if !imported.exists() {
                    images::ensure(&l)?;
                }
                fs::write(&imported, "").context(|| format!("write {}", imported.display()))
            });
            images.await.context(|| "prepare images").and_then(|r| r).map_err(before)?;
            write_kubeconfigs(layout, state, &keys, kubeconfig, kubeconfig::merge).map_err(before)?;
            if !needs_others {
                cluster.wait_ready(READY_TIMEOUT).await.map_err(before)?;
                reporter.ready();
            }
            Ok(())
        };
        let early = tokio::select! {
            r = node => r,
            r = components::signalled() => Err(before(r.err().unwrap_or_else(|| Failure::new("stopped before it was ready")))),
        };
        if early.is_err() {
            cluster.shutdown().await;
            return early;
        }
        tokio::select! {
            ended = cluster.run(layout, state) => ended.map_err(components::Ended::Running),
            () = wait_for_others(&cluster, reporter), if needs_others => Ok(()),
            () = renew(layout, state, &keys, kubeconfig) => Ok(()),
        }
    })
}

/// A machine that depends on others keeps trying, and keeps its containers, for as long as they are away. Never returns.
async fn wait_for_others(cluster: &components::Cluster, reporter: &mut Reporter) {
    while let Err(error) = cluster.wait_ready(READY_TIMEOUT).await {
        tracing::warn!(%error, "waiting for the cluster");
        reporter.finish("waiting", &format!("{error}; check that the masters are up"));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    reporter.ready();
    std::future::pending().await
}

/// Renews a master's certificates, and creates the keys that are missing.
pub fn prepare_keys(layout: &Layout, state: &State) -> Result<pki::Pki> {
    if !state.is_master() {
        return Ok(pki::Pki::of(layout));
    }
    let names = pki::Names {
        node_name: &state.node_name,
        node_ips: &state.node_ips,
        tls_sans: &state.cluster.tls_sans,
        api_service_ip: state.api_service_ip(),
    };
    pki::prepare(layout, &names)
}

/// Renews certificates in time, for as long as the cluster runs. Who uses them reads the files again.
async fn renew(layout: &Layout, state: &State, keys: &pki::Pki, kubeconfig: &Path) {
    loop {
        tokio::time::sleep(RENEWAL_CHECK).await;
        if !keys.is_old() {
            continue;
        }
        match prepare_keys(layout, state)
            .and_then(|keys| write_kubeconfigs(layout, state, &keys, kubeconfig, kubeconfig::renew))
        {
            Ok(()) => tracing::info!("renewed the cluster's certificates"),
            Err(error) => tracing::warn!(%error, "renew the cluster's certificates"),
        }
    }
}

fn write_kubeconfigs(
    layout: &Layout,
    state: &State,
    keys: &pki::Pki,
    user: &Path,
    merge: fn(&Path, &kubeconfig::Entry<'_>) -> Result<()>,
) -> Result<()> {
    if !state.is_master() {
        return Ok(());
    }
    let read = |p: &Path| fs::read(p).context(|| format!("read {}", p.display()));
    let (ca, server) = (read(&keys.ca())?, state.server());
    let with = |pair: &str, write: &dyn Fn(&kubeconfig::Entry<'_>) -> Result<()>| {
        let pair = keys.pair(pair);
        write(&kubeconfig::Entry {
            name: &layout.name,
            server: &server,
            ca: &ca,
            cert: &read(&pair.cert)?,
            key: &read(&pair.key)?,
        })
    };
    with(pki::SUPER_ADMIN, &|entry| {
        kubeconfig::write(&layout.super_admin_kubeconfig(), entry)
    })?;
    with("admin", &|entry| kubeconfig::write(&layout.admin_kubeconfig(), entry))?;
    with("admin", &|entry| merge(user, entry))
}
