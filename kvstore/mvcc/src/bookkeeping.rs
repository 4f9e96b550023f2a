//! Commands that change no key. Each is short, and readers see all of it at once.

use crate::apply::{Reply, header};
use crate::cluster::{self, Attributes};
use crate::command::Command;
use crate::db::Batch;
use crate::error::Error;
use crate::leases::{self, LeaseChange, TTL_MAX_SECONDS, TTL_MIN_SECONDS};
use crate::store::{State, Store};
use crate::{auth, compact, meta};
use keelson_proto::command::MemberAttributes;
use keelson_proto::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;
use prost::Message;

/// The state while readers are kept out and no revision is unpublished.
pub struct Books<'a, 'b> {
    pub store: &'a Store,
    pub state: &'a mut State,
    pub batch: &'a mut Batch<'b>,
    /// Of the entry.
    pub index: u64,
}

pub fn execute(books: &mut Books<'_, '_>, command: Command) -> Result<Reply, Error> {
    let reply = match command {
        Command::Compact(r) => Reply::Compact(compact(books, &r)?),
        Command::LeaseGrant(r) => Reply::LeaseGrant(lease_grant(books, &r)?),
        Command::LeaseCheckpoint(r) => Reply::LeaseCheckpoint(lease_checkpoint(books, &r)),
        Command::Alarm(r) => Reply::Alarm(alarm(books, &r)),
        Command::MemberAttributes(r) => member_attributes(books, r),
        Command::MemberRemoved(r) => member_removed(books, r.member_id),
        Command::ClusterVersion(r) => cluster_version(books, r.version),
        Command::Downgrade(r) => downgrade(books, &r),
        other => change_auth(books, &other)?.ok_or(Error::Malformed)?,
    };
    books.store.expose(books.state);
    Ok(reply)
}

/// Executes a command of the auth store; `None`: it is another one.
fn change_auth(books: &mut Books<'_, '_>, command: &Command) -> Result<Option<Reply>, Error> {
    let Some(done) = auth::execute(&mut books.state.auth, command, books.index) else {
        return Ok(None);
    };
    let done = done?;
    for (key, value) in done.rows {
        match value {
            Some(value) => books.batch.set_meta(&key, &value),
            None => books.batch.remove_meta(&key),
        }
    }
    if let (Some(observer), Some(change)) = (books.store.auth_observer.get(), done.change) {
        observer(change);
    }
    let header = pb::ResponseHeader {
        revision: books.state.revision,
        ..Default::default()
    };
    Ok(Some(match done.authenticated {
        Some(authenticated) => Reply::Authenticated(header, authenticated),
        None => Reply::Auth(header),
    }))
}

fn compact(books: &mut Books<'_, '_>, request: &pb::CompactionRequest) -> Result<pb::CompactionResponse, Error> {
    if request.revision <= books.state.compacted {
        return Err(Error::Compacted);
    }
    if request.revision > books.state.revision {
        return Err(Error::FutureRevision);
    }
    let before = std::mem::replace(&mut books.state.compacted, request.revision);
    compact::due(&mut books.state.compactions, before, request.revision);
    books.batch.set_meta(meta::COMPACTED, &request.revision.to_le_bytes());
    Ok(pb::CompactionResponse {
        header: header(books.state.revision),
    })
}

fn lease_grant(books: &mut Books<'_, '_>, request: &pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse, Error> {
    // The server has chosen an id where the client had not.
    if request.id == 0 {
        return Err(Error::LeaseNotFound);
    }
    if request.ttl > TTL_MAX_SECONDS {
        return Err(Error::LeaseTtlTooLarge);
    }
    if books.state.leases.get(request.id).is_some() {
        return Err(Error::LeaseExists);
    }
    let ttl = request.ttl.max(TTL_MIN_SECONDS);
    let row = books.state.leases.insert(request.id, ttl).encode();
    books.batch.set_meta(&leases::meta_key(request.id), &row);
    books.store.tell_lease(LeaseChange::Granted {
        id: request.id,
        ttl_seconds: ttl,
    });
    Ok(pb::LeaseGrantResponse {
        header: header(books.state.revision),
        id: request.id,
        ttl,
        error: String::new(),
    })
}

fn lease_checkpoint(books: &mut Books<'_, '_>, request: &pb::LeaseCheckpointRequest) -> pb::LeaseCheckpointResponse {
    for checkpoint in &request.checkpoints {
        if let Some(lease) = books.state.leases.get_mut(checkpoint.id) {
            lease.remaining_ttl = checkpoint.remaining_ttl;
            let row = lease.encode();
            books.batch.set_meta(&leases::meta_key(checkpoint.id), &row);
        }
    }
    pb::LeaseCheckpointResponse {
        header: header(books.state.revision),
    }
}

fn alarm(books: &mut Books<'_, '_>, request: &pb::AlarmRequest) -> pb::AlarmResponse {
    let asked = (request.member_id, request.alarm);
    let mut alarms = Vec::new();
    match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Activate) if request.alarm != pb::AlarmType::None as i32 => {
            books.state.alarms.insert(asked);
            books.batch.set_meta(&meta::alarm_key(asked.0, asked.1), &[]);
            alarms.push(asked);
        }
        Ok(AlarmAction::Deactivate) if books.state.alarms.remove(&asked) => {
            books.batch.remove_meta(&meta::alarm_key(asked.0, asked.1));
            alarms.push(asked);
        }
        _ => {}
    }
    let alarms = alarms
        .into_iter()
        .map(|(member_id, alarm)| pb::AlarmMember { member_id, alarm })
        .collect();
    pb::AlarmResponse {
        header: header(books.state.revision),
        alarms,
    }
}

/// What a removed member says of itself comes too late.
fn member_attributes(books: &mut Books<'_, '_>, said: MemberAttributes) -> Reply {
    let cluster = &mut books.state.cluster;
    if !cluster.removed.contains(&said.member_id) {
        books
            .batch
            .set_meta(&cluster::member_key(said.member_id), &said.encode_to_vec());
        let attributes = Attributes {
            name: said.name,
            client_urls: said.client_urls,
        };
        cluster.attributes.insert(said.member_id, attributes);
    }
    Reply::Done
}

fn member_removed(books: &mut Books<'_, '_>, id: u64) -> Reply {
    let cluster = &mut books.state.cluster;
    cluster.removed.insert(id);
    books.batch.set_meta(&cluster::removed_key(id), &[]);
    if cluster.attributes.remove(&id).is_some() {
        books.batch.remove_meta(&cluster::member_key(id));
    }
    Reply::Done
}

fn cluster_version(books: &mut Books<'_, '_>, version: String) -> Reply {
    books.batch.set_meta(cluster::VERSION, version.as_bytes());
    books.state.cluster.version = version;
    Reply::Done
}

fn downgrade(books: &mut Books<'_, '_>, request: &pb::DowngradeInfo) -> Reply {
    let target = request.enabled.then(|| request.target_version.clone());
    match &target {
        Some(target) => books.batch.set_meta(cluster::DOWNGRADE, target.as_bytes()),
        None => books.batch.remove_meta(cluster::DOWNGRADE),
    }
    books.state.cluster.downgrade = target;
    Reply::Done
}
