//! Answers `keelson status`.

use super::Context;
use super::supervisor::Health;
use crate::host::containerd;
use crate::host::control::{self, ComponentReport, Report};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns the flag to set once the node is Ready.
pub fn start(ctx: &Context) -> Arc<AtomicBool> {
    let ready = Arc::new(AtomicBool::new(false));
    let (own, seen) = (ctx.clone(), ready.clone());
    ctx.supervisor.keep("control", move |stop| {
        let (ctx, ready) = (own.clone(), seen.clone());
        async move { control::serve(&ctx.layout, stop, || report(&ctx, ready.load(Ordering::Relaxed))).await }
    });
    ready
}

fn report(ctx: &Context, ready: bool) -> Report {
    let Context {
        supervisor,
        layout,
        state,
        ..
    } = ctx;
    let me = std::process::id() as i32;
    let mut pids = BTreeMap::new();
    let mut components = BTreeMap::new();
    for (name, health) in supervisor.health() {
        let pid = if name == "containerd" {
            containerd::running(layout)
        } else {
            Some(me)
        };
        let mut c = ComponentReport::from(health);
        super::informers::add_to(&mut c, &ctx.informer_health(name));
        match pid {
            Some(pid) => {
                pids.insert(name.to_owned(), pid);
            }
            None => c.healthy = false,
        }
        components.insert(name.to_owned(), c);
    }
    let members = crate::components::control_plane::status::members(ctx.master.as_ref());
    let ready = ready && !crate::host::control::lacks_leader(&members);
    Report {
        name: layout.name.clone(),
        ready: ready && components.values().all(|c| c.healthy),
        optimized: crate::state::version::is_optimized(),
        kubeconfig: state.own_kubeconfig(layout),
        server: state.server(),
        etcd: state.is_master().then(|| control::etcd_access(layout, state)),
        members,
        store: ctx.master.as_ref().and_then(|master| *master.store.borrow()),
        pids,
        components,
    }
}

impl From<Health> for ComponentReport {
    fn from(h: Health) -> Self {
        ComponentReport {
            healthy: h.healthy,
            restarts: h.restarts,
            message: h.message,
            ..ComponentReport::default()
        }
    }
}
