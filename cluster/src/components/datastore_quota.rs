//! Keeps the datastore below its quota, and reports when it is full or damaged.
//!
//! The API server compacts every five minutes, but one large object that changes often fills any quota sooner. History
//! is therefore compacted when space gets scarce. The alarm NOSPACE is cleared as soon as there is space again.

use super::supervisor::Trouble;
use super::{Context, Master};
use crate::host::control::StoreReport;
use crate::state::data::store;
use keelson_apiserver::endpoints::StoreTrouble;
use keelson_kvstore::{Kv, Server};
use keelson_proto::etcdserverpb::alarm_request::AlarmAction;
use keelson_proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest};
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

const CHECK: Duration = Duration::from_secs(1);
const REPAIRING: &str = "repairing its damaged files; if this lasts, start all other control-plane nodes";
/// The used share of the quota from which history is compacted, and the growth after which that is repeated.
const SCARCE_PERCENT: u64 = 75;
const GROWTH_PERCENT: u64 = 5;
/// A compaction reads all data, so the pause after it is this many times its duration.
const RESTS: u32 = 3;
/// How long a compaction waits for requests that read at an earlier revision.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Measures and compacts the datastore for as long as it runs.
pub async fn keep(ctx: &Context, master: &Master, server: &Server) -> Infallible {
    tokio::select! {
        never = report(ctx, master, server.kv()) => never,
        never = make_room(server) => never,
    }
}

async fn measure(kv: &Kv) -> Result<(StoreReport, i64), Status> {
    let status = kv.status().await?;
    let has_alarm = |name: &str| status.errors.iter().any(|error| error.contains(name));
    let report = StoreReport {
        size_bytes: status.db_size.unsigned_abs(),
        quota_bytes: status.db_size_quota.unsigned_abs(),
        full: has_alarm("NOSPACE") || kv.needs_reserve(0)?,
        damaged: kv.is_repairing(),
    };
    Ok((report, status.header.map_or(0, |header| header.revision)))
}

async fn report(ctx: &Context, master: &Master, kv: Kv) -> Infallible {
    let mut damage = None;
    loop {
        // A stalled disk can hold up the measurement, and must be reported nevertheless.
        let measured = match tokio::time::timeout(CHECK, measure(&kv)).await {
            Ok(outcome) => outcome.ok().map(|(report, _)| report),
            Err(_) => *master.store.borrow(),
        };
        match kv
            .damage()
            .zip(kv.repair_obstacle())
            .map(|(damage, obstacle)| format!("{damage}; {obstacle}"))
        {
            // Choosing the remedy reads whole snapshots, so it is done once.
            Some(what) if damage.is_none() => {
                let layout = ctx.layout.clone();
                damage = tokio::task::spawn_blocking(move || store::unrepaired(&layout, &what).to_string())
                    .await
                    .ok();
            }
            Some(_) => {}
            None => damage = None,
        }
        let full = measured
            .filter(|report| report.full)
            .map(|_| "database space exceeded".to_owned());
        if let Some(api) = &*master.current.borrow() {
            if let Some(report) = measured {
                api.set_store_size(report.size_bytes, report.quota_bytes);
            }
            api.set_store_trouble(
                damage
                    .clone()
                    .map(StoreTrouble::Damaged)
                    .or(kv.disk_stall().map(StoreTrouble::Stalled))
                    .or(full.map(StoreTrouble::Full)),
            );
        }
        let repair = kv
            .is_repairing()
            .then(|| REPAIRING.to_owned())
            .or_else(|| kv.disk_stall())
            .map(Trouble::Passing);
        ctx.supervisor
            .set_trouble(super::datastore::NAME, damage.clone().map(Trouble::Lasting).or(repair));
        master.store.send_replace(measured);
        tokio::time::sleep(CHECK).await;
    }
}

async fn make_room(server: &Server) -> Infallible {
    // The size and the revision after the last compaction here.
    let mut last = (0, 0);
    loop {
        let began = Instant::now();
        if let Err(error) = round(server, &mut last).await {
            tracing::warn!(error = error.message(), "make room in the datastore");
        }
        tokio::time::sleep(CHECK.max(began.elapsed() * RESTS)).await;
    }
}

async fn round(server: &Server, last: &mut (u64, i64)) -> Result<(), Status> {
    let kv = server.kv();
    let (now, revision) = measure(&kv).await?;
    let percent = |share: u64| now.quota_bytes / 100 * share;
    if now.size_bytes < percent(SCARCE_PERCENT) {
        last.0 = 0;
    } else if revision != last.1 && (now.full || is_refusing(&kv) || now.size_bytes > last.0 + percent(GROWTH_PERCENT))
    {
        let compaction = kv.compact(CompactionRequest {
            revision,
            physical: true,
        });
        match tokio::time::timeout(COMPACTION_TIMEOUT, compaction).await {
            // "Out of range" means that another control-plane node has compacted first.
            Ok(Err(error)) if error.code() != tonic::Code::OutOfRange => return Err(error),
            _ => kv.defragment().await?,
        }
        *last = (measure(&kv).await?.0.size_bytes, revision);
        tracing::info!(
            before = now.size_bytes,
            after = last.0,
            quota = now.quota_bytes,
            "compacted the datastore"
        );
    }
    let size = if last.1 == revision { last.0 } else { now.size_bytes };
    if now.full && size < percent(99) {
        clear_alarms(server).await?;
    }
    Ok(())
}

/// Returns whether the largest allowed object would be refused, even if smaller ones are not.
fn is_refusing(kv: &Kv) -> bool {
    kv.needs_reserve(3 << 19).unwrap_or(false)
}

/// Clears this member's alarm, and those of members that cannot do so themselves.
async fn clear_alarms(server: &Server) -> Result<(), Status> {
    let kv = server.kv();
    let view = server.membership().view()?;
    let request = |action: AlarmAction, member_id| AlarmRequest {
        action: action.into(),
        member_id,
        alarm: AlarmType::Nospace.into(),
    };
    for alarm in kv.alarm(request(AlarmAction::Get, 0)).await?.alarms {
        let id = alarm.member_id;
        if id == view.member_id || !view.members.iter().any(|m| m.id == id && m.reachable) {
            kv.alarm(request(AlarmAction::Deactivate, id)).await?;
            tracing::info!("the datastore has room again: cleared the alarm NOSPACE");
        }
    }
    Ok(())
}
