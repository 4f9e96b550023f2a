//! This binary as envtest's etcd, kube-apiserver or kubectl.

use super::super::directory::has_process;
use super::super::settings::Settings;
use super::{MESSAGES_FILE, is_own_script};
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_test_cluster::{ADVERTISED_ADDRESS, describe_flag_error, parse_server_flags};
use keelson_upstream::KubernetesVersion;
use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

const PARENT_CHECK: Duration = Duration::from_millis(100);

/// The binary that this process stands in for.
#[derive(Clone, Copy, clap::ValueEnum)]
pub enum Role {
    Etcd,
    KubeApiserver,
    Kubectl,
}

/// Plays a role with the arguments that envtest has given. `owner` is the directory of `keelson test envtest`.
pub fn play(role: Role, settings: &Settings, owner: Option<&Path>, arguments: &[OsString]) -> Result<()> {
    let outcome = match role {
        Role::Etcd => run_datastore(owner, arguments),
        Role::KubeApiserver => run_api_server(settings, owner, arguments).context(|| "kube-apiserver"),
        Role::Kubectl => Err(become_kubectl(arguments)),
    };
    outcome.inspect_err(|failure| report(owner, &[failure.to_string()]))
}

/// Passes messages to the command that has started the test. The file also proves that Keelson has run.
fn report(owner: Option<&Path>, messages: &[String]) {
    let Some(owner) = owner else { return };
    let text: String = messages.iter().map(|message| format!("{message}\n")).collect();
    let file = std::fs::File::options()
        .create(true)
        .append(true)
        .open(owner.join(MESSAGES_FILE));
    if let Err(error) = file.and_then(|mut file| file.write_all(text.as_bytes())) {
        keelson_print::eprintln!("keelson: write to {}: {error}", owner.display());
    }
}

/// Ends this process when the test does, or the command around it.
///
/// PR_SET_PDEATHSIG would follow the thread that started this process, and Go ends threads.
fn end_with_parent(owner: Option<&Path>) {
    let parent = std::os::unix::process::parent_id();
    let owner = owner.map(Path::to_owned);
    std::thread::spawn(move || {
        while std::os::unix::process::parent_id() == parent && owner.as_deref().is_none_or(has_process) {
            std::thread::sleep(PARENT_CHECK);
        }
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL)
    });
}

fn run_datastore(owner: Option<&Path>, arguments: &[OsString]) -> Result<()> {
    end_with_parent(owner);
    if keelson_kvstore_cli::main("etcd", arguments.to_vec()) == ExitCode::SUCCESS {
        return Ok(());
    }
    Err(Failure::new(
        "etcd has failed: set KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT=true to see why",
    ))
}

/// Replaces this process by the first real kubectl on the PATH. It returns only if that fails.
fn become_kubectl(arguments: &[OsString]) -> Failure {
    let directories = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&directories).map(|directory| directory.join("kubectl"));
    let Some(kubectl) = candidates.find(|path| path.is_file() && !is_own_script(path)) else {
        return Failure::new("the test runs kubectl, which is not on the PATH: install it, or set TEST_ASSET_KUBECTL");
    };
    let error = keelson_process::program::become_tool(std::process::Command::new(&kubectl).args(arguments));
    Failure::new(format!("run {}: {error}", kubectl.display()))
}

/// Returns the version that the project has chosen: setup-envtest names its directories like `1.36.0-linux-amd64`.
fn version_of_project(warnings: &mut Vec<String>) -> Option<KubernetesVersion> {
    let own_directory = std::env::current_exe()
        .ok()
        .and_then(|binary| binary.parent().map(Path::to_owned));
    let mut directories = own_directory
        .into_iter()
        .chain(std::env::var_os("KUBEBUILDER_ASSETS").map(PathBuf::from));
    let minor = directories.find_map(|directory| {
        let (release, _) = directory.file_name()?.to_str()?.split_once("-linux-")?;
        release.strip_prefix("1.")?.split('.').next()?.parse().ok()
    })?;
    let version = KubernetesVersion::nearest(minor);
    if version.minor() != minor {
        warnings.push(format!(
            "the project asks for Kubernetes 1.{minor}, and has run with {version}, the nearest that Keelson has"
        ));
    }
    Some(version)
}

fn run_api_server(settings: &Settings, owner: Option<&Path>, arguments: &[OsString]) -> Result<()> {
    end_with_parent(owner);
    let mut line = vec![OsString::from("kube-apiserver")];
    line.extend_from_slice(arguments);
    line.extend(settings.server_flags().map(OsString::from));
    if arguments.iter().any(|argument| argument == "--help")
        && let Err(help) = parse_server_flags(line.clone())
    {
        help.exit();
    }
    let plan = settings.plan()?;
    let mut warnings = Vec::new();
    let version = plan
        .version
        .or_else(|| version_of_project(&mut warnings))
        .unwrap_or(KubernetesVersion::NEWEST);
    line.insert(1, format!("--emulated-version={version}").into());
    if let Some(version) = keelson_standalone::requested_version(&keelson_standalone::command_line(line.clone())) {
        keelson_print::println!("{version}");
        return Ok(());
    }
    // Upstream's default, which the suite's own flag overrides.
    line.insert(1, "--allow-privileged=false".into());
    if keelson_process::machine::default_address(true).is_none() {
        line.insert(1, format!("--advertise-address={ADVERTISED_ADDRESS}").into());
    }
    let args = parse_server_flags(line).map_err(|error| describe_flag_error(&error))?;
    keelson_process::logs::init_verbose(args.verbosity(), args.logging_format);
    super::super::block_on(async {
        let store = args.open_store().await?;
        let (options, _) = args.options(&mut warnings)?;
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        report(owner, &warnings);
        let listener =
            std::net::TcpListener::bind(options.listen).context(|| format!("listen on {}", options.listen))?;
        let mut signalled = std::pin::pin!(keelson_process::signalled());
        let mut cluster = tokio::select! {
            outcome = &mut signalled => return outcome,
            cluster = plan.start(options, store.storage(), listener, None) => cluster?,
        };
        let outcome = tokio::select! {
            outcome = signalled => outcome,
            failure = cluster.failed() => Err(failure),
        };
        cluster.stop().await;
        store.close().await;
        outcome
    })
}
