//! Our controller manager beside kube-controller-manager: each does the same work on a fresh API server of ours.
//!
//! What it is not: a test. It asserts nothing; it prints what it measured.

mod hollow;
mod manager;
mod workloads;

use clap::{Parser, ValueEnum};
use keelson_bench_apiserver::pki::Keys;
use keelson_bench_apiserver::servers::{NEWEST_VERSION_FLAG, Programs, Side};
use keelson_bench_load::figures::{median, short};
use keelson_print::{eprintln, println};
use manager::{Manager, Sample};
use std::io;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Workload {
    /// Roll a Deployment to another image
    Rollout,
    /// Delete a namespace full of ConfigMaps
    Namespace,
    /// Collect the dependents of a deleted owner
    Dependents,
}

#[derive(Parser)]
#[command(about = "Measures the controllers beside kube-controller-manager, in one run")]
struct Args {
    /// Our program, `keelson`
    #[arg(long)]
    ours: PathBuf,
    /// The real kube-controller-manager
    #[arg(long)]
    stock: PathBuf,
    /// Only these workloads
    #[arg(long, value_delimiter = ',', default_value = "rollout,namespace,dependents")]
    only: Vec<Workload>,
    /// Pods of the Deployment
    #[arg(long, default_value_t = 5_000)]
    pods: u64,
    /// Objects in the namespace, and dependents
    #[arg(long, default_value_t = 10_000)]
    objects: u64,
    /// The sides take turns this often; the table shows medians
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

fn main() -> ExitCode {
    compare(&Args::parse()).map_or_else(
        |e| {
            eprintln!("bench: {e}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn compare(args: &Args) -> io::Result<()> {
    println!(
        "{:<10} | {:^24} | {:^24} | {:^24}",
        "workload", "seconds", "CPU seconds", "resident MB"
    );
    println!("{:<10}{}", "", " |     ours    stock  ratio".repeat(3));
    for workload in &args.only {
        let mut ours = Vec::new();
        let mut stock = Vec::new();
        for _ in 0..args.rounds {
            let subcommand = ["kube-controller-manager", NEWEST_VERSION_FLAG];
            ours.push(measure(args, *workload, Command::new(&args.ours).args(subcommand))?);
            stock.push(measure(args, *workload, &mut Command::new(&args.stock))?);
        }
        let column = |figure: fn(&Sample) -> f64| {
            let ours = median(ours.iter().map(figure));
            let stock = median(stock.iter().map(figure));
            format!("{:>8} {:>8} {:>5}x", short(ours), short(stock), short(stock / ours))
        };
        let columns = [
            column(|s| s.seconds),
            column(|s| s.cpu_seconds),
            column(|s| s.resident_mb),
        ];
        println!(
            "{:<10} | {}",
            format!("{workload:?}").to_lowercase(),
            columns.join(" | ")
        );
    }
    Ok(())
}

fn measure(args: &Args, workload: Workload, manager: &mut Command) -> io::Result<Sample> {
    let dir = tempfile::Builder::new().prefix("keelson-bench-").tempdir()?;
    let keys = Keys::make(dir.path())?;
    let server = Side::start(&Programs::Ours(args.ours.clone()), &keys, &dir.path().join("server"))?;
    let manager = Manager::start(manager, &server.target, &keys, dir.path())?;
    match workload {
        Workload::Rollout => workloads::rollout(&server.target, &manager, args.pods),
        Workload::Namespace => workloads::namespace(&server.target, &manager, args.objects),
        Workload::Dependents => workloads::dependents(&server.target, &manager, args.objects),
    }
}
