//! The command line, and a module for each command or family of commands.

mod backup;
mod bundle;
mod config;
mod console;
mod convert;
mod down;
mod explain;
mod forwarding;
mod help;
mod import;
mod insight;
mod join;
mod kubeconfig;
mod leave;
mod logs;
mod node;
mod pod_network;
mod reconnect;
mod recover;
#[cfg(test)]
mod reference;
mod rotate;
mod status;
mod test_cluster;
mod token;
mod tools;
mod up;
mod upgrade;
mod version;

use crate::host::api;
use crate::host::local_nodes::LocalCluster;
use crate::operations::local_cluster;
use crate::state::config::CommandLine;
use crate::state::layout::Layout;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use keelson_print::{print, println};
use keelson_standalone::Component;
use keelson_stdx::failure::{Context, Failure, Result};
use std::ffi::OsString;
use std::path::PathBuf;

#[derive(Parser)]
#[command(
    name = "keelson",
    version,
    about = "Kubernetes in one binary: a whole cluster with one command"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a cluster on this machine, or change the settings of the running one. Containers keep running
    #[command(after_help = help::SETTINGS)]
    Up(Box<up::UpArgs>),
    /// Stop the cluster, and remove its containers, mounts, network and cgroups. Its data is kept
    Down(down::DownArgs),
    /// Restart the cluster's process, which reads its configuration again. Containers keep running
    Restart(NameArgs),
    /// Run a cluster with simulated nodes, or stand in for envtest. It needs neither root nor containers
    #[command(subcommand)]
    Test(Box<test_cluster::Command>),
    /// List, add, stop and enter the nodes of a local cluster
    Node(node::NodeArgs),
    /// Create, list and delete the tokens with which machines join the cluster
    Token(token::TokenArgs),
    /// Join this machine to a cluster with the line that `keelson token create` prints, or repair a node
    #[command(mut_args = CommandLine::for_workers)]
    Join(join::JoinArgs),
    /// Print the effective settings and where each came from, and check the configuration files
    Config(config::ConfigArgs),
    /// Import the datastore and keys of a k3s or kubeadm cluster. It accepts the settings of `up`
    #[command(mut_args = CommandLine::hidden)]
    Import(import::ImportArgs),
    /// Print a kubeconfig for another machine or another user
    Kubeconfig(kubeconfig::KubeconfigArgs),
    /// List the certificates, or rotate the cluster's CA
    Certificate(rotate::Args<rotate::Certificate>),
    /// Show whether Secrets are encrypted at rest, or rotate the encryption key
    SecretsEncrypt(rotate::Args<rotate::Secrets>),
    /// Write a support archive with logs and state, without secrets
    Bundle(bundle::BundleArgs),
    /// Run the installed kubectl against this cluster
    Kubectl(tools::ToolArgs),
    /// Run the installed crictl against the cluster's containerd
    Crictl(tools::ToolArgs),
    /// Run the installed ctr against the cluster's containerd
    Ctr(tools::ToolArgs),
    /// List the packages that this machine lacks, by their names in its distribution
    Packages,
    /// Drain this node, remove it from its cluster, and delete the cluster's data on this machine
    Leave(leave::LeaveArgs),
    /// Make this the only control-plane node, after a majority of them was lost
    Recover(recover::RecoverArgs),
    /// Give this machine the new addresses of the control-plane nodes, after all of them changed
    Reconnect(reconnect::ReconnectArgs),
    /// Prepare a cluster from an earlier release for more machines
    Convert(convert::ConvertArgs),
    /// Check the health of this machine, and show how to fix each failure
    Status(status::StatusArgs),
    /// Print the logs of a workload, a selector or a namespace, including deleted pods, or Keelson's own log
    Logs(Box<logs::LogsArgs>),
    /// Change the log level of the running process until it restarts
    LogLevel {
        /// error, warn, info, debug or trace. Levels can also be set by module, as in info,keelson_kubelet=debug
        level: String,
        #[command(flatten)]
        name: NameArgs,
    },
    /// Open the web console in a browser, as the user in your kubeconfig. It works with any Kubernetes cluster
    Console(console::ConsoleArgs),

    #[command(flatten)]
    Insight(insight::Command),
    /// Print the versions of Keelson and Kubernetes, and the commit
    Version {
        /// Output format
        #[arg(short, long, value_enum, default_value_t = Output::Text)]
        output: Output,
    },
    /// Show why the scheduler places a pod on a node, or on none
    #[command(subcommand)]
    Explain(explain::Subject),
    /// Write the datastore, keys and settings to one encrypted file, or verify such a file
    Backup(backup::BackupArgs),
    /// Upgrade this machine, or all machines, to this binary without refusing requests
    Upgrade(upgrade::UpgradeArgs),
    /// Import, list and remove images in the cluster's containerd
    Images(ImagesArgs),
    /// Print a systemd unit that runs the cluster as a service
    SystemdUnit(UnitArgs),
    /// Print a completion script for a shell
    Completions { shell: clap_complete::Shell },
    /// Write the man pages to a directory
    Manual { folder: PathBuf },
    /// Run only the pod network, on a node with the upstream kubelet
    PodNetwork(pod_network::PodNetworkArgs),
    /// Run only the API server, against etcd, with the flags of kube-apiserver
    KubeApiserver(Box<keelson_standalone::ApiserverArgs>),
    /// Run only the controllers, with the flags of kube-controller-manager
    KubeControllerManager(Box<keelson_standalone::ControllerManagerArgs>),
    /// Run only the scheduler, with the flags of kube-scheduler
    KubeScheduler(Box<keelson_standalone::SchedulerArgs>),
    /// Run only the Service proxy, with the flags and configuration file of kube-proxy
    KubeProxy(Box<keelson_standalone::kube_proxy::KubeProxyArgs>),
    /// Run only the node agent, with the flags and configuration file of the kubelet
    Kubelet(Box<keelson_standalone::kubelet::KubeletArgs>),
    /// Run only the datastore, with the flags of etcd, or one of its tools (see `keelson kvstore --help`)
    #[command(disable_help_flag = true)]
    Kvstore {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        args: Vec<OsString>,
    },
}

/// Runs the datastore, if it is that which was started: under the name `etcd`, or as `keelson kvstore`. Its command line
/// is not clap's.
pub fn datastore() -> Option<std::process::ExitCode> {
    let mut args = std::env::args_os();
    let program = args.next()?.to_string_lossy().into_owned();
    if !keelson_kvstore_cli::is_etcd(&program) && args.next()? != "kvstore" {
        return None;
    }
    keelson_allocator::switch_to_huge_pages();
    Some(keelson_kvstore_cli::main(&program, args.collect()))
}

#[derive(Args)]
pub struct NameArgs {
    /// Name of the cluster and of its kubeconfig context
    #[arg(long, default_value = "keelson", global = true)]
    pub name: String,
}

#[derive(Args)]
struct UnitArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Binary that the unit starts (default: this binary)
    #[arg(long)]
    program: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Output {
    Text,
    Json,
}

#[derive(Args)]
struct ImagesArgs {
    #[command(flatten)]
    name: NameArgs,
    #[command(subcommand)]
    command: ImagesCommand,
}

#[derive(Subcommand)]
enum ImagesCommand {
    /// Import an archive from `docker save` or an OCI builder. It may be compressed with gzip, zstd, bzip2 or lz4. Use
    /// `-` for standard input
    Import { file: PathBuf },
    /// List the images with their sizes
    List,
    /// Remove an image by name
    Remove { image: String },
}

/// Parses the arguments and runs what they ask for.
pub fn run() -> Result<()> {
    let arguments = keelson_standalone::command_line(std::env::args_os().collect());
    if let Some(command) = test_cluster::parse(&arguments) {
        return test_cluster::run(command);
    }
    let mut command = help::grouped(Cli::command());
    if let Some(version) = keelson_standalone::requested_version(&arguments) {
        println!("{version}");
        return Ok(());
    }
    let first_argument = arguments.get(1).cloned().unwrap_or_default();
    let matches = command.try_get_matches_from_mut(explain::separate_kind_and_name(arguments));
    if let Ok(matches) = &matches {
        crate::state::config::shown_flags::record_command_line(&command, matches);
    }
    let matches = matches.unwrap_or_else(|error| {
        let error = help::with_command_for_k3s(error, &first_argument);
        help::with_setting_for_component_flag(error, &command, &first_argument).exit()
    });
    let parsed = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.format(&mut command).exit());
    let cluster_name = matches
        .subcommand()
        .and_then(|(_, flags)| flags.try_get_one::<String>("name").ok()?);
    if let Some(outcome) = cluster_name.and_then(|name| forwarding::run(&parsed.command, name)) {
        return outcome;
    }
    // The definitions of all flags take over a megabyte, and a server runs for months.
    drop((command, matches));
    match parsed.command {
        Command::Up(args) => up::run(&args),
        Command::Down(args) => down::run(&args),
        Command::Restart(args) => up::restart(&Layout::new(&args.name)?),
        Command::Reconnect(args) => reconnect::run(&args),
        Command::Logs(args) => logs::run(&args),
        Command::LogLevel { level, name } => {
            crate::host::preflight::root()?;
            crate::host::requests::set_log_level(&Layout::new(&name.name)?, &level)
        }
        Command::Console(args) => api::block_on(console::run(&args)),

        Command::Insight(command) => insight::run(command),
        Command::Version { output } => {
            version::print(output);
            Ok(())
        }
        Command::Test(command) => test_cluster::run(*command),
        Command::Node(args) => node::run(&args),
        Command::Token(args) => token::run(&args),
        Command::Join(args) => join::run(&args),
        Command::Config(args) => config::run(&args),
        Command::Import(args) => import::run(&args),
        Command::Kubeconfig(args) => kubeconfig::run(&args),
        Command::Certificate(args) => rotate::certificate(&args),
        Command::SecretsEncrypt(args) => rotate::secrets(&args),
        Command::Bundle(args) => bundle::run(&args),
        Command::Kubectl(args) => tools::run("kubectl", &args),
        Command::Crictl(args) => tools::run("crictl", &args),
        Command::Ctr(args) => tools::run("ctr", &args),
        Command::Packages => {
            crate::host::packages::missing()
                .iter()
                .for_each(|name| println!("{name}"));
            Ok(())
        }
        Command::Recover(args) => recover::run(&args),
        Command::Leave(args) => leave::run(&args),
        Command::Convert(args) => convert::run(&args),
        Command::Status(args) => status::run(&args),
        Command::Explain(subject) => explain::run(subject),
        Command::Backup(args) => backup::run(&args),
        Command::Upgrade(args) => upgrade::run(&args),
        Command::Images(args) => images(&Layout::new(&args.name.name)?, args.command),
        Command::PodNetwork(args) => pod_network::run(args),
        Command::KubeApiserver(args) => {
            keelson_allocator::switch_to_huge_pages();
            keelson_standalone::run(Component::Apiserver(args))
        }
        Command::KubeControllerManager(args) => keelson_standalone::run(Component::ControllerManager(args)),
        Command::KubeScheduler(args) => keelson_standalone::run(Component::Scheduler(args)),
        Command::KubeProxy(args) => keelson_standalone::kube_proxy::run(*args),
        Command::Kubelet(args) => keelson_standalone::kubelet::run(&args),
        Command::SystemdUnit(args) => {
            let program = match args.program {
                Some(p) => p,
                None => std::env::current_exe().context(|| "find this program's path")?,
            };
            let layout = Layout::new(&args.name.name)?;
            print!("{}", crate::host::systemd::unit(&program, &layout));
            Ok(())
        }
        Command::Completions { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "keelson", &mut script);
            print!("{}", String::from_utf8_lossy(&script));
            Ok(())
        }
        Command::Manual { folder } => std::fs::create_dir_all(&folder)
            .and_then(|()| clap_mangen::generate_to(Cli::command(), &folder))
            .context(|| format!("write the manual pages to {}", folder.display())),
        // `datastore` has taken it before; clap knows the command for the list that it prints.
        Command::Kvstore { args } => Err(Failure::new(format!(
            "`kvstore` has to be the first argument (before {args:?})"
        ))),
    }
}

fn images(layout: &Layout, command: ImagesCommand) -> Result<()> {
    let local = LocalCluster::find(&layout.name);
    if local.is_none() {
        crate::host::preflight::root()?;
    }
    let has_runtime =
        crate::host::runtime::is_external(layout, None) || crate::host::containerd::running(layout).is_some();
    if local.is_none() && !has_runtime {
        return Err(Failure::new(format!(
            "cluster {:?} is not up, so its containerd is not running: start it with `keelson up --name {}`",
            layout.name, layout.name
        )));
    }
    match command {
        ImagesCommand::Import { file } => {
            let names = match &local {
                Some(cluster) => local_cluster::images::import(cluster, &file)?,
                None => crate::host::images::import(layout, &file)?,
            };
            for name in names {
                println!("imported {name}");
            }
        }
        ImagesCommand::List => {
            let rows = crate::host::images::list(layout)?;
            let width = rows.iter().map(|(n, _)| n.len()).max().unwrap_or(0).max("IMAGE".len());
            println!("{:width$}  SIZE", "IMAGE");
            for (name, size) in rows {
                println!("{name:width$}  {size}");
            }
        }
        ImagesCommand::Remove { image } => {
            match &local {
                Some(cluster) => local_cluster::images::remove(cluster, &image)?,
                None => crate::host::images::remove(layout, &image)?,
            }
            println!("removed {image}");
        }
    }
    Ok(())
}
