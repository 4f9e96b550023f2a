//! Garbage collection of images, and what the Node's status says of them (upstream: pkg/kubelet/images).
use super::Images;
use crate::agent::Agent;
use crate::cri::Cri;
use keelson_proto::cri as pb;
use std::collections::HashSet;
use std::time::{Duration, Instant, SystemTime};

/// When the next look at the disk is due.
pub const EVERY: Duration = Duration::from_secs(300);

impl Images {
    /// Frees the image disk above its high threshold: unused images, the longest unused first; never the pause
    /// image, a pinned one, one younger than the least age, or one that was imported by hand: those have no digest
    /// of a registry, so nobody could pull them again.
    pub async fn collect(&self, agent: &Agent) -> crate::Result<()> {
        let gc = agent.options.image_gc;
        let Some(mount) = agent.stats.image_mount(&agent.cri).await else {
            return Ok(());
        };
        let Some(disk) = crate::node::machine::Disk::of(mount) else {
            return Ok(());
        };
        let listed_at = SystemTime::now();
        let images = agent.cri.list_images().await?;
        self.access.forget_all_but(&images, listed_at);
        let used = in_use(&agent.cri).await?;
        let candidates = self.unused(agent, images, &used);
        let used_percent = disk.used_percent();
        if used_percent < i64::from(gc.high_percent) {
            return Ok(());
        }
        let mut to_free = disk.usable / 100 * (used_percent - i64::from(gc.low_percent));
        tracing::info!(used_percent, bytes = to_free, "image disk is full: collecting images");
        let mounted = mounted(&agent.cri).await?;
        for image in candidates.into_iter().filter(|i| !mounted.contains(&i.id)) {
            if to_free <= 0 {
                break;
            }
            match agent.cri.remove_image(&image.id).await {
                Ok(()) => to_free -= i64::try_from(image.size).unwrap_or(i64::MAX),
                Err(e) => tracing::warn!(image = image.id, error = %e, "remove image"),
            }
        }
        if to_free > 0 {
            let message = format!("Failed to garbage collect required amount of images: {to_free} bytes are missing");
            agent.node_event("Warning", "FreeDiskSpaceFailed", message);
        }
        Ok(())
    }

    /// Removes every image that [`Images::collect`] may remove, however full the disk is.
    pub async fn remove_unused(&self, agent: &Agent) -> crate::Result<()> {
        let images = agent.cri.list_images().await?;
        let used = in_use(&agent.cri).await?;
        let candidates = self.unused(agent, images, &used);
        if candidates.is_empty() {
            return Ok(());
        }
        let mounted = mounted(&agent.cri).await?;
        for image in candidates.iter().filter(|image| !mounted.contains(&image.id)) {
            if let Err(e) = agent.cri.remove_image(&image.id).await {
                tracing::warn!(image = image.id, error = %e, "remove image");
            }
        }
        Ok(())
    }

    fn unused(&self, agent: &Agent, images: Vec<pb::Image>, used: &HashSet<String>) -> Vec<pb::Image> {
        let pause = &agent.options.pause_image;
        let mut seen = self.first_seen.lock();
        let now = Instant::now();
        let mut out = Vec::new();
        let mut ids = HashSet::new();
        for image in images {
            let names = || image.repo_tags.iter().chain(&image.repo_digests).chain([&image.id]);
            if image.pinned || image.repo_digests.is_empty() || names().any(|n| used.contains(n) || n == pause) {
                continue;
            }
            ids.insert(image.id.clone());
            let since = *seen.entry(image.id.clone()).or_insert(now);
            if now.duration_since(since) >= agent.options.image_gc.age_min {
                out.push((since, image));
            }
        }
        seen.retain(|id, _| ids.contains(id));
        out.sort_by_key(|(since, _)| *since);
        out.into_iter().map(|(_, i)| i).collect()
    }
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
