//! A worker's certificates, which the cluster signs. A master signs its own.

use super::Context;
use crate::fail::{Context as _, Result};
use crate::layout::Layout;
use crate::node_credentials::{ClientCredentials, ClientSettings, ServingCertificate};
use crate::pki::{Pair, Pki};
use crate::state::State;
use crate::supervisor::Supervisor;
use serde_json::json;
use std::sync::Arc;

/// Where the client certificate is kept.
pub fn settings(layout: &Layout, state: &State) -> ClientSettings {
    ClientSettings {
        node_name: state.node_name.clone(),
        kubeconfig: layout.node_kubeconfig(),
        bootstrap_kubeconfig: None,
        cert_dir: layout.pki(),
        rotate: true,
    }
}

/// Opens the client certificate that `join` got, and keeps it renewed.
pub fn client(supervisor: &Supervisor, layout: &Layout, state: &State) -> Result<Arc<ClientCredentials>> {
    // The balancer's port may have changed.
    let cluster = json!({"server": state.server(), "certificate-authority": Pki::of(layout).ca()});
    let pem = layout.pki().join("kubelet-client-current.pem");
    let kubeconfig = crate::join::api::kubeconfig(&cluster, &json!({"client-certificate": pem, "client-key": pem}));
    crate::kubeconfig::save(&layout.node_kubeconfig(), &kubeconfig)?;
    let credentials = ClientCredentials::open(settings(layout, state)).context(
        || "the node's certificate is unusable; check the clock, or run `keelson leave --force` and join again",
    )?;
    let renewed = credentials.clone();
    supervisor.run_until_stop("client-certificate", move || {
        let renewed = renewed.clone();
        async move {
            renewed.maintain().await;
            Ok(())
        }
    });
    Ok(credentials)
}

/// The certificate of a worker's kubelet port.
pub fn serving(layout: &Layout, state: &State) -> ServingCertificate {
    let names = state
        .node_ips
        .iter()
        .map(ToString::to_string)
        .chain([state.node_name.clone()]);
    ServingCertificate::new(&layout.pki(), &state.node_name, names.collect())
}

/// The files for the kubelet's port. On a worker this starts their renewal.
pub fn serving_pair(ctx: &Context) -> Pair {
    if ctx.state.is_master() {
        return ctx.keys.pair("kubelet");
    }
    let own = ctx.clone();
    ctx.supervisor.run_until_stop("serving-certificate", move || {
        let rotate = serving(&own.layout, &own.state).rotate(own.node_client("kubelet"));
        async move {
            rotate.await;
            Ok(())
        }
    });
    let file = serving(&ctx.layout, &ctx.state).path();
    Pair {
        cert: file.clone(),
        key: file,
    }
}
