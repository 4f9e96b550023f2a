//! The gRPC service of programs that sign ServiceAccount tokens for the API server. It has no logic.

tonic::include_proto!("v1");
