//! Puts the agent together and runs its tasks.
use crate::admission::Admission;
use crate::agent::Agent;
use crate::cgroups::Cgroups;
use crate::cri::{self, Cri};
use crate::devices::{self, Devices};
use crate::images::Images;
use crate::logs;
use crate::metrics::Metrics;
use crate::node::{self, machine::Machine};
use crate::objects::Objects;
use crate::plugins;
use crate::pod::cpu_quota::QuotaPolicy;
use crate::pod::memory::MemoryPolicy;
use crate::pods::{self, Pods};
use crate::probes::results::ProbeResults;
use crate::registry_auth::Provider;
use crate::server;
use crate::static_pods::{self, Mirrors};
use crate::stats::Stats;
use crate::userns::UserNamespaces;
use crate::volumes::pod_certificates::PodCertificates;
use crate::volumes::token::Tokens;
use crate::volumes::trust_bundles::TrustBundles;
use crate::volumes::{CsiRegistration, Volumes};
use crate::{Error, Handle, Options, Result, eviction, shutdown};
use keelson_client::{Client, EventRecorder};
use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub async fn start(options: Options, client: Client, stop: CancellationToken) -> Result<Handle> {
    let cgroups = Cgroups::detect(&options.cgroup_parent, options.cgroup_driver)?;
    start_in(options, client, cgroups, stop).await
}

/// As [`start`], with the cgroups that pods get theirs in.
pub async fn start_in(
    options: Options,
    client: Client,
    mut cgroups: Cgroups,
    stop: CancellationToken,
) -> Result<Handle> {
    if options.node_name.is_empty() {
        return Err(Error::Config("the node has no name".into()));
    }
    cgroups.quotas = QuotaPolicy::new(&options);
    cgroups.protects_memory = options.protects_requested_memory && cgroups.unified();
    private_dir(&options.root_dir)?;
    std::fs::create_dir_all(&options.pod_logs_dir)
        .map_err(Error::io(format!("make {}", options.pod_logs_dir.display())))?;
    let listener = server::bind(&options)?;
    let local_addr = listener.local_addr();

    let pods = Pods::default();
    let wake: Arc<dyn Fn(&str) + Send + Sync> = {
        let pods = pods.clone();
        Arc::new(move |uid: &str| pods.wake(uid))
    };
    let services = keelson_client::node::services(&client, &stop);
    let machine = Machine::detect(&options);
    // All but what is reserved: the node is under pressure before the kernel has to kill.
    let memory_bytes = machine.memory_bytes - options.reserved.memory_bytes;
    cgroups.ensure_node(machine.allocatable(&options).cpu_milli, memory_bytes)?;
    let metrics = Arc::new(Metrics::new(options.features));
    let client = client.measured(&metrics.registry, "kubernetes");
    if let Some(tracing) = &options.tracing {
        tracing
            .install(crate::trace::SERVICE, &[("host.name", options.node_name.clone())])
            .map_err(Error::Config)?;
    }
    let agent = Arc::new(Agent {
        cri: Cri::new(&options.cri_endpoint, metrics.clone())?,
        metrics,
        memory: MemoryPolicy::new(&options, &machine, &cgroups)?,
        stats: Stats::default(),
        usage: Default::default(),
        log_archive: Arc::new(logs::archive::Archive::new(&options)),
        pods: pods.clone(),
        pod_feed: Default::default(),
        node_changed: Notify::new(),
        recorder: EventRecorder::new(client.clone(), "kubelet", &options.node_name),
        objects: Objects::new(client.clone(), wake.clone(), stop.child_token()),
        services,
        admission: Admission::new(&options, &machine, cgroups.clone(), wake.clone()),
        cgroups,
        devices: Devices::open(&options, &machine, &client, &stop)?,
        trust_bundles: TrustBundles::new(client.clone(), wake.clone()),
        pod_certificates: PodCertificates::new(client.clone(), wake.clone()),
        tokens: Tokens::new(client.clone()),
        volumes: Volumes::load(&options.root_dir, wake.clone()),
        images: Images::new(&options.root_dir),
        credential_providers: options.credential_providers.iter().map(Provider::new).collect(),
        user_namespaces: UserNamespaces::default(),
        machine,
        probes: ProbeResults::new(wake.clone()),
        server_addr: local_addr,
        stop: stop.clone(),
        client,
        options,
    });
    pods.set_agent(agent.clone());
    crate::volumes::resume(&agent);

    let (ready, is_ready) = watch::channel(None);
    let tasks = TaskTracker::new();
    tasks.spawn(node::run(agent.clone(), ready));
    tasks.spawn(watch_pods(agent.clone(), pods.clone(), wake));
    tasks.spawn(stop.clone().run_until_cancelled_owned(eviction::run(agent.clone())));
    tasks.spawn(stop.clone().run_until_cancelled_owned(shutdown::run(agent.clone())));
    tasks.spawn(
        stop.clone()
            .run_until_cancelled_owned(crate::placement::shared_pool::run(agent.clone())),
    );
    crate::pods_api::start(&agent, &tasks);
    tasks.spawn(keep_logs(agent.clone(), pods.clone()));
    tasks.spawn(collect_images(agent.clone()));
    tasks.spawn(crate::usage::run(agent.clone()));
    tasks.spawn(
        stop.clone()
            .run_until_cancelled_owned(agent.log_archive.clone().keep_bounded()),
    );
    let mut handlers = Vec::from(devices::start(&agent, &tasks));
    handlers.push(Arc::new(CsiRegistration(agent.clone())));
    tasks.spawn(plugins::run(agent.options.root_dir.clone(), handlers, stop));
    tasks.spawn(listener.run(agent, pods.clone()));
    tasks.close();
    Ok(Handle {
        local_addr,
        ready: is_ready,
        count_pods: pods.counter(),
        tasks,
    })
}

/// Volumes hold secrets: nobody else enters.
fn private_dir(dir: &Path) -> Result<()> {
    let what = || format!("make {}", dir.display());
    let pods = dir.join("pods");
    // The manifests of drivers expect these to exist.
    for name in ["plugins", "plugins_registry"] {
        std::fs::create_dir_all(dir.join(name)).map_err(Error::io(what()))?;
    }
    std::fs::create_dir_all(&pods).map_err(Error::io(what()))?;
    std::fs::set_permissions(&pods, std::fs::Permissions::from_mode(0o750)).map_err(Error::io(what()))
}

async fn watch_pods(agent: Arc<Agent>, pods: Pods, wake: cri::events::Wake) {
    // Before the runtime answers there is nothing to adopt, and a pod's worker could only retry.
    let stop = agent.stop.clone();
    let informer = keelson_client::node::own_pods(&agent.client, &agent.options.node_name, &stop);
    let mirrors = Arc::new(Mirrors::default());
    let listeners = (mirrors.clone(), pods.clone());
    informer.on_event(move |event| {
        let (mirrors, pods) = &listeners;
        if !mirrors.take(event) {
            pods.on_event(event);
        }
    });
    let busy = {
        let pods = pods.clone();
        Arc::new(move || !pods.is_empty())
    };
    let events = cri::events::Watch {
        cri: agent.cri.clone(),
        wake,
        busy,
        relist_every: agent.options.sync_frequency,
    };
    let manifests_read = CancellationToken::new();
    // Nothing is an orphan before both sources of pods have been read.
    let all_known = || futures::future::join(informer.wait_synced(), manifests_read.cancelled());
    let mirroring = async {
        all_known().await;
        mirrors.run(&agent).await;
    };
    let housekeeping = async {
        all_known().await;
        pods.listed();
        agent.pod_feed.mark_complete();
        // A pod that cannot be read is no orphan. Without its uid, nothing is known to be one.
        let unreadable = || -> Option<BTreeSet<String>> {
            let all = informer.store().unreadable();
            all.iter().map(|pod| pod.metadata.uid.clone()).collect()
        };
        if let Some(unreadable) = unreadable() {
            devices::release_orphans(&agent, &unreadable);
        }
        loop {
            if let Some(unreadable) = unreadable() {
                pods.housekeeping(&unreadable).await;
            }
            tokio::time::sleep(pods::HOUSEKEEPING_EVERY).await;
        }
    };
    tokio::select! {
        () = stop.cancelled() => {}
        () = events.run(stop.clone()) => {}
        () = housekeeping => {}
        () = static_pods::run(&agent, &manifests_read) => {}
        () = mirroring => {}
    }
}

async fn keep_logs(agent: Arc<Agent>, pods: Pods) {
    let mut first = true;
    loop {
        tokio::select! {
            () = agent.stop.cancelled() => return,
            () = tokio::time::sleep(logs::rotate::EVERY) => {}
        }
        if pods.is_empty() {
            continue;
        }
        match logs::rotate::all(&agent, first).await {
            Ok(()) => first = false,
            Err(e) => tracing::debug!(error = %e, "look at the logs' sizes"),
        }
    }
}

async fn collect_images(agent: Arc<Agent>) {
    loop {
        tokio::select! {
            () = agent.stop.cancelled() => return,
            () = tokio::time::sleep(agent.options.image_gc.period) => {}
        }
        if let Err(e) = agent.images.collect(&agent).await {
            tracing::warn!(error = %e, "collect images");
        }
    }
}
