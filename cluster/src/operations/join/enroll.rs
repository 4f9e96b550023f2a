//! Gets what a new machine needs from the cluster before it starts: certificates, a Node, and pod ranges.

use crate::host::api::{self, NODES};
use crate::operations::node_credentials;
use crate::state::State;
use crate::state::layout::Layout;
use crate::state::pki::Pki;
use crate::state::token::Token;
use keelson_client::{Client, untyped};
use keelson_kubelet::credentials::{ClientCredentials, ClientSettings};
use keelson_machinery::well_known::SOURCE_ADDRESS;
use keelson_net::Connections;
use keelson_print::println;
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(90);

async fn in_time(request: impl Future<Output = Result<()>>) -> Result<()> {
    let response = tokio::time::timeout(CERTIFICATE_TIMEOUT, request).await;
    response.map_err(|_| {
        Failure::new("no certificate was issued: see `kubectl get csr` and `keelson status` on a master")
    })?
}

/// Runs a certificate request, and meanwhile sends `greeting` to whoever connects to the kubelet's port.
async fn while_greeting(
    state: &State,
    greeting: &Mutex<String>,
    request: impl Future<Output = Result<()>>,
) -> Result<()> {
    let port = state.kubelet_port;
    let listener = tokio::net::TcpListener::bind((state.node_ip(), port)).await;
    let listener = listener.context(|| format!("listen on port {port}"))?;
    let connections = Connections::new(1);
    // If the approver does not receive the greeting, it says so in its decision.
    let greet = connections.serve(&listener, |mut stream, _| {
        let greeting = greeting.lock().clone();
        async move { stream.write_all(greeting.as_bytes()).await }
    });
    tokio::select! {
        issued = in_time(request) => issued,
        never = greet => match never {},
    }
}

/// Exchanges the token for the node's certificate. Returns a client that uses it.
pub async fn authenticate(layout: &Layout, state: &State, address: &str, ca: &[u8], token: &Token) -> Result<Client> {
    write_private(&Pki::of(layout).ca(), ca)?;
    let cluster = api::cluster_entry(&format!("https://{address}"), ca);
    let bootstrap = layout.run.join("bootstrap.kubeconfig");
    keelson_kubelet::credentials::save_kubeconfig(
        &bootstrap,
        &api::kubeconfig(&cluster, &json!({"token": token.bearer()})),
    )?;
    // A join that was killed may have left the credentials of another name or cluster.
    write_private(&layout.node_kubeconfig(), b"")?;
    let credentials = ClientCredentials::open(ClientSettings {
        bootstrap_kubeconfig: Some(bootstrap.clone()),
        ..node_credentials::settings(layout, state)
    })?;
    // The approver calls this machine before it gives a token the certificate of an existing Node.
    let greeting = Mutex::new(String::new());
    let announce =
        |request: &str| *greeting.lock() = keelson_controllers::nodeapprover::greeting_for(&state.node_name, request);
    while_greeting(state, &greeting, credentials.renew_announced(&announce)).await?;
    crate::state::data::delete::scratch(&bootstrap)?;
    Ok(Client::new(credentials, "kubelet"))
}

/// Creates the Node. If two machines join under one name, this fails for the second.
pub async fn create_node(node: &Client, layout: &Layout, state: &State) -> Result<()> {
    let addresses: Value = state
        .node_ips
        .iter()
        .map(|ip| json!({"type": "InternalIP", "address": ip}))
        .collect();
    let mut object = json!(
        crate::operations::options::kubelet::options(layout, state)?
            .0
            .new_node()
    );
    object["status"] =
        json!({"addresses": addresses, "daemonEndpoints": {"kubeletEndpoint": {"Port": state.kubelet_port}}});
    untyped::send(node, http::Method::POST, NODES, Some(&object))
        .await
        .map(drop)
        .context(|| "create the Node")
}

/// Gets the kubelet's serving certificate. A worker that a NAT hides from the control plane is switched to a tunnel.
pub async fn open_kubelet(node: &Client, layout: &Layout, state: &mut State) -> Result<()> {
    let Err(error) = serving_certificate(node, layout, state).await else {
        return Ok(());
    };
    let review = untyped::send(
        node,
        http::Method::POST,
        "/apis/authentication.k8s.io/v1/selfsubjectreviews",
        Some(&json!({})),
    )
    .await
    .unwrap_or_default();
    let source = review["status"]["userInfo"]["extra"][SOURCE_ADDRESS][0]
        .as_str()
        .and_then(|ip| ip.parse().ok());
    let is_translated = |ip: &std::net::IpAddr| !keelson_process::machine::has_address(ip.to_canonical());
    let source = source
        .filter(|ip| is_translated(ip) && !state.is_master() && !state.node.tunnel)
        .ok_or(error)?;
    println!("  this machine is behind the NAT at {source}: logs and exec will use its own connections");
    let is_forwarded = state.cluster.options.pod_network_external_ip && !state.node.node_external_ip.is_empty();
    if state.cluster.has_own_cni() && !state.cluster.has_wireguard() && !is_forwarded {
        println!("  warning: pod traffic crosses a NAT only with `pod-network: wireguard`, which a master sets");
    }
    state.node.tunnel = true;
    state.origins.entry("tunnel".into()).or_default().source = "the join".into();
    serving_certificate(node, layout, state).await
}

/// Gets the kubelet's serving certificate. The control plane approves it only after it has connected to the kubelet's
/// port.
pub async fn serving_certificate(node: &Client, layout: &Layout, state: &State) -> Result<()> {
    let greeting = Mutex::new(keelson_controllers::nodeapprover::greeting(&state.node_name));
    let issued = while_greeting(state, &greeting, node_credentials::serving(layout, state).renew(node)).await;
    issued.map_err(|error| {
        Failure::new(
            [
                vec![error.to_string()],
                crate::host::network::firewall_advice(layout, state),
            ]
            .concat()
            .join("\n"),
        )
    })
}

/// Waits until the Node has its pod ranges.
pub async fn pod_ranges(node: &Client, state: &State) -> Result<Vec<ipnet::IpNet>> {
    let ranges = untyped::wait_for_field(node, &format!("{NODES}/{}", state.node_name), "/spec/podCIDRs").await?;
    let ranges = ranges
        .ok_or_else(|| Failure::new("the cluster has no pod range left for this node: delete Nodes that are gone"))?;
    serde_json::from_value(ranges).context(|| "read the Node's pod ranges")
}
