//! Reads the settings of the CPU, memory and topology managers. The options of a manager that is off are not read.

use crate::configuration::{Configuration, invalid};
use keelson_kubelet::{MemoryAmounts, Options, StaticCpuOptions, TopologyPolicy, TopologySettings};
use keelson_machinery::quantity::Quantity;
use keelson_stdx::failure::{Failure, Result};
use keelson_upstream::Gate;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

const CPU_OPTIONS: &str = "cpuManagerPolicyOptions";
const TOPOLOGY_OPTIONS: &str = "topologyManagerPolicyOptions";
const RESERVED_MEMORY: &str = "reservedMemory";

/// Sets the options of the managers, and checks them against this machine. It needs the reserved resources and the
/// eviction thresholds of `options`.
pub fn apply(configuration: &Configuration, options: &mut Options) -> Result<()> {
    options.placement.reserved_cpus = configuration.parse("reservedSystemCPUs", keelson_kubelet::parse_cpu_set)?;
    if !options.placement.reserved_cpus.is_empty() {
        options.reserved.cpu_milli = options.placement.reserved_cpus.len() as i64 * 1000;
    }
    options.placement.static_cpus = match configuration.get::<String>("cpuManagerPolicy")?.as_str() {
        "none" => None,
        "static" => Some(static_cpu_options(configuration, options)?),
        _ => return Err(invalid("cpuManagerPolicy", "must be none or static")),
    };
    options.placement.static_memory = match configuration.get::<String>("memoryManagerPolicy")?.as_str() {
        "None" => None,
        "Static" => Some(reserved_memory(configuration)?),
        _ => return Err(invalid("memoryManagerPolicy", "must be None or Static")),
    };
    options.placement.topology = topology_settings(configuration)?;
    for (path, policy, is_on) in [
        (CPU_OPTIONS, "cpuManagerPolicy", options.placement.static_cpus.is_some()),
        (
            RESERVED_MEMORY,
            "memoryManagerPolicy",
            options.placement.static_memory.is_some(),
        ),
        (
            TOPOLOGY_OPTIONS,
            "topologyManagerPolicy",
            options.placement.topology.policy != TopologyPolicy::None,
        ),
    ] {
        if !is_on && configuration.given.contains(&path) {
            tracing::warn!("{path} has no effect without a {policy}");
        }
    }
    keelson_kubelet::check_placement(options).map_err(|reason| Failure::new(format!("invalid configuration: {reason}")))
}

fn parse_switch(path: &str, name: &str, value: &str) -> Result<bool> {
    match value.to_lowercase().as_str() {
        "true" | "t" | "1" => Ok(true),
        "false" | "f" | "0" => Ok(false),
        _ => Err(invalid(path, format!("{name} must be true or false, not {value:?}"))),
    }
}

fn static_cpu_options(configuration: &Configuration, options: &Options) -> Result<StaticCpuOptions> {
    let mut cpu_options = StaticCpuOptions::default();
    for (name, value) in configuration.get::<BTreeMap<String, String>>(CPU_OPTIONS)? {
        let option = match name.as_str() {
            "full-pcpus-only" => &mut cpu_options.full_cores_only,
            "strict-cpu-reservation" => &mut cpu_options.strict_reservation,
            "prefer-align-cpus-by-uncorecache" => &mut cpu_options.aligns_by_cache,
            "distribute-cpus-across-numa" if !options.features.has(Gate::CPUManagerPolicyBetaOptions) => {
                return Err(invalid(
                    CPU_OPTIONS,
                    format!("{name} needs the feature gate CPUManagerPolicyBetaOptions"),
                ));
            }
            "distribute-cpus-across-numa" => &mut cpu_options.distributes_across_numa_nodes,
            _ => {
                let reason = format!(
                    "{name:?} is not supported; the options are full-pcpus-only, strict-cpu-reservation, \
                     prefer-align-cpus-by-uncorecache and distribute-cpus-across-numa"
                );
                return Err(invalid(CPU_OPTIONS, reason));
            }
        };
        *option = parse_switch(CPU_OPTIONS, &name, &value)?;
    }
    if cpu_options.aligns_by_cache && cpu_options.distributes_across_numa_nodes {
        return Err(invalid(
            CPU_OPTIONS,
            "choose either prefer-align-cpus-by-uncorecache or distribute-cpus-across-numa",
        ));
    }
    Ok(cpu_options)
}

fn topology_settings(configuration: &Configuration) -> Result<TopologySettings> {
    let policy = configuration.parse("topologyManagerPolicy", |policy| match policy {
        "none" => Ok(TopologyPolicy::None),
        "best-effort" => Ok(TopologyPolicy::BestEffort),
        "restricted" => Ok(TopologyPolicy::Restricted),
        "single-numa-node" => Ok(TopologyPolicy::SingleNumaNode),
        _ => Err("must be none, best-effort, restricted or single-numa-node"),
    })?;
    let mut settings = TopologySettings {
        policy,
        ..Default::default()
    };
    if policy == TopologyPolicy::None {
        return Ok(settings);
    }
    settings.has_pod_scope = configuration.parse("topologyManagerScope", |scope| match scope {
        "container" => Ok(false),
        "pod" => Ok(true),
        _ => Err("must be container or pod"),
    })?;
    for (name, value) in configuration.get::<BTreeMap<String, String>>(TOPOLOGY_OPTIONS)? {
        match name.as_str() {
            "prefer-closest-numa-nodes" => {
                settings.prefers_closest_nodes = parse_switch(TOPOLOGY_OPTIONS, &name, &value)?
            }
            "max-allowable-numa-nodes" => match value.parse() {
                Ok(count @ 8..) => settings.numa_nodes_max = Some(count),
                _ => return Err(invalid(TOPOLOGY_OPTIONS, format!("{name} must be a number from 8 on"))),
            },
            _ => {
                let reason = format!(
                    "{name:?} is not supported; the options are prefer-closest-numa-nodes and max-allowable-numa-nodes"
                );
                return Err(invalid(TOPOLOGY_OPTIONS, reason));
            }
        }
    }
    Ok(settings)
}

/// One entry of `reservedMemory`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Reservation {
    numa_node: u16,
    limits: BTreeMap<String, Value>,
}

/// Parses one NUMA node of `--reserved-memory`.
fn parse_reservation(text: &str) -> Option<Reservation> {
    let (numa_node, limits) = text.trim().split_once(':')?;
    let parse_limit = |limit: &str| {
        limit
            .split_once('=')
            .map(|(resource, amount)| (resource.to_owned(), amount.into()))
    };
    Some(Reservation {
        numa_node: numa_node.parse().ok()?,
        limits: limits.split(',').map(parse_limit).collect::<Option<_>>()?,
    })
}

fn reserved_memory(configuration: &Configuration) -> Result<BTreeMap<u16, MemoryAmounts>> {
    let reservations: Vec<Reservation> = match configuration.get(RESERVED_MEMORY)? {
        Value::String(flag) => flag
            .split(';')
            .map(parse_reservation)
            .collect::<Option<_>>()
            .ok_or_else(|| {
                invalid(
                    RESERVED_MEMORY,
                    "write it as 0:memory=1Gi,hugepages-2Mi=4Mi;1:memory=2Gi",
                )
            })?,
        _ => configuration.get(RESERVED_MEMORY)?,
    };
    let mut reserved = BTreeMap::<u16, MemoryAmounts>::new();
    for reservation in reservations {
        for (resource, amount) in reservation.limits {
            let amount = amount.as_str().map_or_else(|| amount.to_string(), str::to_owned);
            let bytes = Quantity::parse(&amount)
                .map_err(|reason| invalid(RESERVED_MEMORY, reason))?
                .value();
            if bytes <= 0 {
                return Err(invalid(
                    RESERVED_MEMORY,
                    format!("{resource} must be greater than zero"),
                ));
            }
            if reserved
                .entry(reservation.numa_node)
                .or_default()
                .insert(resource.clone(), bytes)
                .is_some()
            {
                return Err(invalid(
                    RESERVED_MEMORY,
                    format!("the NUMA node {} has {resource} twice", reservation.numa_node),
                ));
            }
        }
    }
    Ok(reserved)
}
