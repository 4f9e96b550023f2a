//! How many records a message holds. That is known at once, whereas its length takes a walk over all of them.

use keelson_proto::etcdserverpb::{self as pb, response_op::Response};
use prost::Message;

/// So many are walked in well under a millisecond.
const MEASURED_RECORDS_MAX: usize = 4096;

/// A message that is sent to clients.
pub trait Records: Message + 'static {
    fn records(&self) -> usize;

    /// Its length, if that is quickly known to be at most `bytes_max`.
    fn short_length(&self, bytes_max: usize) -> Option<usize> {
        (self.records() <= MEASURED_RECORDS_MAX)
            .then(|| self.encoded_len())
            .filter(|length| *length <= bytes_max)
    }
}

macro_rules! records_in {
    ($($message:ident.$field:ident),*) => {
        $(impl Records for pb::$message {
            fn records(&self) -> usize {
                self.$field.iter().len()
            }
        })*
    };
}

records_in!(
    RangeResponse.kvs,
    PutResponse.prev_kv,
    DeleteRangeResponse.prev_kvs,
    WatchResponse.events
);

impl Records for pb::LeaseKeepAliveResponse {
    fn records(&self) -> usize {
        0
    }
}

impl Records for pb::TxnResponse {
    fn records(&self) -> usize {
        let responses = self.responses.iter().filter_map(|op| op.response.as_ref());
        responses
            .map(|response| match response {
                Response::ResponseRange(range) => range.records(),
                Response::ResponsePut(put) => put.records(),
                Response::ResponseDeleteRange(delete) => delete.records(),
                Response::ResponseTxn(txn) => txn.records(),
            })
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(response: Response) -> pb::TxnResponse {
        pb::TxnResponse {
            responses: vec![pb::ResponseOp {
                response: Some(response),
            }],
            ..Default::default()
        }
    }

    #[test]
    fn no_message_of_many_records_is_measured() {
        for (count, is_measured) in [(MEASURED_RECORDS_MAX, true), (MEASURED_RECORDS_MAX + 1, false)] {
            let range = pb::RangeResponse {
                kvs: vec![Default::default(); count],
                ..Default::default()
            };
            let delete = pb::DeleteRangeResponse {
                prev_kvs: range.kvs.clone(),
                ..Default::default()
            };
            let watch = pb::WatchResponse {
                events: vec![Default::default(); count],
                ..Default::default()
            };
            let flat = txn(Response::ResponseRange(range.clone()));
            let nested = txn(Response::ResponseTxn(txn(Response::ResponseDeleteRange(
                delete.clone(),
            ))));
            for message in [&range as &dyn Records, &delete, &watch, &flat, &nested] {
                let length = message.encoded_len();
                assert_eq!(message.short_length(length), is_measured.then_some(length));
                assert_eq!(message.short_length(length - 1), None);
            }
        }
    }
}
