//! Exclusive CPUs, from a pod's admission to its deletion.
use super::{delete, in_phase, started, until_runtime};
use crate::fixture::{Node, State};
use crate::placement::tests::{guaranteed, write_sysfs};
use serde_json::json;

fn cpus_of(state: &State, container: &str) -> Option<String> {
    Some(state.running(container)?.config.linux.clone()?.resources?.cpuset_cpus)
}

async fn await_cpus(node: &Node, container: &str, cpus: &str) {
    until_runtime(node, cpus, |state| cpus_of(state, container).as_deref() == Some(cpus)).await;
}

#[tokio::test]
async fn a_cpu_belongs_to_one_container_even_after_its_record_is_damaged() {
    let mut node = Node::start_with(|options, _| {
        options.sysfs = options.root_dir.with_file_name("sys");
        write_sysfs(&options.sysfs);
        options.placement.static_cpus = Some(Default::default());
        options.placement.reserved_cpus = [0].into();
    })
    .await;
    node.run("shared", json!({}));
    await_cpus(&node, "c", "0-15").await;
    node.run("exclusive", json!({"containers": [guaranteed("exclusive", 1, "64Mi")]}));
    assert_eq!(
        started(&node, "exclusive")
            .await
            .linux
            .unwrap()
            .resources
            .unwrap()
            .cpuset_cpus,
        "8"
    );
    await_cpus(&node, "c", "0-7,9-15").await;
    in_phase(&node, "exclusive", "Running").await;
    let container_id = node.runtime.running("exclusive").await;

    for (newcomer, damage) in [("intact", None), ("empty", Some("")), ("cut", Some("{\"uid"))] {
        node.stop_agent().await;
        if let Some(content) = damage {
            std::fs::write(node.options.root_dir.join("cpu-and-memory-assignments.json"), content).unwrap();
        }
        node.restart().await;
        node.run(newcomer, json!({"containers": [{"name": newcomer, "image": "app:1"}]}));
        await_cpus(&node, newcomer, "0-7,9-15").await;
        assert_eq!(node.runtime.running("exclusive").await, container_id);
    }
    delete(&node, "exclusive").await;
    await_cpus(&node, "c", "0-15").await;
}
