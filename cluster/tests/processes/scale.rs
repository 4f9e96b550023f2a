//! The counts of `bench/scale` that decide how large a cluster can be. None of them is a time.

use keelson_bench_scale::master::Master;
use keelson_bench_scale::phases::{self, Options, Phase};
use keelson_bench_scale::report::Figures;
use std::path::Path;

fn start_control_plane(directory: &Path) -> Master {
    Master::ours_apart(env!("CARGO_BIN_EXE_keelson").as_ref(), directory).unwrap()
}

#[test]
fn nodes_that_act_as_stock_kubelets_renew_and_resume_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        nodes: 3,
        pods: 23,
        nodes_per_connection: 1,
        copies: 1,
        // Each node renews once in this time.
        hold: 11,
        plain_watches: true,
        skip: vec![
            Phase::Idle,
            Phase::Replace,
            Phase::Roll,
            Phase::Scale,
            Phase::List,
            Phase::Insight,
            Phase::Loss,
            Phase::Delete,
        ],
        timeout: 180,
    };
    let figures = Figures::default();
    phases::run(start_control_plane(directory.path()), &options, &figures).unwrap();
    let record = figures.finish("test", options.nodes, options.pods);
    assert_eq!(record.get("restart: watches that listed again"), Some(0.0));
    assert!(record.get("hold: renewals a second").unwrap() > 0.0, "{record:?}");
}

#[test]
fn a_pod_costs_few_writes_and_each_node_few_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let master = start_control_plane(dir.path());
    let options = Options {
        nodes: 20,
        pods: if std::env::var_os("KEELSON_TEST_ALL").is_some() {
            260
        } else {
            80
        },
        nodes_per_connection: 1,
        copies: 1,
        hold: 0,
        plain_watches: false,
        skip: vec![Phase::Idle, Phase::Hold, Phase::Loss],
        timeout: 180,
    };
    let figures = Figures::default();
    phases::run(master, &options, &figures).unwrap();
    let record = figures.finish("test", options.nodes, options.pods);
    for (figure, range) in [
        ("create: writes a pod", 6.0..=13.0),
        ("create: tokens a pod", 1.0..=1.5),
        ("create: nodes' Events a pod", 3.0..=4.5),
        ("roll: writes a pod", 9.0..=29.0),
        ("list of a node's pods: objects scanned", 1.0..=40.0),
        // Each change is a batch of its own here, and the policy selects a pod on every node.
        ("replace: bytes to each node for a pod", 100.0..=2000.0),
        ("restart: watches that listed again", 0.0..=20.0),
        ("living nodes marked lost", 0.0..=0.0),
    ] {
        assert!(range.contains(&record.get(figure).unwrap()), "{figure}: {record:?}");
    }
}
