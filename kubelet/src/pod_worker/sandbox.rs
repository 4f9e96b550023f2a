//! The pod's sandbox: its network, its cgroup, its log directory.
use super::Worker;
use crate::agent::Agent;
use crate::cri::{PodView, labels};
use crate::pod::files::Writable;
use crate::pod::{PodExt, dns, resources, security};
use crate::volumes::Ready;
use crate::{admission, userns};
use k8s_openapi::api::core::v1::Pod;
use keelson_proto::cri as pb;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// `<namespace>_<name>_<uid>`
pub fn log_dir(root: &Path, namespace: &str, name: &str, uid: &str) -> PathBuf {
    root.join(format!("{namespace}_{name}_{uid}"))
}

/// The ids of the pod's own user namespace; `None` for a pod with the host's users.
pub fn users(agent: &Agent, pod: &Pod) -> Result<Option<pb::UserNamespace>, String> {
    if pod.spec().host_users != Some(false) {
        return Ok(None);
    }
    match userns::of(&agent.options.root_dir, pod.uid()) {
        Ok(Some(users)) => Ok(Some(users)),
        Ok(None) => Err("`spec.hostUsers` is false, but the pod's sandbox has the host's users".to_owned()),
        Err(e) => Err(e.to_string()),
    }
}

pub fn config(agent: &Agent, pod: &Pod, attempt: u32, ready: &Ready) -> Result<pb::PodSandboxConfig, String> {
    let options = &agent.options;
    let logs = log_dir(&options.pod_logs_dir, pod.namespace(), pod.name(), pod.uid());
    let mut labels: HashMap<String, String> = pod.metadata.labels.iter().flatten().map(owned).collect();
    labels.extend([
        (labels::POD_NAME.to_owned(), pod.name().to_owned()),
        (labels::POD_NAMESPACE.to_owned(), pod.namespace().to_owned()),
        (labels::POD_UID.to_owned(), pod.uid().to_owned()),
    ]);
    let mut annotations: HashMap<String, String> = crate::pod::annotations_on_node(pod).into_iter().collect();
    let grace = pod.grace_seconds();
    annotations.insert(labels::POD_GRACE_PERIOD.to_owned(), grace.to_string());
    let sysctls = pod.security_context().and_then(|s| s.sysctls.as_ref());
    let (overhead, own) = resources::sandbox_resources(pod);
    let mut context = security::sandbox(pod, users(agent, pod)?);
    context.supplemental_groups.extend(&ready.groups);
    Ok(pb::PodSandboxConfig {
        metadata: Some(pb::PodSandboxMetadata {
            name: pod.name().to_owned(),
            uid: pod.uid().to_owned(),
            namespace: pod.namespace().to_owned(),
            attempt,
        }),
        hostname: dns::sandbox_hostname(pod, &options.cluster_domain)?,
        log_directory: logs.to_string_lossy().into_owned(),
        dns_config: Some(dns::config(pod, &agent.resolver(), options).0),
        port_mappings: port_mappings(pod),
        labels,
        annotations,
        linux: Some(pb::LinuxPodSandboxConfig {
            cgroup_parent: agent.cgroups.runtime_path(pod),
            security_context: Some(context),
            sysctls: sysctls
                .into_iter()
                .flatten()
                .map(|s| (admission::with_dots(&s.name), s.value.clone()))
                .collect(),
            overhead: Some(overhead),
            resources: Some(own),
        }),
    })
}

fn owned((k, v): (&String, &String)) -> (String, String) {
    (k.clone(), v.clone())
}

/// The node's proxy programs host ports, from the pod itself; a CNI plugin that does the same learns of them here.
fn port_mappings(pod: &Pod) -> Vec<pb::PortMapping> {
    let mut seen = std::collections::HashSet::new();
    let all = pod.lasting_containers();
    let ports = all.flat_map(|c| c.ports.iter().flatten());
    ports
        .filter_map(|p| {
            let host_port = p.host_port.unwrap_or(0);
            seen.insert((&p.name, &p.protocol, &p.host_ip, p.container_port, host_port))
                .then_some(pb::PortMapping {
                    protocol: match p.protocol.as_deref() {
                        Some("UDP") => pb::Protocol::Udp as i32,
                        Some("SCTP") => pb::Protocol::Sctp as i32,
                        _ => pb::Protocol::Tcp as i32,
                    },
                    container_port: p.container_port,
                    host_port,
                    host_ip: p.host_ip.clone().unwrap_or_default(),
                })
        })
        .collect()
}

impl Worker {
    pub(super) async fn make_sandbox(
        &mut self,
        pod: &Arc<Pod>,
        view: &PodView,
        attempt: u32,
        ready: &Ready,
    ) -> Result<(), ()> {
        if let Err(e) = self.prepare(pod) {
            let message = format!("Failed to prepare the pod's directories and cgroup: {e}");
            self.agent.warning(pod, None, "FailedCreatePodContainer", message);
            return Err(());
        }
        // Network and address of the old one are given back first.
        for old in &view.sandboxes {
            if let Err(e) = self.agent.cri.stop_sandbox(&old.id).await {
                tracing::warn!(sandbox = old.id, error = %e, "stop the old sandbox");
            }
        }
        if attempt > 0 {
            self.agent.normal(
                pod,
                None,
                "SandboxChanged",
                "Pod sandbox changed, it will be killed and re-created.",
            );
        }
        let failed = |message: String| {
            let message = format!("Failed to create pod sandbox: {message}");
            self.agent.warning(pod, None, "FailedCreatePodSandBox", message);
        };
        let handler = self.runtime_handler(pod).await.map_err(failed)?;
        self.own_users(pod, &handler).await.map_err(failed)?;
        let config = config(&self.agent, pod, attempt, ready).map_err(failed)?;
        self.warn_about_settings(pod).await;
        self.agent.metrics.started_pods.with(&[]).inc();
        let id = self.agent.cri.run_sandbox(config, &handler).await;
        let id = id.map_err(|e| failed(e.to_string()))?;
        tracing::debug!(pod = pod.full_name(), sandbox = id, "sandbox runs");
        Ok(())
    }

    /// Reports what the pod asks for and starts without.
    async fn warn_about_settings(&self, pod: &Pod) {
        let agent = &self.agent;
        for message in dns::config(pod, &agent.resolver(), &agent.options).1 {
            agent.warning(pod, None, "DNSConfigForming", message);
        }
        if dns::wants_cluster_dns(pod) && agent.options.cluster_dns.is_empty() {
            let message = "kubelet does not have ClusterDNS IP configured and cannot create Pod using \"ClusterFirst\" \
                           policy. Falling back to \"Default\" policy.";
            agent.node_event("Warning", "MissingClusterDNS", message);
            agent.warning(
                pod,
                None,
                "MissingClusterDNS",
                format!("pod: {:?}. {message}", pod.full_name()),
            );
        }
        let has_label = security::contexts(pod).any(|s| s.se_linux_options.is_some())
            || pod.security_context().is_some_and(|s| s.se_linux_options.is_some());
        if has_label && agent.machine.selinux {
            let runtime = agent.cri.configuration().await.unwrap_or_default();
            if runtime
                .parse::<serde_json::Value>()
                .is_ok_and(|config| config["enableSelinux"] == false)
            {
                let message = "seLinuxOptions have no effect: set enable_selinux in containerd, as `--selinux` \
                               of `keelson up` and `keelson join` does";
                agent.warning(pod, None, "SELinuxNotEnabled", message);
            }
        }
    }

    /// A pod with `hostUsers: false` gets ids of its own, or does not start.
    async fn own_users(&self, pod: &Pod, handler: &str) -> Result<(), String> {
        if pod.spec().host_users != Some(false) {
            return Ok(());
        }
        let agent = &self.agent;
        let able = agent.cri.abilities(handler).await.map_err(|e| e.to_string())?;
        if !able.user_namespaces {
            let who = match handler {
                "" => "runtime".to_owned(),
                name => format!("RuntimeClass handler {name:?}"),
            };
            return Err(format!(
                "can't set `spec.hostUsers: false`, {who} does not support user namespaces"
            ));
        }
        let made = agent
            .user_namespaces
            .ensure(&agent.options.root_dir, pod.uid(), agent.options.ids_per_pod);
        made.map_err(|e| e.to_string())
    }

    fn prepare(&mut self, pod: &Pod) -> crate::Result<()> {
        if !self.cgroup_ready {
            let started = std::time::Instant::now();
            self.agent.cgroups.ensure_pod(pod)?;
            self.agent.cgroups.limit_huge_pages(pod, &self.agent.machine.huge_pages);
            if let Some(limit) = self.agent.options.pod_pids_max {
                self.agent.cgroups.limit_pids(pod, limit)?;
            }
            self.agent
                .metrics
                .cgroups
                .with(&["create"])
                .observe_seconds(started.elapsed());
            self.cgroup_ready = true;
        }
        let options = &self.agent.options;
        for dir in [
            crate::volumes::pod_dir(&options.root_dir, pod.uid()),
            log_dir(&options.pod_logs_dir, pod.namespace(), pod.name(), pod.uid()),
        ] {
            std::fs::create_dir_all(&dir).map_err(crate::Error::io(format!("make {}", dir.display())))?;
        }
        // A new sandbox starts with the node's resolver as it is now.
        for file in [Writable::Hostname, Writable::ResolvConf] {
            let path = file.path(&options.root_dir, pod.uid());
            crate::volumes::mounts::remove_mount_point(&path)
                .map_err(crate::Error::io(format!("remove {}", path.display())))?;
        }
        Ok(())
    }

    /// From the pod's RuntimeClass.
    pub(super) async fn runtime_handler(&self, pod: &Pod) -> Result<String, String> {
        use k8s_openapi::api::node::v1::RuntimeClass;
        let Some(name) = pod.spec().runtime_class_name.as_deref().filter(|n| !n.is_empty()) else {
            return Ok(String::new());
        };
        let api = keelson_client::Api::<RuntimeClass>::all(self.agent.client.clone());
        match api.get_opt(name).await {
            Ok(Some(class)) => Ok(class.handler),
            Ok(None) => Err(format!("RuntimeClass {name:?} not found")),
            Err(e) => Err(format!("get RuntimeClass {name:?}: {e}")),
        }
    }
}
