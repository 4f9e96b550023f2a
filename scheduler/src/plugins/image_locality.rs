//! Prefers nodes that already have the pod's images.
use crate::config::args::Args;
use crate::framework::{
    Cluster, CycleState, Digest, Feasible, Handle, Locality, NODE_SCORE_MAX, NodeInfo, Plugin, PodInfo,
};
use keelson_upstream::KubernetesVersion;
use smallvec::SmallVec;
use std::hash::Hash;
use std::sync::Arc;

pub const NAME: &str = "ImageLocality";
/// Less than this is pulled so fast that it does not count.
const BYTES_MIN: i64 = 23 << 20;
const CONTAINER_BYTES_MAX: i64 = 1000 << 20;

struct ImageLocality {
    counts_image_volumes: bool,
}

pub fn build(_: &Args, handle: &Handle) -> Arc<dyn Plugin> {
    Arc::new(ImageLocality {
        counts_image_volumes: handle.features.version() >= KubernetesVersion::V1_36,
    })
}

/// The size of each of the pod's images, scaled by the share of nodes that have it. Without the scaling, all replicas
/// would follow the first to its node.
struct Sizes(Vec<i64>);

/// The positions of the pod's images that some nodes have and others lack. Only these can tell nodes apart.
struct UnevenImages(SmallVec<[usize; 4]>);

fn has(node: &NodeInfo, image: &str) -> bool {
    node.node
        .images
        .binary_search_by(|(name, _)| (**name).cmp(image))
        .is_ok()
}

impl Plugin for ImageLocality {
    fn name(&self) -> &'static str {
        NAME
    }

    fn pre_score(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster, _: &[Feasible]) -> bool {
        let scaled = |(bytes, nodes): (i64, i32)| (bytes as f64 * (f64::from(nodes) / cluster.len() as f64)) as i64;
        let sizes = pod
            .class
            .images
            .iter()
            .map(|image| cluster.summary.image(image).map_or(0, scaled));
        state.write_transient(Sizes(sizes.collect()));
        true
    }

    fn score(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo) -> i64 {
        let image_count = if self.counts_image_volumes {
            pod.class.images.len()
        } else {
            pod.class.container_image_count
        };
        let sizes = pod
            .class
            .images
            .iter()
            .take(image_count)
            .zip(state.read::<Sizes>().into_iter().flat_map(|s| &s.0));
        let bytes = sizes
            .filter(|(image, size)| **size != 0 && has(node, image))
            .fold(0, |sum, (_, size)| size.saturating_add(sum));
        let max = CONTAINER_BYTES_MAX * image_count.max(1) as i64;
        NODE_SCORE_MAX * (bytes.clamp(BYTES_MIN, max) - BYTES_MIN) / (max - BYTES_MIN)
    }

    fn locality(&self) -> Locality {
        Locality::Signature
    }

    fn pre_signature(&self, state: &mut CycleState, pod: &PodInfo, cluster: &Cluster, digest: &mut Digest) {
        let mut positions = SmallVec::new();
        for (position, image) in pod.class.images.iter().enumerate() {
            let node_count = cluster.summary.image(image).map_or(0, |(_, nodes)| nodes as usize);
            if node_count != 0 && node_count != cluster.len() {
                positions.push(position);
            }
        }
        positions.hash(digest);
        if !positions.is_empty() {
            state.write_transient(UnevenImages(positions));
        }
    }

    fn signature(&self, state: &CycleState, pod: &PodInfo, node: &NodeInfo, digest: &mut Digest) {
        let Some(UnevenImages(positions)) = state.read() else {
            return;
        };
        for image in positions.iter().filter_map(|position| pod.class.images.get(*position)) {
            has(node, image).hash(digest);
        }
    }
}
