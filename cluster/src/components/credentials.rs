//! A worker's certificates, which the cluster signs. A master signs its own.

use super::Context;
use super::supervisor::Supervisor;
use crate::operations::node_credentials::{serving, settings};
use crate::state::State;
use crate::state::data::survey::JOIN_AGAIN;
use crate::state::layout::Layout;
use crate::state::pki::worker::client_file;
use crate::state::pki::{Pair, Pki};
use keelson_kubelet::credentials::ClientCredentials;
use keelson_stdx::failure::{Context as _, Result};
use serde_json::json;
use std::sync::Arc;

/// Opens the client certificate that `join` got, and keeps it renewed.
pub fn client(supervisor: &Supervisor, layout: &Layout, state: &State) -> Result<Arc<ClientCredentials>> {
    // The balancer's port may have changed.
    let cluster = json!({"server": state.server(), "certificate-authority": Pki::of(layout).ca()});
    let pem = client_file(layout);
    let kubeconfig = crate::host::api::kubeconfig(&cluster, &json!({"client-certificate": pem, "client-key": pem}));
    keelson_kubelet::credentials::save_kubeconfig(&layout.node_kubeconfig(), &kubeconfig)?;
    let credentials = ClientCredentials::open(settings(layout, state));
    let credentials = credentials.context(|| format!("{} is unusable; {JOIN_AGAIN}", pem.display()))?;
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
