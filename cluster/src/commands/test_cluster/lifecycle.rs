//! The commands that start, list and stop test clusters. Those that start one return the exit code.

use crate::commands::Output;
use crate::commands::insight::print;
use crate::commands::insight::session::{KubeconfigArgs, object_name};
use crate::host::child;
use crate::operations::test_cluster::directory::{self, Description};
use crate::operations::test_cluster::envtest::roles::{self, Role};
use crate::operations::test_cluster::process::{self, ClusterProcess};
use crate::operations::test_cluster::settings::Settings;
use crate::operations::test_cluster::{envtest, shell_word};
use clap::Args;
use keelson_print::{eprintln, println};
use keelson_process::program::own_binary;
use keelson_stdx::failure::{Context, Result};
use serde_json::json;
use std::ffi::OsString;
use std::io::IsTerminal;
use std::path::PathBuf;

const DEFAULT_NAME: &str = "default";

#[derive(Args)]
pub struct UpArgs {
    /// Name of the cluster (default: `default`, or a random name with --attached)
    #[arg(long, value_parser = object_name)]
    name: Option<String>,
    #[command(flatten)]
    settings: Settings,
    /// Output format. The text is a line for the shell's `eval`
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Also add the cluster to your kubeconfig as the current context, until it stops
    #[arg(long)]
    merge_kubeconfig: bool,
    /// Stay in the foreground, and stop when the standard input ends
    #[arg(long)]
    attached: bool,
}

pub fn up(args: &UpArgs) -> Result<i32> {
    let announce = |cluster: &Description| match args.output {
        Output::Json => println!("{}", json!(cluster)),
        Output::Text => println!("export KUBECONFIG={} # {}", kubeconfig_word(cluster), summary(cluster)),
    };
    if args.attached {
        let name = args.name.clone().unwrap_or_else(|| directory::unique_name("attached"));
        return process::serve(&name, &args.settings, args.merge_kubeconfig, announce).map(|()| 0);
    }
    let name = args.name.as_deref().unwrap_or(DEFAULT_NAME);
    let Some(mut cluster) = ClusterProcess::start(name, &args.settings, args.merge_kubeconfig)? else {
        return Ok(1);
    };
    cluster.detach()?;
    announce(&cluster.description);
    if matches!(args.output, Output::Text) && !std::io::stdout().is_terminal() {
        eprintln!("keelson: the test cluster {name} is {}", summary(&cluster.description));
    }
    Ok(0)
}

fn kubeconfig_word(cluster: &Description) -> String {
    shell_word(&cluster.kubeconfig.to_string_lossy())
}

fn summary(cluster: &Description) -> String {
    let plural = if cluster.nodes == 1 { "" } else { "s" };
    format!(
        "Kubernetes {} with {} simulated node{plural}",
        cluster.kubernetes, cluster.nodes
    )
}

#[derive(Args)]
pub struct RunArgs {
    /// Name of the cluster (default: a random name)
    #[arg(long, value_parser = object_name)]
    name: Option<String>,
    #[command(flatten)]
    settings: Settings,
    /// Leave the cluster running when the command has ended
    #[arg(long)]
    keep: bool,
    /// Command to run, which finds the cluster in KUBECONFIG
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

pub fn run(args: &RunArgs) -> Result<i32> {
    let name = args.name.clone().unwrap_or_else(|| directory::unique_name("run"));
    let Some(mut cluster) = ClusterProcess::start(&name, &args.settings, false)? else {
        return Ok(1);
    };
    eprintln!("keelson: the test cluster {name} is {}", summary(&cluster.description));
    let exit_code = child::run(&args.command, &[("KUBECONFIG", cluster.description.kubeconfig.clone())])?;
    if exit_code != 0
        && let Err(error) = explain_failure(&cluster.description)
    {
        eprintln!("keelson: {error}");
    }
    if args.keep {
        cluster.detach()?;
        eprintln!("\nkeelson: the cluster and its simulated nodes keep running");
        eprintln!(
            "  keelson console --kubeconfig {}",
            kubeconfig_word(&cluster.description)
        );
        eprintln!("  keelson test down --name {name}");
    }
    Ok(exit_code)
}

/// Prints the problems and the last changes of a cluster. The standard output belongs to the user's command.
fn explain_failure(cluster: &Description) -> Result<()> {
    for (heading, arguments) in [
        (
            "the command has failed. The problems of the cluster and its simulated nodes",
            &["problems"][..],
        ),
        ("the last changes", &["history", "--limit=20"]),
    ] {
        eprintln!("\nkeelson: {heading}:");
        let mut command = std::process::Command::new(own_binary()?);
        command.args(arguments).arg("--kubeconfig").arg(&cluster.kubeconfig);
        command
            .stdout(std::io::stderr())
            .status()
            .context(|| "examine the cluster")?;
    }
    Ok(())
}

#[derive(Args)]
pub struct ListArgs {
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

pub fn list(args: &ListArgs) -> Result<()> {
    let clusters = directory::list()?;
    let row = |cluster: &Description| {
        vec![
            cluster.name.clone(),
            cluster.kubernetes.to_string(),
            "simulated".into(),
            cluster.pid.to_string(),
            cluster.kubeconfig.display().to_string(),
        ]
    };
    match args.output {
        Output::Json => println!("{}", json!(clusters)),
        Output::Text if clusters.is_empty() => eprintln!("No test cluster is up. `keelson test up` starts one."),
        Output::Text => print::table(
            &["NAME", "KUBERNETES", "NODES", "PID", "KUBECONFIG"],
            clusters.iter().map(row),
        ),
    }
    Ok(())
}

#[derive(Args)]
pub struct DownArgs {
    /// Name of the cluster (default: the test cluster of the current context, or else `default`)
    #[arg(long, value_parser = object_name)]
    name: Option<String>,
    /// The same as --name
    #[arg(value_name = "NAME", value_parser = object_name, conflicts_with_all = ["name", "all"])]
    positional_name: Option<String>,
    /// Stop all your test clusters
    #[arg(long, conflicts_with = "name")]
    all: bool,
}

pub fn down(args: &DownArgs) -> Result<()> {
    let clusters = directory::list()?;
    let names = if args.all {
        clusters.into_iter().map(|cluster| cluster.name).collect()
    } else {
        let current_server = KubeconfigArgs::default()
            .read()
            .ok()
            .map(|(_, connection)| connection.config.server);
        let current = clusters
            .into_iter()
            .find(|cluster| Some(&cluster.server) == current_server.as_ref());
        let name = args
            .name
            .clone()
            .or(args.positional_name.clone())
            .or_else(crate::host::test_clusters::name_in_environment)
            .or(current.map(|cluster| cluster.name));
        vec![name.unwrap_or_else(|| DEFAULT_NAME.into())]
    };
    for name in names {
        if directory::stop(&name)? {
            println!("the test cluster {name} and its simulated nodes are gone");
        } else {
            eprintln!("no test cluster {name:?} is up; `keelson test list` shows those that are");
        }
    }
    Ok(())
}

#[derive(Args)]
pub struct EnvtestArgs {
    #[command(flatten)]
    settings: Settings,
    /// Run no command, and only write a directory for KUBEBUILDER_ASSETS
    #[arg(long, value_name = "DIR", conflicts_with = "command")]
    dir: Option<PathBuf>,
    /// The binary to stand in for. The scripts in that directory pass it, and their arguments as the command
    #[arg(long = "as", hide = true)]
    role: Option<Role>,
    /// The directory of the command that has started the test
    #[arg(long, hide = true, requires = "role")]
    owner: Option<PathBuf>,
    /// Command to run, such as `make test`
    #[arg(required_unless_present_any = ["dir", "role"], trailing_var_arg = true)]
    command: Vec<OsString>,
}

pub fn envtest(args: &EnvtestArgs) -> Result<i32> {
    if let Some(role) = args.role {
        return roles::play(role, &args.settings, args.owner.as_deref(), &args.command).map(|()| 0);
    }
    let Some(directory) = &args.dir else {
        return envtest::run(&args.settings, &args.command);
    };
    envtest::write_assets(directory, &args.settings, false)?;
    println!("{}", std::path::absolute(directory).context(|| "--dir")?.display());
    Ok(0)
}
