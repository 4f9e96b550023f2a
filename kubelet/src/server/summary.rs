//! `/stats/summary` (k8s.io/kubelet/pkg/apis/stats/v1alpha1).
use crate::agent::Agent;
use crate::cgroups::pressure::{self, Pressure};
use crate::cgroups::usage::field;
use crate::node::machine::Disk;
use crate::pod::PodExt;
use crate::stats::disk::Used;
use crate::stats::host::{self, Interface};
use crate::stats::{self, ContainerStats, Detail, PodStats, Usage};
use crate::volumes::{self, Figures};
use jiff::Timestamp;
use keelson_machinery::time;
use keelson_upstream::Gate;
use serde_json::{Value, json};
use std::sync::Arc;

pub async fn summary(agent: &Arc<Agent>, only_cpu_and_memory: bool) -> crate::Result<Value> {
    let detail = if only_cpu_and_memory {
        Detail::WithoutFiles
    } else {
        Detail::WithFiles
    };
    let pods = stats::pods(agent, agent.admission.active_pods(), detail).await?;
    let usage = agent.cri.image_fs().await?;
    let images = usage.image_filesystems.first().map(Used::from).unwrap_or_default();
    let writable_layers = usage.container_filesystems.first().map(Used::from).unwrap_or_default();
    let disks = agent.stats.runtime_disks(&agent.cri).await;
    let image_fs = disks.and_then(|disks| Disk::of(&disks.images));
    let container_fs = disks.and_then(|disks| Disk::of(&disks.writable_layers));
    let external = match only_cpu_and_memory {
        true => vec![Vec::new(); pods.len()],
        false => futures::future::join_all(pods.iter().map(|p| volumes::figures(agent, &p.pod))).await,
    };
    let render = move |agent: &Agent| {
        let summary = Summary {
            agent,
            complete: !only_cpu_and_memory,
            node_fs: Disk::of(&agent.options.root_dir),
            image_fs,
            container_fs,
        };
        let pods: Vec<Value> = pods
            .iter()
            .zip(&external)
            .filter_map(|(pod, external)| summary.pod(pod, external))
            .collect();
        json!({"node": summary.node(images, writable_layers), "pods": pods})
    };
    stats::blocking(agent, render).await
}

struct Summary<'a> {
    agent: &'a Agent,
    /// Whether more than CPU and memory was asked for.
    complete: bool,
    node_fs: Option<Disk>,
    image_fs: Option<Disk>,
    container_fs: Option<Disk>,
}

impl Summary<'_> {
    fn node(&self, images: Used, writable_layers: Used) -> Value {
        let booted = std::fs::read_to_string("/proc/stat")
            .ok()
            .and_then(|stat| field(&stat, "btime"));
        let booted = booted
            .and_then(|seconds| time::from_parts(seconds.try_into().ok()?, 0))
            .unwrap_or_default();
        let usage = host::usage();
        let mut node = self.usage("/", booted, &usage);
        self.add_pressure(&mut node, Pressure::of_machine);
        node["nodeName"] = self.agent.options.node_name.as_str().into();
        node["swap"]["swapAvailableBytes"] = self
            .agent
            .machine
            .swap_bytes
            .unsigned_abs()
            .saturating_sub(usage.memory.swap)
            .into();
        if let Some(usage) = Usage::of(&self.agent.cgroups.all_pods()) {
            let mut pods = self.usage("/pods", booted, &usage);
            pods["name"] = "pods".into();
            node["systemContainers"] = json!([pods]);
        }
        if !self.complete {
            return node;
        }
        let used = self.node_fs.map(|fs| Used {
            bytes: fs.usable.abs_diff(fs.free),
            inodes: fs.inodes.abs_diff(fs.inodes_free),
        });
        node["fs"] = filesystem(self.node_fs, used.unwrap_or_default());
        let images = filesystem(self.image_fs, images);
        node["runtime"] = json!({"imageFs": images, "containerFs": filesystem(self.container_fs, writable_layers)});
        node["network"] = network(&host::interfaces(std::process::id()));
        if let Some((used, limit)) = host::pids() {
            node["rlimit"] = json!({"time": now(), "maxpid": limit, "curproc": used});
        }
        node
    }

    fn pod(&self, stats: &PodStats, external: &[Figures]) -> Option<Value> {
        let (pod, (_, started_at)) = (&stats.pod, stats.sandbox.as_ref()?);
        let mut out = self.usage(pod.uid(), *started_at, &stats.usage?);
        self.add_pressure(&mut out, |resource| self.agent.cgroups.of_pod(pod).pressure(resource));
        out["podRef"] = json!({"name": pod.name(), "namespace": pod.namespace(), "uid": pod.uid()});
        out["containers"] = stats.containers.iter().map(|c| self.container(stats, c)).collect();
        if self.complete {
            let volumes = stats.files.volumes.iter().map(|volume| {
                let mut figures = filesystem(Disk::of(&volume.path), volume.used);
                figures["name"] = volume.name.as_str().into();
                figures
            });
            let external = external.iter().map(|f| external_volume(f, pod.namespace()));
            out["volume"] = volumes.chain(external).collect();
            out["ephemeral-storage"] = filesystem(self.node_fs, stats.ephemeral_storage());
            out["network"] = network(&stats.interfaces(&self.agent.cgroups.of_pod(pod)));
            out["process_stats"] = json!({"process_count": stats.pids});
        }
        Some(out)
    }

    fn container(&self, pod: &PodStats, container: &ContainerStats) -> Value {
        let key = format!("{}/{}", pod.pod.uid(), container.name);
        let mut out = self.usage(&key, container.started_at, &container.usage);
        let group = self.agent.cgroups.of_pod(&pod.pod).child(&container.id);
        self.add_pressure(&mut out, |resource| group.pressure(resource));
        out["name"] = container.name.as_str().into();
        if self.complete {
            out["rootfs"] = filesystem(self.container_fs, container.writable_layer);
            out["logs"] = filesystem(self.node_fs, pod.files.logs_of(&container.name));
        }
        out
    }

    fn add_pressure(&self, statistics: &mut Value, read: impl Fn(&str) -> Option<Pressure>) {
        for resource in pressure::RESOURCES
            .into_iter()
            .filter(|resource| self.complete || *resource != "io")
        {
            if self.agent.options.features.has(Gate::KubeletPSI)
                && let Some(pressure) = read(resource)
            {
                statistics[resource]["time"] = statistics["cpu"]["time"].clone();
                statistics[resource]["psi"] = json!(pressure);
            }
        }
    }

    fn usage(&self, key: &str, started_at: Timestamp, usage: &Usage) -> Value {
        let (at, memory) = (time::format(usage.at), &usage.memory);
        let rate = self.agent.stats.cpu_rate(key, started_at, usage);
        let mut out = json!({
            "startTime": time::format(started_at),
            "cpu": {"time": at, "usageNanoCores": rate, "usageCoreNanoSeconds": usage.cpu_nanos},
            "memory": {
                "time": at,
                "usageBytes": memory.usage,
                "workingSetBytes": memory.working_set,
                "rssBytes": memory.rss,
                "pageFaults": memory.page_faults,
                "majorPageFaults": memory.major_page_faults,
            },
            "swap": {"time": at, "swapUsageBytes": memory.swap},
        });
        if let Some(available) = memory.available() {
            out["memory"]["availableBytes"] = available.into();
        }
        out
    }
}

fn now() -> String {
    time::format(Timestamp::now())
}

fn filesystem(disk: Option<Disk>, used: Used) -> Value {
    let mut out = json!({"time": now(), "usedBytes": used.bytes, "inodesUsed": used.inodes});
    if let Some(disk) = disk {
        out["capacityBytes"] = disk.total.into();
        out["availableBytes"] = disk.free.into();
        out["inodes"] = disk.inodes.into();
        out["inodesFree"] = disk.inodes_free.into();
    }
    out
}

fn external_volume(f: &Figures, namespace: &str) -> Value {
    let mut out = json!({
        "name": f.name, "time": now(),
        "capacityBytes": f.capacity_bytes, "availableBytes": f.available_bytes, "usedBytes": f.used_bytes,
        "inodes": f.inodes, "inodesFree": f.inodes_free, "inodesUsed": f.inodes_used,
    });
    if let Some(claim) = &f.claim {
        out["pvcRef"] = json!({"name": claim, "namespace": namespace});
    }
    out
}

/// The counters of `eth0` are repeated at the top.
fn network(interfaces: &[Interface]) -> Value {
    let counters = |interface: &Interface| {
        let ([rx, _, rx_errors, _], [tx, _, tx_errors, _]) = (interface.received, interface.transmitted);
        json!({"name": interface.name, "rxBytes": rx, "rxErrors": rx_errors, "txBytes": tx, "txErrors": tx_errors})
    };
    let mut out = interfaces
        .iter()
        .find(|i| i.name == "eth0")
        .map_or_else(|| json!({"name": ""}), counters);
    out["time"] = now().into();
    out["interfaces"] = interfaces.iter().map(counters).collect();
    out
}
