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
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/controllers.md");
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
