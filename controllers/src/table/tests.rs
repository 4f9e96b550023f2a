use super::*;
use crate::manager::triggers::parse;
use std::collections::HashSet;

fn line(c: &Controller) -> String {
    let code = |text: &str| format!("`{text}`");
    let (name, old) = (code(c.name), c.old_name.map(code).unwrap_or_default());
    if let Err(why) = c.run {
        return format!("| {name} | {old} | | | never: {why} |\n");
    }
    let resource = |trigger: &&str| match parse(trigger) {
        (gvr, Some(fields)) => format!("{} with `{fields}`", gvr.resource),
        (gvr, None) => gvr.resource,
    };
    let resources: Vec<String> = c.triggers.iter().map(resource).collect();
    let conditions = [
        (!c.on_by_default).then(|| "if named in `--controllers`".to_owned()),
        c.gate.map(|gate| format!("with the gate {gate:?}")),
        c.need.map(|need| format!("with `{}`", need.flag)),
        (!resources.is_empty()).then(|| format!("once there are {}", resources.join(" or "))),
    ];
    let runs = conditions.into_iter().flatten().collect::<Vec<_>>().join(", ");
    let runs = if runs.is_empty() { "always" } else { &runs };
    let flag = c.workers_flag.map(|f| format!(", `--{f}`")).unwrap_or_default();
    format!("| {name} | {old} | `{}` | {}{flag} | {runs} |\n", c.account, c.workers)
}

#[test]
fn the_manual_shows_the_table() {
    const HEAD: &str = "| name | old name | account | workers | runs |\n|---|---|---|---|---|\n";
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/controllers.md");
    let manual = std::fs::read_to_string(path).unwrap();
    let (before, rest) = manual.split_once(HEAD).unwrap();
    let after: String = rest.split_inclusive('\n').skip_while(|l| l.starts_with('|')).collect();
    let rows: String = CONTROLLERS.iter().map(line).collect();
    expect_test::expect_file![path].assert_eq(&format!("{before}{HEAD}{rows}{after}"));
}

#[test]
fn names_and_flags_are_unique() {
    let mut seen = HashSet::new();
    for c in CONTROLLERS {
        for name in [Some(c.name), c.old_name, c.workers_flag].into_iter().flatten() {
            assert!(seen.insert(name), "{name}");
        }
    }
}

#[test]
fn triggers_name_resources_that_are_served() {
    for trigger in CONTROLLERS.iter().flat_map(|c| c.triggers) {
        let (gvr, _) = parse(trigger);
        let found = keelson_machinery::resources::by_resource(&gvr.group, &gvr.version, &gvr.resource);
        assert!(found.is_some(), "{trigger}");
    }
}

/// Reading all pods again holds every controller up: for 0.7 s with 150,000 of them.
#[tokio::test(start_paused = true)]
async fn controllers_do_not_read_all_pods_again_when_they_start() {
    let rig = crate::common::rig::Rig::new(crate::Options::default());
    rig.put("pods", serde_json::json!({"metadata": {"name": "a", "namespace": "d"}}));
    let revisits_of = async |controllers: &[&super::Controller]| {
        let runs = controllers.iter().filter_map(|controller| controller.run.ok());
        let runs = futures::future::join_all(runs.map(|run| run(rig.ctx.clone())));
        let pods = rig.ctx.factory.informer::<keelson_pods::slim::SlimPod>().store();
        let before = pods.revisits();
        let _ = tokio::time::timeout(std::time::Duration::from_secs(1), tokio::task::unconstrained(runs)).await;
        assert_eq!(pods.len(), 1);
        pods.revisits() - before
    };
    let (first, later): (Vec<_>, Vec<_>) = CONTROLLERS
        .iter()
        .partition(|controller| controller.triggers.is_empty());
    assert_eq!(revisits_of(&first).await, 0);
    for controller in later {
        // These have work for pods that none of their own objects leads to.
        let needed = match controller.name {
            "disruption-controller" => 1,
            "resourceclaim-controller" => 2,
            _ => 0,
        };
        assert_eq!(revisits_of(&[controller]).await, needed, "{}", controller.name);
    }
}
