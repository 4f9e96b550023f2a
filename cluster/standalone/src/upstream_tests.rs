//! Everything in `upstream/facts` is either in the code, or has a stated status in `upstream/status`.
//!
//! The tests are here because this crate sees all five components. Only the last needs a network.

use crate::fields;
use keelson_machinery::tree::{items, strings, text};
use keelson_machinery::{meta, resources, schema};
use keelson_upstream::facts::{self, Fact, StatusLine};
use keelson_upstream::{Features, Gate, KubernetesVersion, Support};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

fn read(path: &str) -> &'static str {
    std::fs::read_to_string(Path::new(ROOT).join(path)).unwrap().leak()
}

fn facts(topic: &str) -> Vec<Fact<'static>> {
    facts::parse(read(&format!("upstream/facts/{topic}.txt"))).unwrap()
}

fn facts_in(version: KubernetesVersion, topic: &str) -> impl Iterator<Item = Fact<'static>> {
    facts(topic)
        .into_iter()
        .filter(move |fact| fact.minors.contains(version.minor()))
}

fn statuses(topic: &str) -> Vec<StatusLine<'static>> {
    let path = format!("upstream/status/{topic}.txt");
    let exists = Path::new(ROOT).join(&path).exists();
    facts::parse_status(if exists { read(&path) } else { "" })
}

#[track_caller]
fn assert_same<Item: Ord + std::fmt::Debug>(what: &str, expected: BTreeSet<Item>, found: BTreeSet<Item>) {
    let lacking: Vec<_> = expected.difference(&found).collect();
    let surplus: Vec<_> = found.difference(&expected).collect();
    assert!(
        expected == found,
        "{what} lacks {lacking:#?}, and must not have {surplus:#?}"
    );
}

/// Checks that exactly those things of a topic have a status that the code does not know.
#[track_caller]
fn assert_covered(topic: &str, is_known: impl Fn(&str) -> bool) {
    let unknown = facts(topic)
        .into_iter()
        .map(|fact| fact.name)
        .filter(|name| !is_known(name));
    let stated = statuses(topic).into_iter().map(|line| line.name);
    assert_same(
        &format!("upstream/status/{topic}.txt"),
        unknown.collect(),
        stated.collect(),
    );
}

/// Returns the Rust source below a directory, without that of tests.
fn source(path: &Path) -> String {
    if path.file_stem().is_some_and(|name| name == "tests") {
        String::new()
    } else if path.is_dir() {
        path.read_dir()
            .unwrap()
            .map(|entry| source(&entry.unwrap().path()))
            .collect()
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        std::fs::read_to_string(path).unwrap()
    } else {
        String::new()
    }
}

#[test]
fn every_gate_that_is_on_upstream_has_a_status() {
    let stated: BTreeSet<&str> = statuses("gates").iter().map(|line| line.name).collect();
    let is_on = |gate: &Gate| KubernetesVersion::all().any(|version| gate.is_on_upstream(version));
    let expected = Gate::all().filter(|gate| is_on(gate) || stated.contains(gate.name()));
    assert_same("upstream/status/gates.txt", expected.map(Gate::name).collect(), stated);
}

#[test]
fn the_code_follows_exactly_the_gates_that_are_called_built() {
    let directories = [
        "apiserver",
        "base/status-pages",
        "cluster/standalone/src/kubelet",
        "controllers",
        "kubelet",
        "machinery/src",
        "machinery/pods/src",
        "scheduler",
    ];
    let code = directories.map(|name| source(&Path::new(ROOT).join(name))).concat();
    let words = code
        .split("Gate::")
        .filter_map(|rest| rest.split(|letter: char| !letter.is_alphanumeric()).next());
    let mut followed: BTreeSet<Gate> = words.filter_map(Gate::from_name).collect();
    let built: BTreeSet<Gate> = Gate::all()
        .filter(|gate| matches!(gate.support(), Support::Built { .. }))
        .collect();
    // The table of fields follows these.
    let of_fields = schema::types()
        .iter()
        .flat_map(|own| own.fields)
        .flat_map(|field| field.gates);
    followed.extend(of_fields.filter(|gate| built.contains(gate)));
    assert_same("the code", built, followed);
}

#[test]
fn every_plugin_controller_and_runtime_call_is_built_or_has_a_status() {
    let admission_plugins = [keelson_admission::PLUGINS, keelson_admission::OPTIONAL_PLUGINS].concat();
    assert_covered("admission-plugins", |name| admission_plugins.contains(&name));
    assert_covered("controllers", |name| {
        keelson_controllers::CONTROLLERS
            .iter()
            .any(|controller| controller.name == name)
    });
    let scheduler = source(&Path::new(ROOT).join("scheduler/src"));
    assert_covered("scheduler-plugins", |name| scheduler.contains(&format!("{name:?}")));
    let runtime = read("proto/protos/cri.proto");
    assert_covered("cri", |name| runtime.contains(&format!("rpc {name}(")));
}

#[test]
fn every_flag_and_configuration_key_is_known() {
    let commands = crate::NAMES.map(|name| crate::command_line::component(name).unwrap());
    assert_covered("flags", |name| {
        let (component, flag) = name.split_once('/').unwrap();
        let command = commands.iter().find(|command| command.get_name() == component);
        command
            .unwrap()
            .get_arguments()
            .any(|known| known.get_long() == Some(flag) || known.get_all_aliases().unwrap_or_default().contains(&flag))
    });
    assert_covered("configuration", |name| {
        let (component, key) = name.split_once('/').unwrap();
        let table = match component {
            "kubelet" => include_str!("kubelet/fields.txt"),
            _ => include_str!("kube_proxy/fields.txt"),
        };
        fields::all(table).any(|field| {
            field
                .path
                .split('.')
                .zip(key.split('.'))
                .all(|(own, wanted)| own == wanted)
        })
    });
}

#[test]
fn every_version_serves_upstreams_resources() {
    let missing = statuses("resources");
    let describe = |name: &str, kind: &str, is_namespaced: bool, lists: [&[&str]; 3]| {
        format!("{name} {kind} {is_namespaced} {lists:?}")
    };
    for version in KubernetesVersion::all() {
        let expected = facts_in(version, "resources")
            .filter(|fact| fact.is("on") && !missing.iter().any(|line| fact.name.starts_with(line.name)))
            .map(|fact| {
                let lists = ["verbs", "short", "categories"].map(|attribute| fact.list(attribute));
                describe(
                    fact.name,
                    fact.value("kind").unwrap(),
                    fact.is("namespaced"),
                    lists.each_ref().map(Vec::as_slice),
                )
            });
        let mut served = BTreeSet::new();
        for resource in resources::served(&Features::new(version)) {
            let name = format!("{}/{}", resource.api_version(), resource.plural);
            let lists = [resource.verbs, resource.short_names, resource.categories];
            served.insert(describe(&name, resource.kind, resource.namespaced, lists));
            for subresource in resource.subresources {
                let name = format!("{name}/{}", subresource.name);
                served.insert(describe(
                    &name,
                    subresource.kind.2,
                    resource.namespaced,
                    [subresource.verbs, &[], &[]],
                ));
            }
        }
        assert_same(&format!("the API of {version}"), expected.collect(), served);
    }
}

#[test]
fn every_form_in_which_upstream_stores_a_kind_is_readable() {
    // Definitions are stored as JSON.
    for fact in facts("resources")
        .iter()
        .filter(|fact| fact.is("on") && !fact.name.starts_with("apiextensions"))
    {
        if let Some((group, version)) = fact.value("stored").and_then(|stored| stored.split_once('/')) {
            assert!(
                resources::type_of(group, version, fact.value("kind").unwrap()).is_some(),
                "{fact:?}"
            );
        }
    }
}

fn reference(kind: &Value, object: &Value) -> String {
    let parts = [kind, &object["namespace"], &object["name"]].map(text);
    parts.join("/").replace("//", "/")
}

fn rule_targets(rule: &Value) -> Vec<String> {
    let mut targets = strings(&rule["nonResourceURLs"]);
    let names = strings(&rule["resourceNames"]);
    for group in strings(&rule["apiGroups"]) {
        let group = if group.is_empty() { "core" } else { &group };
        for resource in strings(&rule["resources"]) {
            if names.is_empty() {
                targets.push(format!("{group}/{resource}"));
            }
            targets.extend(names.iter().map(|name| format!("{group}/{resource}@{name}")));
        }
    }
    targets
}

#[test]
fn every_version_has_upstreams_roles_and_bindings() {
    for version in KubernetesVersion::all() {
        let mut expected = BTreeSet::new();
        for fact in facts_in(version, "roles") {
            let values = [fact.list("verbs"), fact.list("role")].concat();
            expected.extend(values.iter().map(|value| format!("{} {value}", fact.name)));
        }
        let mut granted = BTreeSet::new();
        let objects = keelson_auth::default_policy::entries(version)
            .into_iter()
            .map(|entry| entry.object);
        // Upstream leaves the rules of these to a controller.
        for object in objects.filter(|object| !["admin", "edit", "view"].contains(&meta::name(object))) {
            let name = reference(&object["kind"], &object["metadata"]);
            let role = reference(&object["roleRef"]["kind"], &object["roleRef"]);
            for subject in items(&object["subjects"]) {
                granted.insert(format!("{name}|{} {role}", reference(&subject["kind"], subject)));
            }
            for rule in items(&object["rules"]) {
                for target in rule_targets(rule) {
                    granted.extend(
                        strings(&rule["verbs"])
                            .iter()
                            .map(|verb| format!("{name}|{target} {verb}")),
                    );
                }
            }
        }
        assert_same(&format!("policy.txt in {version}"), expected, granted);
    }
}

/// Components hold objects in the Rust types of 1.35, and lose other fields when they copy or replace one.
#[test]
fn no_stored_field_is_unknown_to_the_components() {
    /// The later fields that are safe, because components write them as JSON, patch around them, or only read them.
    const WRITTEN_AS_JSON: &[&str] = &[
        "CSIDriverSpec.preventPodSchedulingIfMissing",
        "NodeSystemInfo.runningInUserNamespace",
        "ResourceHealth.message",
        "HorizontalPodAutoscalerCondition.observedGeneration",
    ];
    let is_stored = |field: &schema::Field| {
        field
            .gates
            .iter()
            .all(|gate| !matches!(gate.support(), Support::Missing(_) | Support::OffUpstream))
    };
    let mut unknown = BTreeSet::new();
    let types = schema::types().iter().filter(|own| !own.name.contains("beta"));
    for own in types.filter(|own| own.exists_in(KubernetesVersion::V1_35)) {
        let later = own
            .fields
            .iter()
            .filter(|field| !field.exists_in(KubernetesVersion::V1_35));
        unknown.extend(
            later
                .filter(|field| is_stored(field))
                .map(|field| format!("{}.{}", own.short_name(), field.json)),
        );
    }
    assert_same(
        "WRITTEN_AS_JSON",
        unknown,
        WRITTEN_AS_JSON.iter().map(ToString::to_string).collect(),
    );
}

/// Returns a table of the things of a topic that have one of the statuses, grouped by version and reason.
fn table(topic: &str, heading: &str, wanted: &[&str]) -> String {
    let all = facts(topic);
    let mut rows = BTreeMap::<_, Vec<&str>>::new();
    for line in statuses(topic).iter().filter(|line| wanted.contains(&line.status)) {
        let mut history = all.iter().filter(|fact| fact.name == line.name);
        let first = history.clone().find(|fact| fact.is("on")).or(history.next()).unwrap();
        rows.entry((first.minors.first, line.reason))
            .or_default()
            .push(line.name);
    }
    if rows.is_empty() {
        return String::new();
    }
    let mut table = format!("\n## {heading}\n\n| Name | Upstream has it in | In Keelson |\n|---|---|---|\n");
    for ((minor, reason), names) in rows {
        table += &format!("| {} | 1.{minor} | {reason} |\n", names.join(", "));
    }
    table
}

#[test]
fn the_manual_lists_what_is_missing() {
    let switchable = Gate::all().filter(|gate| matches!(gate.support(), Support::Built { .. }));
    let page = [
        "# What Keelson lacks of each Kubernetes version\n\n\
         <!-- Generated from upstream/status: UPDATE_EXPECT=1 cargo test -p keelson-standalone upstream_tests -->\n\n\
         This page lists what upstream has by default and Keelson does not, with the first supported version that has it. \
         The API server drops the fields of a missing feature. \
         [Kubernetes versions](../guides/kubernetes-versions.md) explains how to choose a version and to switch gates, and \
         [Known limitations](limitations.md) has the differences that no gate describes.\n"
            .to_owned(),
        table("gates", "Missing features", &["missing", "partial"]),
        table("resources", "Missing resources", &["missing"]),
        table("admission-plugins", "Missing admission plugins", &["missing", "refused"]),
        table("scheduler-plugins", "Missing scheduler plugins", &["missing"]),
        table("cri", "Calls to the container runtime that are not made", &["missing"]),
        table("gates", "Gates without effect", &["no-effect"]),
        format!("\n## Gates that can be switched\n\n{}.\n", switchable.map(Gate::name).collect::<Vec<_>>().join(", ")),
    ];
    expect_test::expect_file![format!("{ROOT}/docs/reference/kubernetes-status.md")].assert_eq(&page.concat());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs Go, and downloads upstream's modules")]
fn the_facts_are_what_the_tool_extracts() {
    let checked = std::process::Command::new(format!("{ROOT}/upstream/follow"))
        .arg("--check")
        .output()
        .unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
}
