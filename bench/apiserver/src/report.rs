//! The table: medians of the rounds, and ours beside theirs.

use crate::catalogue::Workload;
use crate::load::Outcome;
use keelson_bench_load::figures::{median, short};
use keelson_bench_load::process::Usage;
use serde::Serialize;

/// What is to be reached. Ratios are in our favour.
#[derive(Clone, Copy)]
pub enum Goal {
    /// Operations a second.
    Rate(f64),
    /// Processor time of all servers an operation.
    Cpu(f64),
    /// The most that a figure of ours may be, whatever theirs is.
    AtMost(&'static str, f64),
}

/// One round on one side.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Sample {
    pub per_second: f64,
    pub p50_us: f64,
    pub p99_us: f64,
    /// Processor time of all server processes an operation.
    pub cpu_us: f64,
    /// That of the API server's process alone; ours has the datastore in it.
    pub server_cpu_us: f64,
    /// Processor time of the load generator an operation.
    pub generator_us: f64,
    pub operations: u64,
    pub failures: u64,
    pub figures: Vec<Figure>,
}

/// What one workload tells beside; less of it is better.
#[derive(Clone, Debug, Serialize)]
pub struct Figure {
    pub name: &'static str,
    pub unit: &'static str,
    pub value: f64,
}

impl Figure {
    pub fn new(name: &'static str, unit: &'static str, value: f64) -> Figure {
        Figure { name, unit, value }
    }
}

impl Sample {
    pub fn new(outcome: &Outcome, all: Usage, server: Usage) -> Sample {
        let each = |total: f64| total * 1e6 / outcome.calls.max(1) as f64;
        let us = |q: f64| outcome.latency.quantile(q).as_secs_f64() * 1e6;
        Sample {
            per_second: outcome.calls as f64 / outcome.elapsed.as_secs_f64().max(1e-9),
            p50_us: us(0.5),
            p99_us: us(0.99),
            cpu_us: each(all.cpu_seconds),
            server_cpu_us: each(server.cpu_seconds),
            generator_us: each(outcome.generator.as_secs_f64()),
            operations: outcome.calls,
            failures: outcome.failures,
            figures: Vec::new(),
        }
    }
}

#[derive(Serialize)]
pub struct Row {
    pub workload: &'static str,
    pub ours: Vec<Sample>,
    pub stock: Vec<Sample>,
    /// Rounds that came to nothing, and why.
    pub errors: Vec<String>,
    #[serde(skip)]
    pub goals: &'static [Goal],
}

impl Row {
    pub fn new(workload: &Workload) -> Row {
        Row {
            workload: workload.name,
            ours: Vec::new(),
            stock: Vec::new(),
            errors: Vec::new(),
            goals: workload.goals,
        }
    }

    /// The medians of both sides.
    fn of(&self, of: impl Fn(&Sample) -> f64) -> (f64, f64) {
        (median(self.ours.iter().map(&of)), median(self.stock.iter().map(&of)))
    }

    fn figure(&self, name: &str) -> (f64, f64) {
        let value = |s: &Sample| s.figures.iter().find(|f| f.name == name).map_or(f64::NAN, |f| f.value);
        self.of(value)
    }

    fn verdict(&self, goal: Goal) -> String {
        let least = |(better, worse): (f64, f64), wanted: f64, what: &str| {
            let got = better / worse;
            (format!("{what} >= {wanted}x: {}x", short(got)), got >= wanted)
        };
        let (text, is_reached) = match goal {
            Goal::Rate(wanted) => least(self.of(|s| s.per_second), wanted, "operations/s"),
            Goal::Cpu(wanted) => {
                let (ours, stock) = self.of(|s| s.cpu_us);
                least((stock, ours), wanted, "CPU an operation")
            }
            Goal::AtMost(name, most) => {
                let got = self.figure(name).0;
                (format!("{name} <= {most}: {}", short(got)), got <= most)
            }
        };
        let verdict = if is_reached { "reached" } else { "not reached" };
        format!("    goal: {text}, {verdict}")
    }

    /// The row, and what stands below it.
    pub fn lines(&self) -> Vec<String> {
        let three = |(ours, stock): (f64, f64), ratio: f64| {
            format!(
                "{:>8} {:>8} {:>6}",
                short(ours),
                short(stock),
                format!("{}x", short(ratio))
            )
        };
        let (rate, cpu) = (self.of(|s| s.per_second), self.of(|s| s.cpu_us));
        let (median, slow) = (self.of(|s| s.p50_us), self.of(|s| s.p99_us));
        let two = |(ours, stock): (f64, f64)| format!("{:>8} {:>8}", short(ours), short(stock));
        let server = self.of(|s| s.server_cpu_us);
        let generator = self.of(|s| s.generator_us);
        let failures: u64 = self.ours.iter().chain(&self.stock).map(|s| s.failures).sum();
        let failed = if failures > 0 {
            format!("  {failures} failed")
        } else {
            String::new()
        };
        let mut lines = vec![format!(
            "{:<19} | {} | {} | {} | {} | {} | {}{failed}",
            self.workload,
            three(rate, rate.0 / rate.1),
            two(median),
            two(slow),
            three(cpu, cpu.1 / cpu.0),
            two(server),
            two(generator),
        )];
        let first = self.ours.first().or(self.stock.first());
        for figure in first.map(|s| s.figures.as_slice()).unwrap_or_default() {
            let pair = self.figure(figure.name);
            lines.push(format!(
                "    {:<33} | {}  {}",
                figure.name,
                three(pair, pair.1 / pair.0),
                figure.unit
            ));
        }
        if !self.ours.is_empty() && (!self.stock.is_empty() || self.goals.iter().all(|g| matches!(g, Goal::AtMost(..))))
        {
            lines.extend(self.goals.iter().map(|goal| self.verdict(*goal)));
        }
        lines.extend(self.errors.iter().map(|e| format!("    {e}")));
        lines
    }
}

/// Two lines above the rows.
pub fn header() -> String {
    let (three, two) = (
        format!("{:>8} {:>8} {:>6}", "ours", "stock", "ratio"),
        format!("{:>8} {:>8}", "ours", "stock"),
    );
    format!(
        "{:<19} | {:^24} | {:^17} | {:^17} | {:^24} | {:^17} | {:^17}\n{:<19} | {three} | {two} | {two} | {three} | {two} | {two}",
        "workload",
        "operations/s",
        "median us",
        "99th percentile us",
        "CPU us an operation",
        "of it API server",
        "load generator",
        "",
    )
}
