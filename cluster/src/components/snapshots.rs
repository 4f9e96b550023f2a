//! A master's scheduled snapshots.

use super::{Context, Master};

pub fn start(ctx: &Context, master: &Master) {
    let admin = master.admin.clone();
    let Context { layout, state, .. } = ctx.clone();
    if state.snapshots.interval().is_none() {
        return;
    }
    ctx.supervisor.run_until_stop("snapshots", move || {
        let (layout, state, admin) = (layout.clone(), state.clone(), admin.clone());
        async move { crate::operations::backup::schedule::run(&layout, &state, &admin).await }
    });
}
