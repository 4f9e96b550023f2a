//! Huge pages: what the machine has set aside, and what a pod gets of it (KEP-1539).
use super::{PodExt, resources};
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_machinery::quantity::{Format, Quantity};
use keelson_proto::cri as pb;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The name of a resource is this and the size of a page.
pub const PREFIX: &str = "hugepages-";
/// The medium of an emptyDir, alone or with `-` and the size of a page.
pub const MEDIUM: &str = "HugePages";

/// The machine's pages of one size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pool {
    page_bytes: i64,
    /// Of all pages together.
    pub bytes: i64,
}

impl Pool {
    /// One pool for each size that the kernel supports. Most are empty.
    pub fn detect(sysfs: &Path) -> Vec<Pool> {
        Pool::read_all(&sysfs.join("kernel/mm/hugepages"))
    }

    /// Returns the pools in a directory of sysfs: those of the machine, or of one NUMA node.
    pub fn read_all(directory: &Path) -> Vec<Pool> {
        let read = |entry: fs::DirEntry| {
            let kib: i64 = entry
                .file_name()
                .to_str()?
                .strip_prefix(PREFIX)?
                .strip_suffix("kB")?
                .parse()
                .ok()?;
            let pages: i64 = fs::read_to_string(entry.path().join("nr_hugepages"))
                .ok()?
                .trim()
                .parse()
                .ok()?;
            let page_bytes = kib.checked_mul(1024)?;
            Some(Pool {
                page_bytes,
                bytes: page_bytes.checked_mul(pages)?,
            })
        };
        let entries = fs::read_dir(directory).into_iter().flatten();
        let mut pools: Vec<Pool> = entries.flatten().filter_map(read).collect();
        pools.sort();
        pools
    }

    /// `hugepages-2Mi`
    pub fn resource(&self) -> String {
        format!(
            "{PREFIX}{}",
            Quantity::from_units(self.page_bytes).to_text(Format::BinarySi)
        )
    }

    /// The amount in the Node's status.
    pub fn capacity(&self) -> String {
        Quantity::from_units(self.bytes).to_text(Format::BinarySi)
    }

    /// `2MB`, as cgroups and CRI name the size.
    pub fn cgroup_name(&self) -> String {
        match self.page_bytes {
            bytes if bytes >= 1 << 30 => format!("{}GB", bytes >> 30),
            bytes if bytes >= 1 << 20 => format!("{}MB", bytes >> 20),
            bytes => format!("{}KB", bytes >> 10),
        }
    }

    /// The container's own limit, or else its pod's. Without either it gets no pages.
    pub fn limit(&self, pod: &Pod, container: &Container) -> pb::HugepageLimit {
        let mut stated = container.resources.iter().chain(&pod.spec().resources);
        let limit = stated.find_map(|r| r.limits.as_ref()?.get(&self.resource()));
        pb::HugepageLimit {
            page_size: self.cgroup_name(),
            limit: limit.map_or(0, |limit| resources::parse(limit).value().try_into().unwrap_or(0)),
        }
    }
}

/// The names of the huge page resources that the pod requests.
pub fn requested(pod: &Pod) -> Vec<String> {
    let names = keelson_pods::requests(pod, Default::default())
        .into_keys()
        .map(|name| name.to_string());
    names.filter(|name| name.starts_with(PREFIX)).collect()
}

/// The bytes of a page in an emptyDir of this medium. The pod must request that size.
pub fn page_bytes(pod: &Pod, medium: &str) -> Result<i64, String> {
    let size = |name: &str| {
        name.split_once('-')
            .map(|(_, size)| Quantity::parse(size).map(Quantity::value))
    };
    let mut sizes: BTreeSet<i64> = requested(pod).iter().filter_map(|name| size(name)?.ok()).collect();
    if let Some(named) = size(medium).transpose()? {
        sizes.retain(|size| *size == named);
    }
    if sizes.len() > 1 {
        return Err(format!(
            "medium: {medium} can't be used if container requests multiple huge page sizes"
        ));
    }
    sizes.pop_first().ok_or_else(|| {
        format!("medium {medium}: hugePages storage requested, but there is no resource request for huge pages")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_medium_needs_one_requested_size() {
        let (one, two) = (
            json!({"hugepages-2Mi": "4Mi"}),
            json!({"hugepages-2Mi": "4Mi", "hugepages-1Gi": "1Gi"}),
        );
        for (requests, medium, expected) in [
            (&one, "HugePages", Some(2 << 20)),
            (&one, "HugePages-2048Ki", Some(2 << 20)),
            (&one, "HugePages-1Gi", None),
            (&one, "HugePages-x", None),
            (&two, "HugePages", None),
            (&two, "HugePages-1Gi", Some(1 << 30)),
            (&json!({}), "HugePages", None),
        ] {
            let resources = json!({"requests": requests});
            for spec in [
                json!({"resources": resources}),
                json!({"initContainers": [{"name": "i", "resources": resources}]}),
            ] {
                let pod = crate::fixture::typed_pod("p", spec);
                assert_eq!(page_bytes(&pod, medium).ok(), expected, "{requests} {medium}");
            }
        }
    }
}
