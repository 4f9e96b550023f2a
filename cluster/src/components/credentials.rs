//! A worker's certificates, which the cluster signs. A master signs its own.

use super::Context;
use super::supervisor::Supervisor;
use crate::state::State;
use crate::state::data::survey::JOIN_AGAIN;
use crate::state::layout::Layout;
use crate::state::pki::{Pair, Pki};
use keelson_kubelet::credentials::{ClientCredentials, ClientSettings, ServingCertificate};
use keelson_pki::{Certificate, KeyPair};
use keelson_stdx::failure::{Context as _, Failure, Result};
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
        // A proxy in the environment is for images. The masters are reached directly.
        uses_proxies: false,
    }
}

/// The file with the certificate and its key.
pub fn client_file(layout: &Layout) -> std::path::PathBuf {
    layout.pki().join("kubelet-client-current.pem")
}

/// Fails if the CA or the client certificate is missing or damaged. The serving certificate is requested again.
pub fn check(layout: &Layout) -> Result<()> {
    let (cert, key) = (client_file(layout), client_file(layout));
    let checked = Certificate::read(&Pki::of(layout).ca()).and_then(|_| KeyPair::read(&cert, &key).map(drop));
    checked.map_err(|error| Failure::new(format!("{error}: put the file back, or {JOIN_AGAIN}")))
}

/// Fails if the client certificate has expired by this machine's clock.
pub fn check_expiry(layout: &Layout) -> Result<()> {
    let (end, now) = (
        Certificate::read(&client_file(layout))?.not_after,
        jiff::Timestamp::now(),
    );
    if now < end {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{} has expired at {end}, and it is {now:.0}: set the clock; otherwise {JOIN_AGAIN}",
        client_file(layout).display()
    )))
}

/// A client of the master at `HOST:PORT` with the node's certificate, for a command while no balancer runs.
pub fn direct_client(layout: &Layout, server: &str) -> Result<keelson_client::Client> {
    let (cert, key) = (client_file(layout), client_file(layout));
    crate::components::api_balancer::client_of(
        server,
        &crate::operations::membership::credentials(Pki::of(layout).ca(), Pair { cert, key }),
    )
}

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

/// The certificate of a worker's kubelet port.
pub fn serving(layout: &Layout, state: &State) -> ServingCertificate {
    let names = state
        .node_ips
        .iter()
        .filter(|_| !state.node.tunnel)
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
