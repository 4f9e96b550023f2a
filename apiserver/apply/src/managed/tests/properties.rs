//! What holds for any sequence of writes.
use super::*;
use crate::managed::contents::fields_of;
use crate::managed::fields_v1;

/// A small generator of numbers, so that a seed names a test (xorshift64).
struct Random(u64);

impl Random {
    fn below(&mut self, n: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % n
    }

    /// A part of a body: some of its fields and items, with keys, and some other values.
    fn part(&mut self, whole: &Value) -> Value {
        match whole {
            Value::Object(map) => {
                let kept = map.iter().filter_map(|(name, value)| {
                    let is_key = matches!(name.as_str(), "name" | "containerPort");
                    (is_key || self.below(3) > 0)
                        .then(|| (name.clone(), if is_key { value.clone() } else { self.part(value) }))
                });
                Value::Object(kept.collect())
            }
            Value::Array(items) => {
                let mut kept: Vec<Value> = Vec::new();
                for item in items {
                    if self.below(3) > 0 {
                        let at = self.below(kept.len() as u64 + 1) as usize;
                        kept.insert(at, self.part(item));
                    }
                }
                Value::Array(kept)
            }
            Value::Number(_) => Value::from(self.below(3)),
            other => other.clone(),
        }
    }
}

fn whole() -> Value {
    let container = |name: &str| {
        json!({"name": name, "image": "i", "args": ["x"], "resources": {"limits": {"cpu": "1", "memory": "1Gi"}},
            "ports": [{"containerPort": 80, "name": "http"}, {"containerPort": 443, "hostPort": 1}],
            "env": [{"name": "A", "value": "1"}, {"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "x"}}}]})
    };
    json!({
        "metadata": {"name": "web", "labels": {"a": "1", "b": "1"}, "annotations": {"c": "1"}, "finalizers": ["x/y", "x/z"]},
        "spec": {"replicas": 1, "minReadySeconds": 1, "selector": {"matchLabels": {"a": "1"}}, "template": {
            "metadata": {"labels": {"a": "1"}},
            "spec": {"containers": [container("a"), container("b"), container("c")], "nodeSelector": {"n": "1"},
                "volumes": [{"name": "v", "emptyDir": {}}, {"name": "w", "configMap": {"name": "c"}}]}}},
    })
}

/// Leaves out whatever has something below it that is in the other set.
fn without_holders(set: &mut Set, other: &Set) {
    for e in &mut set.entries {
        let below = other.find(&e.element).map_or(&[][..], |o| o.below.entries.as_slice());
        e.member &= below.is_empty();
        without_holders(
            &mut e.below,
            &Set {
                entries: below.to_vec(),
            },
        );
    }
}

/// Go writes some fields that nobody set.
fn without_zeros(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.values_mut().for_each(without_zeros);
            map.retain(|_, v| !v.is_null() && *v != json!({}));
        }
        Value::Array(items) => items.iter_mut().for_each(without_zeros),
        _ => {}
    }
}

/// Which paths of the set the object has.
fn holds(story: &Story, set: &Set) -> Vec<String> {
    let mut live = story.live.clone().unwrap();
    without_zeros(&mut live);
    let has = fields_of(story.node, &live);
    let mut left = set.clone();
    left.keep(&has);
    let mut paths = Vec::new();
    left.each_path(&mut |p| paths.push(p.to_owned()));
    paths
}

#[test]
fn applies_settle_and_leave_nothing_behind() {
    let whole = whole();
    for seed in 1..100 {
        let mut random = Random(seed * 0x9E37_79B9);
        let mut story = Story::of("apps/v1", "Deployment");
        for _ in 0..8 {
            let manager = ["a", "b", "c"][random.below(3) as usize];
            if random.below(4) == 0 && story.live.is_some() {
                let change = random.part(&whole);
                story.update("u", |o| keelson_machinery::patch::merge_patch(o, &change));
                continue;
            }
            let body = random.part(&whole);
            story.apply(manager, body.clone(), true).unwrap();
            let first = story.live.clone().unwrap();
            story.apply(manager, body, false).unwrap();
            assert_eq!(
                story.live.as_ref(),
                Some(&first),
                "seed {seed}: a second apply changes something"
            );
            for entry in update::list_of(&first) {
                let text = keelson_machinery::codec::raw_json::fields_text(entry);
                let set = fields_v1::read(&text).unwrap();
                assert_eq!(fields_v1::write(&set), text, "seed {seed}");
            }
        }
        // Whoever leaves takes what is his alone: in the end only what updates made is left.
        for manager in ["a", "b", "c"] {
            let list = update::list_of(story.live.as_ref().unwrap()).to_vec();
            let texts = entries::texts(&list);
            let mut entries = entries::read(&list, &texts, Some(&list)).unwrap();
            let Some(i) = entries.iter().position(|e| e.manager == manager) else {
                continue;
            };
            let mut alone = entries.remove(i).into_set(None).unwrap();
            for other in &mut entries {
                let other = other.set(None).unwrap();
                alone.remove(other);
                without_holders(&mut alone, other);
            }
            story.apply(manager, json!({}), true).unwrap();
            assert_eq!(holds(&story, &alone), [""; 0], "seed {seed}: {manager} left something");
        }
    }
}
