//! A container's configuration for the runtime (upstream: generateContainerConfig).
use super::mounts;
use crate::agent::Agent;
use crate::cri::labels;
use crate::env::Variables;
use crate::images::Present;
use crate::limits::Budget;
use crate::pod::fields::Facts;
use crate::pod::{PodExt, container_hash, expand, security};
use crate::volumes::Ready;
use k8s_openapi::api::core::v1::{Container, Pod};
use keelson_proto::cri as pb;
use std::collections::{BTreeMap, HashMap};

/// What goes into one container's configuration.
pub struct Making<'a> {
    pub agent: &'a Agent,
    pub pod: &'a Pod,
    pub container: &'a Container,
    /// The running container whose processes a debugger sees.
    pub target: Option<String>,
    pub image: &'a Present,
    pub attempt: u32,
    pub ready: &'a Ready,
    /// References of images that are volumes, by volume.
    pub image_volumes: &'a BTreeMap<String, String>,
    pub facts: &'a Facts,
    /// RuntimeClass handler of the pod's sandbox.
    pub handler: &'a str,
    /// What the pod's sandbox was told about names.
    pub sandbox: &'a pb::PodSandboxConfig,
}

impl Making<'_> {
    pub async fn config(self) -> Result<pb::ContainerConfig, String> {
        let (agent, pod, c, image) = (self.agent, self.pod, self.container, self.image);
        let root = &agent.options.root_dir;
        security::check_non_root(pod, c, image.uid, &image.user)?;
        let budget = &mut Budget::for_container(pod);
        let mut env = crate::env::variables(agent, pod, c, self.facts, self.ready, budget).await?;
        let mut edits = Box::pin(crate::devices::edits(agent, pod, c)).await?;
        for variable in edits.envs.drain(..) {
            if env.get(&variable.key).is_none() {
                env.set(variable.key, &variable.value, budget)?;
            }
        }
        let command = expand::expand_all(c.command.as_deref(), |name| env.get(name), budget)?;
        let args = expand::expand_all(c.args.as_deref(), |name| env.get(name), budget)?;
        let users = super::sandbox::users(agent, pod)?;
        let able = self.recursive_read_only().await?;
        let mut mounts = self.mounts(&env, budget, able).await.map_err(|e| e.to_string())?;
        if let Some(users) = &users {
            for m in &mut mounts {
                m.uid_mappings.clone_from(&users.uids);
                m.gid_mappings.clone_from(&users.gids);
            }
        }
        let log_dir = super::log_dir(&agent.options.pod_logs_dir, pod.namespace(), pod.name(), pod.uid());
        let logs = log_dir.join(&c.name);
        std::fs::create_dir_all(&logs).map_err(|e| format!("make {}: {e}", logs.display()))?;
        let mut context = security::container(pod, c, image.uid, &image.user, root, users);
        context.supplemental_groups.extend(&self.ready.groups);
        let devices = self.block_devices()?;
        if agent.options.seccomp_default {
            security::default_seccomp(pod, c, &mut context);
        }
        if let (Some(id), Some(namespaces)) = (self.target, &mut context.namespace_options) {
            namespaces.pid = pb::NamespaceMode::Target as i32;
            namespaces.target_id = id;
        }
        let mut limits = agent.container_resources(pod, c);
        if let Some(placement) = &agent.devices.placement {
            placement.confine(pod.uid(), &c.name, &mut limits);
        }
        if agent.cgroups.has_hugetlb() {
            limits.hugepage_limits = agent.machine.huge_pages.iter().map(|pool| pool.limit(pod, c)).collect();
        }
        let mut config = pb::ContainerConfig {
            metadata: Some(pb::ContainerMetadata {
                name: c.name.clone(),
                attempt: self.attempt,
            }),
            image: Some(pb::ImageSpec {
                image: image.image_ref.clone(),
                user_specified_image: c.image.clone().unwrap_or_default(),
                ..Default::default()
            }),
            command,
            args,
            working_dir: c.working_dir.clone().unwrap_or_default(),
            envs: pairs(env),
            mounts,
            devices,
            labels: container_labels(pod, c),
            annotations: annotations(pod, c, self.attempt),
            log_path: format!("{}/{}.log", c.name, self.attempt),
            stdin: c.stdin == Some(true),
            stdin_once: c.stdin_once == Some(true),
            tty: c.tty == Some(true),
            linux: Some(pb::LinuxContainerConfig {
                resources: Some(agent.memory.apply(pod, c, limits)),
                security_context: Some(context),
            }),
            ..Default::default()
        };
        crate::devices::apply(edits, &mut config);
        Ok(config)
    }

    /// Asked only for a container that wants it.
    async fn recursive_read_only(&self) -> Result<bool, String> {
        let mut mounts = self.container.volume_mounts.iter().flatten();
        if !mounts.any(|m| matches!(m.recursive_read_only.as_deref(), Some("IfPossible" | "Enabled"))) {
            return Ok(false);
        }
        let able = self.agent.cri.abilities(self.handler).await;
        able.map(|a| a.recursive_read_only).map_err(|e| e.to_string())
    }
}

fn pairs(env: Variables) -> Vec<pb::KeyValue> {
    env.into_pairs()
        .map(|(key, value)| pb::KeyValue { key, value })
        .collect()
}

fn container_labels(pod: &Pod, c: &Container) -> HashMap<String, String> {
    [
        (labels::POD_NAME, pod.name()),
        (labels::POD_NAMESPACE, pod.namespace()),
        (labels::POD_UID, pod.uid()),
        (labels::CONTAINER_NAME, c.name.as_str()),
    ]
    .into_iter()
    .map(|(k, v)| (k.to_owned(), v.to_owned()))
    .collect()
}

fn annotations(pod: &Pod, c: &Container, attempt: u32) -> HashMap<String, String> {
    let policy = c.termination_message_policy.as_deref().unwrap_or("File");
    let mut out = HashMap::from([
        (labels::CONTAINER_HASH.to_owned(), container_hash(c)),
        (labels::RESTART_COUNT.to_owned(), attempt.to_string()),
        (labels::TERMINATION_MESSAGE_PATH.to_owned(), mounts::termination_path(c)),
        (labels::TERMINATION_MESSAGE_POLICY.to_owned(), policy.to_owned()),
        (labels::POD_GRACE_PERIOD.to_owned(), pod.grace_seconds().to_string()),
    ]);
    // An agent that finds the container without its pod still runs the hook.
    let hook = c.lifecycle.as_ref().and_then(|l| l.pre_stop.as_ref());
    if let Some(text) = hook.and_then(|h| serde_json::to_string(h).ok()) {
        out.insert(labels::PRE_STOP_HANDLER.to_owned(), text);
    }
    if let Some(text) = c.ports.as_ref().and_then(|p| serde_json::to_string(p).ok()) {
        out.insert(labels::CONTAINER_PORTS.to_owned(), text);
    }
    if let Some(rank) = super::kill::rank(pod, &c.name).filter(|rank| *rank != usize::MAX) {
        out.insert(labels::SIDECAR_RANK.to_owned(), rank.to_string());
    }
    if let Some(priority) = pod.spec().priority.filter(|priority| *priority != 0) {
        out.insert(labels::POD_PRIORITY.to_owned(), priority.to_string());
    }
    out
}
