//! Runs the cases: first those on the shared cluster, then those with a lab of their own.

pub use crate::commands::{WAIT, eventually};
pub use crate::lab::{Lab, Machine};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Instant;

/// On every node. It has busybox, and answers `hello from POD, demo 1.0` over HTTP on port 8080.
pub const IMAGE: &str = "localhost/keelson/demo:1.0";

/// The shared dual-stack cluster. A case uses a namespace of its own, and undoes what would affect other cases.
pub struct Cluster {
    pub lab: Lab,
    pub master: Machine,
    /// In the master's subnet.
    pub worker: Machine,
    /// Not a node, and behind the router.
    pub client: Machine,
}

impl Cluster {
    fn start() -> Self {
        let lab = Lab::new();
        let [master, worker, client] = ["master", "worker", "client:3"].map(|spec| lab.add(spec));
        master.sh(
            "keelson up --cluster-cidr 10.244.0.0/16,fd00:10:244::/56 --service-cidr 10.96.0.0/16,fd00:10:96::/112",
        );
        worker.join(&master, &[]);
        Cluster {
            lab,
            master,
            worker,
            client,
        }
    }
}

pub enum Case {
    Shared(&'static str, fn(&Cluster)),
    Alone(&'static str, fn()),
}

/// A case on the shared cluster.
pub fn shared(name: &'static str, run: fn(&Cluster)) -> Case {
    Case::Shared(name, run)
}

/// A case that creates its own [`Lab`].
pub fn alone(name: &'static str, run: fn()) -> Case {
    Case::Alone(name, run)
}

#[derive(Default)]
struct Results {
    passed: usize,
    failed: usize,
}

impl Results {
    fn record(&mut self, name: &str, case: impl FnOnce()) -> bool {
        let began = Instant::now();
        let ok = catch_unwind(AssertUnwindSafe(case)).is_ok();
        println!(
            "test {name} ... {} ({:.1} s)",
            verdict(ok),
            began.elapsed().as_secs_f64()
        );
        self.passed += usize::from(ok);
        self.failed += usize::from(!ok);
        ok
    }
}

fn verdict(ok: bool) -> &'static str {
    if ok { "ok" } else { "FAILED" }
}

/// Runs the cases that the command line selects, and reports them as libtest does.
pub fn run(mut cases: Vec<Case>) -> ExitCode {
    let filters: Vec<String> = std::env::args().skip(1).filter(|arg| !arg.starts_with('-')).collect();
    let total = cases.len();
    cases.retain(|(Case::Shared(name, _) | Case::Alone(name, _))| {
        let is_named = filters.is_empty() || filters.iter().any(|filter| name.contains(filter));
        is_named && !crate::commands::is_skipped(name)
    });
    println!("\nrunning {} tests", cases.len());
    let began = Instant::now();
    let mut results = Results::default();
    let mut cluster = None;
    if cases.iter().any(|case| matches!(case, Case::Shared(..))) {
        results.record("a worker joins a dual-stack cluster", || {
            cluster = Some(Cluster::start())
        });
    }
    for case in &cases {
        if let (Case::Shared(name, run), Some(cluster)) = (case, &cluster)
            && !results.record(name, || run(cluster))
        {
            cluster.lab.print_logs();
        }
    }
    drop(cluster);
    for case in &cases {
        if let Case::Alone(name, run) = case {
            results.record(name, run);
        }
    }
    let Results { passed, failed } = results;
    println!(
        "\ntest result: {}. {passed} passed; {failed} failed; 0 ignored; 0 measured; {} filtered out; finished in {:.2}s\n",
        verdict(failed == 0),
        total - cases.len(),
        began.elapsed().as_secs_f64()
    );
    ExitCode::from(u8::from(failed > 0))
}
