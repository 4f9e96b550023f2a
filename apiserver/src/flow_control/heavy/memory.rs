//! The memory of heavy requests: encoded bytes, and the trees that are made of them.
//!
//! A request waits only while it holds no tree, so no two wait for each other. Nobody waits to read a body: in HTTP/2 an
//! unread body would use up the connection's window, which the admitted requests need.
use super::{Job, Lane, STRETCH, move_off, overloaded};
use bytes::Bytes;
use keelson_api_common::limits::{LIGHT_BYTES_MAX, LIGHT_TREE_BYTES_MAX, TENANT_TREE_BYTES_MAX};
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::OwnedSemaphorePermit;

/// A tree may grow while the other requests hold up to so many times the room.
const OVERDRAFT_FACTOR: usize = 2;

/// What one request holds. Of its body and its stored objects, the largest counts.
#[derive(Default)]
pub(super) struct Held {
    bytes: usize,
    tree_bytes: usize,
    has_waited: bool,
    room: Vec<OwnedSemaphorePermit>,
}

fn current() -> Option<Arc<Job>> {
    STRETCH.try_with(|stretch| stretch.job.clone()).ok()
}

/// Counts encoded bytes that the current request holds. Fails with 429, and counts none, if its tenant would hold too many.
pub fn hold(bytes: usize) -> Result<(), ApiError> {
    let Some(job) = (bytes > LIGHT_BYTES_MAX).then(current).flatten() else {
        return Ok(());
    };
    let (mut held, mut is_over) = (job.held.lock(), false);
    let more = bytes.saturating_sub(held.bytes);
    let shares = || job.lanes.shares(job.lane(), job.terms.is_exempt);
    for share in shares() {
        is_over |= share.bytes.fetch_add(more, Ordering::Relaxed) + more > share.bytes_max;
    }
    if is_over && more > 0 && !job.terms.is_exempt {
        for share in shares() {
            share.bytes.fetch_sub(more, Ordering::Relaxed);
        }
        return Err(overloaded());
    }
    held.bytes += more;
    Ok(())
}

/// The body of a large request's response, which counts against the tenant until it has been sent.
pub fn until_sent(body: Bytes) -> Bytes {
    let job = (body.len() > LIGHT_BYTES_MAX).then(current).flatten();
    let Some(job) = job.filter(|job| job.is_large.load(Ordering::Relaxed)) else {
        return body;
    };
    let lane = job.lane().clone();
    // Not against all tenants: a client that never reads must cost only its own.
    lane.share.bytes.fetch_add(body.len(), Ordering::Relaxed);
    Bytes::from_owner(Unsent { body, lane })
}

struct Unsent {
    body: Bytes,
    lane: Arc<Lane>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.lane.share.bytes.fetch_sub(self.body.len(), Ordering::Relaxed);
    }
}

/// Waits until the current request may build a tree of this size. A large one is built off the shared threads.
pub async fn make_room(size: Size) -> Result<(), ApiError> {
    let bytes = size.memory_bytes();
    let Some(job) = (bytes > LIGHT_TREE_BYTES_MAX).then(current).flatten() else {
        return Ok(());
    };
    move_off().await;
    if std::mem::replace(&mut job.held.lock().has_waited, true) {
        return job.grow(bytes, true);
    }
    let permits = u32::try_from(bytes.min(TENANT_TREE_BYTES_MAX)).map_err(ApiError::internal)?;
    for share in job.lanes.shares(job.lane(), job.terms.is_exempt) {
        let room = share.room.clone().acquire_many_owned(permits).await;
        job.held.lock().room.push(room.map_err(ApiError::internal)?);
    }
    job.grow(bytes, false)
}

/// Counts a tree that the current request has built, and that defaults or a patch may have made larger than expected.
/// Fails with 429 if other requests hold too much.
pub async fn resize(size: Size) -> Result<(), ApiError> {
    let bytes = size.memory_bytes();
    let Some(job) = (bytes > LIGHT_TREE_BYTES_MAX).then(current).flatten() else {
        return Ok(());
    };
    job.held.lock().has_waited = true;
    job.grow(bytes, true)?;
    move_off().await;
    Ok(())
}

impl Job {
    fn grow(&self, bytes: usize, may_refuse: bool) -> Result<(), ApiError> {
        let (mut held, mut is_over) = (self.held.lock(), false);
        let more = bytes.saturating_sub(held.tree_bytes);
        // Defaults and managedFields make every object somewhat larger than its body.
        let is_within_room = bytes <= OVERDRAFT_FACTOR * held.room.first().map_or(0, |room| room.num_permits());
        for share in self.lanes.shares(self.lane(), self.terms.is_exempt) {
            let of_others = share.tree_bytes.fetch_add(more, Ordering::Relaxed) - held.tree_bytes;
            is_over |= !is_within_room && of_others > OVERDRAFT_FACTOR * share.tree_bytes_max;
        }
        held.tree_bytes += more;
        match is_over && more > 0 && may_refuse && !self.terms.is_exempt {
            true => Err(overloaded()),
            false => Ok(()),
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let Some(lane) = self.lane.get() else { return };
        let held = self.held.get_mut();
        for share in self.lanes.shares(lane, self.terms.is_exempt) {
            share.bytes.fetch_sub(held.bytes, Ordering::Relaxed);
            share.tree_bytes.fetch_sub(held.tree_bytes, Ordering::Relaxed);
        }
    }
}
