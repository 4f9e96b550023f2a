//! Runs the load against both sides. `bench/scale/run` gives it a machine of its own.

use clap::Parser;
use keelson_bench_scale::Result;
use keelson_bench_scale::master::{Master, Programs};
use keelson_bench_scale::phases::{self, Options};
use keelson_bench_scale::report::{self, Figures, Record, SIDES};
use std::path::PathBuf;
use std::process::ExitCode;

/// The load shares the cores with what it measures.
#[global_allocator]
static ALLOCATOR: keelson_allocator::Allocator = keelson_allocator::Allocator;

#[derive(Parser)]
struct Args {
    #[command(flatten)]
    options: Options,
    /// Our program
    #[arg(long)]
    keelson: Option<PathBuf>,
    /// Runs our components as separate processes, without privileges, and ends them by SIGTERM instead of SIGKILL
    #[arg(long, requires = "keelson")]
    training: bool,
    /// The stock programs
    #[arg(long, num_args = 4, value_names = ["ETCD", "APISERVER", "MANAGER", "SCHEDULER"])]
    stock: Vec<PathBuf>,
    /// With more nodes the stock side is left out
    #[arg(long, default_value_t = 1000)]
    stock_nodes_max: usize,
    /// A JSON file that collects runs of several sizes for the table and the chart
    #[arg(long)]
    results: Option<PathBuf>,
    /// Where to write the chart, as SVG
    #[arg(long)]
    chart: Option<PathBuf>,
}

fn run(args: &Args) -> Result<()> {
    let mut records: Vec<Record> = match args.results.as_ref().filter(|file| file.exists()) {
        Some(file) => serde_json::from_slice(&std::fs::read(file)?)?,
        None => Vec::new(),
    };
    let (Options { nodes, pods, .. }, mut outcome) = (args.options.clone(), Ok(()));
    for (side, is_ours) in SIDES.into_iter().zip([true, false]) {
        let dir = tempfile::tempdir()?;
        let master = match (&args.keelson, &args.stock[..]) {
            (Some(keelson), _) if is_ours && args.training => Master::for_training(keelson, dir.path())?,
            (Some(keelson), _) if is_ours => Master::up(keelson, &args.options, dir.path())?,
            (_, [etcd, apiserver, manager, scheduler]) if !is_ours && nodes <= args.stock_nodes_max => {
                let server = Programs::Stock {
                    apiserver: apiserver.clone(),
                    etcd: etcd.clone(),
                };
                Master::apart(&server, vec![manager.into()], vec![scheduler.into()], dir.path())?
            }
            _ => continue,
        };
        keelson_print::eprintln!("{side}, with its logs in {}", dir.path().display());
        let figures = Figures::default();
        match phases::run(master, &args.options, &figures) {
            Err(error) if !is_ours => keelson_print::eprintln!("  it got no further: {error}"),
            other => outcome = outcome.and(other),
        }
        let record = figures.finish(side, nodes, pods);
        records.retain(|earlier| earlier.key() != record.key());
        records.push(record);
    }
    records.sort_by_key(Record::key);
    keelson_print::println!("{}", report::table(&records));
    for (file, content) in [
        (&args.results, serde_json::to_string(&records)?),
        (&args.chart, report::chart(&records)),
    ] {
        file.as_ref().map(|file| std::fs::write(file, content)).transpose()?;
    }
    outcome
}

fn main() -> ExitCode {
    let outcome = run(&Args::parse()).inspect_err(|error| keelson_print::eprintln!("error: {error}"));
    ExitCode::from(u8::from(outcome.is_err()))
}
