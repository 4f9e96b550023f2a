//! A new cluster of one member, made of what a survivor of a lost majority holds.
//!
//! `force_new_cluster` alone keeps the cluster's id and its revision. Here both change, so the other members can tell
//! that they were left out, and no client sees a revision twice.

use super::fill::{Fill, refused};
use super::{ArchiveError, Restored, Rows, contents};
use crate::identity::{Founder, Identity};
use crate::{Options, Server};
use futures::future::BoxFuture;
use keelson_bolt::etcd::{FileSink, write};
use keelson_mvcc::Store;
use keelson_raft::runtime;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const REPAIR_POLL: Duration = Duration::from_millis(50);

/// Fills the new folder `into` with everything that the stopped member of `survivor` has logged, committed or not.
/// The revision is raised by `bump_revision` and counts as compacted. If the log has lost its end, that loss is accepted.
///
/// The survivor's folder becomes that of a member alone and must not serve again. After a crash, `into` is complete if
/// [`crate::membership::ids_of`] knows it; otherwise remove it and call this again.
pub fn recover(
    survivor: &Options,
    into: PathBuf,
    cluster_id: u64,
    bump_revision: u64,
) -> BoxFuture<'static, Result<Restored, ArchiveError>> {
    let mut alone = Options::new(&survivor.name, &survivor.data_dir);
    alone.wal_dir.clone_from(&survivor.wal_dir);
    alone.force_new_cluster = true;
    let founder = Founder {
        name: survivor.name.clone(),
        peer_urls: survivor.peers.advertise_urls.clone(),
    };
    Box::pin(async move {
        if Identity::load(&alone.data_dir)
            .map_err(|e| refused(e.to_string()))?
            .is_none()
        {
            return Err(refused(format!("{} holds no member's data", alone.data_dir.display())));
        }
        if into.exists() {
            return Err(refused(format!("{} exists", into.display())));
        }
        super::accept_log_loss(&alone.data_dir, alone.wal_dir.as_deref()).await?;
        // It returns as the leader, with all of its log applied.
        let server = Server::start(alone).await.map_err(|e| refused(e.to_string()))?;
        let attempt = async || {
            let store = server.core.store.clone();
            let target = into.clone();
            let founder = founder.clone();
            let copying = runtime::spawn_blocking(move || {
                // What is incomplete is of no use. If it cannot be removed, the next attempt says so.
                copy(&store, &target, founder, cluster_id, bump_revision)
                    .inspect_err(|_| drop(std::fs::remove_dir_all(&target)))
            });
            copying.await.map_err(|e| refused(format!("copy the data: {e}")))?
        };
        let mut copied = attempt().await;
        if copied.is_err() && is_repaired(&server).await {
            copied = attempt().await;
        }
        server.shutdown().await;
        copied
    })
}

/// Waits for the repair of any damage that is known, and returns whether no damage is left.
async fn is_repaired(server: &Server) -> bool {
    let core = &server.core;
    while core.damage().is_some() && core.repair_obstacle().is_none() && core.failure.borrow().is_none() {
        runtime::sleep(REPAIR_POLL).await;
    }
    // A repair is counted only some time after it has replaced the store, so the count cannot tell.
    core.damage().is_none()
}

fn copy(
    store: &Arc<Store>,
    into: &Path,
    founder: Founder,
    cluster_id: u64,
    bump_revision: u64,
) -> Result<Restored, ArchiveError> {
    let dump = store.dump();
    if dump.holdings.revision <= 1 {
        return Err(refused("this member has never received any data"));
    }
    let path = into.join("survivor.db");
    let io = |e| ArchiveError::Io(format!("write {}", path.display()), e);
    keelson_raft::make_dir(into).map_err(io)?;
    let mut sink = FileSink::create(std::fs::File::create_new(&path).map_err(io)?)?;
    write(&mut sink, &contents(&dump.holdings, &[]), &mut Rows::new(dump))?;
    sink.finish()?;
    let member_id = rand::random::<u64>() | 1;
    let fill = Fill {
        file: &path,
        data_dir: into,
        log_dir: &into.join("log"),
        member_id,
        cluster_id,
        founders: BTreeMap::from([(member_id, founder)]),
        bump_revision,
        is_wanted: &|| true,
    };
    let restored = fill.run()?;
    std::fs::remove_file(&path).map_err(io)?;
    Ok(restored)
}
