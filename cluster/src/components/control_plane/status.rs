//! The masters in `keelson status`.

use crate::components::Master;
use keelson_print::println;
use serde::{Deserialize, Serialize};

/// A member of the datastore, as this master sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    /// Of its peer port. Empty for a master that has always been alone.
    pub address: String,
    /// `leader`, `voter` or `learner`.
    pub role: String,
    pub reachable: bool,
}

/// Sorted by name. Empty on a worker, and while the datastore does not run.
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

/// Whether the datastore has members and no leader.
pub fn lacks_leader(members: &[Member]) -> bool {
    members.len() > 1 && members.iter().all(|m| m.role != "leader")
}

/// Prints the table, if there are several masters.
pub fn print(members: &[Member]) {
    if members.len() < 2 {
        return;
    }
    println!("\n{:<20} {:<10} {:<10} ADDRESS", "MASTER", "ROLE", "REACHABLE");
    for m in members {
        let reachable = if m.reachable { "yes" } else { "no" };
        println!("{:<20} {:<10} {reachable:<10} {}", m.name, m.role, m.address);
    }
    if members.len() == 2 {
        println!("\nThe cluster depends on its leader until a third master joins.");
    }
}
