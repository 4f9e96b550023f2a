//! Fetches a whole state before Raft starts. The member keeps its vote, and the entries after that state.

use super::{Repairs, applied_index, blocking};
use crate::Error;
use crate::marker::Marker;
use crate::recovery::align_with_state;
use bytes::Bytes;
use keelson_mvcc::{SnapshotWriter, StateMachine, StorageError};
use keelson_proto::peer as pb;
use keelson_wal::EntryId;
use std::sync::Arc;

const LOCAL_PIECE_BYTES: usize = 4 << 20;
/// The number of times that one piece is requested before the transfer starts over.
const PIECE_ATTEMPTS: usize = 3;

/// A whole state beside the live one, and its last entry.
type Received = (Box<dyn SnapshotWriter>, EntryId);

impl Repairs {
    /// Installs a state that holds the entries up to `index`, and returns false if there is none to be had now.
    pub(super) async fn fetch_state(self: &Arc<Self>, index: u64) -> Result<bool, Error> {
        let is_installed = self.install_state(index).await?;
        if is_installed {
            align_with_state(&self.wal, &self.machine.applied_state()).await?;
            self.report_completed("the state");
        }
        Ok(is_installed)
    }

    /// Installs such a state without touching the log. The marker makes the next start align the two.
    pub(super) async fn install_state(self: &Arc<Self>, index: u64) -> Result<bool, Error> {
        let Some((writer, last)) = self.receive_any_state(index).await else {
            return Ok(false);
        };
        let marker = Marker::of(&self.options.dir);
        let installing = blocking(move || {
            marker.set(last).map_err(|error| StorageError(error.to_string()))?;
            writer.finish()
        });
        installing
            .await
            .map_err(|error| Error::Fatal(format!("install the state: {error}")))?;

        Ok(true)
    }

    async fn receive_any_state(self: &Arc<Self>, index: u64) -> Option<Received> {
        for id in self.context.peers() {
            let condition = self.request(id, pb::RepairRequest::default()).await;
            if condition.is_some_and(|response| applied_index(&response) >= index && !response.is_state_damaged) {
                match self.receive_from_member(id).await {
                    Ok(received) if received.1.index >= index => return Some(received),
                    // The member has restarted with an earlier state.
                    Ok(_) => {}
                    Err(error) => tracing::warn!(member = %format!("{id:x}"), %error, "fetch the state"),
                }
            }
        }
        let repairs = self.clone();
        blocking(move || repairs.receive_from_snapshot(index))
            .await
            .inspect_err(|error| tracing::warn!(%error, "load a local snapshot"))
            .ok()?
    }

    async fn receive_from_member(&self, id: u64) -> Result<Received, StorageError> {
        let machine = self.machine.clone();
        let mut writer = blocking(move || machine.begin_install()).await?;
        let mut token = Bytes::new();
        loop {
            let response = self.request_piece(id, token).await.unwrap_or_default();
            let piece = response
                .state_piece
                .ok_or_else(|| StorageError("the member does not send its state".to_owned()))?;
            // The writer verifies each piece, and that all are of one state.
            writer = blocking(move || writer.add(piece.data).map(|()| writer)).await?;
            let pb::LogId { term, index } = response.applied.unwrap_or_default();
            match piece.next {
                Some(next) => token = next,
                None => return Ok((writer, EntryId { term, index })),
            }
        }
    }

    async fn request_piece(&self, id: u64, token: Bytes) -> Option<pb::RepairResponse> {
        for _ in 0..PIECE_ATTEMPTS {
            let request = pb::RepairRequest {
                state_piece: Some(token.clone()),
                ..Default::default()
            };
            if let response @ Some(_) = self.request(id, request).await {
                return response;
            }
        }
        None
    }

    fn receive_from_snapshot(&self, index: u64) -> Result<Option<Received>, StorageError> {
        let Some(snapshots) = &self.options.local_snapshots else {
            return Ok(None);
        };
        let open = |path: std::path::PathBuf| {
            snapshots
                .open(&path)
                .inspect_err(|error| tracing::warn!(%error, "open a local snapshot"))
                .ok()
        };
        let Some(store) = snapshots.list(index).into_iter().find_map(open) else {
            return Ok(None);
        };
        let mut reader = store.snapshot()?;
        let mut writer = self.machine.begin_install()?;
        let mut next = Some(Bytes::new());
        while let Some(token) = next {
            let chunk = reader.chunk(&token, LOCAL_PIECE_BYTES)?;
            writer.add(chunk.data)?;
            next = chunk.next;
        }
        Ok(Some((
            writer,
            EntryId {
                term: reader.state().term,
                index: reader.state().index,
            },
        )))
    }
}
