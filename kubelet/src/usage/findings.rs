//! Keeps an annotation of the Node with the trouble that no object shows. Figures are coarse, so it rarely changes.

use crate::agent::Agent;
use crate::node::machine::Disk;
use crate::pod::PodExt;
use crate::stats;
use crate::volumes::Figures;
use k8s_openapi::api::core::v1::{Node, Pod};
use keelson_client::{Api, Patch, PatchParams};
use keelson_reports::{FINDINGS, FINDINGS_MAX, Finding};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(20);
const VOLUME_PERCENTS: [u8; 2] = [97, 90];
const MEMORY_PERCENT: u64 = 95;
const THROTTLED_PERCENT: u64 = 25;
/// A pod must be at a limit for so many rounds in a row: five minutes.
const ROUNDS_MIN: u32 = 15;

/// What is remembered of a pod between two rounds.
#[derive(Clone, Copy, Default)]
struct Strain {
    periods: u64,
    throttled_periods: u64,
    throttled_rounds: u32,
    full_rounds: u32,
}

pub async fn run(agent: &Arc<Agent>) {
    if !agent.options.insight.reports_findings {
        return;
    }
    let name = &agent.options.node_name;
    let (nodes, mut strains) = (
        keelson_client::node::own_node(&agent.client, name, &agent.stop),
        HashMap::new(),
    );
    loop {
        tokio::time::sleep(EVERY).await;
        let mut found;
        (strains, found) = stats::blocking(agent, move |agent| examine(agent, &strains))
            .await
            .unwrap_or_default();
        let pods = agent.admission.active_pods();
        found.extend(
            futures::future::join_all(pods.iter().map(|pod| volumes(agent, pod)))
                .await
                .concat(),
        );
        found.sort();
        found.dedup();
        found.truncate(FINDINGS_MAX);
        let text = serde_json::to_string(&found).ok().filter(|_| !found.is_empty());
        let Some(node) = nodes.store().get(name) else { continue };
        if node.metadata.annotations.as_ref().and_then(|all| all.get(FINDINGS)) != text.as_ref() {
            let patch = Patch::Strategic(serde_json::json!({"metadata": {"annotations": {FINDINGS: text}}}));
            if let Err(error) = Api::<Node>::all(agent.client.clone())
                .patch(name, &PatchParams::default(), &patch)
                .await
            {
                tracing::warn!(%error, "report the node's findings");
            }
        }
    }
}

fn examine(agent: &Agent, earlier: &HashMap<String, Strain>) -> (HashMap<String, Strain>, Vec<Finding>) {
    let (mut strains, mut found) = (HashMap::new(), Vec::new());
    for (role, certificate) in crate::credentials::in_use(&agent.options) {
        if keelson_reports::is_expiring([certificate.not_before, certificate.not_after], jiff::Timestamp::now()) {
            found.push(Finding::CertificateExpiring {
                role: role.into(),
                at: certificate.not_after,
            });
        }
    }
    for pod in agent.admission.active_pods() {
        let (uid, strain) = (
            pod.uid().to_owned(),
            strain(agent, &pod, earlier.get(pod.uid()).copied().unwrap_or_default()),
        );
        found.extend((strain.full_rounds >= ROUNDS_MIN).then(|| Finding::MemoryNearLimit { pod: uid.clone() }));
        found.extend((strain.throttled_rounds >= ROUNDS_MIN).then(|| Finding::CpuThrottled { pod: uid.clone() }));
        strains.insert(uid, strain);
    }
    (strains, found)
}

fn strain(agent: &Agent, pod: &Pod, before: Strain) -> Strain {
    let (group, mut now, mut is_full) = (agent.cgroups.of_pod(pod), Strain::default(), false);
    let is_limited = |name: &str| {
        pod.containers()
            .any(|c| c.name == name && c.resources.as_ref().is_some_and(|r| r.limits.is_some()))
    };
    let statuses = pod
        .status
        .iter()
        .flat_map(|status| status.container_statuses.iter().flatten())
        .filter(|c| is_limited(&c.name));
    for container in statuses.filter_map(|c| Some(group.child(c.container_id.as_ref()?.split_once("://")?.1))) {
        if let Some(cfs) = container.throttling() {
            now.periods += cfs.periods;
            now.throttled_periods += cfs.throttled_periods;
        }
        is_full |= container.memory().is_some_and(|memory| {
            memory
                .limit
                .is_some_and(|limit| memory.rss > limit / 100 * MEMORY_PERCENT)
        });
    }
    let is_throttled = now.throttled_periods.saturating_sub(before.throttled_periods) * 100
        > now.periods.saturating_sub(before.periods) * THROTTLED_PERCENT;
    now.throttled_rounds = if is_throttled { before.throttled_rounds + 1 } else { 0 };
    now.full_rounds = if is_full { before.full_rounds + 1 } else { 0 };
    now
}

async fn volumes(agent: &Agent, pod: &Pod) -> Vec<Finding> {
    let finding = |figures: Figures| {
        let volume = pod
            .spec()
            .volumes
            .iter()
            .flatten()
            .position(|volume| volume.name == figures.name)?;
        let (percent, inodes) = fullness(&figures)?;
        // Volumes of the default class share the node's disk, and fill up together.
        let disk = Disk::of(&agent.options.root_dir);
        Some(
            match disk.is_some_and(|disk| {
                [disk.total, disk.inodes].map(i64::unsigned_abs) == [figures.capacity_bytes, figures.inodes]
            }) {
                true => Finding::DiskFillingUp { percent },
                false => Finding::VolumeFillingUp {
                    pod: pod.uid().into(),
                    volume,
                    percent,
                    inodes,
                },
            },
        )
    };
    crate::volumes::figures(agent, pod)
        .await
        .into_iter()
        .filter(|figures| figures.claim.is_some())
        .filter_map(finding)
        .collect()
}

/// The highest mark that is passed, and whether by inodes. As in `df`, reserved blocks count neither way.
fn fullness(figures: &Figures) -> Option<(u8, bool)> {
    let shares = [
        (figures.used_bytes, figures.available_bytes, false),
        (figures.inodes_used, figures.inodes_free, true),
    ];
    VOLUME_PERCENTS.into_iter().find_map(|percent| {
        let is_over = |(used, free, _): &(u64, u64, bool)| {
            u128::from(*used) * u128::from(100 - percent) > u128::from(*free) * u128::from(percent)
        };
        shares.into_iter().find(is_over).map(|(.., inodes)| (percent, inodes))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_is_as_full_as_df_says() {
        let of = |(used_bytes, available_bytes)| {
            fullness(&Figures {
                capacity_bytes: 1000,
                used_bytes,
                available_bytes,
                ..Default::default()
            })
        };
        assert_eq!(
            [(0, 0), (260, 90), (910, 90), (950, 0)].map(of),
            [None, None, Some((90, false)), Some((97, false))]
        );
    }
}
