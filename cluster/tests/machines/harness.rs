//! Runs the cases: first those on the shared cluster, then those with a lab of their own.

pub use crate::commands::{WAIT, eventually};
pub use crate::lab::{Lab, Machine};
use crate::suite::{self, Test};
use std::process::ExitCode;
use std::sync::{Arc, LazyLock};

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

/// Runs the cases that the command line selects.
pub fn run(mut cases: Vec<Case>) -> ExitCode {
    cases.sort_by_key(|case| matches!(case, Case::Alone(..)));
    // The cluster starts with the first case that needs it, and is destroyed with the last.
    let cluster = Arc::new(LazyLock::new(Cluster::start));
    let into_test = move |case| match case {
        Case::Shared(name, run) => {
            let cluster_of_body = cluster.clone();
            let cluster_of_logs = cluster.clone();
            Test {
                name,
                body: Box::new(move || run(&cluster_of_body)),
                on_failure: Box::new(move || {
                    if let Some(cluster) = LazyLock::get(&cluster_of_logs) {
                        cluster.lab.print_logs();
                    }
                }),
            }
        }
        // Its own lab prints the logs.
        Case::Alone(name, run) => Test {
            name,
            body: Box::new(run),
            on_failure: Box::new(|| {}),
        },
    };
    let tests = cases.into_iter().map(into_test).collect();
    suite::run(tests)
}
