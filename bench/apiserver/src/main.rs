//! The API server on its datastore beside kube-apiserver on an etcd: the same load, on the same disk, in turns.
//!
//! What it is not: a test. It asserts nothing; it prints what it measured.

mod catalogue;
mod custom;
mod heartbeat;
mod measure;
mod policies;
mod report;
mod watching;

use catalogue::Workload;
use clap::Parser;
use keelson_bench_apiserver::{client, load, objects, pki, servers, work};
use keelson_bench_load::figures::matches;
use keelson_bench_load::machine::Machine;
use keelson_print::{eprintln, println};
use report::Row;
use serde::Serialize;
use servers::{Programs, Side};
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Parser)]
#[command(about = "Measures the API server beside kube-apiserver on an etcd, in one run")]
struct Args {
    /// Our program, `keelson`
    #[arg(long)]
    ours: PathBuf,
    /// The real kube-apiserver
    #[arg(long, default_value = "kube-apiserver")]
    apiserver: PathBuf,
    /// The real etcd
    #[arg(long, default_value = "etcd")]
    etcd: PathBuf,
    /// Only these workloads; `*` stands for anything
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Names of the workloads, and nothing else
    #[arg(long)]
    list: bool,
    /// The short list, one short round
    #[arg(long)]
    quick: bool,
    /// Rounds of each side
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Seconds of measuring a round
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Pods that lists show
    #[arg(long, default_value_t = 11_000)]
    pods: u64,
    /// Where data goes; it should be on the disk that matters
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Only one side: ours or stock
    #[arg(long, value_parser = ["ours", "stock"])]
    side: Option<String>,
    /// Measure what the history costs: our side records it, and the other side is our program without it
    #[arg(long)]
    history: bool,
    /// Run our datastore in a process of its own, as etcd is
    #[arg(long, conflicts_with = "history")]
    separate_datastore: bool,
    /// Every sample as JSON into this file
    #[arg(long)]
    json: Option<PathBuf>,
}

#[derive(Serialize)]
struct Results<'a> {
    machine: &'a Machine,
    rounds: usize,
    seconds: f64,
    pods: u64,
    rows: &'a [Row],
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("bench: {e}");
            ExitCode::FAILURE
        }
    }
}

/// The workloads that were asked for; a name of none is an error.
fn wanted(args: &Args) -> io::Result<Vec<&'static Workload>> {
    for pattern in &args.only {
        if !catalogue::ALL.iter().any(|w| matches(pattern, w.name)) {
            let why = format!("no workload is named {pattern}; --list tells them");
            return Err(io::Error::other(why));
        }
    }
    let asked = |w: &&Workload| match args.only.as_slice() {
        [] => !args.quick || w.quick,
        only => only.iter().any(|o| matches(o, w.name)),
    };
    Ok(catalogue::ALL.iter().filter(asked).collect())
}

fn run(args: &Args) -> io::Result<()> {
    if args.list {
        catalogue::ALL.iter().for_each(|w| println!("{}", w.name));
        return Ok(());
    }
    let wanted = wanted(args)?;
    let (rounds, seconds) = if args.quick {
        (1, 1.5)
    } else {
        (args.rounds, args.seconds)
    };
    let parent = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let dir = tempfile::Builder::new().prefix("keelson-bench-").tempdir_in(&parent)?;
    let programs = [
        ("ours", args.ours.as_path()),
        ("etcd", args.etcd.as_path()),
        ("stock", args.apiserver.as_path()),
    ];
    let is_used = |(name, _): &(&str, _)| *name == "ours" || args.side.as_deref() != Some("ours");
    let machine = Machine::look(programs.into_iter().filter(is_used), &parent)?;
    println!(
        "{}\n{rounds} rounds of {seconds} s a side, {} pods",
        machine.lines(),
        args.pods
    );

    let keys = pki::Keys::make(dir.path())?;
    let mut sides = Vec::new();
    let ours = if args.separate_datastore {
        Programs::OursWithSeparateDatastore(args.ours.clone())
    } else {
        Programs::Ours(args.ours.clone())
    };
    for (name, programs) in [
        ("ours", ours),
        (
            "stock",
            Programs::Stock {
                apiserver: args.apiserver.clone(),
                etcd: args.etcd.clone(),
            },
        ),
    ] {
        if args.side.as_ref().is_none_or(|only| only == name) {
            let programs = if args.history {
                Programs::Ours(args.ours.clone())
            } else {
                programs
            };
            let flag = (args.history && name == "ours").then_some("--insight=history");
            let mut side = Side::start_with(&programs, &keys, &dir.path().join(name), flag.as_slice())?;
            side.name = name;
            measure::fill(&mut side, args.pods)?;
            if wanted.iter().any(|w| w.load.is_custom()) {
                custom::fill(&side, args.pods)?;
            }
            println!("{name}: ready after {:.2} s", side.start.as_secs_f64());
            sides.push(side);
        }
    }
    println!("{}", report::header());
    let mut rows = Vec::new();
    for workload in wanted {
        let mut row = Row::new(workload);
        let rounds = if workload.load.is_repeatable() { rounds } else { 1 };
        for round in 0..rounds {
            // Who is first changes from round to round.
            for n in 0..sides.len() {
                let at = (n + round) % sides.len();
                let Some(side) = sides.get_mut(at) else { continue };
                match measure::on(side, workload, Duration::from_secs_f64(seconds)) {
                    Ok(sample) if side.name == "ours" => row.ours.push(sample),
                    Ok(sample) => row.stock.push(sample),
                    Err(e) => row.errors.push(format!("{}: {e}", side.name)),
                }
            }
        }
        row.lines().iter().for_each(|line| println!("{line}"));
        rows.push(row);
        // After each row: a run that is broken off leaves what it has.
        if let Some(path) = &args.json {
            let results = Results {
                machine: &machine,
                rounds,
                seconds,
                pods: args.pods,
                rows: &rows,
            };
            std::fs::write(path, serde_json::to_vec_pretty(&results)?)?;
        }
    }
    sides.into_iter().try_for_each(Side::stop)?;
    match rows.iter().filter(|r| !r.errors.is_empty()).count() {
        0 => Ok(()),
        failed => Err(io::Error::other(format!("{failed} workloads were not measured whole"))),
    }
}
