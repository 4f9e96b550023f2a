//! Our scheduler beside kube-scheduler: each places the same pods on the same hollow nodes, on a fresh server.
//!
//! What it is not: a test. It asserts nothing; it prints what it measured.

mod memory_api;
mod objects;
mod scheduler;
mod workloads;

use clap::{Parser, ValueEnum};
use keelson_bench_apiserver::pki::Keys;
use keelson_bench_apiserver::servers::{NEWEST_VERSION_FLAG, Programs};
use keelson_bench_load::figures::{median, short};
use keelson_print::{eprintln, println};
use std::io;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::time::Duration;
use workloads::Run;

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Row {
    /// Decisions per second on an API in memory
    Decisions,
    /// The scheduler's processor time per pod, on a stock API server
    Cpu,
    /// Pods bound per second on our API server
    Basic,
    /// The same with required affinity to each other, by zone
    Affinity,
    /// The same with a hard spreading constraint over three zones
    Spreading,
    /// The same where each pod evicts three others
    Preemption,
    /// Resident memory with ten running pods per node
    Memory,
}

#[derive(Parser)]
#[command(about = "Measures the scheduler beside kube-scheduler, in one run")]
struct Args {
    /// Our program, `keelson`
    #[arg(long)]
    ours: PathBuf,
    /// The real kube-scheduler
    #[arg(long)]
    stock: PathBuf,
    /// The real kube-apiserver
    #[arg(long)]
    stock_apiserver: PathBuf,
    /// The real etcd
    #[arg(long)]
    etcd: PathBuf,
    /// One round, 2,000 pods, 10 seconds, and kube-scheduler on at most 5,000 nodes
    #[arg(long)]
    quick: bool,
    /// Only these rows
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "decisions,cpu,basic,affinity,spreading,preemption,memory"
    )]
    only: Vec<Row>,
    /// Nodes on a real API server
    #[arg(long, default_value_t = 5_000)]
    nodes: u64,
    /// Nodes in the rows `decisions`
    #[arg(long, value_delimiter = ',', default_value = "1000,5000,50000,100000")]
    decision_nodes: Vec<u64>,
    /// Nodes in the rows `memory`
    #[arg(long, value_delimiter = ',', default_value = "5000,100000")]
    memory_nodes: Vec<u64>,
    /// kube-scheduler skips larger clusters, where it needs many gigabytes
    #[arg(long, default_value_t = 50_000, default_value_if("quick", "true", "5000"))]
    stock_nodes_max: u64,
    /// Pods to place
    #[arg(long, default_value_t = 10_000, default_value_if("quick", "true", "2000"))]
    pods: u64,
    /// A measurement ends after this time, and counts the pods that were bound by then
    #[arg(long, default_value_t = 60, default_value_if("quick", "true", "10"))]
    seconds: u64,
    /// The sides take turns this often; the table shows medians
    #[arg(long, default_value_t = 3, default_value_if("quick", "true", "1"))]
    rounds: u32,
}

fn main() -> ExitCode {
    let args = Args::parse();
    let mut code = ExitCode::SUCCESS;
    println!(
        "{:<10} {:>7} {:<12} {:>8} {:>8} {:>7}",
        "row", "nodes", "unit", "ours", "stock", "gain"
    );
    for &row in &args.only {
        let sizes = match row {
            Row::Decisions => &args.decision_nodes,
            Row::Memory => &args.memory_nodes,
            _ => std::slice::from_ref(&args.nodes),
        };
        for &nodes in sizes {
            if let Err(e) = compare(&args, row, nodes) {
                eprintln!("bench: {row:?} on {nodes} nodes: {e}");
                code = ExitCode::FAILURE;
            }
        }
    }
    code
}

fn compare(args: &Args, row: Row, nodes: u64) -> io::Result<()> {
    let (mut ours, mut stock) = (Vec::new(), Vec::new());
    for _ in 0..args.rounds {
        ours.push(measure(
            args,
            row,
            nodes,
            Command::new(&args.ours).args(["kube-scheduler", NEWEST_VERSION_FLAG]),
        )?);
        if nodes <= args.stock_nodes_max {
            stock.push(measure(args, row, nodes, &mut Command::new(&args.stock))?);
        }
    }
    let (ours, stock) = (median(ours.into_iter()), median(stock.into_iter()));
    let (unit, gain) = match row {
        Row::Decisions => ("decisions/s", ours / stock),
        Row::Cpu => ("µs per pod", stock / ours),
        Row::Memory => ("MB", stock / ours),
        _ => ("pods/s", ours / stock),
    };
    let name = format!("{row:?}").to_lowercase();
    let [ours, stock, gain] = [ours, stock, gain].map(short);
    println!("{name:<10} {nodes:>7} {unit:<12} {ours:>8} {stock:>8} {gain:>7}");
    Ok(())
}

fn measure(args: &Args, row: Row, nodes: u64, command: &mut Command) -> io::Result<f64> {
    let dir = tempfile::Builder::new().prefix("keelson-bench-").tempdir()?;
    let run = Run {
        command,
        keys: Keys::make(dir.path())?,
        dir: dir.path(),
        nodes,
        pods: args.pods,
        limit: Duration::from_secs(args.seconds),
    };
    match row {
        Row::Decisions => run.decisions(),
        Row::Memory => run.memory(),
        Row::Cpu => run.cpu(&Programs::Stock {
            apiserver: args.stock_apiserver.clone(),
            etcd: args.etcd.clone(),
        }),
        _ => run.throughput(&Programs::Ours(args.ours.clone()), row),
    }
}
