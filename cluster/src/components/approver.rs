//! The approver of other machines' certificates.

use super::{Context, Master};

pub fn start(ctx: &Context, master: &Master) {
    let admin = ctx.reporting("approver", master.admin.clone());
    let (state, ca) = (ctx.state.clone(), ctx.keys.ca());
    ctx.keep_on_one_master("approver", "keelson-approver", move |leading| {
        crate::approver::run(
            leading.guard(admin.clone()),
            state.clone(),
            ca.clone(),
            leading.lost().clone(),
        )
    });
}
