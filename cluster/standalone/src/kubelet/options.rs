//! Converts a configuration to the options of the node agent, and validates it on the way.

use crate::configuration::{Configuration, invalid};
use keelson_kubelet::{Eviction, EvictionMaps, ImageGc, ImageVerification, Options, Reserved, Serving, Shutdown};
use keelson_machinery::quantity::Quantity;
use keelson_stdx::failure::{Context, Result};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

fn ensure(holds: bool, path: &str, why: &str) -> Result<()> {
    holds.then_some(()).ok_or_else(|| invalid(path, why))
}

/// Sets everything that the configuration decides.
pub fn apply(c: &Configuration, o: &mut Options) -> Result<()> {
    o.cri_endpoint = c.get("containerRuntimeEndpoint")?;
    let images: String = c.get("imageServiceEndpoint")?;
    ensure(
        images.is_empty() || images == o.cri_endpoint,
        "imageServiceEndpoint",
        "must be the runtime's endpoint",
    )?;
    o.sync_frequency = c.period("syncFrequency")?;
    o.cgroup_parent = c.get("cgroupRoot")?;
    o.cgroup_driver = c.parse("cgroupDriver", str::parse)?;

    let node_ips = std::iter::once(o.node_ip).chain(o.secondary_node_ip);
    let address = crate::flags::bind_address(c.parse("address", str::parse)?, node_ips);
    o.listen = SocketAddr::new(address, c.get("port")?);
    ensure(o.listen.port() != 0, "port", "must be between 1 and 65535")?;
    let (cert, key) = (c.file("tlsCertFile")?, c.file("tlsPrivateKeyFile")?);
    ensure(
        cert.is_some() == key.is_some(),
        "tlsCertFile",
        "must be given together with tlsPrivateKeyFile",
    )?;
    (o.tls_cert, o.tls_key) = cert.zip(key).unwrap_or_default();
    o.client_ca = c.file("authentication.x509.clientCAFile")?.unwrap_or_default();
    o.serving = serving(c)?;

    o.static_pod_path = c.file("staticPodPath")?;
    o.cluster_dns = c.get("clusterDNS")?;
    o.cluster_domain = c.get("clusterDomain")?;
    o.resolv_conf = c.file("resolvConf")?.unwrap_or_default();
    if let Some(dir) = c.file("podLogsDir")? {
        o.pod_logs_dir = dir;
    }
    apply_tuning(c, o)
}

/// Sets what concerns pods and resources, and not the node's place in its cluster. The eviction thresholds of `o` are
/// the defaults.
pub fn apply_tuning(c: &Configuration, o: &mut Options) -> Result<()> {
    o.tracing = c.get("tracing")?;
    o.tracing
        .iter()
        .try_for_each(|tracing| tracing.validate())
        .map_err(|why| invalid("tracing", why))?;
    o.reserved = reserved(c)?;
    o.eviction = eviction(c, o.eviction.clone())?;
    super::placement::apply(c, o)?;
    super::enforcement::apply(c, o)?;
    o.serving.system_log_handler = c.get("enableSystemLogHandler")?;
    o.serving.system_log_query = c.get("enableSystemLogQuery")?;
    o.shutdown = shutdown(c)?;
    o.image_gc = image_gc(c)?;
    o.image_verification = image_verification(c)?;
    o.ids_per_pod = c.get("userNamespaces.idsPerPod")?;
    ensure(
        o.ids_per_pod > 0 && o.ids_per_pod.is_multiple_of(1 << 16),
        "userNamespaces.idsPerPod",
        "must be a positive multiple of 65536",
    )?;
    o.file_check_frequency = c.period("fileCheckFrequency")?;
    o.pods_max = c.get("maxPods")?;
    if let per_core @ 1.. = c.get::<u32>("podsPerCore")? {
        let cores = std::thread::available_parallelism().context(|| "count the processors")?;
        o.pods_max = o
            .pods_max
            .min(per_core.saturating_mul(cores.get().try_into().unwrap_or(u32::MAX)));
    }
    o.pod_pids_max = u64::try_from(c.get::<i64>("podPidsLimit")?)
        .ok()
        .filter(|limit| *limit > 0);
    o.allowed_unsafe_sysctls = c.get("allowedUnsafeSysctls")?;
    o.seccomp_default = c.get("seccompDefault")?;
    o.single_process_oom_kill = c.get("singleProcessOOMKill")?;
    o.fail_swap_on = c.get("failSwapOn")?;
    o.swap_behavior = c.parse("memorySwap.swapBehavior", str::parse)?;
    let delay = "crashLoopBackOff.maxContainerRestartPeriod";
    o.restart_delay_max = c.duration(delay)?;
    ensure(
        (1000..=300_000).contains(&o.restart_delay_max.as_millis()),
        delay,
        "must be between 1s and 300s",
    )?;
    // A negative size switches rotation off.
    o.container_log_bytes_max = c
        .parse("containerLogMaxSize", Quantity::parse)?
        .value()
        .try_into()
        .unwrap_or(u64::MAX);
    o.container_log_files_max = c.get("containerLogMaxFiles")?;
    ensure(
        o.container_log_files_max > 1,
        "containerLogMaxFiles",
        "must be greater than 1",
    )
}

fn serving(c: &Configuration) -> Result<Serving> {
    Ok(Serving {
        anonymous: c.get("authentication.anonymous.enabled")?,
        review_tokens: c.get("authentication.webhook.enabled")?,
        token_ttl: c.duration("authentication.webhook.cacheTTL")?,
        review_access: c.parse("authorization.mode", |mode| match mode {
            "Webhook" => Ok(true),
            "AlwaysAllow" => Ok(false),
            _ => Err("must be Webhook or AlwaysAllow"),
        })?,
        allowed_ttl: c.duration("authorization.webhook.cacheAuthorizedTTL")?,
        denied_ttl: c.duration("authorization.webhook.cacheUnauthorizedTTL")?,
        debug_flags_handler: c.get("enableDebugFlagsHandler")?,
        debugging_handlers: c.get("enableDebuggingHandlers")?,
        tls: crate::flags::tls_policy(
            &c.get::<String>("tlsMinVersion")?,
            &c.get::<Vec<String>>("tlsCipherSuites")?,
        )?
        .with_curves(&c.get::<Vec<u16>>("tlsCurvePreferences")?)
        .map_err(|reason| invalid("tlsCurvePreferences", reason))?,
        certificate_pending: c.get("serverTLSBootstrap")?,
        ..Serving::default()
    })
}

fn reserved(c: &Configuration) -> Result<Reserved> {
    let mut reserved = Reserved::default();
    for path in ["kubeReserved", "systemReserved"] {
        for (name, text) in c.get::<BTreeMap<String, String>>(path)? {
            let quantity = Quantity::parse(&text).map_err(|why| invalid(path, why))?;
            let (sum, amount) = match name.as_str() {
                "cpu" => (&mut reserved.cpu_milli, quantity.milli_value()),
                "memory" => (&mut reserved.memory_bytes, quantity.value()),
                "ephemeral-storage" => (&mut reserved.ephemeral_storage_bytes, quantity.value()),
                "pid" => {
                    tracing::warn!("{path}.pid has no effect: use podPidsLimit");
                    continue;
                }
                _ => return Err(invalid(path, format!("cannot reserve {name:?} resource"))),
            };
            ensure(
                (0..1 << 60).contains(&amount),
                path,
                &format!("{name}: {text} is out of range"),
            )?;
            *sum += amount;
        }
    }
    Ok(reserved)
}

fn eviction(c: &Configuration, defaults: Eviction) -> Result<Eviction> {
    let maps = EvictionMaps {
        hard: c.get("evictionHard")?,
        merge_defaults: c.get("mergeDefaultEvictionSettings")?,
        soft: c.get("evictionSoft")?,
        soft_grace_period: c.get("evictionSoftGracePeriod")?,
        minimum_reclaim: c.get("evictionMinimumReclaim")?,
    };
    Ok(Eviction {
        transition_period: c.duration("evictionPressureTransitionPeriod")?,
        pod_grace_seconds_max: c.get::<i32>("evictionMaxPodGracePeriod")?.into(),
        ..defaults.configured(&maps).context(|| "invalid configuration")?
    })
}

fn shutdown(c: &Configuration) -> Result<Shutdown> {
    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Group {
        priority: i32,
        #[serde(rename = "shutdownGracePeriodSeconds")]
        seconds: u32,
    }
    let groups: Vec<Group> = c.get("shutdownGracePeriodByPodPriority")?;
    let groups: Vec<_> = groups
        .iter()
        .map(|g| (g.priority, Duration::from_secs(g.seconds.into())))
        .collect();
    let critical = c.duration("shutdownGracePeriodCriticalPods")?;
    Shutdown::new(c.duration("shutdownGracePeriod")?, critical, &groups).context(|| "invalid configuration")
}

fn image_gc(c: &Configuration) -> Result<ImageGc> {
    let (high, low) = ("imageGCHighThresholdPercent", "imageGCLowThresholdPercent");
    let gc = ImageGc {
        high_percent: c.get(high)?,
        low_percent: c.get(low)?,
        age_min: c.duration("imageMinimumGCAge")?,
        age_max: Some(c.duration("imageMaximumGCAge")?).filter(|age| !age.is_zero()),
        ..Default::default()
    };
    ensure(
        gc.age_max.is_none_or(|age| age > gc.age_min),
        "imageMaximumGCAge",
        "must be greater than imageMinimumGCAge",
    )?;
    ensure(gc.high_percent <= 100, high, "must be between 0 and 100")?;
    ensure(
        gc.low_percent < gc.high_percent,
        low,
        &format!("must be less than {high}"),
    )?;
    Ok(gc)
}

fn image_verification(configuration: &Configuration) -> Result<ImageVerification> {
    const POLICY: &str = "imagePullCredentialsVerificationPolicy";
    const ALLOWLIST: &str = "preloadedImagesVerificationAllowlist";
    let allowlist: Vec<String> = configuration.get(ALLOWLIST)?;
    let is_valid = |entry: &String| {
        let has_tag = entry.rsplit('/').next().is_some_and(|last| last.contains(':'));
        !has_tag && !entry.strip_suffix("/*").unwrap_or(entry).contains(['*', '@', ' '])
    };
    let policy = match configuration.get::<String>(POLICY)?.as_str() {
        "NeverVerify" => ImageVerification::Never,
        "NeverVerifyPreloadedImages" => ImageVerification::PulledImages,
        "AlwaysVerify" => ImageVerification::AllExcept(Vec::new()),
        "NeverVerifyAllowlistedImages" => {
            ensure(
                allowlist.iter().all(is_valid),
                ALLOWLIST,
                "an entry is a name without a tag or digest, or ends with /*",
            )?;
            return Ok(ImageVerification::AllExcept(allowlist));
        }
        _ => {
            let reason =
                "must be NeverVerify, NeverVerifyPreloadedImages, NeverVerifyAllowlistedImages or AlwaysVerify";
            return Err(invalid(POLICY, reason));
        }
    };
    if !allowlist.is_empty() {
        tracing::warn!("{ALLOWLIST} has no effect without the policy NeverVerifyAllowlistedImages");
    }
    Ok(policy)
}
