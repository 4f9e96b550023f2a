//! The Service proxy.

use super::{Context, Identity};
use crate::state::{Part, State};
use keelson_proxy::{Family, Options, PodTraffic};
use keelson_standalone::kube_proxy::{KubeProxyArgs, kernel};
use keelson_stdx::failure::{Context as _, Result};

/// Upstream's role `system:node-proxier` is bound to this user too.
pub(super) static IDENTITY: Identity = Identity {
    role: "keelson:proxy",
    user: "system:kube-proxy",
    rules: &[("", &["pods"], &["list", "watch"])],
};

const FLAGS: &str = "conntrack healthz-bind-address iptables-localhost-nodeports iptables-masquerade-bit masquerade-all \
    metrics-bind-address nodeport-addresses";

/// What `--kube-proxy-arg` changes.
pub struct Tuning {
    given: Vec<&'static str>,
    options: Options,
    kernel: kernel::Settings,
}

impl Tuning {
    /// `None` without such flags.
    pub fn new(state: &State, notes: &mut Vec<String>) -> Result<Option<Tuning>> {
        if state.node.kube_proxy_arg.is_empty() {
            return Ok(None);
        }
        let args: KubeProxyArgs =
            crate::state::config::arguments::read("kube-proxy-arg", &state.node.kube_proxy_arg, FLAGS, notes)?;
        let (config, options) = args.resolve().context(|| "--kube-proxy-arg")?;
        let kernel = kernel::Settings::new(&config, false, kernel::cores())?;
        notes.extend(config.warnings);
        Ok(Some(Tuning {
            given: config.given,
            options,
            kernel,
        }))
    }

    fn apply(self, options: &mut Options) {
        let (has, tuned) = (
            |start: &str| self.given.iter().any(|path| path.starts_with(start)),
            self.options,
        );
        (options.masquerade_all, options.localhost_node_ports) = (tuned.masquerade_all, tuned.localhost_node_ports);
        if has("iptables.masqueradeBit") {
            options.masquerade_mark = tuned.masquerade_mark;
        }
        if has("nodePortAddresses") {
            options.node_port_addresses = tuned.node_port_addresses;
        }
        if has("healthzBindAddress") {
            options.healthz_address = tuned.healthz_address;
        }
        if has("metricsBindAddress") {
            options.metrics_address = tuned.metrics_address;
        }
        options.drop_invalid &= tuned.drop_invalid;
        if has("conntrack")
            && let Err(error) = self.kernel.apply()
        {
            tracing::error!(%error, "apply --kube-proxy-arg");
        }
    }
}

pub fn start(ctx: &Context, tuning: Option<Tuning>) {
    let state = &ctx.state;
    if !state.cluster.is_enabled(Part::Proxy) {
        if let Err(error) = keelson_nftables::remove_table(&ctx.layout.nft_table()) {
            tracing::error!(%error, "remove the rules of Services");
        }
        return;
    }
    let mut options = Options {
        node_ips: state.node_ips.clone(),
        families: Family::ALL
            .into_iter()
            .filter(|f| state.cluster.ranges().any(|r| Family::of(r.addr()) == *f))
            .collect(),
        service_cidrs: state.cluster.service_cidrs.clone(),
        pod_traffic: PodTraffic::Ranges(state.cluster.pod_ranges()),
        // Another CNI decides itself what is masqueraded.
        masquerade_cidrs: if state.cluster.has_own_cni() {
            state.cluster.pod_ranges()
        } else {
            Vec::new()
        },
        localhost_node_ports: true,
        host_ports: true,
        local_dns: if state.cluster.is_enabled(Part::Dns) {
            state.link_ips()
        } else {
            Vec::new()
        },
        listen: keelson_process::listeners::tcp,
        metrics: ctx.node_metrics.proxy.clone(),
        metrics_address: state
            .link_ips()
            .first()
            .map(|ip| (*ip, super::monitoring::PROXY_PORT).into())
            .filter(|_| state.cluster.is_enabled(Part::MetricsPorts)),
        ..Options::new(state.node_name.clone(), ctx.layout.nft_table())
    };
    if let Some(tuning) = tuning {
        tuning.apply(&mut options);
    }
    let client = ctx.reporting("proxy", ctx.client(&IDENTITY));
    ctx.supervisor.keep("proxy", move |stop| {
        let (options, client) = (options.clone(), client.clone());
        async move {
            keelson_proxy::run(options, client, stop)
                .await
                .context(|| "run the proxy")
        }
    });
}
