//! Serves DNS from inside a pod, for a cluster with another CNI.
//!
//! That CNI enforces the policies, and the usual rule allows DNS only to pods with the label `k8s-app: kube-dns`. So a
//! DaemonSet runs such a pod on each node. Its container is idle: the node's DNS server opens sockets in its network.

use crate::components::Context;
use crate::components::monitoring::DNS_PORT as METRICS_PORT;
use crate::host::containerd::PAUSE_IMAGE;
use crate::host::runtime;
use crate::state::{Part, State};
use keelson_client::{Client, ObjectExt};
use keelson_dns::Sockets;
use keelson_stdx::Backoff;
use keelson_stdx::failure::{Context as _, Failure, Result};
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// The name of the DaemonSet in `kube-system`.
pub const DAEMON_SET: &str = "keelson-dns";
/// The label of that DaemonSet's pods, and of the nodes that can serve in one.
const LABEL: (&str, &str) = ("keelson.io/dns", "true");
const METRICS_CONNECTIONS_MAX: usize = 16;
const METRICS_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns whether the cluster's DNS is served from pods.
pub fn is_needed(state: &State) -> bool {
    state.cluster.is_enabled(Part::Dns) && !state.cluster.has_own_cni()
}

/// Returns the label by which this node gets a pod, if it is to have one.
pub fn node_label(state: &State) -> Option<(String, String)> {
    is_needed(state).then(|| (LABEL.0.into(), LABEL.1.into()))
}

/// Returns the DaemonSet.
pub fn daemon_set() -> Value {
    let labels = json!({"k8s-app": "kube-dns", LABEL.0: LABEL.1});
    let container = json!({
        "name": "dns",
        "image": PAUSE_IMAGE,
        "imagePullPolicy": "Never",
        "ports": [
            {"name": "dns", "containerPort": 53, "protocol": "UDP"},
            {"name": "dns-tcp", "containerPort": 53, "protocol": "TCP"},
            {"name": "metrics", "containerPort": METRICS_PORT, "protocol": "TCP"},
        ],
        "readinessProbe": {"tcpSocket": {"port": 53}, "periodSeconds": 2},
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
    });
    json!({
        "metadata": {"name": DAEMON_SET, "labels": labels},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {
                    "nodeSelector": {LABEL.0: LABEL.1},
                    "tolerations": [{"operator": "Exists"}],
                    "priorityClassName": "system-node-critical",
                    "automountServiceAccountToken": false,
                    "dnsPolicy": "Default",
                    "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
                    "containers": [container],
                },
            },
        },
    })
}

/// Keeps sockets open in this node's pod, and passes them to the DNS server. It returns only at `stop`.
pub async fn follow(
    ctx: &Context,
    client: &Client,
    server: &watch::Sender<Option<Arc<Sockets>>>,
    stop: &CancellationToken,
) {
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    let pods = keelson_client::node::own_pods(client, &ctx.state.node_name, stop);
    pods.on_event(move |event| {
        if event.object().label(LABEL.0).is_some() {
            notify.notify_one();
        }
    });
    let mut served = None;
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
    let forever = async {
        loop {
            match update(ctx, server, &mut served).await {
                Ok(()) => {
                    backoff.reset();
                    changed.notified().await;
                }
                Err(error) => {
                    tracing::info!(%error, "waiting to serve DNS in this node's pod");
                    tokio::time::sleep(backoff.next_pause()).await;
                }
            }
        }
    };
    stop.run_until_cancelled(forever).await;
}

/// The network namespace that has sockets now.
struct Served {
    namespace: PathBuf,
    _metrics: AbortOnDropHandle<()>,
}

async fn update(
    ctx: &Context,
    server: &watch::Sender<Option<Arc<Sockets>>>,
    served: &mut Option<Served>,
) -> Result<()> {
    let endpoint = runtime::socket(&ctx.layout, &ctx.state).display().to_string();
    let namespace = keelson_kubelet::find_network_namespace(&endpoint, "kube-system", LABEL)
        .await
        .context(|| "ask the runtime for the pod")?;
    if namespace.as_ref() == served.as_ref().map(|served| &served.namespace) {
        return Ok(());
    }
    *served = None;
    server.send_replace(None);
    let Some(namespace) = namespace else {
        return Ok(());
    };
    let path = namespace.clone();
    let (sockets, metrics) = ctx.unblock(move |_, state| listen_in(&path, state)).await?;
    let metrics = tokio::net::TcpListener::from_std(metrics).context(|| "listen for scrapes")?;
    let target = SocketAddr::new(ctx.state.link_ip(), METRICS_PORT);
    server.send_replace(Some(Arc::new(sockets)));
    *served = Some(Served {
        namespace,
        _metrics: AbortOnDropHandle::new(tokio::spawn(relay(metrics, target))),
    });
    Ok(())
}

/// Opens the sockets of DNS and of its metrics in a network namespace, on a thread that ends afterwards.
fn listen_in(namespace: &Path, state: &State) -> Result<(Sockets, TcpListener)> {
    let has_ipv6 = state.node_cidrs.iter().any(|range| range.addr().is_ipv6());
    let any: IpAddr = if has_ipv6 {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    };
    let listen = || -> std::io::Result<(Sockets, TcpListener)> {
        let file = std::fs::File::open(namespace)?;
        rustix::thread::move_into_link_name_space(file.as_fd(), Some(rustix::thread::LinkNameSpaceType::Network))?;
        let udp = UdpSocket::bind((any, 53))?;
        let tcp = TcpListener::bind((any, 53))?;
        let metrics = TcpListener::bind((any, METRICS_PORT))?;
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        metrics.set_nonblocking(true)?;
        Ok((Sockets { udp, tcp }, metrics))
    };
    std::thread::scope(|scope| scope.spawn(listen).join())
        .map_err(|_| Failure::new("the thread has panicked"))?
        .context(|| format!("listen in {}", namespace.display()))
}

/// Passes scrapes on to the node's own port, because monitoring charts look for the metrics at the pod.
async fn relay(listener: tokio::net::TcpListener, target: SocketAddr) {
    let connections = keelson_net::Connections::new(METRICS_CONNECTIONS_MAX);
    let tasks = tokio_util::task::TaskTracker::new();
    let pass_on = |mut client: tokio::net::TcpStream, _| async move {
        let mut server = tokio::net::TcpStream::connect(target).await?;
        tokio::time::timeout(METRICS_TIMEOUT, tokio::io::copy_bidirectional(&mut client, &mut server))
            .await?
            .map(drop)
    };
    connections.serve_in(&listener, &tasks, pass_on).await;
}
