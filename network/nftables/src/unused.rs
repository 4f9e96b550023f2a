//! Late deletion of chains. Kernels before 6.2 count a deleted map element as a user of its chain until some time after
//! the transaction, so a chain is flushed at once and deleted later.

use crate::{Name, Table};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const KEPT: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(30);

/// Empty chains, and when each is to be deleted. Replace it when the table is replaced.
#[derive(Debug, Default)]
pub struct UnusedChains(BTreeMap<Name, Instant>);

impl UnusedChains {
    /// Schedules the deletion of a chain that is flushed and that nothing points at.
    pub fn retire(&mut self, chain: Name) {
        self.0.insert(chain, Instant::now() + KEPT);
    }

    /// Cancels the deletion of a chain, if one is scheduled.
    pub fn reuse(&mut self, chain: &Name) {
        self.0.remove(chain);
    }

    /// Returns when [`UnusedChains::delete`] has work. It may be cancelled.
    pub async fn due(&self) {
        match self.0.values().min() {
            Some(at) => tokio::time::sleep_until(*at).await,
            None => std::future::pending().await,
        }
    }

    /// Deletes the chains that are due. A failure is logged and retried later, since an empty chain does no harm.
    pub async fn delete(&mut self, table: &Table) {
        let now = Instant::now();
        let mut script = String::new();
        for (chain, _) in self.0.iter().filter(|(_, at)| **at <= now) {
            script += &format!("delete chain inet {} {chain}\n", table.name());
        }
        if script.is_empty() {
            return;
        }
        match table.apply(&script).await {
            Ok(()) => self.0.retain(|_, at| *at > now),
            Err(error) => {
                tracing::info!(%error, "delete unused chains; trying again later");
                self.0.values_mut().for_each(|at| *at = now + RETRY);
            }
        }
    }
}
