//! The wire formats of KMS v2: the gRPC service of key management plugins, and the envelope of a stored value.
//! It has no logic.

pub use prost::Message;

tonic::include_proto!("v2");
