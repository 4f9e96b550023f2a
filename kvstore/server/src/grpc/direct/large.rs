//! Answers to ranges: small ones whole, large ones in pieces that are read while they are sent.

use super::answer::{Answer, Pieces};
use super::message::framed;
use super::records::Records;
use crate::pieces::RangeAnswer;
use tonic::Status;

/// A RangeResponse of at most one record, which is encoded already.
#[derive(prost::Message)]
struct Point {
    #[prost(message, required, tag = "1")]
    header: keelson_proto::etcdserverpb::ResponseHeader,
    #[prost(bytes = "bytes", optional, tag = "2")]
    record: Option<bytes::Bytes>,
    #[prost(int64, tag = "4")]
    count: i64,
}

impl Records for Point {
    fn records(&self) -> usize {
        self.record.iter().len()
    }
}

pub async fn answer(answer: RangeAnswer) -> Result<Answer, Status> {
    match answer {
        RangeAnswer::Whole(response) => framed(response).await.map(Answer::Whole),
        RangeAnswer::Point(header, record) => framed(Point {
            header,
            count: record.is_some().into(),
            record,
        })
        .await
        .map(Answer::Whole),
        RangeAnswer::Pieces(pieces) => Ok(Answer::Pieces(Pieces {
            bytes: usize::try_from(pieces.bytes()).unwrap_or(usize::MAX),
            count: pieces.count(),
            pieces: pieces.into_stream(),
        })),
    }
}
