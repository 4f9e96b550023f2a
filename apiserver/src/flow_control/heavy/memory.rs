//! Accounts for the memory of heavy requests: their encoded bytes, and the trees that are decoded from those.
//!
//! A request waits only while it holds no tree, so no two wait for each other. Nobody waits to read a body: in HTTP/2 an
//! unread body would use up the connection's window, which the admitted requests need.
use super::{POLL_SLICE, RunningRequest, Tenant, move_off, overloaded};
use keelson_api_common::limits::{LIGHT_BYTES_MAX, LIGHT_TREE_BYTES_MAX, TENANT_TREE_BYTES_MAX};
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::OwnedSemaphorePermit;

/// A tree may still grow while the other requests hold up to this multiple of the room for trees.
const OVERDRAFT_FACTOR: usize = 2;
/// The copies of an object's text that a write holds besides its tree: in the old version, and in the encodings of both.
const FURTHER_TEXT_COPIES: usize = 3;

/// The memory that one request holds. Of its body and its stored objects, only the largest counts.
#[derive(Default)]
pub(super) struct HeldMemory {
    bytes: usize,
    tree_bytes: usize,
    has_waited: bool,
    room: Vec<OwnedSemaphorePermit>,
}

pub(super) fn current() -> Option<Arc<RunningRequest>> {
    POLL_SLICE.try_with(|slice| slice.request.clone()).ok()
}

/// Counts encoded bytes that the current request holds. Fails with 429, and counts none, if its tenant would hold too many.
pub fn hold(bytes: usize) -> Result<(), ApiError> {
    let Some(request) = (bytes > LIGHT_BYTES_MAX).then(current).flatten() else {
        return Ok(());
    };
    let mut held = request.held.lock();
    let mut is_over = false;
    let more = bytes.saturating_sub(held.bytes);
    let shares = || request.lanes.shares(request.lane(), request.limits.is_exempt);
    for share in shares() {
        is_over |= share.bytes.fetch_add(more, Ordering::Relaxed) + more > share.bytes_max;
    }
    if is_over && more > 0 && !request.limits.is_exempt {
        for share in shares() {
            share.bytes.fetch_sub(more, Ordering::Relaxed);
        }
        return Err(overloaded());
    }
    held.bytes += more;
    Ok(())
}

/// Waits until the current request may build a tree of this size. A large one is built off the shared threads.
pub async fn make_room(size: Size) -> Result<(), ApiError> {
    let bytes = size.memory_bytes();
    if bytes <= LIGHT_TREE_BYTES_MAX && size.text_bytes <= LIGHT_BYTES_MAX {
        return Ok(());
    }
    make_room_for_bytes(bytes + FURTHER_TEXT_COPIES * size.text_bytes).await
}

/// Makes the current request heavy, and waits until it has this much of its tenant's room.
pub async fn make_room_for_bytes(bytes: usize) -> Result<(), ApiError> {
    let Some(request) = current() else {
        return Ok(());
    };
    move_off().await;
    if std::mem::replace(&mut request.held.lock().has_waited, true) {
        return request.grow(bytes, true);
    }
    let permits = u32::try_from(bytes.min(TENANT_TREE_BYTES_MAX)).map_err(ApiError::internal)?;
    for share in request.lanes.shares(request.lane(), request.limits.is_exempt) {
        let room = share.room.clone().acquire_many_owned(permits).await;
        request.held.lock().room.push(room.map_err(ApiError::internal)?);
    }
    request.grow(bytes, false)
}

/// Waits until the current request may copy any number of objects from the store, and returns whom to charge for them.
///
/// Their size is not known in advance, so such requests of one tenant run one at a time. Fails with 429 while the tenant
/// holds too much.
pub async fn wait_to_copy() -> Result<Option<Tenant>, ApiError> {
    let Some(tenant) = Tenant::current().filter(|tenant| !tenant.is_exempt()) else {
        return Ok(None);
    };
    make_room_for_bytes(TENANT_TREE_BYTES_MAX).await?;
    tenant.add_held_bytes(0)?;
    Ok(Some(tenant))
}

/// Counts a tree that the current request has built, and that defaults or a patch may have made larger than expected.
/// Fails with 429 if other requests hold too much.
pub async fn resize(size: Size) -> Result<(), ApiError> {
    let bytes = size.memory_bytes();
    let Some(request) = (bytes > LIGHT_TREE_BYTES_MAX).then(current).flatten() else {
        return Ok(());
    };
    request.held.lock().has_waited = true;
    request.grow(bytes, true)?;
    move_off().await;
    Ok(())
}

impl RunningRequest {
    fn grow(&self, bytes: usize, may_reject: bool) -> Result<(), ApiError> {
        let mut held = self.held.lock();
        let mut is_over = false;
        let more = bytes.saturating_sub(held.tree_bytes);
        // Defaults and managedFields make every object somewhat larger than its body.
        let is_within_room = bytes <= OVERDRAFT_FACTOR * held.room.first().map_or(0, |room| room.num_permits());
        for share in self.lanes.shares(self.lane(), self.limits.is_exempt) {
            let of_others = share.tree_bytes.fetch_add(more, Ordering::Relaxed) - held.tree_bytes;
            is_over |= !is_within_room && of_others > OVERDRAFT_FACTOR * share.tree_bytes_max;
        }
        held.tree_bytes += more;
        if is_over && more > 0 && may_reject && !self.limits.is_exempt {
            return Err(overloaded());
        }
        Ok(())
    }
}

impl Drop for RunningRequest {
    fn drop(&mut self) {
        let Some(lane) = self.lane.get() else { return };
        let held = self.held.get_mut();
        for share in self.lanes.shares(lane, self.limits.is_exempt) {
            share.bytes.fetch_sub(held.bytes, Ordering::Relaxed);
            share.tree_bytes.fetch_sub(held.tree_bytes, Ordering::Relaxed);
        }
    }
}
