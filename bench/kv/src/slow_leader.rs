//! One outstanding put on three members, while each sync of the leader takes 50 ms longer. It needs `strace`.

use crate::load::{Plan, SILENCE_MAX, Until, run};
use crate::requests::{self as ask, Random};
use crate::target::Cluster;
use crate::workload::{Figure, Sample, Site};
use crate::{fill, measure, unary};
use keelson_proto::etcdserverpb as pb;
use std::io;
use std::time::Duration;

const SYNC_DELAY: Duration = Duration::from_millis(50);
/// The name of the figure that has a goal.
pub const P99: &str = "99th percentile";

/// Runs one round.
pub fn measure(site: &Site<'_>) -> io::Result<Sample> {
    let data = &site.workload.data;
    let mut cluster = Cluster::start_for(site.kind, data, site.dir)?;
    fill::fill(&cluster, data)?;
    cluster.stop()?;
    cluster.first_member_sync_delay = Some(SYNC_DELAY);
    cluster.run()?;
    let slow_member = cluster.address();
    let request = pb::MoveLeaderRequest {
        target_id: unary::status(&slow_member)?.header.map_or(0, |header| header.member_id),
    };
    let path = "/etcdserverpb.Maintenance/MoveLeader";
    unary::ask::<pb::MoveLeaderResponse>(&cluster.leader()?, path, &request, SILENCE_MAX)?;
    let mut random = Random::new(11);
    let mut put_for = |time| {
        let plan = Plan {
            addresses: vec![slow_member.clone()],
            ..Plan::on(&cluster, ask::PUT, 1, 1, Until::Elapsed(time))
        };
        run(&plan, |number, message| {
            ask::put(random.below(data.keys), ask::value(number, data.value), message)
        })
    };
    put_for(site.time / 2)?;
    let before = cluster.usage()?;
    let outcome = put_for(site.time)?;
    let used = cluster.usage()?.since(before);
    if cluster.leader()? != slow_member {
        return Err(io::Error::other("the slow member does not lead"));
    }
    cluster.stop()?;
    Ok(Sample {
        figures: vec![Figure::cost(P99, "ms", outcome.us(0.99) / 1e3)],
        ..measure::sample(&outcome, used)
    })
}
