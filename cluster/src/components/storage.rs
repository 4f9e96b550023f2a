//! The provisioner of the default StorageClass.

use super::Context;
use crate::components::local_volumes;
use crate::components::loopback::LoopbackTransport;
use keelson_client::Client;

pub fn start(ctx: &Context) {
    if !ctx.state.cluster.is_enabled(crate::state::Part::LocalStorage) {
        return;
    }
    let Some(master) = ctx.master.clone() else {
        let (ctx, supervisor) = (ctx.clone(), &ctx.supervisor);
        // As the node, which admission limits to its own volumes.
        return supervisor.run_until_stop("storage", move || {
            local_volumes::provision(
                ctx.layout.volumes(),
                ctx.state.node_name.clone(),
                keelson_controllers::Claims::Placed,
                ctx.reporting("storage", ctx.node_client(local_volumes::ACCOUNT)),
            )
        });
    };
    let own = Client::new(
        LoopbackTransport::service_account(&master.current, local_volumes::ACCOUNT),
        local_volumes::ACCOUNT,
    );
    let own = ctx.reporting("storage", own);
    let (layout, node) = (ctx.layout.clone(), ctx.state.node_name.clone());
    ctx.supervisor.run_until_stop("storage", move || {
        local_volumes::run((*layout).clone(), node.clone(), master.admin.clone(), own.clone())
    });
}
