//! Reports the datastore's members for `keelson status`.

use crate::components::Master;
use crate::host::control::Member;

/// Returns the members, sorted by name. There are none on a worker, or while the datastore is not running.
pub fn members(master: Option<&Master>) -> Vec<Member> {
    let view = master
        .and_then(|m| m.members.borrow().as_ref()?.view().ok())
        .unwrap_or_default();
    let shown = view.members.into_iter().map(|m| Member {
        role: match m.votes {
            true if view.leader == Some(m.id) => "leader".into(),
            true => "voter".into(),
            false => "learner".into(),
        },
        address: m.peer_urls.join(",").replace("https://", ""),
        name: m.name,
        reachable: m.reachable,
    });
    let mut shown: Vec<Member> = shown.collect();
    shown.sort_by(|a, b| a.name.cmp(&b.name));
    shown
}
