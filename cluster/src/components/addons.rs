//! Installs the objects that the other components need.

use super::{Context, Master, dns_objects, identity};
use std::time::Duration;

/// How long the components wait for their roles. A write can hang on a webhook whose pod needs those very components,
/// and a machine that has run has the roles already.
const GRANT_WAIT: Duration = Duration::from_secs(3);

/// Call it last, when all identities are known.
pub fn start(ctx: &Context, master: &Master) {
    let (own, master) = (ctx.clone(), master.clone());
    ctx.supervisor.run_until_stop("addons", move || {
        let (ctx, Master { admin, current, .. }) = (own.clone(), master.clone());
        async move {
            let identities = ctx.identities.lock().clone();
            drop(current.subscribe().wait_for(Option::is_some).await);
            let mut install = std::pin::pin!(async {
                identity::install(&admin, &identities).await?;
                tokio::try_join!(
                    crate::operations::objects::ensure(&admin),
                    dns_objects::install(&admin, &ctx.state)
                )
            });
            let in_time = tokio::time::timeout(GRANT_WAIT, &mut install).await;
            ctx.granted.send_replace(true);
            match in_time {
                Ok(installed) => installed?,
                Err(_) => install.await?,
            };
            if !ctx.state.cluster.is_enabled(crate::state::Part::Dns) {
                return std::future::pending().await;
            }
            dns_objects::install_corefile(&admin, &ctx.state).await?;
            dns_objects::publish(&admin, &ctx.state).await
        }
    });
}
