//! The controller manager.

use super::{Context, IN_PROCESS, Master};
use crate::components::loopback::LoopbackTransport;
use crate::masters::election::Standby;
use crate::state::comma_separated;
use keelson_client::Client;
use keelson_stdx::failure::Context as _;

pub fn start(ctx: &Context, master: &Master) {
    let Context { state, keys, .. } = ctx;
    let (current, ca, metrics) = (master.current.clone(), keys.ca(), master.controller_metrics.clone());
    // A master whose CA has no key here signs nothing.
    let signer = Some(keys.pair("ca")).filter(|pair| pair.read().is_ok());
    let signer = signer.map(|crate::state::pki::Pair { cert, key }| keelson_controllers::SigningFiles { cert, key });
    let with_keys = keelson_controllers::Options {
        signing: keelson_controllers::Signing::all(signer),
        service_account_key_file: Some(keys.service_account_key()),
        controllers: ["*", "bootstrap-signer-controller", "token-cleaner-controller"]
            .map(String::from)
            .into(),
        cluster_cidr: (!state.owns_pod_network()).then(|| comma_separated(&state.cluster.pod_cidrs)),
        node_ranges: keelson_controllers::NodeRanges {
            reserved: state.cluster.first_node_cidrs(),
            extra: state
                .cluster
                .extra_pod_cidrs
                .iter()
                .map(|extra| (extra.cidr, extra.node_prefix))
                .collect(),
            ..Default::default()
        },
        ..Default::default()
    };
    let health = ctx.informer_health("controller-manager");
    ctx.keep_on_one_master(
        "controller-manager",
        "kube-controller-manager",
        Standby::Warm,
        move |leading| {
            let stop = leading.lost().clone();
            let (with_keys, health) = (with_keys.clone(), health.clone());
            let (current, ca, metrics) = (current.clone(), ca.clone(), metrics.clone());
            async move {
                let root_ca_pem = std::fs::read_to_string(&ca).context(|| format!("read {}", ca.display()))?;
                let options = keelson_controllers::Options {
                    metrics: metrics.clone(),
                    root_ca_pem,
                    ..with_keys
                };
                let client_for = move |name: &str| {
                    let transport = if name == "kube-controller-manager" {
                        LoopbackTransport::transport(&current, "system:kube-controller-manager", &[])
                    } else {
                        LoopbackTransport::service_account(&current, name)
                    };
                    // Upstream's controllers are one program: tools know the fields that it owns by its name.
                    leading
                        .guard(Client::new(transport, "kube-controller-manager"))
                        .with_health(health.clone())
                        .measured(&metrics, IN_PROCESS)
                };
                keelson_controllers::run(options, client_for, stop)
                    .await
                    .context(|| "run the controllers")
            }
        },
    );
}
