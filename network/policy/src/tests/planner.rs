//! Random histories of a cluster, planned step by step.

use super::naive::{self, Connection, World};
use crate::plan::{Change, Planner};
use crate::pod::{self, Pod};
use crate::policy::{Direction, Policy};
use crate::render::{Renderer, skeleton};
use crate::rules::{ChainId, DNS_PORT, Match, Member, Rules, Set, Verdict};
use keelson_nftables::Protocol;
use rand::prelude::*;
use serde_json::{Value, from_value, json};
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

/// A model of the table. It refuses what the kernel refuses, and changes that change nothing.
#[derive(Default)]
struct Kernel {
    sets: HashMap<Set, HashSet<Member>>,
    chains: HashMap<ChainId, Rules>,
    isolated: HashMap<(Direction, IpAddr), ChainId>,
}

impl Kernel {
    fn apply(&mut self, changes: Vec<Change>) {
        for change in changes {
            let valid = match &change {
                Change::AddSet(set) => self.sets.insert(set.clone(), HashSet::new()).is_none(),
                Change::DeleteSet(set) => {
                    self.sets.remove(set).is_some()
                        && !self.rules().any(|(m, _)| matches!(m, Match::Set(_, s) if s == set))
                }
                Change::AddMember(set, member) => self.sets.get_mut(set).unwrap().insert(*member),
                Change::DeleteMember(set, member) => self.sets.get_mut(set).unwrap().remove(member),
                Change::AddChain(id, rules) => self.chains.insert(*id, rules.clone()).is_none(),
                Change::DeleteChain(id) => {
                    self.chains.remove(id).is_some() && !self.rules().any(|(_, v)| *v == Verdict::Jump(*id))
                }
                Change::Isolate(direction, ip, id) => self.isolated.insert((*direction, *ip), *id).is_none(),
                Change::Release(direction, ip) => self.isolated.remove(&(*direction, *ip)).is_some(),
            };
            assert!(valid, "{change:?}");
        }
    }

    fn rules(&self) -> impl Iterator<Item = &(Match, Verdict)> {
        self.chains.values().flatten()
    }

    fn allows(&self, ingress: bool, c: &Connection) -> bool {
        let key = if ingress {
            (Direction::Ingress, c.server)
        } else {
            (Direction::Egress, c.client)
        };
        self.isolated.get(&key).is_none_or(|chain| self.run(chain, c).unwrap())
    }

    fn run(&self, chain: &ChainId, c: &Connection) -> Option<bool> {
        let peer = |direction: &Direction| {
            if *direction == Direction::Ingress {
                c.client
            } else {
                c.server
            }
        };
        let is = |protocol: &Protocol| Protocol::parse(Some(c.protocol)) == Some(*protocol);
        let matching = self.chains[chain].iter().filter(|(condition, _)| match condition {
            Match::Any => true,
            Match::Set(direction, set @ Set::Pods(..)) => self.sets[set].contains(&(peer(direction), None)),
            Match::Set(_, set @ Set::NamedPort(_, protocol, _)) => {
                is(protocol) && self.sets[set].contains(&(c.server, Some(c.port)))
            }
            Match::Range(direction, range) => range.contains(&peer(direction)),
            Match::Ports(protocol, ports) => is(protocol) && ports.contains(&c.port),
            Match::Dns(protocol, ip) => is(protocol) && (c.server, c.port) == (*ip, DNS_PORT),
        });
        matching
            .take_while(|(_, verdict)| *verdict != Verdict::Return)
            .find_map(|(_, verdict)| match verdict {
                Verdict::Jump(target) => self.run(target, c),
                verdict => Some(*verdict == Verdict::Accept),
            })
    }
}

fn parse_pod(object: Value) -> Option<Pod> {
    let mut object = from_value(object).unwrap();
    pod::strip(&mut object);
    Pod::from_status(&object, "here")
}

fn parse_policy(object: Value) -> Policy {
    Policy::parse(&from_value(object).unwrap())
}

/// Writes or deletes one random object.
fn mutate(rng: &mut StdRng, step: usize, world: &mut World, planner: &mut Planner) {
    let (namespace, name) = (*["x", "y"].choose(rng).unwrap(), rng.random_range(0..3).to_string());
    let (key, exists) = (format!("{namespace}/{name}"), rng.random_bool(0.85));
    let (objects, key, object) = match rng.random_range(0..5) {
        0 => {
            let labels = exists.then(|| naive::labels(rng));
            planner.set_namespace(namespace, labels.clone().map(|labels| from_value(labels).unwrap()));
            (&mut world.namespaces, namespace.to_owned(), labels)
        }
        1 => {
            let policy = exists.then(|| naive::policy(rng, namespace));
            planner.set_policy(namespace, &name, policy.clone().map(parse_policy));
            (&mut world.policies, key, policy)
        }
        _ => {
            let pod = exists.then(|| naive::pod(rng, namespace, step));
            planner.set_pod(&key, pod.clone().and_then(parse_pod));
            (&mut world.pods, key, pod)
        }
    };
    objects.remove(&key);
    objects.extend(object.map(|object| (key, object)));
}

#[test]
fn the_planned_table_agrees_with_the_naive_evaluator() {
    let mut denied = 0;
    for seed in 0..25 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut world, mut planner, mut kernel) = <(World, Planner, Kernel)>::default();
        for step in 0..120 {
            mutate(rng, step, &mut world, &mut planner);
            if rng.random_bool(0.02) {
                planner.reset();
                kernel = Kernel::default();
            }
            if rng.random() {
                continue;
            }
            kernel.apply(planner.plan());
            for _ in 0..50 {
                let (family, ingress) = (rng.random_range(0..2), rng.random());
                let [client, server] = [(); 2].map(|()| naive::addresses(rng.random_range(0..naive::HOSTS))[family]);
                let c = Connection {
                    client,
                    server,
                    protocol: naive::PROTOCOLS.choose(rng).unwrap(),
                    port: rng.random_range(80..83),
                };
                let expected = world.allows(ingress, &c);
                assert_eq!(
                    kernel.allows(ingress, &c),
                    expected,
                    "seed {seed}, step {step}, ingress {ingress}: {c:?}"
                );
                denied += usize::from(!expected);
            }
        }
        world.pods.keys().for_each(|key| planner.set_pod(key, None));
        kernel.apply(planner.plan());
        assert_eq!(
            (kernel.sets.len(), kernel.chains.len(), kernel.isolated.len()),
            (0, 0, 0),
            "seed {seed}"
        );
    }
    assert!(denied > 5000, "{denied}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_kernel_accepts_every_plan() {
    let (machine, mut renderer) = (keelson_testing::Machine::new(), Renderer::new("t"));
    machine.nft(&skeleton("t"));
    let (mut rng, mut world, mut planner) = (StdRng::seed_from_u64(1), World::default(), Planner::default());
    for step in 0..240 {
        mutate(&mut rng, step, &mut world, &mut planner);
        if step % 8 == 7 {
            let transaction = renderer.render(planner.plan());
            machine.nft(&(transaction.script + &transaction.elements.script("t")));
        }
    }
}

#[test]
fn a_new_pod_changes_only_its_own_elements() {
    let mut planner = Planner::default();
    let spec = json!({"policyTypes": ["Ingress"], "ingress": [{"from": [{"podSelector": {}}]}]});
    planner.set_policy(
        "x",
        "p",
        Some(parse_policy(json!({"metadata": {"namespace": "x"}, "spec": spec}))),
    );
    for n in 0..200 {
        let status = json!({"podIPs": [{"ip": format!("10.0.0.{n}")}]});
        let pod =
            json!({"metadata": {"namespace": "x"}, "spec": {"nodeName": "here", "containers": []}, "status": status});
        planner.set_pod(&format!("x/{n}"), parse_pod(pod));
        let plan = planner.plan();
        assert!(
            n == 0 || matches!(plan[..], [Change::Isolate(..), Change::AddMember(..)]),
            "{plan:?}"
        );
    }
}

/// Rules that reach one limit if `over` is 0, and pass it otherwise.
fn rules_at_the_limits(over: usize) -> [Value; 5] {
    use crate::limits::{NAMESPACE_COMBINATIONS_MAX, NAMESPACE_ITEMS_MAX, NAMESPACE_SETS_MAX};
    let list = |count: usize, item: &dyn Fn(usize) -> Value| (0..count + over).map(item).collect::<Value>();
    let range = |n: usize| json!(format!("10.{}.{}.0/24", n / 256 + 1, n % 256));
    let app = |n: usize| json!({"podSelector": {"matchLabels": {"app": n.to_string()}}});
    let ports: Value = (1..=100).map(|port| json!({"port": port})).collect();
    let values = list(NAMESPACE_ITEMS_MAX - 3, &|n| n.to_string().into());
    [
        json!({"from": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": list(NAMESPACE_ITEMS_MAX - 2, &range)}}]}),
        json!({"from": [{"podSelector": {"matchExpressions": [{"key": "a", "operator": "In", "values": values}]}}]}),
        json!({"from": list(NAMESPACE_COMBINATIONS_MAX / 100, &|n| json!({"ipBlock": {"cidr": range(n)}})), "ports": ports}),
        json!({"from": list(NAMESPACE_SETS_MAX, &app)}),
        json!({"ports": list(NAMESPACE_SETS_MAX, &|n| json!({"port": format!("p{n}")}))}),
    ]
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_policy_past_a_limit_allows_nothing_and_costs_only_its_namespace() {
    let policy = |namespace: &str, created: &str, rule: &Value| {
        let metadata = json!({"namespace": namespace, "creationTimestamp": format!("{created}-01-01T00:00:00Z")});
        Some(parse_policy(
            json!({"metadata": metadata, "spec": {"policyTypes": ["Ingress"], "ingress": [rule]}}),
        ))
    };
    for (fitting, excessive) in rules_at_the_limits(0).iter().zip(&rules_at_the_limits(1)) {
        let (mut planner, mut kernel) = <(Planner, Kernel)>::default();
        for (namespace, ip) in [("x", "10.0.0.1"), ("y", "10.0.0.2")] {
            let spec = json!({"nodeName": "here", "containers": []});
            let pod = json!({"metadata": {"namespace": namespace}, "spec": spec, "status": {"podIPs": [{"ip": ip}]}});
            planner.set_pod(&format!("{namespace}/p"), parse_pod(pod));
        }
        let refused = |planner: &mut Planner| {
            planner
                .check_limits()
                .into_iter()
                .map(|(key, _)| key)
                .collect::<Vec<_>>()
        };
        let allows = |kernel: &Kernel, server: &str| {
            let c = Connection {
                client: "10.0.0.3".parse().unwrap(),
                server: server.parse().unwrap(),
                protocol: "TCP",
                port: 80,
            };
            kernel.allows(true, &c)
        };
        planner.set_policy("x", "large", policy("x", "2021", excessive));
        planner.set_policy("y", "open", policy("y", "2021", &json!({})));
        assert_eq!(refused(&mut planner), ["x/large"]);
        kernel.apply(planner.plan());
        assert!(kernel.rules().count() < 10 && kernel.sets.is_empty());
        assert!(!allows(&kernel, "10.0.0.1") && allows(&kernel, "10.0.0.2"));

        planner.set_policy("x", "large", policy("x", "2021", fitting));
        assert!(refused(&mut planner).is_empty());
        // The limit is the namespace's, and the older policy stays in force.
        planner.set_policy("x", "another", policy("x", "2022", excessive));
        assert_eq!(refused(&mut planner), ["x/another"]);
        planner.reset();
        let transaction = Renderer::new("t").render(planner.plan());
        keelson_testing::Machine::new().nft(&(skeleton("t") + &transaction.script + &transaction.elements.script("t")));
    }
}

#[test]
fn no_set_needs_a_pod_outside_the_followed_namespaces() {
    let (mut needed, mut spared) = (0, 0);
    for seed in 0..25 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (mut world, mut planner, mut followed) = <(World, Planner, std::collections::BTreeSet<String>)>::default();
        for step in 0..120 {
            mutate(rng, step, &mut world, &mut planner);
            followed = planner.peer_namespaces().unwrap_or(followed);
            spared += usize::from(followed.is_empty());
            planner.reset();
            for change in planner.plan() {
                let Change::AddMember(Set::Pods(..), (ip, _)) = change else {
                    continue;
                };
                let mut pods = world.pods.values().cloned().filter_map(parse_pod);
                let is_followed = pods.any(|pod| pod.ips.contains(&ip) && followed.contains(&pod.namespace));
                assert!(
                    is_followed || followed.contains(crate::peers::ALL),
                    "seed {seed}, step {step}: {ip}"
                );
                needed += 1;
            }
        }
    }
    assert!(needed > 100 && spared > 100, "{needed} {spared}");
}
