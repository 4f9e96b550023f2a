//! A write has two steps: it is checked and submitted to the log, and then its result becomes a response.
//!
//! The steps are separate functions, so that a caller can keep only the small [`Proposal`] while it waits.

use crate::auth::Caller;
use crate::core::Core;
use crate::log::Proposal;
use crate::{check, status};
use keelson_mvcc::{Command, Reply};
use keelson_proto::etcdserverpb as pb;
use tonic::Status;

/// What a [`Proposal`] yields.
pub type ProposalResult = <Proposal as Future>::Output;

impl Core {
    /// Submits a command, and waits until it is applied.
    pub async fn propose(&self, caller: &Caller, command: Command) -> Result<Reply, Status> {
        let proposal = self.submit(caller, command).await?;
        self.reply_of(proposal.await)
    }

    pub async fn put(&self, caller: &Caller, request: pb::PutRequest) -> Result<pb::PutResponse, Status> {
        let proposal = self.submit_put(caller, request).await?;
        match self.reply_of(proposal.await)? {
            Reply::Put(response) => Ok(response),
            _ => Err(status::unexpected_reply()),
        }
    }

    pub async fn delete_range(
        &self,
        caller: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        let proposal = self.submit_delete_range(caller, request).await?;
        match self.reply_of(proposal.await)? {
            Reply::DeleteRange(response) => Ok(response),
            _ => Err(status::unexpected_reply()),
        }
    }

    pub async fn writing_txn(&self, caller: &Caller, request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        let proposal = self.submit_txn(caller, request).await?;
        match self.reply_of(proposal.await)? {
            Reply::Txn(response) => Ok(response),
            _ => Err(status::unexpected_reply()),
        }
    }

    pub async fn submit_put(&self, caller: &Caller, request: pb::PutRequest) -> Result<Proposal, Status> {
        check::put(&request)?;
        self.submit(caller, Command::Put(request)).await
    }

    pub async fn submit_delete_range(
        &self,
        caller: &Caller,
        request: pb::DeleteRangeRequest,
    ) -> Result<Proposal, Status> {
        check::delete_range(&request)?;
        self.submit(caller, Command::DeleteRange(request)).await
    }

    pub async fn submit_txn(&self, caller: &Caller, mut request: pb::TxnRequest) -> Result<Proposal, Status> {
        check::txn(&request, self.limits.txn_ops)?;
        if seeded!(GuardBeforeApply) {
            request.compare = self.guards_with_fixed_outcome(request.compare)?;
        }
        self.submit(caller, Command::Txn(request)).await
    }

    /// Evaluates guards now, and returns others that will always have that outcome. Only a seeded bug does so.
    fn guards_with_fixed_outcome(&self, guards: Vec<pb::Compare>) -> Result<Vec<pb::Compare>, Status> {
        let request = pb::TxnRequest {
            compare: guards,
            ..Default::default()
        };
        if self.store.txn_read(&request).map_err(status::read)?.succeeded {
            return Ok(Vec::new());
        }
        let version_is_negative = |guard: pb::Compare| pb::Compare {
            key: guard.key,
            target: pb::compare::CompareTarget::Version as i32,
            result: pb::compare::CompareResult::Less as i32,
            target_union: Some(pb::compare::TargetUnion::Version(0)),
            ..Default::default()
        };
        Ok(request.compare.into_iter().map(version_is_negative).collect())
    }

    /// Returns the reply to a command. The response to a change of keys gets its whole header here.
    pub fn reply_of(&self, result: ProposalResult) -> Result<Reply, Status> {
        let (_, response) = result.map_err(|error| status::raft(&error))?;
        let mut reply = response.map_err(status::refused)?;
        if let Reply::Put(pb::PutResponse { header, .. })
        | Reply::DeleteRange(pb::DeleteRangeResponse { header, .. })
        | Reply::Txn(pb::TxnResponse { header, .. }) = &mut reply
        {
            *header = self.complete(header.take());
        }
        Ok(reply)
    }

    /// Checks the caller's rights and the limits, and hands the command to the log.
    async fn submit(&self, caller: &Caller, command: Command) -> Result<Proposal, Status> {
        let asker = self.require_command(caller, &command).await?;
        let encoded = command.encode_for(&asker);
        if encoded.len() > self.limits.request_bytes {
            return Err(status::request_too_large());
        }
        let has_room = self.quota.has_room(&command, encoded.len());
        if !has_room.map_err(|error| status::storage(&error))? {
            self.raise_no_space_alarm().await;
            return Err(status::no_space());
        }
        self.check_needed_records(&command).await?;
        Ok(self.log.propose(encoded))
    }

    async fn raise_no_space_alarm(&self) {
        let alarm = pb::AlarmType::Nospace as i32;
        if self.store.alarms().contains(&(self.member_id, alarm)) {
            return;
        }
        tracing::warn!(
            quota_bytes = self.quota.bytes_max,
            "the store has reached its quota: alarm NOSPACE"
        );
        let command = Command::Alarm(pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Activate as i32,
            member_id: self.member_id,
            alarm,
        });
        if let Err(error) = self.log.propose(command.encode()).await {
            tracing::warn!(%error, "raise the alarm NOSPACE");
        }
    }
}
