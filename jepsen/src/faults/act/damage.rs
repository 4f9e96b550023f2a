//! Damage that a member of Keelson must repair by itself. Nobody replaces the member.

use super::destroy::take;
use crate::faults::scene::Act;
use crate::world::World;
use serde_json::{Value, json};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(100);

/// Cuts the log of a member, which is killed for it.
pub(super) fn cut_log(act: &Act<'_>, node: usize, seed: u64) {
    let Some(_ownership) = take(act, node) else { return };
    match act.world().cut_log(node, seed) {
        Ok(how) => {
            act.begin(&[node], json!({"how": how}));
            act.last();
            await_repair(act, node, ["log-recovered"; 2]);
        }
        Err(error) => {
            act.skipped(&[node], error);
            if let Err(error) = act.world().start_member(node) {
                act.skipped(&[node], error);
            }
        }
    }
}

/// Fails while a member has damage, or has not looked for it yet. Otherwise it returns whether it has repaired any.
/// etcd has none of these metrics, and passes.
pub(in crate::faults) fn check_whole(world: &World, node: usize) -> Result<bool, String> {
    let metrics = world.metrics(node)?;
    let has = |name: &str, value: f64| metrics.value(&format!("keelson_datastore_{name}")) == Some(value);
    if has("last_scrub_timestamp_seconds", 0.0) || has("damaged", 1.0) || has("recovering", 1.0) {
        return Err("its files are not known to be whole".to_owned());
    }
    Ok(!has("repairs_total", 0.0))
}

/// Starts a member, and ends the fault when it is whole. It records the first effect if the member has repaired
/// something, and else the second. If the run ends first, the healing demands the repair.
pub(super) fn await_repair(act: &Act<'_>, node: usize, [repaired, unharmed]: [&str; 2]) {
    let world = act.world();
    let mut error = None;
    while error.is_none() && !act.scene.is_stopped() {
        error = world.start_member(node).err().map(|error| error.to_string());
        if let Ok(has_repaired) = check_whole(world, node) {
            act.effect(if has_repaired { repaired } else { unharmed }, &[node], Value::Null);
            break;
        }
        std::thread::sleep(POLL);
    }
    act.end(&[node], json!({"error": error}));
}
