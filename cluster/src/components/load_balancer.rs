//! Services of type LoadBalancer.

use super::control_plane::election::Standby;
use super::loopback::LoopbackTransport;
use super::{Context, Master};
use crate::state::Part;
use k8s_openapi::api::core::v1::Service;
use keelson_client::{Api, Client, ListParams};
use keelson_load_balancer::{announcer, controller, ports};
use keelson_stdx::failure::Context as _;
use serde_json::json;
use std::time::Duration;

const ACCOUNT: &str = "keelson-load-balancer";
const ROLE: &str = "keelson:load-balancer";
const AUTHORIZATION_CHECK: Duration = Duration::from_millis(50);
const AUTHORIZATION_CHECKS_MAX: usize = 100;

/// Starts the controller. It is no [`super::Identity`], because nodes must not write Services.
pub fn start_controller(ctx: &Context, master: &Master) {
    let client = Client::new(LoopbackTransport::service_account(&master.current, ACCOUNT), ACCOUNT);
    let client = ctx.reporting("load-balancer", client);
    let (state, admin) = (ctx.state.clone(), master.admin.clone());
    ctx.keep_on_one_master("load-balancer", ACCOUNT, Standby::Cold, move |leading| {
        let stop = leading.lost().clone();
        let (state, admin, client) = (state.clone(), admin.clone(), leading.guard(client.clone()));
        async move {
            let work = async {
                grant(&admin).await?;
                wait_until_authorized(&client).await;
                if state.cluster.is_enabled(Part::LoadBalancer) {
                    controller::run(state.cluster.load_balancer_ranges.clone(), client, stop.clone()).await;
                } else {
                    controller::release_all(&client)
                        .await
                        .context(|| "release the load balancers")?;
                }
                std::future::pending().await
            };
            stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
        }
    });
}

/// The authorizer learns of a new binding a moment after it is written. The controller reports an error that lasts.
async fn wait_until_authorized(client: &Client) {
    let (services, one) = (
        Api::<Service>::all(client.clone()),
        ListParams::fields("metadata.name=kubernetes"),
    );
    for _ in 0..AUTHORIZATION_CHECKS_MAX {
        if !services.list(&one).await.is_err_and(|error| error.is_forbidden()) {
            return;
        }
        tokio::time::sleep(AUTHORIZATION_CHECK).await;
    }
}

async fn grant(admin: &Client) -> keelson_stdx::failure::Result<()> {
    let role = json!({"metadata": {"name": ROLE}, "rules": [
        {"apiGroups": [""], "resources": ["nodes", "services"], "verbs": ["list", "watch"]},
        {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["list", "watch"]},
        {"apiGroups": [""], "resources": ["services", "services/status"], "verbs": ["patch"]},
        {"apiGroups": [""], "resources": ["events"], "verbs": ["create", "patch"]},
    ]});
    let subject = json!({"kind": "ServiceAccount", "namespace": "kube-system", "name": ACCOUNT});
    crate::operations::objects::grant(admin, role, subject).await
}

/// Starts a node's part: it announces addresses of the ranges or, without ranges, publishes the ports that it needs.
pub fn start_on_node(ctx: &Context, reader: Client) {
    if !ctx.state.cluster.is_enabled(Part::LoadBalancer) {
        return;
    }
    let (state, node) = (ctx.state.clone(), ctx.reporting("announcer", ctx.node_client(ACCOUNT)));
    let reader = ctx.reporting("announcer", reader);
    let layout = ctx.layout.clone();
    ctx.supervisor.keep("announcer", move |stop| {
        let mut needed = crate::host::network::tcp_ports(&state);
        needed.push(crate::state::control_plane::peer_port(&layout));
        let (state, node, reader) = (state.clone(), node.clone(), reader.clone());
        async move {
            let (name, ranges) = (state.node_name.clone(), state.cluster.load_balancer_ranges.clone());
            if ranges.is_empty() {
                stop.run_until_cancelled(ports::publish(node, &name, &needed)).await;
                stop.cancelled().await;
            } else {
                announcer::run(name, ranges, reader, stop).await;
            }
            Ok(())
        }
    });
}
