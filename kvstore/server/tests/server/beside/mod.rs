//! Answers without what differs between two clusters.

use std::time::Duration;
use tonic::{Code, Status};

pub const BOUND: Duration = Duration::from_secs(30);

/// What one of the two said, or why it refused.
pub type Answer = Result<String, (Code, String)>;

pub fn body<T>(answer: Result<tonic::Response<T>, Status>) -> Result<T, Status> {
    answer.map(tonic::Response::into_inner)
}

/// What a client can see of an answer, without the ids that differ between clusters.
pub fn plain<T: std::fmt::Debug>(answer: Result<T, Status>) -> Answer {
    let text = |answer: T| {
        let text = format!("{answer:?}");
        let mut out = String::new();
        let mut rest = text.as_str();
        while let Some(at) = rest.find("cluster_id: ") {
            out.push_str(&rest[..at]);
            rest = &rest[at..];
            let end = rest.find("revision: ").unwrap();
            rest = &rest[end..];
        }
        out.push_str(rest);
        // The term of a nested header is 0, that of an outer one depends on the elections held.
        let mut kept = String::new();
        let mut parts = out.split("raft_term: ");
        kept.push_str(parts.next().unwrap());
        for part in parts {
            kept.push_str(part.trim_start_matches(|c: char| c.is_ascii_digit()));
        }
        kept
    };
    answer.map(text).map_err(|s| (s.code(), s.message().to_owned()))
}
