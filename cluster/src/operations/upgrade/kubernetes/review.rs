//! Finds the objects that stand in the way of another Kubernetes version, or that behave differently there.

use keelson_client::Client;
use keelson_client::untyped::Pages;
use keelson_kinds::{Kind, version_change};
use keelson_machinery::meta;
use keelson_print::println;
use keelson_stdx::failure::{Failure, Result};
use keelson_upstream::{Features, Gate, Support};
use serde_json::Value;
use std::collections::BTreeSet;

/// How many findings are printed. The others are counted.
const PRINTED_FINDINGS_MAX: usize = 100;

/// The resources that are not read: they are large or confidential, and no version changes their rules.
const UNCHANGED_RESOURCES: [&str; 4] = ["configmaps", "controllerrevisions", "events", "secrets"];

/// Prints the findings. It fails if the version goes down while an object needs the current one.
pub async fn run(client: &Client, current: &Features, target: &Features) -> Result<()> {
    let version = target.version();
    let is_downgrade = version < current.version();
    let mut count = 0;
    let mut lost_effects = Vec::new();
    let mut visited = BTreeSet::from(UNCHANGED_RESOURCES);
    for kind in keelson_kinds::served(current).filter(|kind| kind.is_stored() && visited.insert(&kind.plural)) {
        let root = if kind.group.is_empty() { "api" } else { "apis" };
        let path = format!("/{root}/{}/{}", kind.api_version(), kind.plural);
        let mut pages = Pages::new(client, &path);
        while let Some(objects) = pages.next().await? {
            for object in &objects {
                if let Some(effect) = super::behavior::lost_effect(object, current, target)
                    && lost_effects.len() < PRINTED_FINDINGS_MAX
                {
                    lost_effects.push(format!("  {}: {effect}", describe(kind, object)));
                }
                for conflict in version_change::conflicts(kind, object, current, target) {
                    count += 1;
                    if count <= PRINTED_FINDINGS_MAX {
                        println!("  {}: {conflict}", describe(kind, object));
                    }
                }
            }
        }
    }
    if count > PRINTED_FINDINGS_MAX {
        println!("  and {} more", count - PRINTED_FINDINGS_MAX);
    }
    if count > 0 && is_downgrade {
        return Err(Failure::new(format!(
            "the objects above need a newer version than {version}: change or delete them"
        )));
    }
    if count > 0 {
        println!(
            "The objects above keep working, but {version} would refuse them as new ones. Correct their manifests."
        );
    }
    if !lost_effects.is_empty() {
        println!(
            "These objects have less effect in {version}:\n{}",
            lost_effects.join("\n")
        );
    }
    let is_new = |gate: &Gate| gate.is_on_upstream(version) && !gate.is_on_upstream(current.version());
    let missing = Gate::all()
        .filter(is_new)
        .filter(|gate| matches!(gate.support(), Support::Missing(_)))
        .count();
    if missing > 0 {
        println!(
            "Keelson lacks {missing} of the features that were added after {}: see \"Kubernetes versions\" in the manual",
            current.version()
        );
    }
    Ok(())
}

fn describe(kind: &Kind, object: &Value) -> String {
    match meta::namespace(object) {
        "" => format!("{} {}", kind.kind, meta::name(object)),
        namespace => format!("{} {namespace}/{}", kind.kind, meta::name(object)),
    }
}
