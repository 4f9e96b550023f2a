//! What Prometheus and metrics-server read (upstream: pkg/kubelet/metrics, pkg/kubelet/prober, cAdvisor).
mod cadvisor;

use super::answer::Refusal;
use super::{State, answer};
use crate::pod::{PodExt, is_static};
use crate::probes::results::Series;
use crate::stats::{self, Detail, Usage, host};
use http::Response;
use keelson_client::Body;
use keelson_metrics::{CONTENT_TYPE, Labels, Page, Samples, float};

const HELPS: &str = include_str!("helps.txt");

fn seconds(nanos: u64) -> f64 {
    float(nanos) / 1e9
}

/// `/metrics`
pub async fn own(state: &State, accept: &str) -> Response<Body> {
    let agent = &state.agent;
    let mut scraped = agent.metrics.registry.scrape(accept);
    let mut page = Samples::for_page(&scraped, HELPS);
    let mut count = |name: &str, labels: Labels<'_>, count: usize| page.add(name, labels, count as f64, None);
    count("kubelet_node_name", &[("node", &agent.options.node_name)], 1);
    count(
        "kubelet_cgroup_version",
        &[],
        if agent.cgroups.unified() { 2 } else { 1 },
    );
    for (name, pods) in [
        ("kubelet_desired_pods", state.pods.list()),
        ("kubelet_active_pods", agent.admission.active_pods()),
    ] {
        let from_files = pods.iter().filter(|pod| is_static(pod)).count();
        count(name, &[("static", "")], pods.len() - from_files);
        count(name, &[("static", "true")], from_files);
    }
    // A failure shows in kubelet_runtime_operations_errors_total.
    if let Ok((containers, sandboxes)) =
        tokio::try_join!(agent.cri.list_containers(None), agent.cri.list_sandboxes(None))
    {
        count(
            "kubelet_running_pods",
            &[],
            sandboxes.iter().filter(|s| s.state == 0).count(),
        );
        for (number, label) in [(0, "created"), (1, "running"), (2, "exited"), (3, "unknown")] {
            let in_state = containers.iter().filter(|c| c.state == number).count();
            count("kubelet_running_containers", &[("container_state", label)], in_state);
        }
    }
    count(
        "keelson_kubelet_streams",
        &[],
        super::SESSIONS_MAX.saturating_sub(state.sessions.free()),
    );
    add_claims(&mut page, state).await;
    add_certificates(&mut page, state);
    add_volumes(&mut page, state);
    page.append_to(&mut scraped);
    answer::typed(scraped.content_type(), scraped.into_bytes())
}

/// `/metrics?component=NAME`: the page of another component of this process.
pub fn component(state: &State, name: &str, accept: &str) -> Result<Response<Body>, Refusal> {
    let registry = state.agent.options.insight.component_metrics.get(name);
    let registry = registry.ok_or_else(|| Refusal::not_found(format!("no component {name:?} runs in this process")))?;
    let page = registry.scrape(accept);
    Ok(answer::typed(page.content_type(), page.into_bytes()))
}

fn add_certificates(page: &mut Samples, state: &State) {
    for (role, certificate) in crate::credentials::in_use(&state.agent.options) {
        let left = certificate.not_after.duration_since(jiff::Timestamp::now()).as_secs();
        page.add(
            &format!("kubelet_certificate_manager_{role}_ttl_seconds"),
            &[],
            left as f64,
            None,
        );
    }
    let names = [
        "kubelet_certificate_manager_client_expiration_renew_errors",
        "kubelet_server_expiration_renew_errors",
    ];
    for (name, errors) in names.into_iter().zip(&*crate::credentials::RENEWAL_ERRORS) {
        page.add(name, &[], float(errors.get()), None);
    }
}

fn add_volumes(page: &mut Samples, state: &State) {
    let mut counts = std::collections::BTreeMap::<_, u32>::new();
    for pod in state.agent.admission.active_pods() {
        for (plugin, is_set_up) in state.agent.metrics.volumes_of(pod.uid()) {
            *counts.entry((plugin, "desired_state_of_world")).or_default() += 1;
            *counts.entry((plugin, "actual_state_of_world")).or_default() += u32::from(is_set_up);
        }
    }
    for ((plugin, state), count) in counts {
        page.add(
            "volume_manager_total_volumes",
            &[("plugin_name", plugin), ("state", state)],
            count.into(),
            None,
        );
    }
}

/// A claim that several pods use is reported once.
async fn add_claims(page: &mut Samples, state: &State) {
    let pods = state.agent.admission.active_pods();
    let measured = futures::future::join_all(pods.iter().map(|pod| crate::volumes::figures(&state.agent, pod))).await;
    let mut claims = std::collections::BTreeMap::new();
    for (pod, volumes) in pods.iter().zip(&measured) {
        claims.extend(
            volumes
                .iter()
                .filter_map(|f| Some(((pod.namespace(), f.claim.as_deref()?), f))),
        );
    }
    for ((namespace, claim), f) in claims {
        let labels = [("namespace", namespace), ("persistentvolumeclaim", claim)];
        for (name, value) in [
            ("capacity_bytes", f.capacity_bytes),
            ("available_bytes", f.available_bytes),
            ("used_bytes", f.used_bytes),
            ("inodes", f.inodes),
            ("inodes_free", f.inodes_free),
            ("inodes_used", f.inodes_used),
        ] {
            page.add(&format!("kubelet_volume_stats_{name}"), &labels, float(value), None);
        }
    }
}

/// `/metrics/resource`
pub async fn resource(state: &State) -> Response<Body> {
    let pods = stats::pods(&state.agent, state.agent.admission.active_pods(), Detail::WithoutFiles).await;
    let pods = pods.inspect_err(|error| tracing::warn!(%error, "ask for container stats"));
    let mut page = Samples::with_helps(HELPS);
    page.add("resource_scrape_error", &[], f64::from(pods.is_err()), None);
    add_usage(&mut page, "node", &[], &host::usage());
    for stats in pods.iter().flatten() {
        let (namespace, pod) = (("namespace", stats.pod.namespace()), ("pod", stats.pod.name()));
        if let Some(usage) = &stats.usage {
            add_usage(&mut page, "pod", &[namespace, pod], usage);
        }
        for c in &stats.containers {
            let labels = [("container", c.name.as_str()), namespace, pod];
            add_usage(&mut page, "container", &labels, &c.usage);
            page.add(
                "container_start_time_seconds",
                &labels,
                c.started_at.as_duration().as_secs_f64(),
                Some(c.usage.at.as_millisecond()),
            );
        }
    }
    answer::typed(CONTENT_TYPE, page.take_text())
}

/// metrics-server drops samples without a timestamp.
fn add_usage(page: &mut Samples, subject: &str, labels: Labels<'_>, usage: &Usage) {
    for (name, value) in [
        ("cpu_usage_seconds_total", seconds(usage.cpu_nanos)),
        ("memory_working_set_bytes", float(usage.memory.working_set)),
        ("swap_usage_bytes", float(usage.memory.swap)),
    ] {
        page.add(
            &format!("{subject}_{name}"),
            labels,
            value,
            Some(usage.at.as_millisecond()),
        );
    }
}

/// `/metrics/probes`
pub fn probes(state: &State) -> Response<Body> {
    fn labels(s: &Series) -> [(&str, &str); 6] {
        [
            ("probe_type", s.kind.as_str()),
            ("result", s.result),
            ("container", &s.container),
            ("pod", &s.pod),
            ("namespace", &s.namespace),
            ("pod_uid", &s.pod_uid),
        ]
    }
    let (mut page, all) = (Page::with_helps(HELPS), state.agent.probes.counts());
    page.family("prober_probe_total", "counter");
    for (series, durations) in &all {
        page.sample("prober_probe_total", &labels(series), float(durations.read().1));
    }
    page.family("prober_probe_duration_seconds", "histogram");
    // A pod that is still ending may share its name with a new one.
    let mut written = std::collections::HashSet::new();
    for (series, durations) in all.iter().filter(|(series, _)| series.result == "successful") {
        let [kind, _, container, pod, namespace, _] = labels(series);
        let labels = [kind, container, pod, namespace];
        if written.insert(labels) {
            page.histogram_sample("prober_probe_duration_seconds", &labels, durations);
        }
    }
    answer::typed(CONTENT_TYPE, page.into_text())
}

/// `/metrics/cadvisor`
pub async fn cadvisor(state: &State) -> Result<Response<Body>, Refusal> {
    let pods = stats::pods(&state.agent, state.agent.admission.active_pods(), Detail::WithoutFiles).await?;
    let text = stats::blocking(&state.agent, move |agent| cadvisor::render(agent, &pods)).await?;
    Ok(answer::typed(CONTENT_TYPE, text))
}
