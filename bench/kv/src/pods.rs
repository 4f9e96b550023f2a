//! The values of all workloads: running pods of Deployments, in the protobuf that kube-apiserver stores.
//!
//! Their structure repeats and their names, ids and digests do not, so they compress about as real ones do.

use crate::requests::Random;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::sync::LazyLock;

/// The length of each pod. Two annotations of random text make up what its other fields leave.
const POD_BYTES: usize = 1024;
const PODS: u64 = 8192;
const DEPLOYMENTS: u64 = 400;

/// Returns the value of the n-th request: one of many pods. A shorter value is the beginning of one, and a longer one
/// runs on into the next ones.
pub fn value(number: u64, bytes: usize) -> &'static [u8] {
    static POOL: LazyLock<Vec<u8>> = LazyLock::new(|| (0..PODS).flat_map(pod_of_exact_length).collect());
    let pods_to_choose_from = PODS.saturating_sub(bytes.div_ceil(POD_BYTES) as u64);
    let start = Random::new(number).below(pods_to_choose_from) as usize * POD_BYTES;
    POOL.get(start..start + bytes).unwrap_or(&POOL)
}

fn field(number: u32, contents: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut encoded);
    encode_varint(contents.as_ref().len() as u64, &mut encoded);
    encoded.extend_from_slice(contents.as_ref());
    encoded
}

fn message(number: u32, fields: &[Vec<u8>]) -> Vec<u8> {
    field(number, fields.concat())
}

fn integer(number: u32, value: u64) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::uint64::encode(number, &value, &mut encoded);
    encoded
}

fn map_entry(number: u32, key: &str, value: &str) -> Vec<u8> {
    message(number, &[field(1, key), field(2, value)])
}

fn hex(random: &mut Random, digits: usize) -> String {
    (0..digits).map(|_| format!("{:x}", random.below(16))).collect()
}

fn uid(random: &mut Random) -> String {
    [8, 4, 4, 4, 12].map(|digits| hex(random, digits)).join("-")
}

fn pod_of_exact_length(number: u64) -> Vec<u8> {
    pod(number, POD_BYTES.saturating_sub(pod(number, 0).len()))
}

fn pod(number: u64, padding_bytes: usize) -> Vec<u8> {
    let mut random = Random::new(number);
    let deployment = random.below(DEPLOYMENTS);
    let mut of_deployment = Random::new(PODS + deployment);
    let app = format!("service-{deployment}");
    let template_hash = hex(&mut of_deployment, 10);
    let replica_set = format!("{app}-{template_hash}");
    let image = format!("registry.example/shop/{app}:1.{}", of_deployment.below(40));
    let created = 1_790_000_000 + random.below(10_000_000);
    let time = |field_number| message(field_number, &[integer(1, created)]);
    let node = random.below(250);
    let owner = [
        field(1, "ReplicaSet"),
        field(3, &replica_set),
        field(4, uid(&mut of_deployment)),
        field(5, "apps/v1"),
        integer(6, 1),
    ];
    // Each half is short enough for a length of one byte, so the pod grows by exactly the padding.
    let padding = hex(&mut Random::new(2 * PODS + number), padding_bytes);
    let (first_padding, second_padding) = padding.split_at(padding_bytes / 2);
    let metadata = [
        field(1, format!("{replica_set}-{}", hex(&mut random, 5))),
        field(2, format!("{replica_set}-")),
        field(3, "default"),
        field(5, uid(&mut random)),
        time(8),
        map_entry(11, "app", &app),
        map_entry(11, "pod-template-hash", &template_hash),
        map_entry(12, "checksum/config", first_padding),
        map_entry(12, "checksum/secret", second_padding),
        message(13, &owner),
    ];
    let requests = [("cpu", "100m"), ("memory", "128Mi")]
        .map(|(name, amount)| message(2, &[field(1, name), message(2, &[field(1, amount)])]));
    let container = [
        field(1, "app"),
        field(2, &image),
        message(8, &requests),
        field(13, "/dev/termination-log"),
        field(14, "IfNotPresent"),
    ];
    let spec = [
        message(2, &container),
        field(3, "Always"),
        field(6, "ClusterFirst"),
        field(8, "default"),
        field(10, format!("node-{node}")),
        field(19, "default-scheduler"),
    ];
    let conditions = ["Initialized", "Ready", "ContainersReady", "PodScheduled"]
        .map(|kind| message(2, &[field(1, kind), field(2, "True"), time(4)]));
    let container_status = [
        field(1, "app"),
        integer(4, 1),
        field(6, &image),
        field(7, format!("sha256:{}", hex(&mut of_deployment, 64))),
        field(8, format!("containerd://{}", hex(&mut random, 64))),
    ];
    let status = [
        field(1, "Running"),
        conditions.concat(),
        field(5, format!("10.0.0.{node}")),
        field(6, format!("10.42.{node}.{}", random.below(250))),
        time(7),
        message(8, &container_status),
    ];
    let object = [message(1, &metadata), message(2, &spec), message(3, &status)];
    [
        b"k8s\0".to_vec(),
        message(1, &[field(1, "v1"), field(2, "Pod")]),
        message(2, &object),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_have_one_length_and_differ() {
        for number in 0..PODS {
            assert_eq!(pod_of_exact_length(number).len(), POD_BYTES, "pod {number}");
        }
        assert!(value(1, POD_BYTES).starts_with(b"k8s\0"));
        assert_ne!(value(1, POD_BYTES), value(2, POD_BYTES));
        assert_eq!(value(3, 4096).len(), 4096);
    }
}
