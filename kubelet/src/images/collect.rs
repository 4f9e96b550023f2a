//! Garbage collection of images, and what the Node's status says of them (upstream: pkg/kubelet/images).
use super::Images;
use crate::agent::Agent;
use crate::cri::Cri;
use crate::node::machine::Disk;
use crate::options::ImageGc;
use keelson_proto::cri as pb;
use std::collections::HashSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Instant, SystemTime};

impl Images {
    /// Removes unused images that are too old, and further ones if the image disk is above its high threshold.
    pub async fn collect(&self, agent: &Agent) -> crate::Result<()> {
        let listed_at = SystemTime::now();
        let images = agent.cri.list_images().await?;
        self.access.forget_all_but(&images, listed_at);
        let is_old = |image: &pb::Image| {
            let age = self.usage.lock().unused_for(&image.id, Instant::now());
            agent.options.image_gc.age_max.is_some_and(|max| age > max)
        };
        let (old, candidates) = self.unused(agent, images).await?.into_iter().partition(is_old);
        remove(&agent.cri, old, i64::MAX).await?;
        let Some(disk) = agent
            .stats
            .runtime_disks(&agent.cri)
            .await
            .and_then(|disks| Disk::of(&disks.images))
        else {
            return Ok(());
        };
        let to_free = excess(agent.options.image_gc, disk);
        let freed = remove(&agent.cri, candidates, to_free).await?;
        let was_short = self.was_short.swap(freed < to_free, Relaxed);
        if freed < to_free {
            let message = format!(
                "Insufficient free disk space on the node's image filesystem ({}% of {:.1} GiB used). \
                 Failed to free sufficient space by deleting unused images (freed {freed} bytes).",
                disk.used_percent(),
                disk.total as f64 / f64::from(1 << 30),
            );
            if was_short {
                agent.node_event("Warning", "ImageGCFailed", message.clone());
            }
            agent.node_event("Warning", "FreeDiskSpaceFailed", message);
        }
        Ok(())
    }

    /// Removes every image that [`Images::collect`] may remove, however full the disk is.
    pub async fn remove_unused(&self, agent: &Agent) -> crate::Result<()> {
        let images = agent.cri.list_images().await?;
        let candidates = self.unused(agent, images).await?;
        remove(&agent.cri, candidates, i64::MAX).await.map(drop)
    }

    async fn unused(&self, agent: &Agent, images: Vec<pb::Image>) -> crate::Result<Vec<pb::Image>> {
        let mut used = in_use(&agent.cri).await?;
        used.insert(agent.options.pause_image.clone());
        let age_min = agent.options.image_gc.age_min;
        Ok(self.usage.lock().removable(images, &used, age_min, Instant::now()))
    }
}

/// Removes images in their order until `bytes` are free, and returns how many are.
async fn remove(cri: &Cri, images: Vec<pb::Image>, bytes: i64) -> crate::Result<i64> {
    if images.is_empty() || bytes == 0 {
        return Ok(0);
    }
    let (mounted, mut freed) = (mounted(cri).await?, 0_i64);
    for image in images.iter().filter(|image| !mounted.contains(&image.id)) {
        tracing::info!(image = image.id, bytes = image.size, "removing an unused image");
        match cri.remove_image(&image.id).await {
            Ok(()) => freed = freed.saturating_add_unsigned(image.size),
            Err(e) => tracing::warn!(image = image.id, error = %e, "remove image"),
        }
        if freed >= bytes {
            break;
        }
    }
    Ok(freed)
}

/// The bytes to free. A high threshold of 100 turns this off.
fn excess(gc: ImageGc, disk: Disk) -> i64 {
    if gc.high_percent >= 100 || disk.used_percent() < i64::from(gc.high_percent) {
        return 0;
    }
    (disk.usable / 100 * (100 - i64::from(gc.low_percent)) - disk.free).max(0)
}

async fn in_use(cri: &Cri) -> crate::Result<HashSet<String>> {
    let containers = cri.list_containers(None).await?;
    let names = containers
        .into_iter()
        .flat_map(|c| [c.image_ref, c.image_id, c.image.unwrap_or_default().image]);
    Ok(names.filter(|n| !n.is_empty()).collect())
}

/// Images that are volumes of containers; asked for only when something is to be removed.
async fn mounted(cri: &Cri) -> crate::Result<HashSet<String>> {
    let mut found = HashSet::new();
    for c in cri.list_containers(None).await? {
        match cri.container_status(&c.id).await {
            Ok(s) => found.extend(s.mounts.into_iter().filter_map(|m| Some(m.image?.image))),
            Err(e) if e.is_cri_not_found() => {}
            Err(e) => return Err(e),
        }
    }
    Ok(found)
}

/// The images that the Node's status lists, largest first (upstream: at most 50, and 5 names each).
pub async fn for_node_status(cri: &Cri) -> Vec<k8s_openapi::api::core::v1::ContainerImage> {
    const IMAGES_MAX: usize = 50;
    const NAMES_MAX: usize = 5;
    let mut images = cri.list_images().await.unwrap_or_default();
    images.sort_by(|a, b| b.size.cmp(&a.size).then_with(|| a.id.cmp(&b.id)));
    images
        .into_iter()
        .map(|i| k8s_openapi::api::core::v1::ContainerImage {
            names: Some(i.repo_digests.into_iter().chain(i.repo_tags).take(NAMES_MAX).collect()),
            size_bytes: i64::try_from(i.size).ok(),
        })
        .filter(|i| i.names.as_ref().is_some_and(|n| !n.is_empty()))
        .take(IMAGES_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thresholds_decide_how_much_is_freed() {
        for (high_percent, free, expected) in [(90, 1500, 0), (90, 1000, 2000), (90, 450, 2550), (100, 0, 0)] {
            let gc = ImageGc {
                high_percent,
                low_percent: 70,
                ..Default::default()
            };
            let disk = Disk {
                total: 10_000,
                usable: 10_000,
                free,
                inodes: 0,
                inodes_free: 0,
            };
            assert_eq!(excess(gc, disk), expected, "{high_percent}% with {free} free");
        }
    }
}
