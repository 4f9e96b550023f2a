//! Containers of all three kinds. The API gives ephemeral ones a type of their own, with the same fields.
use super::PodExt;
use k8s_openapi::api::core::v1::{
    Container, EnvVar, EphemeralContainer, Pod, ResourceRequirements, SecurityContext, VolumeDevice, VolumeMount,
};

/// The fields of a main, init or ephemeral container.
#[derive(Clone, Copy, Debug)]
pub struct AnyContainer<'a> {
    pub name: &'a str,
    pub resources: Option<&'a ResourceRequirements>,
    pub security_context: Option<&'a SecurityContext>,
    pub volume_mounts: &'a [VolumeMount],
    pub volume_devices: &'a [VolumeDevice],
    pub env: &'a [EnvVar],
    pub tty: bool,
}

macro_rules! any_container {
    ($c:ident) => {
        AnyContainer {
            name: &$c.name,
            resources: $c.resources.as_ref(),
            security_context: $c.security_context.as_ref(),
            volume_mounts: $c.volume_mounts.as_deref().unwrap_or_default(),
            volume_devices: $c.volume_devices.as_deref().unwrap_or_default(),
            env: $c.env.as_deref().unwrap_or_default(),
            tty: $c.tty == Some(true),
        }
    };
}

/// The main containers, then the init containers, then the ephemeral ones.
pub fn all_containers(pod: &Pod) -> impl Iterator<Item = AnyContainer<'_>> {
    let ephemeral = pod.ephemeral_containers().iter().map(|c| any_container!(c));
    pod.containers().map(|c| any_container!(c)).chain(ephemeral)
}

/// An ephemeral container as the ordinary one it is to the runtime.
pub fn ephemeral_as_container(e: &EphemeralContainer) -> Container {
    Container {
        name: e.name.clone(),
        image: e.image.clone(),
        image_pull_policy: e.image_pull_policy.clone(),
        command: e.command.clone(),
        args: e.args.clone(),
        working_dir: e.working_dir.clone(),
        env: e.env.clone(),
        env_from: e.env_from.clone(),
        security_context: e.security_context.clone(),
        stdin: e.stdin,
        stdin_once: e.stdin_once,
        tty: e.tty,
        termination_message_path: e.termination_message_path.clone(),
        termination_message_policy: e.termination_message_policy.clone(),
        volume_mounts: e.volume_mounts.clone(),
        volume_devices: e.volume_devices.clone(),
        ..Default::default()
    }
}
