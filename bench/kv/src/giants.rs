//! Requests over a million keys on three members, and the renewals of leases meanwhile.

use crate::load::{Plan, SILENCE_MAX, Until};
use crate::target::Cluster;
use crate::workload::{Figure, Sample, Site};
use crate::{fill, leases, measure, requests as ask, unary, watching};
use keelson_proto::etcdserverpb as pb;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// A sorted list, a list in a transaction, and a deletion that returns the values, under a watcher that wants them too.
fn ask_for_everything(address: &str, keys: u64) -> io::Result<()> {
    let (key, range_end) = (bytes::Bytes::from(ask::key(0)), bytes::Bytes::from(ask::key(keys)));
    let mut list = pb::RangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        ..Default::default()
    };
    list.set_sort_order(pb::range_request::SortOrder::Descend);
    unary::drain(address, ask::RANGE, &list, SILENCE_MAX)?;
    let success = vec![pb::RequestOp {
        request: Some(pb::request_op::Request::RequestRange(list)),
    }];
    unary::drain(
        address,
        ask::TXN,
        &pb::TxnRequest {
            success,
            ..Default::default()
        },
        SILENCE_MAX,
    )?;
    let from = unary::revision(address)? + 1;
    // etcd answers that it has timed out, and goes on deleting. The watcher shows that it was done.
    let delete = pb::DeleteRangeRequest {
        key,
        range_end,
        prev_kv: true,
    };
    drop(unary::drain(
        address,
        "/etcdserverpb.KV/DeleteRange",
        &delete,
        SILENCE_MAX,
    ));
    watching::follow(address, from, true, &AtomicU64::new(keys)).map(drop)
}

/// Its operations are renewals, one under way at each member.
pub fn measure(site: &Site<'_>) -> io::Result<Sample> {
    let data = &site.workload.data;
    let cluster = Cluster::start_for(site.kind, data, site.dir)?;
    fill::fill(&cluster, data)?;
    leases::grant(&Plan::on(&cluster, ask::LEASE_GRANT, 1, 1, Until::Calls(3)), 1)?;
    let (leader, told) = (cluster.leader()?, AtomicBool::new(false));
    let (before, term) = (cluster.usage()?, unary::status(&leader)?.raft_term);
    let plan = Plan::on(&cluster, ask::LEASE_KEEP_ALIVE, 3, 3, Until::Told(&told));
    let renewals = std::thread::scope(|scope| {
        let renewals = scope.spawn(|| leases::keep_alive(&plan, 3));
        let asked = ask_for_everything(&leader, data.keys);
        told.store(true, Ordering::Release);
        asked.and(
            renewals
                .join()
                .map_err(|_| io::Error::other("the renewals' thread ended"))?,
        )
    })?;
    let figures = vec![
        Figure::cost("longest renewal", "ms", renewals.us(1.0) / 1e3),
        Figure::cost("elections", "", (unary::status(&leader)?.raft_term - term) as f64),
        Figure::cost("the requests took", "s", renewals.elapsed.as_secs_f64()),
    ];
    Ok(Sample {
        figures,
        ..measure::sample(&renewals, cluster.usage()?.since(before))
    })
}
