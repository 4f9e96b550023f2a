//! The options of the Service proxy under `keelson up`.

use crate::state::State;
use keelson_proxy::Options;
use keelson_standalone::kube_proxy::{KubeProxyArgs, kernel};
use keelson_stdx::failure::{Context as _, Result};

const FLAGS: &str = "conntrack healthz-bind-address iptables-localhost-nodeports iptables-masquerade-bit masquerade-all \
    metrics-bind-address nodeport-addresses feature-gates";

/// The options that `--kube-proxy-arg` changes.
pub struct Tuning {
    given: Vec<&'static str>,
    options: Options,
    kernel: kernel::Settings,
}

impl Tuning {
    /// Parses the flags. Returns `None` if there are none.
    pub fn new(state: &State, notes: &mut Vec<String>) -> Result<Option<Tuning>> {
        if state.node.kube_proxy_arg.is_empty() {
            return Ok(None);
        }
        let args: KubeProxyArgs =
            crate::state::config::arguments::read("kube-proxy-arg", &state.node.kube_proxy_arg, FLAGS, notes)?;
        let (config, options) = args
            .resolve(state.cluster.kubernetes())
            .context(|| "--kube-proxy-arg")?;
        let kernel = kernel::Settings::new(&config, false, kernel::cores())?;
        notes.extend(config.warnings);
        Ok(Some(Tuning {
            given: config.given,
            options,
            kernel,
        }))
    }

    /// Returns the version of Kubernetes and the feature gates.
    pub fn features(&self) -> keelson_upstream::Features {
        self.options.features
    }

    pub fn apply(self, options: &mut Options) {
        let has = |start: &str| self.given.iter().any(|path| path.starts_with(start));
        let tuned = self.options;
        options.features = tuned.features;
        options.masquerade_all = tuned.masquerade_all;
        options.localhost_node_ports = tuned.localhost_node_ports;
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
            options.second_metrics_address = None;
        }
        options.drop_invalid &= tuned.drop_invalid;
        if has("conntrack")
            && let Err(error) = self.kernel.apply()
        {
            tracing::error!(%error, "apply --kube-proxy-arg");
        }
    }
}
