//! The certificates that a worker requests from the cluster, and a client that uses them.

use crate::state::State;
use crate::state::layout::Layout;
use crate::state::pki::worker::client_file;
use crate::state::pki::{Pair, Pki};
use keelson_kubelet::credentials::{ClientSettings, ServingCertificate};
use keelson_stdx::failure::Result;

/// Returns where the client certificate is kept, and how it is renewed.
pub fn settings(layout: &Layout, state: &State) -> ClientSettings {
    ClientSettings {
        node_name: state.node_name.clone(),
        kubeconfig: layout.node_kubeconfig(),
        bootstrap_kubeconfig: None,
        cert_dir: layout.pki(),
        rotate: true,
        // A proxy in the environment is for images. The control-plane nodes are reached directly.
        uses_proxies: false,
    }
}

/// Returns a client of the API server at `HOST:PORT` with the node's certificate. It does not need the API balancer.
pub fn direct_client(layout: &Layout, server: &str) -> Result<keelson_client::Client> {
    let cert = client_file(layout);
    let key = client_file(layout);
    crate::host::api::client_of(
        server,
        &crate::host::api::credentials(Pki::of(layout).ca(), Pair { cert, key }),
    )
}

/// Returns the serving certificate of a worker's kubelet.
pub fn serving(layout: &Layout, state: &State) -> ServingCertificate {
    let names = state
        .node_ips
        .iter()
        .filter(|_| !state.node.tunnel)
        .map(ToString::to_string)
        .chain([state.node_name.clone()]);
    ServingCertificate::new(&layout.pki(), &state.node_name, names.collect())
}
