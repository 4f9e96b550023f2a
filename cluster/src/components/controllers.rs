//! The controller manager.

use super::control_plane::election::Standby;
use super::loopback::LoopbackTransport;
use super::{Context, IN_PROCESS, Master};
use crate::state::comma_separated;
use keelson_client::Client;
use keelson_controllers::{Options, Signing, SigningFiles};
use keelson_stdx::failure::Context as _;

/// `None` on a master whose CA has no key here. The signers take one certificate, and the CA's file may be a bundle.
fn signer(ctx: &Context) -> Option<SigningFiles> {
    let files = ctx.keys.pair("ca");
    let (pair, mut cert) = (files.read().ok()?, files.cert);
    if !pair.intermediates.is_empty() {
        cert = ctx.layout.run.join("signer.crt");
        let written = keelson_stdx::atomic::write_private(&cert, pair.certificate.to_pem().as_bytes());
        written
            .inspect_err(|error| tracing::error!(%error, "no certificate will be signed"))
            .ok()?;
    }
    Some(SigningFiles { cert, key: files.key })
}

pub fn start(ctx: &Context, master: &Master, tuned: Options) {
    let Context { state, keys, .. } = ctx;
    let (current, ca, metrics) = (master.current.clone(), keys.ca(), master.controller_metrics.clone());
    let with_keys = Options {
        signing: Signing {
            duration: tuned.signing.duration,
            ..Signing::all(signer(ctx))
        },
        service_account_key_file: Some(keys.service_account_key()),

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
        ..tuned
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
                let options = Options {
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
