//! Random histories of a cluster. After each change, what was kept incrementally must equal what is computed afresh.
use super::*;
use crate::framework::{ClusterEvent, HOSTNAME};
use crate::offline::Simulator;
use crate::testing::*;
use futures::executor::block_on;
use rand::{Rng, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const APPS: [&str; 3] = ["a", "b", "c"];

struct Dice(StdRng);

impl Dice {
    fn pick<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.0.random_range(0..of.len())].clone()
    }

    /// The value once in `times`, else null.
    fn rarely(&mut self, times: u32, value: Value) -> Value {
        if self.0.random_ratio(1, times) {
            value
        } else {
            Value::Null
        }
    }

    fn node_name(&mut self) -> String {
        format!("n{}", self.0.random_range(0..12))
    }

    fn node(&mut self) -> Value {
        let (name, effect) = (self.node_name(), self.pick(&["NoSchedule", "PreferNoSchedule"]));
        let hostname = if self.0.random_ratio(1, 20) { "n0" } else { &name };
        node(hostname, self.pick(&["x", "x", "y", "y", ""]))
            .with("metadata.name", name.as_str())
            .with("status.allocatable.cpu", self.pick(&["2", "4"]))
            .with("spec.taints", self.rarely(6, json!([{"key": "k", "effect": effect}])))
            .with(
                "status.images",
                self.rarely(6, json!([{"names": ["big:latest"], "sizeBytes": 900 << 20}])),
            )
    }

    fn terms(&mut self) -> Value {
        let [required, preferred] = [(); 2].map(|()| {
            let namespaces = self.rarely(4, json!({"matchLabels": {"team": "a"}}));
            term(self.pick(&APPS), self.pick(&[ZONE, HOSTNAME])).with("namespaceSelector", namespaces)
        });
        let preferred = json!([{"weight": self.pick(&[1, 50]), "podAffinityTerm": preferred}]);
        json!({REQUIRED: self.rarely(6, json!([required])), PREFERRED: self.rarely(6, preferred)})
    }

    fn template(&mut self) -> Value {
        let app = self.pick(&APPS);
        let constraints = [ZONE, HOSTNAME].map(|key| {
            spread(app, key)
                .with("whenUnsatisfiable", self.pick(&["DoNotSchedule", "ScheduleAnyway"]))
                .with("nodeTaintsPolicy", self.pick(&["Honor", "Ignore"]))
        });
        pod(app, self.pick(&["0", "300m", "1500m"]))
            .with("metadata.namespace", self.pick(&["d", "d", "d", "e"]))
            .with("spec.priority", self.pick(&[0, 1]))
            .with("spec.nodeSelector", self.rarely(6, json!({ZONE: "x"})))
            .with(
                "spec.topologySpreadConstraints",
                json!(constraints[self.pick(&[0..0, 0..0, 0..1, 1..2, 0..2])]),
            )
            .with(
                "spec.affinity",
                json!({"podAffinity": self.terms(), "podAntiAffinity": self.terms()}),
            )
    }

    fn change(&mut self, templates: &[Value], pods: u32) -> Value {
        let name = format!("p{}", self.0.random_range(0..pods));
        let pod = self
            .pick(templates)
            .with("metadata.name", name.as_str())
            .with("metadata.uid", name);
        match self.0.random_range(0..16) {
            0..3 => self.node(),
            3 => json!({"kind": "Namespace", "metadata": {"name": "e", "labels": {"team": self.pick(&["a", "b"])}}}),
            4 => service(self.pick(&APPS)),
            5 => pod.with("status.nominatedNodeName", self.node_name()),
            6..8 => pod.with("status.phase", "Failed"),
            _ => pod
                .with("spec.nodeName", self.node_name())
                .with("metadata.deletionTimestamp", self.rarely(8, json!("x"))),
        }
    }
}

/// Calls `check` after every few changes, with the cluster, its objects, and a pod to schedule.
fn histories(seeds: u64, mut check: impl FnMut(u64, &mut Simulator, Vec<&Value>, &str)) {
    for seed in 0..seeds {
        let mut dice = Dice(StdRng::seed_from_u64(seed));
        let templates = [(); 4].map(|()| dice.template());
        // With few pods, many nodes are twins.
        let pods = if seed % 2 == 0 { 30 } else { 5 };
        let (mut live, mut objects) = (simulator("", &[]), BTreeMap::new());
        for step in 0..40 {
            // The burst is longer than the journal.
            for _ in 0..if step == 20 && seed % 4 == 0 { 300 } else { 4 } {
                let object = dice.change(&templates, pods);
                live.add(&object.to_string()).unwrap();
                objects.insert(object["metadata"]["name"].as_str().unwrap().to_owned(), object);
            }
            if step % 5 == 4 {
                let name = dice.node_name();
                live.cluster.remove_node(&name);
                objects.remove(&name);
            }
            check(
                seed,
                &mut live,
                objects.values().collect(),
                &dice.pick(&templates).to_string(),
            );
        }
    }
}

#[test]
fn the_index_answers_as_the_plain_evaluator_does() {
    let (mut indexes, mut answers, mut with_twins) = (BTreeMap::<u64, Index>::new(), [0, 0], 0);
    histories(80, |seed, live, _, json| {
        let pod = &live.decode(json).unwrap();
        let (profile, cluster, mut state) = (&live.profile(pod).unwrap(), &live.cluster, CycleState::default());
        let filters = &profile.pre_filter(&mut state, pod, cluster).unwrap();
        let search = Search {
            profile,
            filters,
            pod,
            cluster,
        };
        let answer = indexes.entry(seed).or_default().find(&search, &mut state).unwrap();
        assert!(search.confirms(&mut state, &answer.found), "seed {seed}: {json}");
        assert!(search.sample_confirms(&mut state, &answer, 5), "seed {seed}: {json}");
        answers[usize::from(answer.found.is_ok())] += 1;
        with_twins += usize::from(cluster.twins.len() < cluster.len());
    });
    assert!(answers.iter().all(|count| *count > 100), "{answers:?}");
    assert!(with_twins > 100, "{with_twins}");
}

#[test]
fn a_cache_that_followed_changes_equals_a_new_one() {
    histories(8, |seed, live, objects, pod| {
        let mut fresh = simulator("", &objects.into_iter().cloned().collect::<Vec<_>>());
        let [live, fresh] = [live, &mut fresh].map(|s| s.explain(pod).unwrap());
        assert_eq!(
            (live.nodes, live.message),
            (fresh.nodes, fresh.message),
            "seed {seed}: {pod}"
        );
    });
}

#[test]
fn a_removal_that_makes_a_pod_fit_wakes_it() {
    let mut woken = 0;
    histories(20, |seed, live, _, json| {
        let pod = live.decode(json).unwrap();
        let profile = live.profile(&pod).unwrap();
        let mut decider = Decider::new(&Registry::default());
        let mut decide = |cluster: &Cluster| block_on(decider.decide(&profile, cluster, &pod, None)).map(drop);
        let Err(Failure::NoFit(diagnosis, _)) = decide(&live.cluster) else {
            return;
        };
        for id in live.cluster.pod_ids().collect::<Vec<_>>() {
            let node = live.cluster.pod(id).unwrap().0.name().to_owned();
            let other = live.cluster.remove_pod(id).unwrap();
            if decide(&live.cluster).is_ok() {
                let event = ClusterEvent::AssignedPodRemoved(other.clone());
                let mut plugins = diagnosis.plugins.iter().map(|name| profile.plugin(name).unwrap());
                assert!(
                    plugins.any(|plugin| plugin.queueing_hint(&pod, &event)),
                    "seed {seed}: {json}"
                );
                woken += 1;
            }
            live.cluster.put_pod(other, &node);
        }
    });
    assert!(woken > 20, "{woken}");
}

/// Places 1,000 replicas on 1,000 nodes, one on each. Returns the counts of plain searches, indexed ones and checks.
fn place_replicas(make: impl Fn(Value, usize) -> Value) -> [u64; 3] {
    let nodes = (0..1000).map(|i| make(node(&format!("n{i}"), APPS[i % 3]), i));
    let mut live = simulator("", &nodes.chain([service("web")]).collect::<Vec<_>>());
    let mut decider = Decider::new(&Registry::default());
    for i in 0..1000 {
        let pod = live.decode(&pod(&format!("web-{i}"), "1").to_string()).unwrap();
        let (node, _) = block_on(decider.decide(&live.profile(&pod).unwrap(), &live.cluster, &pod, None)).unwrap();
        assert!(node.pods.is_empty());
        let name = node.node.name.clone();
        live.cluster.put_pod(pod, &name);
    }
    [decider.by_plain, decider.by_index, decider.equal].map(|c| c.get())
}

#[test]
fn a_large_cluster_indexes_a_class_once_that_pays() {
    assert_eq!([1000, 6000].map(|nodes| plain::nodes_enough(nodes, 0)), [420, 300]);
    let with_rack = |node: Value, i: usize| node.with("metadata.labels.rack", i.to_string());
    assert_eq!(place_replicas(with_rack), [2, 998, 1]);
}

#[test]
fn twins_are_indexed_from_the_first_pod() {
    assert_eq!(place_replicas(|node, _| node), [0, 1000, 1]);
}

#[test]
fn a_pod_that_reads_names_tells_twins_apart() {
    let nodes: Vec<_> = (0..20).map(|i| node(&format!("n{i}"), "")).collect();
    let term = |list: &str, key: &str| json!({list: [{"key": key, "operator": "In", "values": ["n7"]}]});
    let prefers = |term: Value| json!({PREFERRED: [{"weight": 100, "preference": term}]});
    let by_hostname = prefers(term("matchExpressions", HOSTNAME));
    let added = format!("{{name: NodeAffinity, args: {{addedAffinity: {by_hostname}}}}}");
    for (config, field, value) in [
        ("", "nodeSelector", json!({HOSTNAME: "n7"})),
        ("", "affinity.nodeAffinity", by_hostname),
        (
            "",
            "affinity.nodeAffinity",
            prefers(term("matchFields", "metadata.name")),
        ),
        (&added, "priority", json!(0)),
    ] {
        let mut live = simulator(config, &nodes);
        let json = pod("p", "1").with(&format!("spec.{field}"), value).to_string();
        let (pod, mut decider) = (live.decode(&json).unwrap(), Decider::new(&Registry::default()));
        decider.unchecked = CHECK_PERIOD;
        for _ in 0..5 {
            let (node, _) = block_on(decider.decide(&live.profile(&pod).unwrap(), &live.cluster, &pod, None)).unwrap();
            assert_eq!(node.name(), "n7", "{json}");
        }
    }
}

#[test]
fn a_wrong_answer_of_the_index_is_counted_and_not_used() {
    for count in [2, CHECK_NODES_MAX + 100] {
        let mut decider = Decider::new(&Registry::default());
        // Both clusters are at the same revision, so the index of the first is not updated for the second.
        for sizes in [["2", "8"], ["8", "2"]] {
            let sized = |i: usize| node(&format!("n{i}"), "").with("status.allocatable.cpu", sizes[i % 2]);
            let mut live = simulator("", &(0..count).map(sized).collect::<Vec<_>>());
            let pod = live.decode(&pod("p", "1").to_string()).unwrap();
            decider.unchecked = 0;
            let (node, _) = block_on(decider.decide(&live.profile(&pod).unwrap(), &live.cluster, &pod, None)).unwrap();
            assert_eq!(node.node.allocatable.milli_cpu, 8000);
        }
        assert_eq!([decider.equal.get(), decider.different.get()], [1, 1]);
    }
}

#[test]
fn the_cells_of_deleted_workloads_do_not_pile_up() {
    let mut live = simulator("", &[node("first", ""), node("second", "")]);
    let mut decider = Decider::new(&Registry::default());
    for cpu in ["1", "2", "3"] {
        let pod = live.decode(&pod("replica", cpu).to_string()).unwrap();
        block_on(decider.decide(&live.profile(&pod).unwrap(), &live.cluster, &pod, None)).unwrap();
        assert_eq!(decider.index.indexed_classes(), 1);
        let last_use = live.cluster.revision();
        while live.cluster.changes_since(last_use).is_some() {
            live.cluster.put_pod(pod.clone(), "first");
            live.cluster.remove_pod(pod.id);
        }
    }
}

#[test]
fn the_index_follows_an_image_from_no_node_to_all_and_back() {
    const NODE_COUNT: usize = 4;
    // The free memory decides against the nodes that get the image first, unless the image counts.
    let node_with_images = |number: usize, images: &Value| {
        node(&format!("n{number}"), "")
            .with("status.allocatable.memory", format!("{}Gi", 8 + number))
            .with("status.images", images.clone())
    };
    let present = json!([{"names": ["big:latest"], "sizeBytes": 900 << 20}]);
    let absent = json!([]);
    let nodes = Vec::from_iter((0..NODE_COUNT).map(|number| node_with_images(number, &absent)));
    let mut live = simulator("", &nodes);
    let mut index = Index::default();
    let mut cell_counts = Vec::new();
    for images in [present, absent] {
        for number in 0..NODE_COUNT {
            live.add(&node_with_images(number, &images).to_string()).unwrap();
            let pod = &live.decode(&pod("replica", "1").to_string()).unwrap();
            let profile = &live.profile(pod).unwrap();
            let cluster = &live.cluster;
            let mut state = CycleState::default();
            let filters = &profile.pre_filter(&mut state, pod, cluster).unwrap();
            let search = Search {
                profile,
                filters,
                pod,
                cluster,
            };
            let answer = index.find(&search, &mut state).unwrap();
            assert!(search.confirms(&mut state, &answer.found), "n{number} has {images}");
            cell_counts.push(answer.feasible.len());
        }
    }
    assert_eq!(cell_counts, [2, 2, 2, 1, 2, 2, 2, 1]);
}
