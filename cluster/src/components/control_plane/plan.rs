//! Decides the leader's next change of the membership: who votes, and who is removed.

use keelson_kvstore::membership::Change;

/// The largest number of voters. Further members stay learners, and replace a voter that is removed.
const VOTERS_MAX: usize = 5;

/// What the leader knows of a member.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    pub id: u64,
    pub votes: bool,
    /// Whether it responds and has caught up.
    pub ready: bool,
    /// Whether its Node was deleted.
    pub going: bool,
}

/// Returns the next change, or `None` if none is needed or none is safe.
pub fn next(leader: u64, members: &[Member]) -> Option<Change> {
    if let Some(learner) = members.iter().find(|m| m.going && !m.votes) {
        return Some(Change::Remove(learner.id));
    }
    // The data must stay somewhere, even if every Node was deleted.
    let all_go = members.iter().all(|m| m.going);
    let stays = |m: &&Member| !m.going || (all_go && m.id == leader);
    let mut wanted: Vec<&Member> = members.iter().filter(stays).filter(|m| m.votes || m.ready).collect();
    wanted.sort_by_key(|m| (m.id != leader, !m.votes, !m.ready));
    if wanted.first()?.id != leader {
        let heir = wanted.iter().find(|m| m.ready)?;
        // Only a voter can take over.
        return Some(if heir.votes {
            Change::MoveLeader(heir.id)
        } else {
            Change::SetVoters(vec![leader, heir.id])
        });
    }
    // An even number of voters tolerates no more failures than the odd number below it, and has more machines that can
    // fail.
    wanted.truncate(((wanted.len() - 1) | 1).min(VOTERS_MAX));
    let unchanged = wanted.iter().all(|m| m.votes) && wanted.len() == members.iter().filter(|m| m.votes).count();
    let has_quorum = wanted.iter().filter(|m| m.ready).count() > wanted.len() / 2;
    (!unchanged && has_quorum).then(|| Change::SetVoters(wanted.iter().map(|m| m.id).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `V` votes, `L` learns, `?` is not ready, `x` is going. Ids count from 1, and 1 leads.
    #[test]
    fn steps() {
        let voters = |ids: &[u64]| Some(Change::SetVoters(ids.to_vec()));
        for (members, expected) in [
            ("V", None),
            ("V L", None),
            ("V L L?", None),
            ("V L L", voters(&[1, 2, 3])),
            ("V V V? L", None),
            ("V V V L L", voters(&[1, 2, 3, 4, 5])),
            ("V V V V V L L", None),
            ("V V Vx", voters(&[1])),
            ("V V? Vx", voters(&[1])),
            ("V V V?x L", voters(&[1, 2, 4])),
            ("V V? V V Vx", voters(&[1, 3, 4])),
            ("V V? V? Vx Vx", None),
            ("V L Lx", Some(Change::Remove(3))),
            ("Vx V? V", Some(Change::MoveLeader(3))),
            ("Vx L", voters(&[1, 2])),
            ("Vx L?", None),
            ("Vx Vx Vx", voters(&[1])),
            ("Vx", None),
        ] {
            let member = |(id, m): (u64, &str)| Member {
                id,
                votes: m.contains('V'),
                ready: !m.contains('?'),
                going: m.contains('x'),
            };
            let parsed: Vec<Member> = (1..).zip(members.split(' ')).map(member).collect();
            assert_eq!(next(1, &parsed), expected, "{members}");
        }
    }
}
