//! The approver of other machines' certificates.

use super::{Context, Master};

pub fn start(ctx: &Context, master: &Master) {
    let (admin, state) = (master.admin.clone(), ctx.state.clone());
    ctx.supervisor.keep("approver", move |stop| {
        crate::approver::run(admin.clone(), state.clone(), stop)
    });
}
