//! A master's scheduled snapshots.

use super::Context;

pub fn start(ctx: &Context) {
    let Context { layout, state, .. } = ctx.clone();
    if state.snapshots.interval().is_none() {
        return;
    }
    ctx.supervisor.run_until_stop("snapshots", move || {
        let (layout, state) = (layout.clone(), state.clone());
        async move {
            state
                .snapshots
                .run(&layout, &crate::commands::status::etcd_access(&layout, &state))
                .await
        }
    });
}
