//! Who owns the cgroup tree, and how cgroups are named under each owner.
use crate::cri::Cri;
use crate::{Error, Result};
use keelson_proto::cri as pb;
use keelson_stdx::Backoff;
use std::time::Duration;

const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// It must be the one that the container runtime uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CgroupDriver {
    /// Cgroups are folders that the agent makes.
    Cgroupfs,
    /// Cgroups are slices of systemd.
    Systemd,
}

impl std::str::FromStr for CgroupDriver {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Cgroupfs, Self::Systemd].into_iter();
        all.find(|driver| driver.as_str() == text)
            .ok_or("must be cgroupfs or systemd")
    }
}

impl CgroupDriver {
    /// Its name in a KubeletConfiguration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cgroupfs => "cgroupfs",
            Self::Systemd => "systemd",
        }
    }

    /// Waits for the runtime and asks for its driver. `None` if it does not say, as containerd before 2.0.
    pub async fn of_runtime(endpoint: &str) -> Result<Option<Self>> {
        let cri = Cri::new(endpoint, Default::default())?;
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            match cri.cgroup_driver().await {
                Ok(Some(pb::CgroupDriver::Systemd)) => return Ok(Some(Self::Systemd)),
                Ok(other) => return Ok(other.map(|_| Self::Cgroupfs)),
                Err(Error::Cri(status)) if status.code() == tonic::Code::Unimplemented => return Ok(None),
                Err(error) => tracing::warn!(endpoint, %error, "waiting for the container runtime"),
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    /// Like [`CgroupDriver::of_runtime`], and reads the configuration of a containerd that does not say.
    pub async fn detect(endpoint: &str) -> Result<Self> {
        if let Some(driver) = Self::of_runtime(endpoint).await? {
            return Ok(driver);
        }
        let configuration = Cri::new(endpoint, Default::default())?.configuration().await?;
        Ok(Self::of_containerd_configuration(&configuration))
    }

    fn of_containerd_configuration(json: &str) -> Self {
        let configuration: serde_json::Value = serde_json::from_str(json).unwrap_or_default();
        let containerd = &configuration["containerd"];
        let default_runtime = containerd["defaultRuntimeName"].as_str().unwrap_or_default();
        if containerd["runtimes"][default_runtime]["options"]["SystemdCgroup"] == true {
            Self::Systemd
        } else {
            Self::Cgroupfs
        }
    }

    /// The folder, relative to a hierarchy, of the cgroup with these names from the root down. Empty names are left out.
    pub(super) fn folder<'a>(self, names: impl Iterator<Item = &'a str>) -> String {
        let mut above = String::new();
        let parts = names.filter(|name| !name.is_empty()).map(|name| match self {
            Self::Cgroupfs => name.to_owned(),
            // A slice's name lists its ancestors, joined by dashes.
            Self::Systemd => {
                let unit = format!("{above}{}", name.replace('-', "_"));
                above = format!("{unit}-");
                unit + ".slice"
            }
        });
        parts.collect::<Vec<_>>().join("/")
    }

    /// The uid in the folder name of a pod's cgroup.
    pub(super) fn pod_uid(self, folder: &str) -> Option<String> {
        match self {
            Self::Cgroupfs => folder.strip_prefix("pod").map(str::to_owned),
            Self::Systemd => {
                let (_, own) = folder.strip_suffix(".slice")?.rsplit_once('-')?;
                Some(own.strip_prefix("pod")?.replace('_', "-"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CgroupDriver::{Cgroupfs, Systemd};

    #[test]
    fn the_default_runtime_of_an_old_containerd_decides() {
        for (default, expected) in [("runc", Systemd), ("crun", Cgroupfs)] {
            let runtimes = serde_json::json!({"runc": {"options": {"SystemdCgroup": true}}, "crun": {"options": null}});
            let configuration =
                serde_json::json!({"containerd": {"defaultRuntimeName": default, "runtimes": runtimes}});
            assert_eq!(
                super::CgroupDriver::of_containerd_configuration(&configuration.to_string()),
                expected
            );
        }
    }

    #[test]
    fn names() {
        for (driver, folder) in [
            (Cgroupfs, "kubepods/burstable/pod1-2"),
            (
                Systemd,
                "kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod1_2.slice",
            ),
        ] {
            assert_eq!(driver.folder("/kubepods/burstable/pod1-2".split('/')), folder);
            assert_eq!(
                Vec::from_iter(folder.split('/').filter_map(|part| driver.pod_uid(part))),
                ["1-2"]
            );
        }
    }
}
