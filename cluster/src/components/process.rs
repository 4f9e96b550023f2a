//! Runs the cluster's process, which is `keelson up --foreground`.
//!
//! A first start that fails is undone. An upgrade or a change of settings that fails rolls back to what ran before. Any
//! other start either stops before it has changed anything, or runs what it can and keeps trying.

use super::{Cluster, Ended, machine};
use crate::components;
use crate::host::containerd::Setup;
use crate::host::kubeconfig::targets;
use crate::host::lock::{self, CommandLock};
use crate::host::progress::{self, Progress};
use crate::host::start_request::READY_TIMEOUT;
use crate::host::{data_directory, handover, preflight, previous_binary, runtime, standard_node, watchdog};
use crate::operations::down::{self, REMOVED};
use crate::operations::options::ComponentOptions;
use crate::operations::up::{launch, plan};
use crate::state::State;
use crate::state::config::Config;
use crate::state::data::delete::{self, Attempt};
use crate::state::data::{place, store, survey};
use crate::state::layout::Layout;
use crate::state::pki::{self, worker};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use std::cell::Cell;
use std::time::Duration;

/// The `oom_score_adj` of the cluster's process and of containerd. The kernel kills any pod before them.
const OOM_SCORE: i32 = -999;
const RETRY: Duration = Duration::from_secs(1);

/// Where the cluster's process gets its settings from.
pub enum Start {
    /// A command has checked this state, and holds the commands' lock for the start.
    Requested(Box<State>),
    /// The process has replaced itself, so the state file is newer than its flags.
    Restarted,
    /// A user or a service manager has started the process with these settings.
    Direct(Box<Config>, CommandLock),
    /// This process was the watchdog of one that has crashed.
    AfterCrash(CommandLock),
}

/// Runs the cluster in this process until it is stopped. With `is_detached`, no terminal or service manager is
/// attached: nothing is logged to standard error, and a watchdog restarts the process.
pub fn run(layout: &Layout, start: Start, is_detached: bool) -> Result<()> {
    let _lock = handover::lock(|| lock::hold(layout))?;
    let has_crashed = matches!(start, Start::AfterCrash(_));
    let (config, requested) = match start {
        Start::Requested(state) => (None, Some(*state)),
        Start::Restarted => (None, None),
        Start::AfterCrash(command_lock) => {
            drop(command_lock);
            (None, None)
        }
        Start::Direct(config, command_lock) => {
            drop(command_lock);
            (Some(*config), None)
        }
    };
    keelson_process::logs::init(is_detached);
    let process = Process {
        layout,
        progress: Progress::new(progress::open(layout, config.is_some() || has_crashed)?),
        is_detached,
        has_crashed,
        has_been_ready: Cell::new(false),
    };
    let outcome = process.start(config.as_ref(), requested).map_err(handover::roll_back);
    process.tolerate(true, watchdog::dismiss(layout))?;
    outcome.inspect_err(|error| process.progress.failed(&error.to_string()))
}

struct Process<'a> {
    layout: &'a Layout,
    progress: Progress,
    is_detached: bool,
    has_crashed: bool,
    has_been_ready: Cell<bool>,
}

impl Process<'_> {
    fn start(&self, config: Option<&Config>, requested: Option<State>) -> Result<()> {
        config
            .iter()
            .flat_map(|config| &config.notes)
            .for_each(|line| self.progress.step(line));
        let layout = self.layout;
        let was_requested = requested.is_some();
        let has_external_runtime = runtime::is_external(layout, config)
            || requested
                .as_ref()
                .is_some_and(|state| state.external_runtime().is_some());
        let Some(known) = data_directory::load_state(layout)? else {
            let attempt = Attempt::begin(layout);
            let checked = preflight::machine(has_external_runtime).and_then(|()| data_directory::check_new(layout));
            let state = checked.and_then(|()| match (requested, config) {
                (Some(state), _) => Ok(state),
                (None, Some(config)) => plan::state(None, config, true),
                (None, None) => data_directory::existing(layout),
            });
            return match state.and_then(|state| self.run_with(state, true)) {
                Err(error) if !self.has_been_ready.get() => {
                    if let Err(error) = down::teardown(layout).and_then(|()| attempt.undo()) {
                        tracing::error!(%error, "undo the start");
                    }
                    // A service that started again would lack the command's flags.
                    Err(if was_requested { error.permanent() } else { error })
                }
                outcome => outcome,
            };
        };
        known.log_format.unwrap_or_default().apply();
        keelson_process::logs::use_file(&layout.log_file());
        if self.has_crashed {
            tracing::error!("the cluster's process has crashed or was killed, and starts again");
        }
        self.start_watchdog();
        previous_binary::notice(layout)
            .iter()
            .for_each(|line| self.progress.step(line));
        match preflight::machine(has_external_runtime) {
            Err(error) if !handover::can_roll_back() => self.progress.step(&error.to_string()),
            checked => checked?,
        }
        let state = match (requested, config) {
            (Some(state), _) => state,
            (None, Some(config)) if config.joins.is_none() => plan::state(Some(&known), config, true)?,
            // The flags are older than the state file.
            (None, _) => known,
        };
        self.run_with(state, false)
    }

    fn run_with(&self, mut state: State, is_first: bool) -> Result<()> {
        let layout = self.layout;
        let progress = &self.progress;
        state.log_format.unwrap_or_default().apply();
        let keeps_trying = !is_first && !handover::can_roll_back();
        progress.step("preparing the node: keys, cgroup, network, containerd");
        survey::check_files(layout, &state)?;
        if is_first {
            state.external_runtime().map_or(Ok(()), runtime::check_external)?;
        }
        if state.is_master() && !crate::state::control_plane::is_changing(layout)? {
            store::check(layout)?;
        }
        if !handover::in_progress() {
            state.check_ports(None)?;
        }
        state.follow_addresses();
        crate::host::proxies::put_in_force(&state);
        let (mut settings, notes) = plan::settings(layout, &state)?;
        notes.iter().for_each(|line| progress.step(line));
        // The working directory could keep a file system from being unmounted.
        std::env::set_current_dir("/").context(|| "change to /")?;
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        layout.create()?;
        place::link_folders(layout, &state)?;
        keelson_process::logs::use_file(&layout.log_file());
        plan::record(layout, &state)?;
        // Settings that may be rolled back are saved only after they have worked.
        if !handover::can_roll_back() {
            self.tolerate(keeps_trying, state.save(layout))?;
        }
        self.prepare_keys(&state, keeps_trying)?;
        // This comes before containerd starts, which inherits the score and gives no container a lower one.
        keelson_process::memory::set_oom_score(OOM_SCORE);
        self.tolerate(keeps_trying, machine::prepare(layout, &state))?;
        for obstacle in standard_node::obstacles(layout) {
            progress.step(&obstacle.message);
        }
        // Only now is it known which standard places containerd may use.
        settings.containerd = Setup::load(layout, &state)?;
        for advice in crate::host::network::firewall_advice(layout, &state) {
            advice.lines().for_each(|line| progress.step(line));
        }
        match self.serve(&state, settings, is_first, keeps_trying)? {
            Ended::Stopped if is_first && !self.has_been_ready.get() => {
                Err(Failure::new("stopped before it was ready"))
            }
            Ended::Stopped => Ok(()),
            Ended::Removed => {
                write_private(&layout.removed_marker(), b"")?;
                down::stop_pods(layout, Some(&state), down::Pace::Graceful);
                down::teardown(layout)?;
                Err(Failure::new(REMOVED).permanent())
            }
        }
    }

    /// Logs a failure and continues if `keeps_trying`. The components then report the failure, and try again.
    fn tolerate(&self, keeps_trying: bool, outcome: Result<()>) -> Result<()> {
        match outcome {
            Err(error) if keeps_trying => self.progress.step(&error.to_string()),
            outcome => outcome?,
        }
        Ok(())
    }

    fn start_watchdog(&self) {
        if self.is_detached
            && let Err(error) = watchdog::start(self.layout)
        {
            self.progress.step(&error.to_string());
        }
    }

    fn prepare_keys(&self, state: &State, keeps_trying: bool) -> Result<()> {
        if state.is_master() {
            let prepared = pki::prepare(self.layout, state)?;
            prepared.warnings.iter().for_each(|line| self.progress.step(line));
            return Ok(());
        }
        // Only a corrected clock or a new join ends this wait.
        if let Err(error) = worker::check_expiry(self.layout) {
            if !keeps_trying {
                return Err(error);
            }
            self.wait(&error);
            while worker::check_expiry(self.layout).is_err() {
                std::thread::sleep(RETRY);
            }
        }
        Ok(())
    }

    fn serve(&self, state: &State, settings: ComponentOptions, is_first: bool, keeps_trying: bool) -> Result<Ended> {
        let threads = std::thread::available_parallelism().map_or(2, usize::from);
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(threads)
            // Up to 16 threads serve the API server's heavy requests, and one for each core loads its caches.
            .max_blocking_threads(32 + threads)
            .on_thread_park(keelson_allocator::release_thread_cache_if_due)
            .enable_all()
            .build()
            .context(|| "start the runtime")?;
        runtime.block_on(async {
            let cluster = components::start(self.layout, state, settings)?;
            self.progress.step(if state.is_master() {
                "starting the datastore, the API server, controllers, scheduler and node agent"
            } else {
                "starting the node agent, and waiting for a master"
            });
            let failure = async {
                match self.become_ready(&cluster, state, is_first, keeps_trying).await {
                    Ok(()) => std::future::pending().await,
                    Err(failure) => failure,
                }
            };
            cluster.run(failure).await
        })
    }

    async fn become_ready(&self, cluster: &Cluster, state: &State, is_first: bool, keeps_trying: bool) -> Result<()> {
        let mut reported = String::new();
        while let Err(error) = cluster.wait_ready(READY_TIMEOUT).await {
            if !keeps_trying {
                return Err(error);
            }
            if std::mem::replace(&mut reported, error.to_string()) != reported {
                self.wait(&error);
            }
            tokio::time::sleep(RETRY).await;
        }
        if handover::can_roll_back() {
            state.save(self.layout)?;
        }
        if is_first {
            crate::state::data::sync_disk(&self.layout.data)?;
            self.start_watchdog();
        }
        self.tolerate(true, previous_binary::discard_if_upgraded(self.layout))?;
        self.has_been_ready.set(true);
        let watched_directories = [
            Some(self.layout.image_archives()),
            state.is_master().then(|| self.layout.applied_manifests()),
        ];
        let created = watched_directories
            .iter()
            .flatten()
            .try_for_each(std::fs::create_dir_all)
            .context(|| "create the directories for images and manifests");
        self.tolerate(true, created.and(place::mark(self.layout, state)))?;
        let problems = targets::merge(self.layout, state, is_first);
        problems.iter().for_each(|problem| tracing::warn!("{problem}"));
        self.tolerate(true, delete::scratch(&self.layout.removed_marker()))?;
        cluster.set_ready();
        self.progress.ready();
        Ok(())
    }

    fn wait(&self, why: &Failure) {
        self.progress.waiting(&why.to_string());
        handover::give_up(&launch::keeps_trying(&why.to_string()));
    }
}
