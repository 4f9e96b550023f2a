use super::*;
use crate::offline::Simulator;
use crate::testing::{With, pod, simulator};

const TIMING: Timing = Timing {
    backoff_initial_s: 1,
    backoff_max_s: 10,
    parked_max_s: 300,
};

struct Fixture {
    queue: Queue,
    simulator: Simulator,
    now: Instant,
}

fn id(name: &str) -> PodId {
    PodId::of(&format!("d/{name}"))
}

impl Fixture {
    fn new(names: &[&str]) -> Self {
        let now = Instant::now();
        let mut f = Fixture {
            queue: Queue::new(TIMING, now, &Registry::default()),
            simulator: simulator("", &[]),
            now,
        };
        names.iter().for_each(|name| f.put(pod(name, "1")));
        f
    }

    fn put(&mut self, pod: serde_json::Value) {
        self.queue
            .put(self.simulator.decode(&pod.to_string()).unwrap(), self.now);
    }

    fn pop_all_after(&mut self, seconds: u64) -> String {
        self.now += Duration::from_secs(seconds);
        std::iter::from_fn(|| self.queue.pop(self.now))
            .map(|attempt| attempt.pod.name().to_owned())
            .collect()
    }

    fn reject(&mut self, name: &str, plugin: &str) {
        let profile = self.simulator.profile(self.queue.get(id(name)).unwrap()).unwrap();
        let cause = Cause {
            plugins: vec![profile.plugin(plugin).unwrap()],
            message: plugin.into(),
            ..Cause::default()
        };
        self.queue.park(id(name), cause, self.now);
    }

    fn free_room(&mut self) {
        let gone = self.simulator.decode(&pod("gone", "1").to_string()).unwrap();
        self.queue
            .on_event(&ClusterEvent::AssignedPodRemoved(gone), true, self.now);
    }
}

#[test]
fn priority_comes_first_and_a_failed_pod_goes_behind_its_equals() {
    let mut f = Fixture::new(&["a", "b"]);
    assert_eq!(f.queue.pop(f.now).unwrap().pod.name(), "a");
    f.queue.fail(id("a"), f.now);
    f.put(pod("c", "1"));
    f.put(pod("d", "1").with("spec.priority", 1));
    assert_eq!(f.pop_all_after(2), "dbac");
    assert_eq!(f.queue.next_deadline(), None);
}

#[test]
fn only_the_backoff_after_a_rejection_is_cut_short() {
    assert_eq!([1, 2, 4, 5, u32::MAX].map(|n| TIMING.backoff_s(n)), [1, 2, 8, 10, 10]);
    let mut f = Fixture::new(&["a", "b"]);
    f.pop_all_after(0);
    f.queue.fail(id("a"), f.now);
    f.reject("b", "NodeResourcesFit");
    f.free_room();
    f.put(pod("c", "1"));
    assert_eq!(f.pop_all_after(0), "cb");
    assert_eq!(f.queue.next_deadline(), Some(f.now + Duration::from_secs(2)));
    assert_eq!(f.pop_all_after(2), "a");
}

#[test]
fn without_a_hint_only_a_change_of_the_pod_or_the_timeout_wakes() {
    let mut f = Fixture::new(&["a", "b"]);
    f.pop_all_after(0);
    f.reject("a", "TaintToleration");
    f.reject("b", "TaintToleration");
    f.free_room();
    f.put(pod("b", "1").with("metadata.annotations.note", "x"));
    assert_eq!(f.pop_all_after(100), "");
    f.put(pod("b", "1").with("spec.tolerations", serde_json::json!([{"key": "k"}])));
    assert_eq!(f.pop_all_after(0), "b");
    assert_eq!(f.pop_all_after(201), "a");
}

#[test]
fn equal_pods_are_woken_one_by_one_until_one_fails_as_before() {
    let names = ["a", "b", "c", "d", "e"];
    let mut f = Fixture::new(&names);
    f.pop_all_after(0);
    names.iter().for_each(|name| f.reject(name, "NodeResourcesFit"));
    f.free_room();
    assert_eq!(f.pop_all_after(0), "a");
    f.queue.wake_successor(id("a"), f.now);
    f.queue.remove(id("b"), f.now);
    assert_eq!(f.pop_all_after(0), "c");
    f.reject("c", "TaintToleration");
    assert_eq!(f.pop_all_after(0), "d");
    f.reject("d", "NodeResourcesFit");
    assert_eq!(f.pop_all_after(0), "");
    assert_eq!(f.queue.pending.each_ref().map(|gauge| gauge.get()), [0, 0, 0, 3, 0]);
    f.free_room();
    assert_eq!(f.pop_all_after(0), "d");
}
