//! The approver of other machines' certificates.

use super::control_plane::election::Standby;
use super::{Context, Master};
use crate::operations::join::access::JOINING;
use keelson_client::Config;
use keelson_client::config::Source;
use keelson_controllers::nodeapprover::{self, Options};
use std::time::Duration;

pub fn start(ctx: &Context, master: &Master, certificate_lifetime: Duration) {
    let admin = ctx.reporting("approver", master.admin.clone());
    let (state, mut trust) = (&ctx.state, Config::new(""));
    trust.ca = Some(Source::File(ctx.keys.ca()));
    let options = Options {
        master: state.node_name.clone(),
        master_ips: [&state.node_ips[..], &[state.advertised().ip()]].concat(),
        ranges: state.cluster.ranges().copied().collect(),
        load_balancer_ranges: state.cluster.load_balancer_ranges.clone(),
        api_names: state.cluster.api_names(),
        domain: state.cluster.domain().into(),
        joining_group: JOINING.into(),
        certificate_lifetime,
        trust,
    };
    ctx.keep_on_one_master("approver", "keelson-approver", Standby::Cold, move |leading| {
        nodeapprover::run(leading.guard(admin.clone()), options.clone(), leading.lost().clone())
    });
}
