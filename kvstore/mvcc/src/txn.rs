//! Requests executed: transactions and the operations they are made of.

use crate::apply::header;
use crate::compare;
use crate::error::Error;
use crate::keyrange::KeyRange;
use crate::read::ReadError;
use crate::view::View;
use crate::writer::Writer;
use keelson_proto::etcdserverpb as pb;
use pb::request_op::Request;
use pb::response_op::Response;

/// Nesting of transactions beyond which a log entry is refused; prost itself stops at 100 messages.
const DEPTH_MAX: usize = 64;

/// The branches taken: one for this level, then one for each nested transaction of the branch, in order.
struct Path {
    taken: bool,
    nested: Vec<Path>,
}

fn branch<'r>(request: &'r pb::TxnRequest, path: &Path) -> &'r [pb::RequestOp] {
    if path.taken { &request.success } else { &request.failure }
}

/// All guards, nested ones too, are judged on the state before the transaction.
fn decide(view: &View<'_>, request: &pb::TxnRequest, depth: usize) -> Result<Path, ReadError> {
    if depth > DEPTH_MAX {
        return Err(Error::Malformed.into());
    }
    let mut path = Path {
        taken: compare::all_hold(
            &|range, keys_only| Ok(view.current(range, keys_only)?),
            &request.compare,
        )?,
        nested: Vec::new(),
    };
    for op in branch(request, &path) {
        if let Some(Request::RequestTxn(nested)) = &op.request {
            path.nested.push(decide(view, nested, depth + 1)?);
        }
    }
    Ok(path)
}

/// Everything that could be refused is refused before anything is changed.
fn check(view: &View<'_>, request: &pb::TxnRequest, path: &Path) -> Result<(), ReadError> {
    let mut nested = path.nested.iter();
    for op in branch(request, path) {
        match &op.request {
            Some(Request::RequestRange(r)) => {
                crate::range::check_in_txn(r.revision, view.revision, view.state.compacted)?
            }
            Some(Request::RequestPut(r)) => check_put(view, r)?,
            Some(Request::RequestTxn(r)) => {
                if let Some(path) = nested.next() {
                    check(view, r, path)?;
                }
            }
            Some(Request::RequestDeleteRange(_)) | None => {}
        }
    }
    Ok(())
}

pub fn check_put(view: &View<'_>, request: &pb::PutRequest) -> Result<(), ReadError> {
    if request.lease != 0 && view.state.leases.get(request.lease).is_none() {
        return Err(Error::LeaseNotFound.into());
    }
    let needs_key = request.ignore_value || request.ignore_lease;
    if needs_key && !view.state.index.get(&request.key).is_some_and(|e| e.is_live()) {
        return Err(Error::KeyNotFound.into());
    }
    if needs_key {
        // Damage must be met before the transaction changes anything.
        view.get(&request.key)?;
    }
    Ok(())
}

/// The request must have passed [`check_put`].
pub fn put(writer: &mut Writer<'_>, request: &pb::PutRequest) -> Result<pb::PutResponse, ReadError> {
    let mut previous = None;
    if request.ignore_value || request.ignore_lease {
        previous = writer.view().get(&request.key)?;
    } else if request.prev_kv {
        previous = writer.read_for_response(|view| Ok(view.get(&request.key)?))?;
    }
    let (mut value, mut lease) = (request.value.clone(), request.lease);
    if let Some(previous) = &previous {
        if request.ignore_value {
            value = previous.value.clone();
        }
        if request.ignore_lease {
            lease = previous.lease;
        }
    }
    writer.put(request.key.clone(), value, lease, None);
    let prev_kv = previous.filter(|_| request.prev_kv);
    Ok(pb::PutResponse {
        header: header(writer.revision()),
        prev_kv,
    })
}

pub fn delete_range(
    writer: &mut Writer<'_>,
    request: &pb::DeleteRangeRequest,
) -> Result<pb::DeleteRangeResponse, ReadError> {
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let prev_kvs = if request.prev_kv {
        writer.read_for_response(|view| Ok(view.current(&range, false)?))?
    } else {
        Vec::new()
    };
    let deleted = writer.delete_range(&range);
    Ok(pb::DeleteRangeResponse {
        header: header(writer.revision()),
        deleted,
        prev_kvs,
    })
}

fn execute(writer: &mut Writer<'_>, request: &pb::TxnRequest, path: &Path) -> Result<pb::TxnResponse, ReadError> {
    let mut nested = path.nested.iter();
    let mut responses = Vec::with_capacity(branch(request, path).len());
    for op in branch(request, path) {
        let response = match &op.request {
            Some(Request::RequestRange(r)) => {
                Some(Response::ResponseRange(writer.read_for_response(|view| view.range(r))?))
            }
            Some(Request::RequestPut(r)) => Some(Response::ResponsePut(put(writer, r)?)),
            Some(Request::RequestDeleteRange(r)) => Some(Response::ResponseDeleteRange(delete_range(writer, r)?)),
            Some(Request::RequestTxn(r)) => match nested.next() {
                Some(path) => Some(Response::ResponseTxn(execute(writer, r, path)?)),
                None => None,
            },
            None => None,
        };
        responses.push(pb::ResponseOp { response });
    }
    // As in etcd, a nested answer has a header without a revision; the outermost one gets it from its caller.
    Ok(pb::TxnResponse {
        header: header(0),
        succeeded: path.taken,
        responses,
    })
}

/// Runs the transaction with which an API server creates or updates an object, with one search of the index for its guard
/// and its put. Returns `None`, and changes nothing, for any other transaction, and for one that does not succeed.
fn run_guarded_put(writer: &mut Writer<'_>, request: &pb::TxnRequest) -> Option<pb::TxnResponse> {
    use pb::compare::{CompareResult, CompareTarget, TargetUnion};
    let ([guard], [operation]) = (&request.compare[..], &request.success[..]) else {
        return None;
    };
    let Some(TargetUnion::ModRevision(mod_revision)) = guard.target_union else {
        return None;
    };
    let Some(Request::RequestPut(put)) = &operation.request else {
        return None;
    };
    let is_equality = guard.target == CompareTarget::Mod as i32 && guard.result == CompareResult::Equal as i32;
    let is_same_key = guard.key == put.key && guard.range_end.is_empty() && !put.key.is_empty();
    let needs_previous = put.prev_kv || put.ignore_value || put.ignore_lease;
    if !is_equality || !is_same_key || needs_previous || check_put(&writer.view(), put).is_err() {
        return None;
    }
    let has_succeeded = writer.put(put.key.clone(), put.value.clone(), put.lease, Some(mod_revision));
    let response = Some(Response::ResponsePut(pb::PutResponse {
        header: header(writer.revision()),
        prev_kv: None,
    }));
    has_succeeded.then(|| pb::TxnResponse {
        header: header(writer.revision()),
        succeeded: true,
        responses: vec![pb::ResponseOp { response }],
    })
}

/// Runs a transaction; on a refusal nothing has changed.
pub fn run(writer: &mut Writer<'_>, request: &pb::TxnRequest) -> Result<pb::TxnResponse, ReadError> {
    if let Some(response) = run_guarded_put(writer, request) {
        return Ok(response);
    }
    let view = writer.view();
    let path = decide(&view, request, 0)?;
    check(&view, request, &path)?;
    let mut response = execute(writer, request, &path)?;
    response.header = header(writer.revision());
    Ok(response)
}

/// Whether the transaction, whichever branch it takes, only reads. One with a nested transaction does not count.
pub fn is_readonly(request: &pb::TxnRequest) -> bool {
    let reads = |op: &pb::RequestOp| matches!(op.request, Some(Request::RequestRange(_)));
    request.success.iter().chain(&request.failure).all(reads)
}

/// Whether all its reads are serializable.
pub fn is_serializable(request: &pb::TxnRequest) -> bool {
    let serializable = |op: &pb::RequestOp| matches!(&op.request, Some(Request::RequestRange(r)) if r.serializable);
    request.success.iter().chain(&request.failure).all(serializable)
}

/// Whether a put is in either branch, at any level: what a store without space refuses.
pub fn has_put(request: &pb::TxnRequest) -> bool {
    request
        .success
        .iter()
        .chain(&request.failure)
        .any(|op| match &op.request {
            Some(Request::RequestPut(_)) => true,
            Some(Request::RequestTxn(nested)) => has_put(nested),
            _ => false,
        })
}

/// Returns reads of the records on which a command's effect may depend. Most commands need only the index.
pub fn records_needed_by(command: &crate::Command) -> Vec<pb::RangeRequest> {
    let mut reads = Vec::new();
    match command {
        crate::Command::Put(request) => reads.extend(record_needed_by_put(request)),
        crate::Command::Txn(request) => add_needed_records(request, &mut reads),
        _ => {}
    }
    reads
}

fn record_needed_by_put(request: &pb::PutRequest) -> Option<pb::RangeRequest> {
    (request.ignore_value || request.ignore_lease).then(|| pb::RangeRequest {
        key: request.key.clone(),
        ..Default::default()
    })
}

fn add_needed_records(request: &pb::TxnRequest, reads: &mut Vec<pb::RangeRequest>) {
    use pb::compare::CompareTarget;
    for compare in &request.compare {
        if matches!(compare.target(), CompareTarget::Value | CompareTarget::Lease) {
            reads.push(pb::RangeRequest {
                key: compare.key.clone(),
                range_end: compare.range_end.clone(),
                ..Default::default()
            });
        }
    }
    for operation in request.success.iter().chain(&request.failure) {
        match &operation.request {
            Some(Request::RequestPut(put)) => reads.extend(record_needed_by_put(put)),
            Some(Request::RequestTxn(nested)) => add_needed_records(nested, reads),
            _ => {}
        }
    }
}
