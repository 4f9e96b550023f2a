//! The members of one kind's broadcasts by tenant, and the pauses between batches that follow from their number.
//!
//! Each tenant lengthens the common pause only by its share of members. One that has more pauses for them alone.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// The share of one tenant. A node needs the most for pods: up to 32, for the namespaces that its network policies name.
const MEMBERS_PER_TENANT: usize = 40;
/// A batch costs a write to each member, of about 60 µs. So the pause after it grows with the members for each thread.
const PAUSE_PER_MEMBER: Duration = Duration::from_millis(4);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The members of all broadcasts of one kind.
#[derive(Default)]
pub struct Audience(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    by_tenant: HashMap<Arc<str>, usize>,
    /// The members that are within their tenant's share.
    within_shares: usize,
}

/// One member's place in an [`Audience`]. Dropping it leaves the audience.
pub struct Seat {
    audience: Arc<Audience>,
    tenant: Arc<str>,
}

fn pause_for(members: usize) -> Duration {
    let threads = tokio::runtime::Handle::current().metrics().num_workers();
    PAUSE_PER_MEMBER.mul_f64(members as f64 / threads as f64).min(PAUSE_MAX)
}

impl Audience {
    /// Adds a member of `tenant`.
    pub fn join(self: &Arc<Self>, tenant: &str) -> Seat {
        let tenant = Arc::<str>::from(tenant);
        let mut counts = self.0.lock();
        let members = counts.by_tenant.entry(tenant.clone()).or_default();
        *members += 1;
        if *members <= MEMBERS_PER_TENANT {
            counts.within_shares += 1;
        }
        Seat {
            audience: self.clone(),
            tenant,
        }
    }

    /// Returns how long a broadcast waits after a batch.
    pub fn common_pause(&self) -> Duration {
        pause_for(self.0.lock().within_shares)
    }
}

impl Seat {
    fn members_of_tenant(&self) -> usize {
        self.audience.0.lock().by_tenant.get(&self.tenant).copied().unwrap_or(0)
    }

    /// Returns whether the tenant has more members than its share.
    pub fn exceeds_share(&self) -> bool {
        self.members_of_tenant() > MEMBERS_PER_TENANT
    }

    /// Returns how long this member waits after a batch, if its tenant exceeds its share.
    pub fn own_pause(&self) -> Option<Duration> {
        let members = self.members_of_tenant();
        (members > MEMBERS_PER_TENANT).then(|| pause_for(members))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let counts = &mut *self.audience.0.lock();
        let Some(members) = counts.by_tenant.get_mut(&self.tenant) else {
            return;
        };
        if *members <= MEMBERS_PER_TENANT {
            counts.within_shares -= 1;
        }
        *members -= 1;
        if *members == 0 {
            counts.by_tenant.remove(&self.tenant);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_common_pause_grows_with_the_nodes_and_not_with_one_node_s_watches() {
        let audience = Arc::<Audience>::default();
        let honest: Vec<_> = (0..100).map(|node| audience.join(&node.to_string())).collect();
        assert_eq!(audience.common_pause(), pause_for(100));

        let mut greedy: Vec<_> = (0..2500).map(|_| audience.join("greedy")).collect();
        assert_eq!(audience.common_pause(), pause_for(100 + MEMBERS_PER_TENANT));
        assert_eq!(greedy[0].own_pause(), Some(PAUSE_MAX));
        assert_eq!(honest[0].own_pause(), None);

        greedy.truncate(1);
        assert_eq!(audience.common_pause(), pause_for(101));
        assert_eq!(greedy[0].own_pause(), None);
    }
}
