//! Security contexts for the runtime (upstream: pkg/kubelet/kuberuntime/security_context.go, pkg/securitycontext).
use super::PodExt;
use k8s_openapi::api::core::v1::{AppArmorProfile, Container, Pod, SELinuxOptions, SeccompProfile, SecurityContext};
use keelson_proto::cri as pb;
use std::path::Path;

/// The largest user id of the API. A runtime that cuts a larger one to 32 bits may get 0.
const USER_ID_MAX: i64 = i32::MAX as i64;
const MASKED_PATHS: &[&str] = &[
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];
const READONLY_PATHS: &[&str] = &["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// `users` are those of the pod's own user namespace, where it has one.
pub fn namespaces(pod: &Pod, users: Option<pb::UserNamespace>) -> pb::NamespaceOption {
    let spec = pod.spec();
    let node_or = |host: Option<bool>, other: pb::NamespaceMode| match host {
        Some(true) => pb::NamespaceMode::Node as i32,
        _ => other as i32,
    };
    let pid = match spec.share_process_namespace {
        Some(true) => pb::NamespaceMode::Pod,
        _ => pb::NamespaceMode::Container,
    };
    pb::NamespaceOption {
        network: node_or(spec.host_network, pb::NamespaceMode::Pod),
        pid: node_or(spec.host_pid, pid),
        ipc: node_or(spec.host_ipc, pb::NamespaceMode::Pod),
        userns_options: users,
        ..Default::default()
    }
}

/// Localhost profiles are files below `<root_dir>/seccomp`.
fn seccomp(profile: Option<&SeccompProfile>, root_dir: &Path) -> pb::SecurityProfile {
    use pb::security_profile::ProfileType;
    let (kind, localhost_ref) = match profile.map(|p| (p.type_.as_str(), p)) {
        Some(("RuntimeDefault", _)) => (ProfileType::RuntimeDefault, String::new()),
        Some(("Localhost", p)) => {
            let name = p.localhost_profile.as_deref().unwrap_or_default();
            let path = root_dir.join("seccomp").join(super::paths::in_volume(name));
            (ProfileType::Localhost, path.to_string_lossy().into_owned())
        }
        _ => (ProfileType::Unconfined, String::new()),
    };
    pb::SecurityProfile {
        profile_type: kind as i32,
        localhost_ref,
    }
}

fn apparmor(profile: Option<&AppArmorProfile>) -> Option<pb::SecurityProfile> {
    use pb::security_profile::ProfileType;
    let p = profile?;
    let kind = match p.type_.as_str() {
        "RuntimeDefault" => ProfileType::RuntimeDefault,
        "Localhost" => ProfileType::Localhost,
        _ => ProfileType::Unconfined,
    };
    Some(pb::SecurityProfile {
        profile_type: kind as i32,
        localhost_ref: p.localhost_profile.clone().unwrap_or_default(),
    })
}

fn selinux(options: Option<&SELinuxOptions>) -> Option<pb::SeLinuxOption> {
    let options = options?.clone();
    Some(pb::SeLinuxOption {
        user: options.user.unwrap_or_default(),
        role: options.role.unwrap_or_default(),
        r#type: options.type_.unwrap_or_default(),
        level: options.level.unwrap_or_default(),
    })
}

fn number(value: Option<i64>) -> Option<pb::Int64Value> {
    value.map(|value| pb::Int64Value { value })
}

fn supplemental_groups(pod: &Pod) -> Vec<i64> {
    let Some(sc) = &pod.spec().security_context else {
        return Vec::new();
    };
    let mut groups: Vec<i64> = sc.fs_group.into_iter().collect();
    groups.extend(sc.supplemental_groups.iter().flatten());
    groups
}

fn groups_policy(pod: &Pod) -> i32 {
    match pod
        .security_context()
        .and_then(|s| s.supplemental_groups_policy.as_deref())
    {
        Some("Strict") => pb::SupplementalGroupsPolicy::Strict as i32,
        _ => pb::SupplementalGroupsPolicy::Merge as i32,
    }
}

/// The security contexts of the pod's containers, ephemeral ones included.
pub fn contexts(pod: &Pod) -> impl Iterator<Item = &SecurityContext> {
    super::all_containers(pod).filter_map(|c| c.security_context)
}

/// The container's AppArmor profile. A static pod may name it in the annotation that the API server would convert.
pub fn app_armor_profile(pod: &Pod, c: &Container) -> Option<AppArmorProfile> {
    let annotated = || {
        let text = super::annotation(
            pod,
            &format!("container.apparmor.security.beta.kubernetes.io/{}", c.name),
        )?;
        let (kind, localhost_profile) = match text {
            "runtime/default" => ("RuntimeDefault", None),
            "unconfined" => ("Unconfined", None),
            _ => ("Localhost", Some(text.strip_prefix("localhost/")?.to_owned())),
        };
        Some(AppArmorProfile {
            type_: kind.to_owned(),
            localhost_profile,
        })
    };
    let own = c.security_context.as_ref().and_then(|s| s.app_armor_profile.clone());
    own.or_else(annotated)
        .or_else(|| pod.security_context()?.app_armor_profile.clone())
}

/// The counters of thermal throttling are a side channel between containers.
fn thermal_paths() -> impl Iterator<Item = String> {
    let cpus = std::fs::read_dir("/sys/devices/system/cpu")
        .into_iter()
        .flatten()
        .flatten();
    let paths = cpus.map(|cpu| cpu.path().join("thermal_throttle"));
    paths
        .filter(|path| path.exists())
        .map(|path| path.display().to_string())
}

pub fn sandbox(pod: &Pod, users: Option<pb::UserNamespace>) -> pb::LinuxSandboxSecurityContext {
    let spec = pod.spec();
    let sc = spec.security_context.as_ref();
    let privileged = contexts(pod).any(|context| context.privileged == Some(true));
    pb::LinuxSandboxSecurityContext {
        namespace_options: Some(namespaces(pod, users)),
        run_as_user: number(sc.and_then(|s| s.run_as_user)),
        run_as_group: number(sc.filter(|s| s.run_as_user.is_some()).and_then(|s| s.run_as_group)),
        selinux_options: selinux(sc.and_then(|s| s.se_linux_options.as_ref())),
        readonly_rootfs: false,
        supplemental_groups_policy: groups_policy(pod),
        supplemental_groups: supplemental_groups(pod),
        privileged,
        // Never the pod's own profile, which may be fitted to its application: the pause process is another.
        seccomp: Some(pb::SecurityProfile {
            profile_type: pb::security_profile::ProfileType::RuntimeDefault as i32,
            localhost_ref: String::new(),
        }),
        ..Default::default()
    }
}

/// The user a container runs as, by its own context before the pod's.
pub fn effective_user(pod: &Pod, c: &Container) -> Option<i64> {
    let own = c.security_context.as_ref().and_then(|s| s.run_as_user);
    own.or_else(|| pod.security_context().and_then(|s| s.run_as_user))
}

/// Whether a container that must not run as root would. `image_uid` and `image_user` are the image's own.
pub fn check_non_root(pod: &Pod, c: &Container, image_uid: Option<i64>, image_user: &str) -> Result<(), String> {
    let own = c.security_context.as_ref().and_then(|s| s.run_as_non_root);
    let pods = pod.security_context().and_then(|s| s.run_as_non_root);
    if own.or(pods) != Some(true) {
        return Ok(());
    }
    let about = format!("(pod: \"{}\", container: {})", pod.full_name(), c.name);
    match (effective_user(pod, c), image_uid) {
        (Some(0), _) => Err(format!("container's runAsUser breaks non-root policy {about}")),
        (Some(_), _) => Ok(()),
        (None, Some(0)) => Err(format!("container has runAsNonRoot and image will run as root {about}")),
        (None, Some(uid)) if (1..=USER_ID_MAX).contains(&uid) => Ok(()),
        (None, Some(uid)) => Err(format!(
            "container has runAsNonRoot and image has an invalid user id ({uid}). (Must be 1-({USER_ID_MAX})): \
             must be between 0 and {USER_ID_MAX}, inclusive {about}"
        )),
        (None, None) if !image_user.is_empty() => Err(format!(
            "container has runAsNonRoot and image has non-numeric user ({image_user}), cannot verify user is non-root {about}"
        )),
        (None, None) => Err(format!("container has runAsNonRoot and image will run as root {about}")),
    }
}

/// `image_user` names the image's user where it is no number; `users` as for [`namespaces`].
pub fn container(
    pod: &Pod,
    c: &Container,
    image_uid: Option<i64>,
    image_user: &str,
    root_dir: &Path,
    users: Option<pb::UserNamespace>,
) -> pb::LinuxContainerSecurityContext {
    let empty = SecurityContext::default();
    let sc = c.security_context.as_ref().unwrap_or(&empty);
    let pod_sc = pod.security_context();
    let user = effective_user(pod, c);
    let privileged = sc.privileged == Some(true);
    let unmasked = sc.proc_mount.as_deref() == Some("Unmasked");
    let paths = |list: &[&str]| match unmasked {
        true => Vec::new(),
        false => list.iter().map(|s| (*s).to_owned()).collect(),
    };
    let capabilities = sc.capabilities.as_ref().map(|k| pb::Capability {
        add_capabilities: k.add.clone().unwrap_or_default(),
        drop_capabilities: k.drop.clone().unwrap_or_default(),
        add_ambient_capabilities: Vec::new(),
    });
    let seccomp_profile = sc
        .seccomp_profile
        .as_ref()
        .or(pod_sc.and_then(|s| s.seccomp_profile.as_ref()));
    let mut masked_paths = paths(MASKED_PATHS);
    masked_paths.extend(thermal_paths().filter(|_| !unmasked));
    let group = sc.run_as_group.or(pod_sc.and_then(|s| s.run_as_group));
    pb::LinuxContainerSecurityContext {
        capabilities,
        privileged,
        namespace_options: Some(namespaces(pod, users)),
        run_as_user: number(user.or(image_uid)),
        run_as_username: match user.or(image_uid) {
            None => image_user.to_owned(),
            Some(_) => String::new(),
        },
        run_as_group: number(group),
        readonly_rootfs: sc.read_only_root_filesystem == Some(true),
        supplemental_groups: supplemental_groups(pod),
        supplemental_groups_policy: groups_policy(pod),
        no_new_privs: sc.allow_privilege_escalation == Some(false),
        masked_paths,
        readonly_paths: paths(READONLY_PATHS),
        seccomp: Some(match privileged {
            true => seccomp(None, root_dir),
            false => seccomp(seccomp_profile, root_dir),
        }),
        apparmor: apparmor(app_armor_profile(pod, c).as_ref()),
        selinux_options: selinux(
            sc.se_linux_options
                .as_ref()
                .or(pod_sc.and_then(|s| s.se_linux_options.as_ref())),
        ),
        ..Default::default()
    }
}

/// `seccompDefault`: confines an unprivileged container for which neither it nor its pod names a profile.
pub fn default_seccomp(pod: &Pod, c: &Container, context: &mut pb::LinuxContainerSecurityContext) {
    let own = c.security_context.as_ref().is_some_and(|s| s.seccomp_profile.is_some());
    let of_pod = pod.security_context();
    if !own && of_pod.is_none_or(|s| s.seccomp_profile.is_none()) && !context.privileged {
        context.seccomp.get_or_insert_default().profile_type = pb::security_profile::ProfileType::RuntimeDefault as i32;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_root() {
        let pod: Pod = serde_json::from_str(
            r#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","namespace":"n","uid":"u"},
                "spec":{"securityContext":{"runAsNonRoot":true},"containers":[{"name":"c"}]}}"#,
        )
        .unwrap();
        let c = &pod.spec().containers[0];
        for uid in [1, 1000, USER_ID_MAX] {
            assert_eq!(check_non_root(&pod, c, Some(uid), ""), Ok(()));
        }
        for uid in [USER_ID_MAX + 1, 1 << 32, -(1 << 32), -1, i64::MAX, i64::MIN] {
            let why = check_non_root(&pod, c, Some(uid), "").unwrap_err();
            assert!(why.contains(&format!("invalid user id ({uid})")), "{why}");
        }
        assert!(
            check_non_root(&pod, c, Some(0), "")
                .unwrap_err()
                .contains("will run as root")
        );
        assert!(
            check_non_root(&pod, c, None, "www")
                .unwrap_err()
                .contains("non-numeric user (www)")
        );
    }

    #[test]
    fn selinux_options_of_the_container_replace_those_of_the_pod() {
        let pod: Pod = serde_json::from_value(serde_json::json!({"spec": {
            "securityContext": {"seLinuxOptions": {"level": "s0:c1,c2", "user": "u", "role": "r"}},
            "containers": [{"name": "a"}, {"name": "b", "securityContext": {"seLinuxOptions": {"type": "spc_t"}}}],
        }}))
        .unwrap();
        let label = |options: Option<pb::SeLinuxOption>| options.map(|o| [o.user, o.role, o.r#type, o.level].join("/"));
        let of = |i: usize| {
            label(container(&pod, &pod.spec().containers[i], None, "", Path::new("/"), None).selinux_options)
        };
        assert_eq!(label(sandbox(&pod, None).selinux_options).unwrap(), "u/r//s0:c1,c2");
        assert_eq!(of(0).unwrap(), "u/r//s0:c1,c2");
        assert_eq!(of(1).unwrap(), "//spc_t/");
    }

    #[test]
    fn a_privileged_container_of_any_kind_needs_a_privileged_sandbox() {
        for list in ["containers", "initContainers", "ephemeralContainers"] {
            let spec = serde_json::json!({list: [{"name": "x", "securityContext": {"privileged": true}}]});
            assert!(
                sandbox(&crate::fixture::typed_pod("p", spec), None).privileged,
                "{list}"
            );
        }
    }
}
