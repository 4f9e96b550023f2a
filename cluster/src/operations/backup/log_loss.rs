//! Prepares the data directory for `keelson up --accept-log-loss`. The start that follows is an ordinary one.

use super::restore::REVISION_BUMP_MIN;
use crate::host::{api, lock};
use crate::operations::options::datastore;
use crate::operations::{down, membership};
use crate::state::data::{delete, store};
use crate::state::layout::Layout;
use crate::state::{State, control_plane};
use keelson_kvstore::archive;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};

/// Rebuilds the datastore of a single control-plane node from what its cut log has left.
///
/// Clients may have seen the lost revisions, so the revision is raised as in a restore.
pub fn accept_log_loss(layout: &Layout) -> Result<()> {
    let not_needed =
        || Failure::new("the datastore's log has not lost its end: run `keelson up` without --accept-log-loss");
    let state = State::load(layout)?.filter(State::is_master).ok_or_else(not_needed)?;
    if control_plane::has_record(layout) {
        return Err(Failure::new(
            "--accept-log-loss is for a cluster that has only ever had one control-plane node. One of several gets the \
             lost writes from the others; if none has them, stop the others and run `keelson recover`",
        ));
    }
    let directory = layout.store();
    let lost = match archive::lost_entries(&directory, None) {
        Ok(lost) => lost.ok_or_else(not_needed)?,
        Err(_) if lock::holder(layout)?.is_some() => {
            return Err(Failure::new(
                "the cluster is up: run `keelson down` before --accept-log-loss",
            ));
        }
        Err(error) => return Err(store::damaged(layout, error)),
    };
    if lost.last_kept == 0 {
        return Err(store::damaged(layout, format!("{lost}, and nothing is left")));
    }
    down::stop_process(layout)?;

    let (cluster_id, _) = store::ids(&directory)?.ok_or_else(not_needed)?;
    let new = store::neighbour(&directory, "recovered");
    delete::scratch(&new)?;
    let options = datastore::options(layout, &state)?;
    let recovery = archive::recover(
        &options,
        new.clone(),
        membership::peers::next_cluster_id(cluster_id),
        REVISION_BUMP_MIN,
    );
    api::block_on(async { recovery.await.context(|| "rebuild the datastore") })
        .map_err(|error| store::damaged(layout, format!("{lost}; without them: {error}")))?;
    let aside = store::before_recovery(&directory, cluster_id);
    store::replace(&directory, &new, &aside)?;
    println!("  {lost}");
    println!(
        "  continuing without them; the previous datastore is in {}",
        aside.display()
    );
    Ok(())
}
