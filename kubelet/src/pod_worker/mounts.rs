//! What a container sees mounted, beside its image.
use super::create::Making;
use crate::agent::Agent;
use crate::env::Variables;
use crate::limits::Budget;
use crate::pod::fields::Facts;
use crate::pod::files::Writable;
use crate::pod::{PodExt, dns, expand, hosts, paths};
use crate::volumes::{self, Ready};
use crate::{Error, Result};
use k8s_openapi::api::core::v1::{Container, Pod, VolumeMount};
use keelson_proto::cri as pb;
use rand::Rng;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const HOSTS: &str = "/etc/hosts";
const HOSTNAME: &str = "/etc/hostname";
const RESOLV_CONF: &str = "/etc/resolv.conf";
const TERMINATION_LOG: &str = "/dev/termination-log";

impl Making<'_> {
    /// `recursive_read_only`: whether the runtime can mount that way.
    pub(super) async fn mounts(
        &self,
        env: &Variables,
        budget: &mut Budget,
        recursive_read_only: bool,
    ) -> Result<Vec<pb::Mount>> {
        let (agent, pod, c) = (self.agent, self.pod, self.container);
        volumes::forget_subpaths(&agent.options.root_dir, pod.uid(), &c.name).await?;
        let mut out = Vec::new();
        for (i, m) in c.volume_mounts.iter().flatten().enumerate() {
            let sub = sub_path(m, env, budget).map_err(Error::Config)?;
            let mut mount = match self.image_volumes.get(&m.name) {
                Some(image) => image_volume(m, sub, image),
                None => volume(agent, pod, c, i, m, &sub, self.ready).await?,
            };
            mount.recursive_read_only = recursive(m, recursive_read_only)?;
            out.push(mount);
        }
        let has = |path: &str| {
            c.volume_mounts
                .iter()
                .flatten()
                .any(|m| paths::in_container(&m.mount_path) == paths::in_container(path))
        };
        if !has(HOSTS) {
            out.push(etc_hosts(agent, pod, self.facts)?);
        }
        // The runtime would mount files of its own here, whose size nobody counts.
        if !has(HOSTNAME) {
            out.push(self.shared_file(HOSTNAME, Writable::Hostname, || hostname(self.sandbox))?);
        }
        if !has(RESOLV_CONF) {
            let text = || {
                self.sandbox
                    .dns_config
                    .as_ref()
                    .map(dns::resolv_conf)
                    .unwrap_or_default()
            };
            out.push(self.shared_file(RESOLV_CONF, Writable::ResolvConf, text)?);
        }
        let path = termination_path(c);
        if !has(&path) {
            out.push(termination_log(agent, pod, c, path)?);
        }
        for mount in &mut out {
            mount.selinux_relabel &= agent.machine.selinux;
        }
        Ok(out)
    }

    /// A file that the containers of one sandbox share. The first of them gets `text`, and what they change stays.
    fn shared_file(&self, container_path: &str, file: Writable, text: impl FnOnce() -> String) -> Result<pb::Mount> {
        let path = file.path(&self.agent.options.root_dir, self.pod.uid());
        // A crash may have left it empty.
        if !fs::metadata(&path).is_ok_and(|file| file.len() > 0) {
            write(&path, &text(), 0o644)?;
        }
        let context = self.container.security_context.as_ref();
        Ok(pb::Mount {
            readonly: context.and_then(|c| c.read_only_root_filesystem) == Some(true),
            ..mount(container_path, &path)
        })
    }

    /// The container's `volumeDevices`.
    pub(super) fn block_devices(&self) -> Result<Vec<pb::Device>, String> {
        let c = self.container;
        let each = c.volume_devices.iter().flatten().map(|d| {
            if !d.device_path.starts_with('/') {
                return Err(format!("error DevicePath `{}` must be an absolute path", d.device_path));
            }
            let missing = || format!("cannot find volume {:?} to pass into container {:?}", d.name, c.name);
            Ok(pb::Device {
                container_path: d.device_path.clone(),
                host_path: self
                    .ready
                    .devices
                    .get(&d.name)
                    .ok_or_else(missing)?
                    .display()
                    .to_string(),
                permissions: if self.ready.read_only.contains(&d.name) {
                    "r"
                } else {
                    "mrw"
                }
                .to_owned(),
            })
        });
        each.collect()
    }
}

pub fn termination_path(c: &Container) -> String {
    let path = c.termination_message_path.as_deref().filter(|p| !p.is_empty());
    paths::in_container(path.unwrap_or(TERMINATION_LOG))
        .display()
        .to_string()
}

async fn volume(
    agent: &Agent,
    pod: &Pod,
    c: &Container,
    index: usize,
    m: &VolumeMount,
    sub: &str,
    ready: &Ready,
) -> Result<pb::Mount> {
    let base = ready.paths.get(&m.name).ok_or_else(|| {
        Error::Config(format!(
            "cannot find volume {:?} to mount into container {:?}",
            m.name, c.name
        ))
    })?;

    let host_path = match sub.is_empty() {
        true => base.clone(),
        false => volumes::subpath(agent, pod, c, index, &m.name, base, sub).await?,
    };
    Ok(pb::Mount {
        container_path: container_path(m),
        host_path: host_path.to_string_lossy().into_owned(),
        readonly: m.read_only == Some(true) || ready.read_only.contains(&m.name),
        selinux_relabel: ready.relabel.contains(&m.name),
        propagation: match m.mount_propagation.as_deref() {
            Some("HostToContainer") => pb::MountPropagation::PropagationHostToContainer as i32,
            Some("Bidirectional") => pb::MountPropagation::PropagationBidirectional as i32,
            _ => pb::MountPropagation::PropagationPrivate as i32,
        },
        ..Default::default()
    })
}

fn sub_path(m: &VolumeMount, env: &Variables, budget: &mut Budget) -> Result<String, String> {
    let sub = match (m.sub_path.as_deref(), m.sub_path_expr.as_deref()) {
        (Some(s), _) if !s.is_empty() => s.to_owned(),
        (_, Some(e)) => expand::expand_strictly(e, |name| env.get(name), budget)?,
        _ => String::new(),
    };
    // The API server has not seen what the variables hold, and the subPath of an image goes to the runtime as it is.
    if sub.starts_with('/') {
        return Err(format!("error SubPath `{sub}` must not be an absolute path"));
    }
    if sub.split('/').any(|part| part == "..") {
        return Err(format!("unable to provision SubPath `{sub}`: must not contain '..'"));
    }
    Ok(sub)
}

fn container_path(m: &VolumeMount) -> String {
    match m.mount_path.starts_with('/') {
        true => m.mount_path.clone(),
        false => format!("/{}", m.mount_path),
    }
}

fn image_volume(m: &VolumeMount, image_sub_path: String, image: &str) -> pb::Mount {
    pb::Mount {
        container_path: container_path(m),
        readonly: true,
        image: Some(pb::ImageSpec {
            image: image.to_owned(),
            ..Default::default()
        }),
        image_sub_path,
        ..Default::default()
    }
}

/// Whether what is mounted below the volume becomes read-only too (upstream: resolveRecursiveReadOnly).
fn recursive(m: &VolumeMount, possible: bool) -> Result<bool> {
    let refuse = |why: &str| {
        let name = &m.name;
        Err(Error::Config(format!(
            "failed to resolve recursive read-only mode: volume {name:?} requested recursive read-only mode, but it is {why}"
        )))
    };
    let mode = match m.recursive_read_only.as_deref() {
        None | Some("" | "Disabled") => return Ok(false),
        Some(mode) => mode,
    };
    if m.read_only != Some(true) {
        return refuse("not read-only");
    }
    if let Some(propagation) = m.mount_propagation.as_deref().filter(|p| !matches!(*p, "" | "None")) {
        return refuse(&format!("not compatible with propagation {propagation:?}"));
    }
    match mode {
        "IfPossible" => Ok(possible),
        "Enabled" if possible => Ok(true),
        "Enabled" => refuse("not supported by the runtime"),
        _ => Err(Error::Config(format!("unknown recursive read-only mode {mode:?}"))),
    }
}

fn mount(container_path: &str, host_path: &Path) -> pb::Mount {
    pb::Mount {
        container_path: container_path.to_owned(),
        selinux_relabel: true,
        host_path: host_path.to_string_lossy().into_owned(),
        ..Default::default()
    }
}

fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    // Running containers share the file, and would find it empty for a moment.
    let is_current = fs::metadata(path).is_ok_and(|file| file.len() == text.len() as u64)
        && fs::read(path).is_ok_and(|old| old == text.as_bytes());
    let written = if is_current { Ok(()) } else { fs::write(path, text) };
    written
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(mode)))
        .map_err(Error::io(format!("write {}", path.display())))
}

/// A sandbox without a name of its own has the node's.
fn hostname(sandbox: &pb::PodSandboxConfig) -> String {
    match sandbox.hostname.as_str() {
        "" => fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default(),
        name => format!("{name}\n"),
    }
}

fn etc_hosts(agent: &Agent, pod: &Pod, facts: &Facts) -> Result<pb::Mount> {
    let path = Writable::Hosts.path(&agent.options.root_dir, pod.uid());
    let node = fs::read(HOSTS).unwrap_or_default();
    let text = hosts::content(pod, &facts.pod_ips, &agent.options.cluster_domain, &node);
    write(&path, &text, 0o644)?;
    Ok(mount(HOSTS, &path))
}

/// A file of its own for each start: an old message is never taken for a new one.
fn termination_log(agent: &Agent, pod: &Pod, c: &Container, container_path: String) -> Result<pb::Mount> {
    let dir = Writable::TerminationLogs
        .path(&agent.options.root_dir, pod.uid())
        .join(&c.name);
    fs::create_dir_all(&dir).map_err(Error::io(format!("make {}", dir.display())))?;
    let path = dir.join(format!("{:08x}", rand::rng().random::<u32>()));
    // Whatever user the container has may write it.
    write(&path, "", 0o666)?;
    Ok(mount(&container_path, &path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    #[test]
    fn a_shared_file_is_written_only_if_it_differs() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (old, is_kept) in [("one", true), ("two", false), ("one more", false)] {
            fs::write(file.path(), old).unwrap();
            file.as_file().set_modified(SystemTime::UNIX_EPOCH).unwrap();
            write(file.path(), "one", 0o644).unwrap();
            let modified = fs::metadata(file.path()).unwrap().modified().unwrap();
            assert_eq!(modified == SystemTime::UNIX_EPOCH, is_kept, "{old}");
            assert_eq!(fs::read_to_string(file.path()).unwrap(), "one");
        }
    }
}
