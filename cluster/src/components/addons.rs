//! Installs the objects that the other components need.

use super::{Context, Master, dns_objects, identity};

/// Call it last, when all identities are known.
pub fn start(ctx: &Context, master: &Master) {
    let (own, admin) = (ctx.clone(), master.admin.clone());
    ctx.supervisor.run_until_stop("addons", move || {
        let (ctx, admin) = (own.clone(), admin.clone());
        async move {
            let identities = ctx.identities.lock().clone();
            identity::install(&admin, &identities).await?;
            tokio::try_join!(crate::addons::ensure(&admin), dns_objects::install(&admin, &ctx.state))?;
            ctx.granted.send_replace(true);
            dns_objects::install_corefile(&admin).await?;
            dns_objects::publish(&admin, &ctx.state).await
        }
    });
}
