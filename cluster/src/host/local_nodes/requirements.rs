//! What a machine needs for a local cluster.

use super::{LocalCluster, cgroups, uplink, user_namespace};
use crate::host::{packages, preflight};
use keelson_stdx::failure::{Failure, Result};

/// Fails with everything that the machine lacks, so that the user can repair it all at once.
pub fn check(cluster: &LocalCluster) -> Result<()> {
    if !cluster.is_rootless {
        preflight::container_privileges()?;
        packages::check()?;
        return cgroups::check(cluster);
    }
    let checks = [
        packages::check_rootless(),
        user_namespace::check_allowed(),
        user_namespace::subordinate_ids().map(drop),
        cgroups::check(cluster),
    ];
    if checks.iter().all(Result::is_ok) {
        return Ok(());
    }
    // Alone, a missing uplink is only a warning.
    let failures = checks.into_iter().chain([uplink::check()]).filter_map(Result::err);
    let lines: Vec<String> = failures.map(|failure| format!("  - {failure}")).collect();
    Err(Failure::new(format!(
        "this machine cannot run pods without root until an administrator repairs this:\n{}\nOr run it with sudo. {}",
        lines.join("\n"),
        preflight::UNPRIVILEGED_ALTERNATIVE
    )))
}
