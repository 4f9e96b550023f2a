//! The SELinux label with which a CSI volume is mounted, so that the runtime need not relabel each of its files.
use super::source::Source;
use crate::agent::Agent;
use crate::pod::{PodExt, all_containers};
use k8s_openapi::api::core::v1::{Pod, SELinuxOptions};
use keelson_upstream::Gate;
use std::collections::BTreeSet;
use std::path::Path;

/// Returns the label for the mount option `context`, or `None` if the volume is mounted without one.
pub fn mount_label(agent: &Agent, pod: &Pod, volume_name: &str, source: &Source) -> Result<Option<String>, String> {
    let pod_context = pod.spec().security_context.as_ref();
    let change_policy = pod_context.and_then(|context| context.se_linux_change_policy.as_deref());
    let applies = agent.machine.selinux
        && source.driver["seLinuxMount"] == true
        && source.volume.is_some()
        && change_policy != Some("Recursive")
        && (agent.options.features.has(Gate::SELinuxMount) || source.access_modes() == ["ReadWriteOncePod"]);
    if !applies {
        return Ok(None);
    }
    let Some(template) = agent.options.sysfs.parent().and_then(label_of_container_files) else {
        return Ok(None);
    };
    let mut labels = BTreeSet::new();
    for container in all_containers(pod) {
        let own = container
            .security_context
            .and_then(|context| context.se_linux_options.as_ref());
        if let Some(options) = own.or_else(|| pod_context?.se_linux_options.as_ref())
            && container.volume_mounts.iter().any(|mount| mount.name == volume_name)
        {
            labels.insert(file_label(&template, options)?);
        }
    }
    if labels.len() > 1 {
        let labels = Vec::from_iter(labels.into_iter().map(Option::unwrap_or_default));
        return Err(format!("multiple SELinux labels found: {}", labels.join(",")));
    }
    Ok(labels.pop_first().flatten())
}

/// Reads the label that the policy of the machine at `root` gives to the files of containers.
fn label_of_container_files(root: &Path) -> Option<String> {
    let setting = |file: &str, key: &str| {
        let text = std::fs::read_to_string(root.join(file)).ok()?;
        let mut settings = text.lines().filter_map(|line| line.split_once('='));
        let (_, value) = settings.find(|(name, _)| name.trim() == key)?;
        Some(value.trim().trim_matches('"').to_owned())
    };
    setting("usr/share/containers/selinux/contexts", "file").or_else(|| {
        let policy = setting("etc/selinux/config", "SELINUXTYPE")?;
        setting(&format!("etc/selinux/{policy}/contexts/lxc_contexts"), "file")
    })
}

/// Puts a container's user and level into the policy's label. Without a level the runtime picks one, so there is no label yet.
fn file_label(template: &str, options: &SELinuxOptions) -> Result<Option<String>, String> {
    let Some(level) = options.level.as_deref().filter(|level| !level.is_empty()) else {
        return Ok(None);
    };
    let [default_user, role, file_type, ..] = Vec::from_iter(template.split(':'))[..] else {
        return Err(format!(
            "the node's SELinux policy has the invalid label {template:?} for the files of containers"
        ));
    };
    let user = options
        .user
        .as_deref()
        .filter(|user| !user.is_empty())
        .unwrap_or(default_user);
    let label = format!("{user}:{role}:{file_type}:{level}");
    // A quotation mark would let a pod's author add mount options, and a colon in the user would choose the type.
    if user.contains(':')
        || !label
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "_:,.-".contains(character))
    {
        return Err(format!(
            "failed to construct SELinux label from context {label:?}: check user and level in seLinuxOptions"
        ));
    }
    Ok(Some(label))
}
